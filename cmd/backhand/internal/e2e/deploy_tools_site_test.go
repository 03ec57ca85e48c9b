//go:build long

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
	"backhand/status"
)

// recipeSite is two web servers, and a CI host that deploys to them over ssh. Their application is
// testdata/deploy_tools/nginx.conf, whose release v3 fails /account.
type recipeSite struct {
	t   *testing.T
	ci  *scratchHost
	web []*scratchHost

	badHosts sync.Map // has the name of each web server that has run v3
}

// evalInput runs a script from standard input, which keeps a long one out of error messages.
const evalInput = `eval "$(cat)"`

func newRecipeSite(t *testing.T) *recipeSite {
	// testdata/containers/enter.sh uses an address in the lab's default network.
	l := lab.NewOn(t, netip.MustParsePrefix("10.58.5.0/24"), 3)
	s := &recipeSite{t: t, ci: startScratchHost(t, l.Host(3), "ci", "nginx")}
	for i, name := range []string{"web1", "web2"} {
		s.web = append(s.web, startScratchHost(t, l.Host(i+1), name, "nginx"))
	}
	key := shellIn(t, t.TempDir(), "ssh-keygen -q -t ed25519 -N '' -f key; cat key")
	setup := fmt.Sprintf("WEB1=%v WEB2=%v KEY='%s' CLUSTER_KEY='%s' NGINX_CONF='%s'\n%s",
		s.web[0].Addr, s.web[1].Addr, key, wire.NewKey(1).Line(), s.readTestdata("nginx.conf"),
		s.readTestdata("ssh.sh"))
	_, err := s.ci.tryRun(evalInput, setup)
	s.must(err)
	s.runOnWebServers(setup + s.readTestdata("web.sh"))
	return s
}

func (s *recipeSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *recipeSite) readTestdata(name string) string {
	text, err := os.ReadFile(filepath.Join("testdata/deploy_tools", name))
	s.must(err)
	return string(text)
}

// runOnWebServers runs a script on both web servers at once, with the host's address in $ADDRESS.
func (s *recipeSite) runOnWebServers(script string) {
	s.t.Helper()
	var wg sync.WaitGroup
	errs := make([]error, len(s.web))
	for i, h := range s.web {
		wg.Go(func() {
			env := fmt.Sprintf("ADDRESS=%v PATH=/usr/local/bin:$PATH\n", h.Addr)
			_, errs[i] = h.tryRun(evalInput, env+script)
		})
	}
	wg.Wait()
	s.must(errors.Join(errs...))
}

func (s *recipeSite) installFile(h *scratchHost, name, text string) {
	s.t.Helper()
	_, err := h.tryRun("install -D /dev/stdin "+name, text)
	s.must(err)
}

// installRecipe copies code blocks from the manual to a host. Each block has its file name in a
// comment. The only change is a shorter --grace.
func (s *recipeSite) installRecipe(h *scratchHost, names ...string) {
	s.t.Helper()
	page, err := os.ReadFile(repository + "/contrib/docs/deploying.md")
	s.must(err)
	for _, name := range names {
		at := strings.Index(string(page), "\n# "+name+"\n")
		if at < 0 {
			s.t.Fatalf("deploying.md has no code block for %s", name)
		}
		fence := strings.LastIndex(string(page[:at]), "```")
		_, block, _ := strings.Cut(string(page[fence:]), "\n")
		block, _, _ = strings.Cut(block, "```")
		if !strings.Contains(block, "--in-place") {
			block = strings.ReplaceAll(block, "backhand deploy", "backhand deploy --grace 250ms")
		}
		s.installFile(h, name, block)
	}
}

// startVisitors waits for v1, and then sends requests until the test ends. Only v3 may fail any. It
// also watches each application directly, to record where v3 runs.
func (s *recipeSite) startVisitors() {
	s.waitForRelease("v1")
	var wg sync.WaitGroup
	s.t.Cleanup(wg.Wait)
	repeat := func(do func()) {
		wg.Go(func() {
			for {
				select {
				case <-s.t.Context().Done():
					return
				case <-time.After(250 * time.Millisecond):
					do()
				}
			}
		})
	}
	for _, h := range s.web {
		visitor, local := s.ci.HTTPClient(s.t), h.HTTPClient(s.t)
		for _, path := range []string{"/", "/account"} {
			repeat(func() {
				release, err := postForRelease(visitor, "http://"+h.Addr.String()+path)
				if err != nil && release != "v3" {
					s.t.Errorf("%s: %v", time.Now().Format(time.StampMilli), err)
				}
			})
		}
		repeat(func() {
			if release, _ := postForRelease(local, "http://127.0.0.1:8080/"); release == "v3" {
				s.badHosts.Store(h.name, true)
			}
		})
	}
}

// postForRelease returns the release that responds to a request. A POST is never retried, so the
// front cannot hide a failure.
func postForRelease(client *http.Client, url string) (string, error) {
	res, err := client.Post(url, "", nil)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("POST %s: %s: %s", url, res.Status, body)
	}
	return string(body), err
}

// waitForRelease waits until both web servers run the release, and each agent sees both in service,
// with the same version label and no failed deployment.
func (s *recipeSite) waitForRelease(want string) {
	s.t.Helper()
	for _, h := range s.web {
		local := h.HTTPClient(s.t)
		control := control.NewClient(fmt.Sprintf("/proc/%d/root/var/lib/backhand", h.pid))
		lab.Eventually(s.t, time.Minute, func() error {
			if got, err := postForRelease(local, "http://127.0.0.1:8080/"); got != want {
				return fmt.Errorf("%s runs %q, want %s: %v", h.name, got, want, err)
			}
			return checkMembersInService(s.t.Context(), control)
		})
	}
}

func checkMembersInService(ctx context.Context, control *control.Client) error {
	v, err := control.View(ctx)
	if err != nil || len(v.Rows) != 2 {
		return fmt.Errorf("got %d members, want 2: %v", len(v.Rows), err)
	}
	for _, r := range v.Rows {
		if r.State != status.Up || !r.Candidate || r.Labels["version"] != v.Rows[0].Labels["version"] {
			return fmt.Errorf("%s is %s (%s) with the labels %v", r.Name, r.State, r.Why, r.Labels)
		}
	}
	for _, f := range v.Findings {
		if f.Kind == "deployment" {
			return errors.New(f.Text)
		}
	}
	return nil
}

// runTool runs a command on the CI host, and logs its output.
func (s *recipeSite) runTool(command string) (string, error) {
	s.t.Helper()
	began := time.Now()
	out, err := s.ci.tryRun(command, "")
	s.t.Logf("%s: %s took %v:\n%s", began.Format(time.StampMilli), command, time.Since(began), out)
	return out, err
}

// wantSuccess runs a command that must leave v2 on both web servers.
func (s *recipeSite) wantSuccess(command string) {
	s.t.Helper()
	if _, err := s.runTool(command); err != nil {
		s.t.Fatalf("%s failed", command)
	}
	s.waitForRelease("v2")
}

// wantBadReleaseStopped runs a command that must fail because of the verdict on v3, and returns the
// one host that v3 has reached.
func (s *recipeSite) wantBadReleaseStopped(command string) string {
	s.t.Helper()
	if out, err := s.runTool(command); err == nil || !strings.Contains(out, " is bad") {
		s.t.Fatalf("%s did not fail because of the verdict", command)
	}
	var reached []string
	for name := range s.badHosts.Range {
		reached = append(reached, name.(string))
	}
	if len(reached) != 1 {
		s.t.Fatalf("%s: v3 reached %q, want one host", command, reached)
	}
	return reached[0]
}
