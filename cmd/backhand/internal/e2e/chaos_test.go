//go:build long && linux

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// chaosCluster is a cluster of a front and three members with one origin each. Tests
// inject faults while all kinds of requests pass through the cluster.
type chaosCluster struct {
	*labCluster
	load     *chaosLoad
	log      string // the origins' request log
	origins  map[string]*lab.Process
	settings map[string]string // the rest of each agent's configuration
	ended    []*lab.Process
}

func startChaos(t *testing.T) *chaosCluster {
	lab.Need(t, "root", "ip", "nft")
	l := lab.New(t, 5)
	dir := t.TempDir()
	c := &chaosCluster{
		labCluster: &labCluster{
			t: t, lab: l, dir: dir, program: agenttest.BuildAgent(t), front: l.Host(1), visitor: l.Host(5),
			members: []*lab.Host{l.Host(2), l.Host(3), l.Host(4)}, agents: map[string]*lab.Process{}, files: map[string]string{},
		},
		log: filepath.Join(dir, "asked"), origins: map[string]*lab.Process{}, settings: map[string]string{},
	}
	const short = `
[proxy]
connect       = "500ms"
response_head = "2s"
response_idle = "4s"
drain         = "2s"

[status]
allow = ["127.0.0.0/8", "10.58.4.0/24"]
`
	up := map[string]status.State{}
	for _, h := range c.members {
		c.startOrigin(h)
		c.settings[h.Name] = `
[[serve]]
farm   = "web"
origin = "http://127.0.0.1:8080"

[[listen]]
address = ":80"
` + short
		c.startAgent(h)
		up[h.Name] = "up"
	}
	c.settings[c.front.Name] = fmt.Sprintf(`
[[listen]]
address = ":80"

[[route]]
path = "/"
farm = "web"

# Through which member a tunnel goes must not depend on who is the fastest.
[[route]]
path  = "/talk"
farm  = "web"
chain = ["byAge 6b", "byRandom"]

[log]
access = %q
format = "json"
`, filepath.Join(dir, "front.log")) + short
	c.startAgent(c.front)
	c.waitFor(t, up)
	return c
}

func (c *chaosCluster) startOrigin(h *lab.Host) {
	c.t.Helper()
	exe, err := os.Executable()
	if err != nil {
		c.t.Fatal(err)
	}
	cmd := h.Command(context.Background(), exe, "-test.run=^TestChaosOriginProcess$")
	cmd.Env = append(os.Environ(), chaosOriginEnv+"=127.0.0.1:8080", chaosLabelEnv+"="+h.Name, chaosLogEnv+"="+c.log)
	p := lab.Start(c.t, cmd)
	c.waitForOutput(p, "an origin is running")
	c.origins[h.Name] = p
}

func (c *chaosCluster) startAgent(h *lab.Host) {
	c.t.Helper()
	if old := c.agents[h.Name]; old != nil {
		c.ended = append(c.ended, old)
	}
	c.start(c.t, h, "run", c.settings[h.Name])
}

func (c *chaosCluster) waitForOutput(p *lab.Process, what string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	if err := p.WaitFor(ctx, what); err != nil {
		c.t.Fatal(err)
	}
}

func (c *chaosCluster) kill(p *lab.Process) {
	c.t.Helper()
	if err := p.Signal(syscall.SIGKILL); err != nil {
		c.t.Fatal(err)
	}
	<-p.Done()
}

// runLoadFor waits for the given duration while the clients keep sending requests.
func (c *chaosCluster) runLoadFor(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.t.Context().Done():
	}
}

// waitForRecovery waits until the front sees the member as up, and then a little longer.
func (c *chaosCluster) waitForRecovery(h *lab.Host) {
	c.t.Helper()
	c.waitFor(c.t, map[string]status.State{h.Name: "up"})
	c.runLoadFor(time.Second)
}

func TestChaos(t *testing.T) {
	c := startChaos(t)
	a, b, stopped := c.members[0], c.members[1], c.members[2]
	c.load = startChaosLoad(t, c.visitor, c.front.Addr.String()+":80")
	tunnels := c.load.openTunnels(t, len(c.members))
	c.runLoadFor(time.Second)
	story := &faultTimeline{t: t}

	story.record("the origin of " + a.Name + " is killed")
	c.kill(c.origins[a.Name])
	c.runLoadFor(1500 * time.Millisecond)
	c.startOrigin(a)
	c.waitForRecovery(a)

	story.record("the agent of " + b.Name + " is killed")
	c.kill(c.agents[b.Name])
	c.runLoadFor(1500 * time.Millisecond)
	c.startAgent(b)
	c.waitForRecovery(b)

	story.record("the agent of " + stopped.Name + " is stopped for 5 s")
	if err := c.agents[stopped.Name].Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	c.runLoadFor(5 * time.Second)
	if err := c.agents[stopped.Name].Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	c.waitForRecovery(stopped)

	story.record("TCP with " + b.Name + " goes nowhere for 4 s, while its beats arrive")
	b.Mute("tcp")
	b.Deafen("tcp")
	c.runLoadFor(4 * time.Second)
	b.Clear()
	c.waitForRecovery(b)

	story.record(a.Name + " is cut off for 4 s")
	c.lab.Cut(a.Number)
	c.runLoadFor(4 * time.Second)
	c.lab.Heal(a.Number)
	c.waitForRecovery(a)

	story.record("the front is reloaded five times")
	for range 5 {
		if err := c.agents[c.front.Name].Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		c.runLoadFor(200 * time.Millisecond)
	}
	c.checkTunnels(tunnels, stopped.Name)

	for _, h := range c.members {
		story.record("the agent of " + h.Name + " is restarted")
		c.agents[h.Name].Stop(t)
		c.startAgent(h)
		c.waitForRecovery(h)
	}
	story.record("no fault")
	c.runLoadFor(500 * time.Millisecond)
	results := c.load.finish()
	c.checkAgents() // this takes longer than flushing the log
	c.checkResults(story, results)
	c.checkNoDuplicates(results)
}

// faultTimeline records which faults were injected when.
type faultTimeline struct {
	t      *testing.T
	at     []time.Time
	faults []string
}

func (s *faultTimeline) record(part string) {
	s.at, s.faults = append(s.at, time.Now()), append(s.faults, part)
}

// faultAt returns the fault that was active at the given time.
func (s *faultTimeline) faultAt(at time.Time) string {
	was := "before it began"
	for i, from := range s.at {
		if at.After(from) {
			was = fmt.Sprintf("%v after %s", at.Sub(from).Round(time.Millisecond), s.faults[i])
		}
	}
	return was
}

// checkTunnels checks that the upgraded connections to the origin named by alive are still
// exchanging data.
func (c *chaosCluster) checkTunnels(tunnels []*chaosTunnel, alive string) {
	c.t.Helper()
	through := 0
	for _, w := range tunnels {
		if w.label != alive {
			continue
		}
		through++
		if err := w.err.Load(); err != nil {
			c.t.Errorf("an upgraded connection through %s ended after %d lines: %v", alive, w.lines.Load(), *err)
		}
		before := w.lines.Load()
		lab.Eventually(c.t, 5*time.Second, func() error {
			if w.lines.Load() == before {
				return fmt.Errorf("an upgraded connection through %s is silent", alive)
			}
			return nil
		})
	}
	if through == 0 {
		c.t.Errorf("no upgraded connection went through %s", alive)
	}
}

// checkResults fails the test for each unexpected failure, and for each response that belongs to
// another request or is truncated without an error. Requests that failed only because the retry
// budget was used up are counted separately, because that is intended.
func (c *chaosCluster) checkResults(story *faultTimeline, results []chaosResult) {
	c.t.Helper()
	counts, log := map[string]int{}, c.frontLog()
	for i := range results {
		r := &results[i]
		outcome := "succeeded"
		switch line := log[r.target()]; {
		case r.mismatch != "":
			outcome = "WRONG"
		case r.status == http.StatusOK && r.err != nil:
			outcome = "visibly truncated"
		case r.status == http.StatusOK:
		case r.status == 0:
			outcome = "FAILED WITHOUT A RESPONSE"
		case !r.kind.retryable:
			outcome = "not retryable"
		case line.overBudget():
			outcome = "over the budget"
		default:
			outcome = "FAILED"
		}
		counts[outcome]++
		if counts[outcome] <= 10 && strings.ToUpper(outcome) == outcome {
			c.t.Errorf("%s: %s (%s), %s, for %v: %d %q, %v %s\nthe front's log: %+v", outcome, r.kind.name, r.clientKind, story.faultAt(r.at),
				r.end.Sub(r.at).Round(time.Millisecond), r.status, r.proxyResponse, r.err, r.mismatch, log[r.target()])
		}
	}
	c.t.Logf("%d requests in %v: %v", len(results), results[len(results)-1].end.Sub(results[0].at).Round(time.Second), counts)
	if counts["succeeded"] < 1000 {
		c.t.Errorf("only %d requests succeeded, want at least 1000", counts["succeeded"])
	}
	if counts["over the budget"] > 30 {
		c.t.Errorf("the retry budget prevented %d retries, want at most 30", counts["over the budget"])
	}
}

// chaosLogEntry is the front's log entry for a request.
type chaosLogEntry struct {
	Target, Member, Reason, Error string
	Status, Attempts, Refusals    int
}

// overBudget reports whether the request would have been retried if the retry budget had allowed
// it. That is the case if only one member was tried, and it did not respond.
func (l chaosLogEntry) overBudget() bool {
	return l.Attempts == 1 && (l.Reason == "silent" || l.Reason == "timeout" || l.Reason == "closed")
}

func (c *chaosCluster) frontLog() map[string]chaosLogEntry {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, "front.log"))
	if err != nil {
		c.t.Fatal(err)
	}
	lines := map[string]chaosLogEntry{}
	for line := range strings.Lines(string(text)) {
		var l chaosLogEntry
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			c.t.Fatalf("%q: %v", line, err)
		}
		lines[l.Target] = l
	}
	return lines
}

// checkNoDuplicates fails the test for each non-idempotent request that the origins received more
// than once.
func (c *chaosCluster) checkNoDuplicates(results []chaosResult) {
	c.t.Helper()
	text, err := os.ReadFile(c.log)
	if err != nil {
		c.t.Fatal(err)
	}
	ran, twice, harm := map[string]int{}, 0, []string(nil)
	for line := range strings.Lines(string(text)) {
		method, id, _ := strings.Cut(strings.TrimSpace(line), " ")
		ran[id]++
		if ran[id] == 2 {
			twice++
		}
		if ran[id] == 2 && method == http.MethodPost {
			harm = append(harm, id)
		}
	}
	if len(harm) > 0 {
		c.t.Errorf("%d non-idempotent requests ran twice: %v", len(harm), harm[:min(len(harm), 10)])
	}
	for _, r := range results {
		if r.status == http.StatusOK && ran[r.id] == 0 {
			c.t.Errorf("%s (%s) succeeded without reaching an origin", r.id, r.kind.name)
		}
	}
	c.t.Logf("%d requests ran, %d of them twice", len(ran), twice)
}

// checkAgents waits until no agent has requests in flight, and fails if any has panicked.
func (c *chaosCluster) checkAgents() {
	c.t.Helper()
	lab.Eventually(c.t, 10*time.Second, func() error {
		for _, h := range append([]*lab.Host{c.front}, c.members...) {
			v, err := viewOf(h)
			if err != nil {
				return err
			}
			for _, r := range v.Rows {
				if r.Outstanding != 0 || (r.Self && r.Service != nil && r.Service.InFlight != 0) {
					return fmt.Errorf("%s has %d requests in flight to %s, which reports %+v", h.Name, r.Outstanding, r.Name, r.Service)
				}
			}
		}
		return nil
	})
	all := c.ended
	for _, p := range c.agents {
		all = append(all, p)
	}
	for _, p := range all {
		if out := p.Output(); strings.Contains(out, "panic") || strings.Contains(out, "goroutine ") || strings.Contains(out, "please report this bug") {
			c.t.Errorf("%s:\n%s", p, out)
		}
	}
}

// viewOf returns the view of the agent on a host.
func viewOf(h *lab.Host) (v status.View, err error) {
	client := &http.Client{Transport: &http.Transport{DialContext: h.Dial, DisableKeepAlives: true}, Timeout: 5 * time.Second}
	res, err := client.Get("http://" + h.Addr.String() + "/backhand/view.json")
	if err != nil {
		return v, err
	}
	defer res.Body.Close()
	return v, json.NewDecoder(res.Body).Decode(&v)
}
