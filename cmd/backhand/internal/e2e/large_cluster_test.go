//go:build long && linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/ipv4"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
)

// TestTenThousandNodes sends one real agent the encrypted beats of 10,000 nodes. Each sends one per
// second, five times as often as in a real cluster of that size. The test checks only that the
// agent works, and logs the cost.
func TestTenThousandNodes(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	const nodes, long = 10_000, 5 * time.Second
	l := lab.New(t, 2)
	front, crowd := l.Host(1), l.Host(2)
	c := &labCluster{
		t: t, lab: l, dir: t.TempDir(), program: agenttest.BuildAgent(t), front: front, visitor: crowd,
		agents: map[string]*lab.Process{}, files: map[string]string{},
	}
	key, file := wire.NewKey(1), filepath.Join(c.dir, "keys")
	if err := os.WriteFile(file, []byte(key.Line()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.gossip = fmt.Sprintf("keys = %q\n", file)
	c.start(t, front, "run", `
[[listen]]
address = ":80"

[[route]]
path = "/"
farm = "web"

[status]
allow = ["127.0.0.0/8", "10.58.4.0/24"]
`)
	ring, err := wire.NewKeyring("web", []wire.Key{key}, wire.Enforce)
	if err != nil {
		t.Fatal(err)
	}
	socket := joinGroup(t, crowd)
	all := gossiptest.NewCrowd(nodes, 1, "web", ring, crowd.Addr, "web", time.Now())
	empty := residentMemory(t, c.agents[front.Name])
	stop := make(chan struct{})
	var sent atomic.Int64
	ended := make(chan error, 1)
	go func() { ended <- beatEvenly(socket, all, nodes, stop, &sent) }()
	lab.Eventually(t, 30*time.Second, func() error { // wait until the agent knows all nodes
		if n := sent.Load(); n < 2*nodes {
			return fmt.Errorf("only %d beats were sent", n)
		}
		return nil
	})
	cpu, before, begin := processCPUTime(t, c.agents[front.Name]), sent.Load(), time.Now()
	time.Sleep(long) // the measured period
	took := time.Since(begin).Seconds()
	used, rate := (processCPUTime(t, c.agents[front.Name])-cpu).Seconds()/took, float64(sent.Load()-before)/took
	grown := residentMemory(t, c.agents[front.Name]) - empty
	v := c.view(t)
	close(stop)
	if err := <-ended; err != nil {
		t.Error(err)
	}
	t.Logf("%d nodes, %.0f encrypted beats per second: %.1f %% of a core for the whole agent; %d KiB more, %.2f KiB per node",
		nodes, rate, 100*used, grown>>10, float64(grown)/1024/nodes)
	if v.Nodes < nodes {
		t.Errorf("the agent knows %d nodes, want %d and itself", v.Nodes, nodes)
	}
	if len(v.Rows) > nodes/10 {
		t.Errorf("%d nodes are listed individually, want only those that the chain may choose", len(v.Rows))
	}
	r := faultRequest(crowd.HTTPClient(t), "http://"+front.Addr.String()+"/")
	// Expect 502, because the simulated nodes have no web servers.
	if r.err == nil || !strings.Contains(r.err.Error(), "502") {
		t.Errorf("a request: %v, want 502 from a member that is none", r.err)
	}
}

// beatEvenly sends one beat per second for each node, spread over 1 ms steps, until stop is closed.
func beatEvenly(socket *ipv4.PacketConn, all *gossiptest.Crowd, nodes int, stop chan struct{}, sent *atomic.Int64) error {
	n := 0
	begin := time.Now()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return nil
		case <-tick.C:
		}
		for due := int(time.Since(begin).Seconds() * float64(nodes)); n < due; n++ {
			b, err := all.Beat(n % nodes)
			if err == nil {
				_, err = socket.WriteTo(b, nil, faultGroup)
			}
			if err != nil {
				return err
			}
			sent.Add(1)
		}
	}
}

// residentMemory returns the resident memory of a process in bytes.
func residentMemory(t *testing.T, p *lab.Process) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	var size, resident int
	if _, err := fmt.Sscan(string(text), &size, &resident); err != nil {
		t.Fatal(err)
	}
	return resident * os.Getpagesize()
}
