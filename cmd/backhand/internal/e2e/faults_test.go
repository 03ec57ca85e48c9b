//go:build long && linux

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
	"backhand/status"
)

// faultBeat is the beat interval in these tests. It is short, so that a test has time for many
// faults. A member is dropped after six intervals without a beat.
const faultBeat = 250 * time.Millisecond

// faultCluster is a front and three members that use gossip keys and are under load. Two
// more hosts send unwanted traffic: the insider has an address in gossip.accept but no key, and the
// stranger is in another network.
type faultCluster struct {
	*labCluster
	keys     []wire.Key
	insider  *lab.Host
	outsider *lab.Host
	load     *faultLoad
	settings map[string]string
	rows     []string // of the result table
}

func startFaultCluster(t *testing.T) *faultCluster {
	lab.Need(t, "root", "ip", "nft")
	l := lab.New(t, 6)
	c := &faultCluster{
		labCluster: &labCluster{
			t: t, lab: l, dir: t.TempDir(), program: agenttest.BuildAgent(t), front: l.Host(1), visitor: l.Host(5),
			members: []*lab.Host{l.Host(2), l.Host(3), l.Host(4)}, agents: map[string]*lab.Process{}, files: map[string]string{},
		},
		keys: []wire.Key{wire.NewKey(1)}, insider: l.Host(6), settings: map[string]string{},
		outsider: l.AddForeign(netip.MustParsePrefix("192.168.77.9/24")),
	}
	file := filepath.Join(c.dir, "keys")
	if err := os.WriteFile(file, []byte(c.keys[0].Line()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.gossip = fmt.Sprintf("interval = %q\nkeys = %q\n", faultBeat, file)
	const common = `
[[listen]]
address = ":80"

[proxy]
connect = "500ms"
drain   = "2s"

[status]
allow = ["127.0.0.0/8", "10.58.4.0/24"]
`
	up := map[string]status.State{}
	for _, h := range c.members {
		startNamedOrigin(t, h, filepath.Join(c.dir, "asked"))
		c.settings[h.Name] = "[[serve]]\nfarm = \"web\"\norigin = \"http://127.0.0.1:8080\"\n" + common
		c.start(t, h, "run", c.settings[h.Name])
		up[h.Name] = "up"
	}
	c.start(t, c.front, "run", "[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = [\"byAge 6b\", \"byRandom\"]\n"+common+
		fmt.Sprintf("[log]\naccess = %q\nformat = \"json\"\n", c.accessLog()))
	c.waitFor(t, up)
	c.load = startFaultLoad(t, c.visitor, "http://"+c.front.Addr.String()+"/small?100")
	return c
}

// startNamedOrigin starts an origin that responds with its name.
func startNamedOrigin(t *testing.T, h *lab.Host, log string) *lab.Process {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := h.Command(context.Background(), exe, "-test.run=^TestChaosOriginProcess$")
	cmd.Env = append(os.Environ(), chaosOriginEnv+"=127.0.0.1:8080", chaosLabelEnv+"="+h.Name, chaosLogEnv+"="+log)
	p := lab.Start(t, cmd)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := p.WaitFor(ctx, "an origin is running"); err != nil {
		t.Fatal(err)
	}
	return p
}

// fault describes one injected failure.
type fault struct {
	name  string
	gone  []*lab.Host   // members that must get no requests during the fault
	after time.Duration // the deadline for noticing that
	begin func()
	lasts time.Duration
	end   func() // nil if the fault ends by itself
	nodes int    // nodes in addition to the cluster's own
}

func forEachHost(hosts []*lab.Host, do func(*lab.Host)) {
	for _, h := range hosts {
		do(h)
	}
}

// injectFault injects a fault and records its effect on the cluster.
func (c *faultCluster) injectFault(f fault) {
	t := c.t
	t.Helper()
	cpu := c.cpuTime()
	begin := time.Now()
	f.begin()
	// Allow extra time for the commands that injected the fault, and for delays on a busy machine.
	const busyDelay = 400 * time.Millisecond
	slack := time.Since(begin) + busyDelay
	select {
	case <-time.After(time.Until(begin.Add(f.lasts))):
	case <-t.Context().Done():
	}
	over := time.Now()
	used := (c.cpuTime() - cpu).Seconds() / over.Sub(begin).Seconds()
	if f.end != nil {
		f.end()
	}
	up := map[string]status.State{}
	for _, h := range c.members {
		up[h.Name] = "up"
	}
	c.waitFor(t, up)
	well := time.Now()
	lab.Eventually(t, 20*time.Second, func() error { return c.load.checkNonePending(well) })
	if f.gone != nil { // a request that began just before the end may reach the member after it
		over = over.Add(-busyDelay)
	}
	seen, after := c.load.summarize(begin, over), c.load.summarize(over, well)

	noticed := "-"
	if f.gone != nil {
		last := max(0, c.lastSlowRetry(begin, over).Sub(begin))
		for _, h := range f.gone {
			last = max(last, seen.last[h.Name].Sub(begin))
		}
		noticed = fmt.Sprintf("%.2f", last.Seconds())
		if last > f.after+slack {
			t.Errorf("%s: noticed after %v, want at most %v", f.name, last, f.after)
		}
	}
	wrong := 0
	for _, h := range c.members {
		skipped, answered := seen.skipped[h.Name]
		if !answered {
			skipped = seen.requests
		}
		if !slices.Contains(f.gone, h) && skipped > maxSkipped {
			wrong++
			t.Errorf("%s: %s got none of %d consecutive requests", f.name, h.Name, skipped)
		}
	}
	failed := append(seen.failed, after.failed...)
	for i, r := range failed {
		if i < 3 {
			t.Errorf("%s: a request failed %v after the fault began: %v", f.name, r.at.Sub(begin).Round(time.Millisecond), r.err)
		}
	}
	c.rows = append(c.rows, fmt.Sprintf("| %s | %d | %s | %d of %d | %d | %.0f %% |", f.name, 1+len(c.members)+f.nodes, noticed,
		len(failed), seen.requests+after.requests, wrong, 100*used))
}

// maxSkipped is the number of requests that the clients send in one second. The test measures how
// long a member gets no traffic in requests instead of time, so that a stalled machine does not
// look like a dropped member.
const maxSkipped = int(faultClients * time.Second / faultPause)

func (c *faultCluster) accessLog() string { return filepath.Join(c.dir, "access.log") }

// lastSlowRetry returns the start of the last request in the interval that waited for an
// unreachable member and was then retried. Requests that were only slow do not count.
func (c *faultCluster) lastSlowRetry(from, to time.Time) (last time.Time) {
	text, err := os.ReadFile(c.accessLog())
	if err != nil {
		c.t.Fatal(err)
	}
	for line := range bytes.Lines(text) {
		if bytes.Contains(line, []byte(`"attempts":1,`)) || !bytes.HasSuffix(line, []byte("\n")) {
			continue
		}
		var r struct {
			Time     time.Time
			Attempts int
			Took     float64 `json:"took_ms"`
		}
		if err := json.Unmarshal(line, &r); err != nil {
			c.t.Fatal(err)
		}
		if r.Attempts > 1 && r.Took >= 250 && r.Time.After(from) && r.Time.Before(to) && r.Time.After(last) {
			last = r.Time
		}
	}
	return last
}

// cpuTime returns the CPU time that the front's agent has used.
func (c *faultCluster) cpuTime() time.Duration {
	c.t.Helper()
	return processCPUTime(c.t, c.agents[c.front.Name])
}

// processCPUTime returns the processor time that a process has used.
func processCPUTime(t *testing.T, p *lab.Process) time.Duration {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), ") ")
	fields := strings.Fields(rest) // from the third on, see proc_pid_stat(5)
	var user, system int64
	if _, err := fmt.Sscan(fields[11]+" "+fields[12], &user, &system); err != nil {
		t.Fatal(err)
	}
	return time.Duration(user+system) * time.Second / 100 // USER_HZ
}

// logSummary logs the effects of all injected faults as a table.
func (c *faultCluster) logSummary() {
	c.t.Logf("beats every %v, byAge 6b:\n\n| fault | nodes | noticed after s | requests failed | wrongly dropped | CPU of the front |\n"+
		"|---|---|---|---|---|---|\n%s\n", faultBeat, strings.Join(c.rows, "\n"))
}

// TestFaults subjects real agents to network and host failures.
func TestFaults(t *testing.T) {
	c := startFaultCluster(t)
	defer c.logSummary()
	a, b, d := c.members[0], c.members[1], c.members[2]
	silence := 6*faultBeat + faultBeat*11/10 // byAge, and the beat that just came

	all := append([]*lab.Host{c.front}, c.members...)
	for _, percent := range []int{10, 30} {
		c.injectFault(fault{
			name: fmt.Sprintf("every host loses %d %% of the beats", percent), lasts: 3 * time.Second,
			begin: func() { forEachHost(all, func(h *lab.Host) { h.LoseBeats(percent) }) }, end: func() { forEachHost(all, (*lab.Host).Clear) },
		})
	}
	c.injectFault(fault{
		name: "every host loses 10 % of all packets", lasts: 3 * time.Second,
		begin: func() { forEachHost(all, func(h *lab.Host) { h.Lose(10) }) }, end: func() { forEachHost(all, (*lab.Host).Clear) },
	})
	echo := c.newReplayer(c.insider)
	c.injectFault(fault{
		name: "every beat arrives three times, late and out of order", lasts: 3 * time.Second, begin: echo.begin, end: echo.end,
	})
	c.injectFault(fault{
		name: "one way: a member's beats get lost", gone: []*lab.Host{a}, after: silence, lasts: 3 * time.Second,
		begin: func() { a.Mute("udp") }, end: a.Clear,
	})
	c.injectFault(fault{
		name: "one way: a member receives no beats", lasts: 3 * time.Second, begin: func() { a.Deafen("udp") }, end: a.Clear,
	})
	c.injectFault(fault{
		name: "a member's switch port goes down", gone: []*lab.Host{b}, after: silence, lasts: 3 * time.Second,
		begin: func() { c.lab.Cut(b.Number) }, end: func() { c.lab.Heal(b.Number) },
	})
	c.injectFault(fault{
		name: "a partition isolates two of three members", gone: []*lab.Host{a, b}, after: silence, lasts: 3 * time.Second,
		begin: func() { c.lab.Cut(a.Number); c.lab.Cut(b.Number) }, end: func() { c.lab.Heal(a.Number); c.lab.Heal(b.Number) },
	})
	c.injectFault(fault{
		name: "a member's interface goes down", gone: []*lab.Host{d}, after: silence, lasts: 3 * time.Second,
		begin: d.LinkDown, end: d.LinkUp,
	})
	c.injectFault(fault{
		name: "a member's agent is killed", gone: []*lab.Host{a}, after: 100 * time.Millisecond, lasts: time.Second,
		begin: func() { _ = c.agents[a.Name].Signal(syscall.SIGKILL) },
		end:   func() { <-c.agents[a.Name].Done(); c.start(t, a, "run", c.settings[a.Name]) },
	})
	c.injectFault(fault{
		name: "a member's agent leaves", gone: []*lab.Host{b}, after: 100 * time.Millisecond, lasts: time.Second,
		begin: func() { _ = c.agents[b.Name].Signal(syscall.SIGTERM) },
		end:   func() { <-c.agents[b.Name].Done(); c.start(t, b, "run", c.settings[b.Name]) },
	})
	c.injectFault(fault{
		name: "a member's agent is stopped by SIGSTOP", gone: []*lab.Host{d}, after: silence, lasts: 4 * time.Second,
		begin: func() { _ = c.agents[d.Name].Signal(syscall.SIGSTOP) }, end: func() { _ = c.agents[d.Name].Signal(syscall.SIGCONT) },
	})
	c.load.finish(t)
}

// TestFloods sends 50,000 datagrams per second, or as many as the machine can, to a cluster under
// load. Then 1,000 nodes join the cluster.
func TestFloods(t *testing.T) {
	c := startFaultCluster(t)
	defer c.logSummary()
	// Only the front gets the flood. Delivering it to the other agents too would overload
	// the machine.
	shielded := append([]*lab.Host{c.visitor}, c.members...)
	forEachHost(shielded, func(h *lab.Host) { h.Shield(c.insider.Addr); h.Shield(c.outsider.Addr) })
	for _, f := range []struct {
		name string
		kind func(*faultCluster) *flood
	}{
		{"beats from outside of gossip.accept", (*faultCluster).foreignBeats},
		{"unencrypted beats", (*faultCluster).unsealedBeats},
		{"beats encrypted with another key", (*faultCluster).forgedBeats},
		{"replayed beats", (*faultCluster).replays},
		{"garbage", (*faultCluster).garbage},
	} {
		fl := f.kind(c)
		c.injectFault(fault{name: "a flood of " + f.name, lasts: 3 * time.Second, begin: fl.begin, end: fl.end})
		sent := fl.sent.Load()
		if sent < 6_000 { // a busy machine sends fewer; the table shows how many
			t.Errorf("%s: only %d datagrams were sent in 3 s, want at least 6000", f.name, sent)
		}
		c.rows[len(c.rows)-1] += fmt.Sprintf(" %d datagrams a second |", sent/3)
	}
	forEachHost(shielded, (*lab.Host).Clear)
	v := c.view(t)
	if v.Nodes != 1+len(c.members) {
		t.Errorf("the front knows %d nodes, want %d", v.Nodes, 1+len(c.members))
	}
	crowd := c.newFakeNodes(1000)
	crowd.begin()
	defer crowd.end()
	lab.Eventually(t, 10*time.Second, func() error {
		if n := c.view(t).Nodes; n < 1000 {
			return fmt.Errorf("the front knows %d nodes, want at least 1000", n)
		}
		return nil
	})
	a := c.members[0]
	stretched := 1004 * time.Second / 2000
	c.injectFault(fault{name: "1,000 more nodes", nodes: 1000, begin: func() {}, lasts: 3 * time.Second})
	c.injectFault(fault{
		name: "1,000 more nodes: a member's beats get lost", nodes: 1000, gone: []*lab.Host{a},
		after: 6*stretched + stretched*11/10, lasts: 5 * time.Second, begin: func() { a.Mute("udp") }, end: a.Clear,
	})
	c.load.finish(t)
}
