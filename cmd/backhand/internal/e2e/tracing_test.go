//go:build long && linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// collectedSpan is a span in the OTLP JSON that contrib/collector prints.
type collectedSpan struct {
	TraceID, SpanID, ParentSpanID, Name string
	Kind                                int
}

// startCollector builds and starts the OpenTelemetry Collector's receiver.
func startCollector(t *testing.T) (p *lab.Process, endpoint string) {
	program := filepath.Join(t.TempDir(), "collector")
	build := exec.Command("go", "build", "-C", repository+"/contrib/collector", "-buildvcs=false", "-o", program, ".")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v:\n%s", build, err, out)
	}
	addr := "127.0.0.1:" + freePort(t)
	p = lab.Start(t, exec.Command(program, addr))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := p.WaitFor(ctx, "ready"); err != nil {
		t.Fatalf("the collector: %v:\n%s", err, p.Output())
	}
	return p, "http://" + addr
}

// collectedSpans returns the spans in the collector's output by their IDs.
func collectedSpans(output string) map[string]collectedSpan {
	spans := map[string]collectedSpan{}
	for line := range strings.Lines(output) {
		var batch struct {
			ResourceSpans []struct {
				ScopeSpans []struct{ Spans []collectedSpan }
			}
		}
		_ = json.Unmarshal([]byte(line), &batch) // "ready", or a line that is still incomplete
		for _, resource := range batch.ResourceSpans {
			for _, scope := range resource.ScopeSpans {
				for _, s := range scope.Spans {
					spans[s.SpanID] = s
				}
			}
		}
	}
	return spans
}

// editConfig replaces the first occurrence of old in the agent's configuration, and reloads it.
func (v *versionedAgent) editConfig(t *testing.T, old, replacement string) {
	t.Helper()
	text, err := os.ReadFile(v.file)
	if err == nil {
		err = os.WriteFile(v.file, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	v.runCommand(t, "reload")
}

// fetchText returns the body of a successful GET.
func fetchText(url string) (string, error) {
	res, err := (&http.Client{Timeout: 30 * time.Second}).Get(url)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = errors.New(res.Status)
	}
	return string(body), err
}

// TestTracingWithRealCollector sends a request through a front and a member's agent. The
// spans that the collector receives must form a chain from the traceparent that the application
// sees up to the root span. The member runs either the current version or an earlier release.
func TestTracingWithRealCollector(t *testing.T) {
	lab.Need(t)
	collector, endpoint := startCollector(t)
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Traceparent"), r.Header.Get("Backhand-Trace"))
	}))
	t.Cleanup(app.Close)
	current, table := agenttest.BuildAgent(t), fmt.Sprintf("[tracing]\nendpoint = %q\n", endpoint)

	t.Run("upgrade", func(t *testing.T) {
		t.Parallel()
		h := install(t, "www1", table)
		h.start("")
		checkExport := func(path string) {
			h.get(h.url + path)
			h.waitUntil("the span of "+path+" arrives", func() bool { return strings.Contains(collector.Output(), path) })
		}
		checkExport("/before-upgrade")
		h.upgrade()
		checkExport("/after-upgrade")
	})
	for memberTraces, wantSpans := range map[bool]int{true: 4, false: 2} {
		t.Run(fmt.Sprint(wantSpans, " spans"), func(t *testing.T) {
			t.Parallel()
			group, log := net.JoinHostPort("239.255.221.20", freePort(t)), filepath.Join(t.TempDir(), "log")
			front := startVersion(t, current, "front", group, fmt.Sprintf("[log]\nformat = 'json'\naccess = %q", log))
			member := startVersion(t, current, "member", group, "")
			member.editConfig(t, "origin = ", fmt.Sprintf("origin = %q # ", app.URL))
			front.editConfig(t, "[[serve]]", table+"[[serve]]")
			if memberTraces {
				member.editConfig(t, "[[serve]]", table+"sample_ratio = 0\n[[serve]]")
			}
			front.waitForPeer(t, "member", status.Up)

			var parent string
			lab.Eventually(t, 30*time.Second, func() (err error) {
				parent, err = fetchText(front.url + "/page?token=secret")
				if err == nil && len(parent) != 55 {
					err = fmt.Errorf("the application received %q", parent)
				}
				return err
			})
			traceID := parent[3:35]
			lab.Eventually(t, 30*time.Second, func() error {
				spans, id := collectedSpans(collector.Output()), parent[36:52]
				for i := range wantSpans {
					const server, client = 2, 3
					s := spans[id]
					if s.TraceID != traceID || s.Name != "GET /" || s.Kind != []int{client, server}[i%2] {
						return fmt.Errorf("ancestor %d of %s is %+v", i, parent, s)
					}
					id = s.ParentSpanID
				}
				if text, _ := os.ReadFile(log); id != "" || !strings.Contains(string(text), `"trace_id":"`+traceID) {
					return fmt.Errorf("the root has the parent %q, and the log is %s", id, text)
				}
				return nil
			})
			if output := collector.Output(); strings.Contains(output, "secret") || !strings.Contains(output, `"stringValue":"member"`) {
				t.Errorf("want the member and no query in %s", output)
			}
			if memberTraces {
				return
			}
			front.editConfig(t, endpoint, endpoint+"/wrong")
			lab.Eventually(t, 30*time.Second, func() error {
				_, _ = fetchText(front.url)
				text, err := fetchText(front.url + "/backhand/metrics")
				if err == nil && (strings.Contains(text, "\nbackhand_trace_spans_lost_total 0\n") ||
					!strings.Contains(text, `backhand_finding{kind="tracing"} 1`)) {
					err = errors.New("the metrics do not show the failure")
				}
				return err
			})
		})
	}
}
