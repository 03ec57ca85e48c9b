package proxy

import (
	"fmt"
	"slices"
	"testing"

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
