//go:build long && linux

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// TestClusterWithPreviousRelease runs an agent of the previous release and a current agent that serve
// the same farm. They must see each other, forward requests both ways, and notice when the other
// drains.
func TestClusterWithPreviousRelease(t *testing.T) {
	lab.Need(t)
	programs := map[string]string{"old": agenttest.BuildPrevious(t), "new": agenttest.BuildAgent(t)}
	keys := filepath.Join(t.TempDir(), "keys")
	if out, err := exec.Command(programs["old"], "keygen", keys).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, gossip := range map[string]string{"without keys": "", "with keys": fmt.Sprintf("keys = %q\n", keys)} {
		check := func(t *testing.T) {
			group := net.JoinHostPort("239.255.221.20", freePort(t))
			old := startVersion(t, programs["old"], "old", group, gossip)
			now := startVersion(t, programs["new"], "new", group, gossip)
			for _, v := range [][2]*versionedAgent{{old, now}, {now, old}} {
				front, member := v[0], v[1]
				front.waitForPeer(t, member.name, status.Up)
				front.waitForOrigin(t, member.name)
				member.runCommand(t, "drain")
				front.waitForPeer(t, member.name, status.Draining)
				member.runCommand(t, "undrain")
				front.waitForPeer(t, member.name, status.Up)
			}
			checkVersionFinding(t, now, "v"+sourceVersion(t), "v"+agenttest.PreviousVersion)
			for _, v := range []*versionedAgent{old, now} {
				out, err := exec.Command(programs["new"], "check", v.file).CombinedOutput()
				if err != nil || strings.Contains(string(out), "sticky = false") != (v == old) {
					t.Errorf("check beside the %s agent: %v: %s", v.name, err, out)
				}
			}
			old.checkSameRoutes(t)
			now.checkSameRoutes(t)
			now.checkNewRules(t, old.name)
			if gossip == "" {
				now.checkOneSidedKeys(t, keys, old.name)
			} else {
				checkSplitIsIgnored(t, now, old)
			}
		}
		wg.Go(func() { t.Run(name, check) })
	}
}

// versionedAgent is an agent of a particular version, with an origin that responds with the
// agent's name. The path /account fails while brokenFile exists.
type versionedAgent struct{ name, program, file, dir, url, brokenFile string }

func startVersion(t *testing.T, program, name, group, gossip string) *versionedAgent {
	t.Helper()
	dir := t.TempDir()
	brokenFile := filepath.Join(dir, "broken")
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		wait, _ := time.ParseDuration(r.FormValue("wait"))
		time.Sleep(wait)
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Cache-Control", "public") // which allows a copy
		if _, err := os.Stat(brokenFile); err == nil && r.URL.Path == "/account" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, name+r.Header.Get("X-Rule")+r.Header.Get("Backhand-Terms")+r.Header.Get("Backhand-Id"))
	}))
	t.Cleanup(origin.Close)
	addr := "127.0.0.1:" + freePort(t)
	v := &versionedAgent{name, program, filepath.Join(dir, "backhand.toml"), filepath.Join(dir, "state"), "http://" + addr, brokenFile}
	text := fmt.Sprintf(`cluster = "versions"
[node]
name      = %q
address   = %q
state_dir = %q
[node.labels]
rack = "r1"
[gossip]
send   = ["%s,0"]
accept = ["127.0.0.0/8"]
%s
[[serve]]
farm   = "web"
origin = %q
[[route]]
path  = "/"
farm  = "web"
chain = ["removeSelf", "byAge"]
[[listen]]
address = %[2]q
`, name, addr, v.dir, group, gossip, origin.URL)
	if err := os.WriteFile(v.file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p := lab.Start(t, exec.Command(program, "run", "--config", v.file))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := p.WaitFor(ctx, "running"); err != nil {
		t.Fatalf("the %s agent: %v:\n%s", name, err, p.Output())
	}
	return v
}

// waitForPeer waits until the agent sees the node in the given state.
func (v *versionedAgent) waitForPeer(t *testing.T, name string, want status.State) {
	t.Helper()
	lab.Eventually(t, 15*time.Second, func() error {
		view, err := control.NewClient(v.dir).View(t.Context())
		if err != nil {
			return err
		}
		for _, r := range view.Rows {
			if r.Name == name && r.State == want {
				return nil
			}
		}
		return fmt.Errorf("the %s agent does not see %s %s: %+v", v.name, name, want, view.Rows)
	})
}

// waitForOrigin waits until a request to the agent is served by the origin with the given name.
func (v *versionedAgent) waitForOrigin(t *testing.T, name string) {
	t.Helper()
	client := http.Client{Timeout: 5 * time.Second}
	lab.Eventually(t, 15*time.Second, func() error {
		res, err := client.Get(v.url)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if body, err := io.ReadAll(res.Body); err != nil || string(body) != name {
			return fmt.Errorf("the %s agent: %s, %q, %v; want a response from %s", v.name, res.Status, body, err, name)
		}
		return nil
	})
}

// checkNewRules adds route rules that the other agent does not have. It checks that
// the other agent still accepts forwarded requests, and passes on the header that a rule has added.
func (v *versionedAgent) checkNewRules(t *testing.T, other string) {
	t.Helper()
	text, err := os.ReadFile(v.file)
	if err == nil {
		const rules = "[[route]]\nmax_body = \"1MiB\"\nrequest_headers = { X-Rule = \"+{method}\" }\n"
		err = os.WriteFile(v.file, []byte(strings.Replace(string(text), "[[route]]\n", rules, 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	v.runCommand(t, "reload")
	v.waitForOrigin(t, other+"+GET")
}

// checkOneSidedKeys adds gossip keys to this agent's configuration only. It checks that the
// commands warn that this would cut the agent off from the other one.
func (v *versionedAgent) checkOneSidedKeys(t *testing.T, keys, other string) {
	t.Helper()
	text, err := os.ReadFile(v.file)
	if err == nil {
		err = os.WriteFile(v.file, []byte(strings.Replace(string(text), "[gossip]\n", fmt.Sprintf("[gossip]\nkeys = %q\n", keys), 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		args []string
		good bool
		want string
	}{
		{[]string{"check"}, true, "would cut this agent off from other agents: " + other},
		{[]string{"reload"}, false, "would cut this agent off from other agents: " + other},
		{[]string{"reload", "--yes"}, true, "reloaded"},
	} {
		out, err := exec.Command(v.program, append(tc.args, "--config", v.file)...).CombinedOutput()
		if (err == nil) != tc.good || !strings.Contains(string(out), tc.want) {
			t.Errorf("%v: %v: %s", tc.args, err, out)
		}
	}
}

func (v *versionedAgent) runCommand(t *testing.T, command string) {
	t.Helper()
	if out, err := exec.Command(v.program, command, "--config", v.file).CombinedOutput(); err != nil {
		t.Fatalf("%s of the %s agent: %v: %s", command, v.name, err, out)
	}
}

// checkVersionFinding waits until the current agent reports its own version and the other one.
func checkVersionFinding(t *testing.T, current *versionedAgent, own, other string) {
	t.Helper()
	lab.Eventually(t, 15*time.Second, func() error {
		view, err := control.NewClient(current.dir).View(t.Context())
		if err != nil {
			return err
		}
		if got := fmt.Sprint(view.Findings); !strings.Contains(got, " "+own) || !strings.Contains(got, other) {
			return fmt.Errorf("got findings %s, want one that names %s and %s", got, own, other)
		}
		return nil
	})
}

// checkSameRoutes checks that the agent reports no difference between its routes and its peers'.
func (v *versionedAgent) checkSameRoutes(t *testing.T) {
	t.Helper()
	isDifference := func(f finding.Finding) bool { return f.Kind == finding.RoutesDiffer.Name }
	for range 15 { // a difference has to last
		view, err := control.NewClient(v.dir).View(t.Context())
		if err != nil || slices.ContainsFunc(view.Findings, isDifference) {
			t.Fatalf("the %s agent has the findings %+v, %v", v.name, view.Findings, err)
		}
		time.Sleep(time.Second)
	}
}

// checkSplitIsIgnored runs "backhand split" on the current agent while the cluster has an older
// agent without that route. The output must name the older agent, which must not count
// the resulting gossip messages as malformed.
func checkSplitIsIgnored(t *testing.T, current, released *versionedAgent) {
	t.Helper()
	text, err := os.ReadFile(current.file)
	if err == nil {
		const route = "[[route]]\npath = \"/split\"\nsplit = { web = 100, canary = 0 }\n"
		err = os.WriteFile(current.file, append(text, route...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	current.runCommand(t, "reload")
	lab.Eventually(t, 15*time.Second, func() error {
		out, err := exec.Command(current.program, "split", "/split", "web=100", "--config", current.file).CombinedOutput()
		if err != nil || !strings.Contains(string(out), released.name) {
			return fmt.Errorf("split: %v: %s", err, out)
		}
		return nil
	})
	// Wait until the older agent has received several more datagrams. The messages about the split
	// are sent at least once per second, so some will be among them.
	var first uint64
	lab.Eventually(t, 30*time.Second, func() error {
		view, err := control.NewClient(released.dir).View(t.Context())
		if err != nil {
			return err
		}
		for _, rejected := range view.Beats.Rejected {
			if rejected.Name == "malformed" && rejected.N > 0 {
				t.Fatalf("the released agent counts %d malformed datagrams: %v", rejected.N, view.Findings)
			}
		}
		if first == 0 {
			first = view.Beats.Received
		}
		if n := view.Beats.Received - first; n < 6 {
			return fmt.Errorf("the released agent has received only %d datagrams", n)
		}
		return nil
	})
}
