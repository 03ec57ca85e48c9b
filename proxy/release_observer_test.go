package proxy

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

// greedyObserver recruits all requests for the member named new.
type greedyObserver struct{}

func (greedyObserver) Record(ReleaseSample) {}

func (greedyObserver) Recruit(f *node.Farm, _ uint64) *node.Member {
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
		{[]string{"bySession", "auto"}, rawRequest("GET", "/", session), "old"},
		{[]string{"bySession", "auto"}, rawRequest("POST", "/", session, "Content-Length: 0"), "old"},
		{[]string{"bySession", "auto"}, rawRequest("GET", "/app.js", session), "old"},
		{[]string{"byHostname old", "auto"}, rawRequest("GET", "/"), "old"},
		{[]string{"bySession", "byHostname old", "auto"}, rawRequest("GET", "/", session), "old"},
		{[]string{"byRandom", `byExpr name == "old" ? 0 : 1`}, rawRequest("GET", "/"), "old"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			for i, name := range []string{"old", "new"} {
				addr := fmt.Sprintf("10.0.0.%d:8000", 2+i)
				l.addNode(name, addr, "web").AnnounceOnly = true
				l.serve(addr, respondWithName(name))
			}
			h := l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route.Route{Farm: "web", Chain: builtinChain(t, tc.chain...)})})
			h.SetReleaseObserver(greedyObserver{})
			for range 4 {
				if got := l.send(tc.request).body; got != tc.want {
					t.Fatalf("%q, %.14q: got %s, want %s", tc.chain, tc.request, got, tc.want)
				}
			}
		})
	}
}

// hangCounter is an observer that only counts slow and failed requests.
type hangCounter struct{ slow, failed atomic.Int32 }

func (*hangCounter) Recruit(*node.Farm, uint64) *node.Member { return nil }

func (c *hangCounter) Record(s ReleaseSample) {
	switch s.Result {
	case node.GaveUp:
		c.slow.Add(1)
	case node.Failed:
		c.failed.Add(1)
	}
}

func TestQueueExcusesOnlyRequestsThatMayBeInIt(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		twoAgents                    bool
		queueFrom, queueUntil, takes time.Duration
		wantFailed                   int32
	}{
		"early queue":      {true, 0, 5 * s, 25 * s, 1},
		"late queue":       {true, 10 * s, 22 * s, 25 * s, 1},
		"lasting queue":    {true, 0, 30 * s, 25 * s, 0},
		"response in time": {true, 0, 5 * s, 15 * s, 0},
		"past the queue":   {false, 0, 30 * s, 25 * s, 1},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.RawQuery == "hang=1" {
					time.Sleep(tc.takes)
				}
			}))
			site, hangs := l.webSite(), new(hangCounter)
			if tc.twoAgents {
				l.startFrontAndMember(site, ConnSettings{})
			} else {
				l.addNode("front", frontAddr, "web").Interval = time.Hour
				site.Origins = []*Origin{newTestOrigin("web", localOriginAddr)}
				l.serveAgent("front", frontAddr, site)
			}
			front, calm := l.handler["front"], l.snapshot("front")
			l.editServices(func(s *node.Service) { s.Queued = 1 })
			queued, sendAt := l.snapshot("front"), time.Now().Add(time.Second)
			front.cfg.Snapshot = func() *node.Snapshot {
				if age := time.Since(sendAt); age >= tc.queueFrom && age < tc.queueUntil {
					return queued
				}
				return calm
			}
			front.SetReleaseObserver(hangs)
			l.sendTo(frontAddr, clientAddr, rawRequest("GET", "/?hang=0"))
			time.Sleep(time.Until(sendAt))
			l.sendTo(frontAddr, clientAddr, rawRequest("GET", "/?hang=1"))
			if slow, failed := hangs.slow.Load(), hangs.failed.Load(); slow != 1 || failed != tc.wantFailed {
				t.Errorf("%s: %d slow and %d failed, want 1 and %d", name, slow, failed, tc.wantFailed)
			}
		})
	}
}
