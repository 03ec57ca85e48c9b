package wire

import (
	"math"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func TestWeightsArriveWithFourDigits(t *testing.T) {
	for _, c := range []struct{ sent, read float64 }{
		{0.1, 0.1}, {0.05, 0.05}, {95, 95}, {1000, 1000}, {1e6, 1e6}, {0.333333, 0.3333}, {1e-9, 1e-6}, {1, 0}, {0, 0}, {math.NaN(), 0},
	} {
		n := sampleNode("web", "api")
		n.Services[0].Weight = c.sent
		if got := parseAll(t, mustAppend(t, n)).Services; got[0].Weight != c.read || got[1].Weight != 0 {
			t.Errorf("sent weights %v and 0: got %v and %v, want %v and 0", c.sent, got[0].Weight, got[1].Weight, c.read)
		}
	}
}

func TestReleaseAndWeightFitInAnyBeat(t *testing.T) {
	for name, c := range map[string]struct {
		n     *node.Node
		parts int
	}{
		"an ordinary beat stays one datagram":         {sampleNode("web"), 1},
		"a beat full of labels gets another part":     {withLabels(firstFarms(largestNode(), 1), maxLabels()...), 2},
		"a beat full of statistics gets another part": {withStats(firstFarms(largestNode(), 1), maxStats()), 2},
	} {
		t.Run(name, func(t *testing.T) {
			c.n.Release, c.n.Services[0].Weight = strings.Repeat("v", 100), 0.25
			keys := mustKeyring(t, "web", Enforce, keyOf(1))
			parts := mustSeal(t, c.n, keys)
			release, weight := "", 0.0
			for _, b := range parts {
				var beat Beat
				if err := NewParser(webCluster).Parse(b, keys, &beat); err != nil {
					t.Fatal(err)
				}
				release += beat.Node.Release
				for _, s := range beat.Node.Services {
					weight += s.Weight
				}
			}
			if len(parts) != c.parts || release != c.n.Release[:node.MaxRelease] || weight != 0.25 {
				t.Errorf("%d parts, want %d, with release %q and weight %v", len(parts), c.parts, release, weight)
			}
		})
	}
}

func TestStaleMetricsAreAnnouncedWithAge(t *testing.T) {
	n := sampleNode("web")
	n.Release, n.Stats.Stale = "v1", time.Minute
	if got := parseAll(t, mustAppend(t, n)); got.Stats.Stale != time.Minute || got.SampleAge != n.SampleAge {
		t.Errorf("got Stale %v, SampleAge %v; want 1m0s, %v", got.Stats.Stale, got.SampleAge, n.SampleAge)
	}
}
