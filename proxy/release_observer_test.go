package proxy

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/node"
)

// greedyObserver recruits all requests for the member named new.
type greedyObserver struct{}

func (greedyObserver) Record(ReleaseSample) {}

func (greedyObserver) Recruit(f *node.Farm, _ uint64, _ *node.Member) *node.Member {
	return f.Members[slices.IndexFunc(f.Members, func(m *node.Member) bool { return m.Name == "new" })]
}

func TestChainMayOverruleARecruitment(t *testing.T) {
	const session = "Cookie: PHPSESSID=0a000002"
	for _, tc := range []struct {
		chain   []string
		request string
		want    string
	}{
		{[]string{"auto"}, rawRequest("GET", "/"), "new"},
		{[]string{"auto"}, postOf(1), "new"},
		{[]string{"byRandom", "byLogWindow", "byLoad"}, rawRequest("GET", "/"), "new"},
		{[]string{"byRoundRobin"}, rawRequest("GET", "/"), "new"},
		{[]string{"bySession", "auto"}, rawRequest("GET", "/", session), "new"},
		{[]string{"bySession", "auto"}, rawRequest("POST", "/", session, "Content-Length: 0"), "old"},
		{[]string{"bySession", "auto"}, rawRequest("GET", "/app.js", session), "old"},
		{[]string{"byHostname old", "auto"}, rawRequest("GET", "/"), "old"},
		{[]string{"bySession", "byHostname old", "auto"}, rawRequest("GET", "/", session), "old"},
		{[]string{"byRandom", `byExpr name == "old" ? 0 : 1`}, rawRequest("GET", "/"), "old"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			for i, name := range []string{"old", "new"} {
				addr := fmt.Sprintf("10.0.0.%d:8000", 2+i)
				l.addNode(name, addr, "web").Direct = true
				l.serve(addr, respondWithName(name))
			}
			h := l.serveAgent("front", frontAddr, &Site{Routes: l.routes(Route{Farm: "web", Chain: builtinChain(t, tc.chain...)})})
			h.SetReleaseObserver(greedyObserver{})
			for range 4 {
				if got := l.send(tc.request).body; got != tc.want {
					t.Fatalf("%q, %.14q: got %s, want %s", tc.chain, tc.request, got, tc.want)
				}
			}
		})
	}
}

// failureCounter is an observer that only counts failures.
type failureCounter struct{ atomic.Int32 }

func (*failureCounter) Recruit(*node.Farm, uint64, *node.Member) *node.Member { return nil }

func (c *failureCounter) Record(s ReleaseSample) {
	if s.Result == node.Failed {
		c.Add(1)
	}
}

func TestQueueExcusesNoEarlierHang(t *testing.T) {
	for _, tc := range []struct {
		queueAfter, takes time.Duration
		wantFailures      int32
	}{
		{10 * time.Second, 25 * time.Second, 1},
		{10 * time.Second, 15 * time.Second, 0},
		{0, 25 * time.Second, 0},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			send, failures := workerSite{twoAgents: true}.start(l, new(workerServer)), new(failureCounter)
			front, calm := l.handler["front"], l.snapshot("front")
			for i, n := range l.nodes {
				next := *n
				next.Services = slices.Clone(n.Services)
				for j := range next.Services {
					next.Services[j].Queued = 1
				}
				l.nodes[i] = &next
			}
			queued, sendAt := l.snapshot("front"), time.Now().Add(time.Second)
			front.cfg.Snapshot = func() *node.Snapshot {
				if time.Since(sendAt) < tc.queueAfter {
					return calm
				}
				return queued
			}
			front.SetReleaseObserver(failures)
			send(0, time.Millisecond)
			time.Sleep(time.Until(sendAt))
			send(0, tc.takes)
			if got := failures.Load(); got != tc.wantFailures {
				t.Errorf("%+v: %d failures", tc, got)
			}
		})
	}
}
