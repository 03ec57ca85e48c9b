package candidacy_test

import (
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// Servers with 1, 2 and 4 workers have six requests in flight.
func TestWeightsPassOverAFullMember(t *testing.T) {
	workers := map[string]int64{"a": 1, "b": 2, "c": 4}
	for _, cluster := range []string{
		"physical a weight=1\nphysical b weight=2\nphysical c weight=4",
		"physical a weight=30\nphysical b weight=60\nphysical c weight=120",
	} {
		farm, chain := candidacytest.Cluster(cluster), candidacytest.Chain(candidacy.Builtin(), "auto")
		chain.Prepare(farm, candidacytest.Now())
		req, inFlight := candidacytest.Request(farm), [6]*node.Member{}
		for i := range 1000 {
			if m := inFlight[i%6]; m != nil {
				m.Live.End()
			}
			m := chain.Select(req, chain.AppendCandidates(nil, req, nil))[0]
			if m.Live.Active() >= workers[m.Name] {
				t.Fatalf("%s\nrequest %d waits at %s beside a free worker", cluster, i, m.Name)
			}
			m.Live.Start()
			inFlight[i%6] = m
		}
	}
}
