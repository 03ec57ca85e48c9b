//go:build long && chromium

package e2e

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

var mapTimed = flag.Bool("map.timed", false, "limit the delays in TestStatusPage, which needs an idle machine")

// statusNode is an agent on loopback that is both a front and a member of the farm web.
type statusNode struct {
	*lab.Process
	program, dir, addr string
	fails              atomic.Bool // makes its origin fail
}

func startStatusNode(t *testing.T, program, name, port, more string) *statusNode {
	t.Helper()
	n := &statusNode{program: program, dir: t.TempDir(), addr: "127.0.0.1:" + freePort(t)}
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if n.fails.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	t.Cleanup(origin.Close)
	file := filepath.Join(n.dir, "backhand.toml")
	if err := os.WriteFile(file, fmt.Appendf(nil, `cluster = "map"
node   = { name = %q, address = %q, state_dir = %q }
gossip = { send = ["239.255.221.20:%s,0"], accept = ["127.0.0.0/8"] }
[[serve]]
farm   = "web"
origin = %q
[[listen]]
address = %[2]q
[[route]]
path  = "/"
farm  = "web"
chain = ["byAge", "byRandom"]
%[6]s`, name, n.addr, n.dir, port, origin.URL, more), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Process = lab.Start(t, exec.Command(program, "run", "--config", file))
	t.Cleanup(func() { _ = n.Signal(syscall.SIGKILL) }) // no need to wait for a graceful shutdown
	return n
}

// waitForView waits until the agent's view meets the condition.
func (n *statusNode) waitForView(t *testing.T, what string, is func(status.View) bool) (v status.View) {
	t.Helper()
	lab.Eventually(t, time.Minute, func() (err error) {
		v, err = control.NewClient(n.dir).View(t.Context())
		if err != nil || !is(v) {
			return fmt.Errorf("want %s: %v, %+v\n%s", what, err, v.Verdict, n.Output())
		}
		return nil
	})
	return v
}

func (n *statusNode) command(t *testing.T, name string) string {
	t.Helper()
	out, err := exec.Command(n.program, name, "--state-dir", n.dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
	return string(out)
}

func (n *statusNode) signal(t *testing.T, s os.Signal) {
	t.Helper()
	if err := n.Signal(s); err != nil {
		t.Fatal(err)
	}
}

// TestStatusPage keeps www1's page open in Chromium, with Prometheus scraping, while all clients
// send requests to www2.
func TestStatusPage(t *testing.T) {
	lab.Need(t, "chromium", "prometheus")
	t.Parallel()
	const hostile = `<img/src=x/onerror=alert(1)>"`
	program, port := agenttest.BuildAgent(t), freePort(t)
	www1, www2, www3 := startStatusNode(t, program, "www1", port, ""), startStatusNode(t, program, "www2", port, ""), startStatusNode(t, program, hostile, port, "")
	prometheus := startPrometheus(t, www1.addr, www2.addr, www3.addr)
	for _, n := range []*statusNode{www1, www2, www3} {
		n.waitForView(t, "all three", func(v status.View) bool { return len(v.Rows) == 3 && len(v.Events) > 0 })
	}
	startSteadyLoad(t, "http://"+www2.addr, 30*time.Millisecond)
	runInBrowser(t, "http://"+www1.addr+"/backhand/?all=causes&url=/cart", "#verdict", chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		shows := func(selector, pattern string, within time.Duration) {
			t.Helper()
			began := time.Now()
			lab.Eventually(t, time.Minute, func() error {
				text, err := chromedp.Evaluate[string](fmt.Sprintf(`document.images.length ? "an image" : document.querySelector(%q).innerText`, selector))(ctx, tab)
				if err != nil || !regexp.MustCompile(pattern).MatchString(strings.Join(strings.Fields(text), " ")) {
					return fmt.Errorf("%s has %q (%v), want %q", selector, text, err, pattern)
				}
				return nil
			})
			took := time.Since(began)
			if within > 0 {
				t.Logf("%q after %.1f s", pattern, took.Seconds())
				if *mapTimed && took > within {
					t.Errorf("want it within %v", within)
				}
			}
		}
		shows("#verdict", `visitors are served.* requests/s [1-9]`, 0)
		shows("#flow .source", `www2`, 0)
		shows("#because", `the request would go to .* byRandom \d left`, 0)
		prometheus.waitForResult(t, fmt.Sprintf(`backhand_ready{instance=%q}`, www3.addr))

		www3.signal(t, syscall.SIGKILL)
		www2.waitForView(t, "a silent node", func(v status.View) bool {
			return slices.ContainsFunc(v.Rows, func(r status.Row) bool { return r.Name == hostile && r.State == status.Stale })
		})
		shows("#verdict", regexp.QuoteMeta(hostile)+` is silent`, 3*time.Second)
		shows("#problems", regexp.QuoteMeta(hostile)+`.*: no beats received; since \d\d:`, 0)

		www2.fails.Store(true)
		shows("#verdict", `requests to web (failed|are failing)`, 4*time.Second)
		shows("#problems", `www2[^.]*: returns 500; since`, 0)
		prometheus.check(t, "UsersGetErrors", "MemberLost", "MemberFailing", "AgentDown")

		www1.command(t, "reload")
		if out := www1.command(t, "events"); !regexp.MustCompile(`(?s)www1 started.* silent \(.*: no beats received.*www1 reloaded`).MatchString(out) {
			t.Errorf("events after a reload:\n%s", out)
		}
		if first, _, _ := strings.Cut(www1.command(t, "status"), "\n"); !regexp.MustCompile(`requests to web (failed|are failing)`).MatchString(first) {
			t.Errorf("status begins with %q", first)
		}

		for _, end := range []os.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
			www1.signal(t, syscall.SIGCONT)
			shows("#map", `^[^.]*(failed|failing).* map as seen by www1.* 1 host silent`, 0)
			www1.signal(t, end)
			// The page must say that it has no data and refer to the status page of www2. It must
			// not show its usual assessment of the cluster.
			shows("#map", `^No data.* see the status page of www2\. map as seen by`, 4*time.Second)
		}
		return nil
	}))
}

// An agent of the previous release must accept beats that carry traffic figures for 64 farms.
func TestStatusPageWithReleasedAgent(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	var routes strings.Builder
	for i := range 64 {
		fmt.Fprintf(&routes, "[[route]]\npath = \"/%d\"\nfarm = \"a-farm-that-nobody-serves-%[1]d\"\n", i)
	}
	program, port := agenttest.BuildAgent(t), freePort(t)
	old := startStatusNode(t, agenttest.BuildPrevious(t), "old", port, "")
	// An agent that misses the first beats of the others rightly drops their notes.
	old.waitForView(t, "itself", func(v status.View) bool { return len(v.Rows) == 1 })
	front, other := startStatusNode(t, program, "front", port, routes.String()), startStatusNode(t, program, "other", port, "")
	old.waitForView(t, "all three", func(v status.View) bool { return len(v.Rows) == 3 })
	for i := range 64 {
		startSteadyLoad(t, fmt.Sprintf("http://%s/%d", front.addr, i), 500*time.Millisecond)
	}
	other.waitForView(t, "errors of 64 farms", func(v status.View) bool {
		return len(slices.DeleteFunc(v.AllFarms, func(f status.FarmFigures) bool { return f.Errors == 0 })) == 64
	})
	front.command(t, "drain")
	v := old.waitForView(t, "a later beat", func(v status.View) bool { return v.Rows[1].State == status.Draining })
	if i := slices.IndexFunc(v.Beats.Rejected, func(c status.Count) bool { return c.N > 0 && c.Name != "replay" }); i >= 0 {
		t.Errorf("the released agent rejected beats: %v", v.Beats.Rejected[i])
	}
}

// prometheusAddr is the address of a Prometheus that runs with the files in contrib/monitoring.
type prometheusAddr string

func monitoringFile(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(repository + "/contrib/monitoring/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func startPrometheus(t *testing.T, targets ...string) prometheusAddr {
	t.Helper()
	for _, args := range [][]string{{"check", "config", monitoringFile(t, "prometheus.yml")}, {"test", "rules", monitoringFile(t, "alerts_test.yml")}} {
		if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil {
			t.Fatalf("promtool %v: %v: %s", args, err, out)
		}
	}
	text, err := os.ReadFile(monitoringFile(t, "prometheus.yml"))
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(strings.NewReplacer("10s", "1s", "alerts.yml", monitoringFile(t, "alerts.yml")).Replace(string(text)), "targets:")
	dir, addr := t.TempDir(), "127.0.0.1:"+freePort(t)
	if err := os.WriteFile(dir+"/prometheus.yml", []byte(head+`targets: ["`+strings.Join(targets, `", "`)+`"]`), 0o600); err != nil {
		t.Fatal(err)
	}
	lab.Start(t, exec.Command("prometheus", "--config.file", dir+"/prometheus.yml", "--storage.tsdb.path", dir, "--web.listen-address", addr))
	return prometheusAddr(addr)
}

// waitForResult waits until a Prometheus query returns a result.
func (p prometheusAddr) waitForResult(t *testing.T, query string) {
	t.Helper()
	lab.Eventually(t, time.Minute, func() error {
		res, err := http.Get("http://" + string(p) + "/api/v1/query?query=" + url.QueryEscape(query))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		var answer struct {
			Error string
			Data  struct{ Result []any }
		}
		if err := json.NewDecoder(res.Body).Decode(&answer); err != nil || len(answer.Data.Result) == 0 {
			return fmt.Errorf("Prometheus has nothing for %s: %s %v", query, answer.Error, err)
		}
		return nil
	})
}

// check waits until the given alerts are pending and every dashboard panel has data.
func (p prometheusAddr) check(t *testing.T, alerts ...string) {
	t.Helper()
	for _, name := range alerts {
		p.waitForResult(t, `ALERTS{alertname="Backhand`+name+`"}`)
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	text, err := os.ReadFile(monitoringFile(t, "grafana.json"))
	if err != nil || json.Unmarshal(text, &dashboard) != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("the dashboard cannot be read: %v", err)
	}
	fill := strings.NewReplacer("$job", "backhand", "$farm", ".*", "$__rate_interval", "1m", " > 0", " >= 0")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			p.waitForResult(t, fill.Replace(target.Expr))
		}
	}
}
