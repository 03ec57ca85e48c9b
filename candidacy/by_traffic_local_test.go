package candidacy_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/admit"
	"backhand/gossip/node"
)

// threeHosts returns equal hosts that all have clients, with further attributes.
func threeHosts(self, peers string) *node.Farm {
	const host = "slots=4 mu=10 dispatched=10"
	return candidacytest.Cluster(fmt.Sprintf("self a %s %s\nb %[1]s %[3]s\nc %[1]s %[3]s", host, self, peers))
}

func TestLocalHostIsPreferred(t *testing.T) {
	failing := threeHosts("", "")
	failing.Self.Service.Detailed, failing.Self.Service.Mix.Failed = true, 0.03
	for _, tt := range []struct {
		name     string
		farm     *node.Farm
		step     string // before auto
		min, max int    // local requests of 120
	}{
		{"idle", threeHosts("", ""), "", 100, 102},
		{"one request more", threeHosts("heard=1", ""), "", 100, 102},
		{"two requests more", threeHosts("heard=2", ""), "", 0, 0},
		{"no free slot", threeHosts("heard=4", "heard=3"), "", 0, 0},
		{"queue as long as reported ones", threeHosts("heard=5", "heard=5"), "", 0, 0},
		{"much shorter queue", threeHosts("heard=5", "heard=7"), "", 120, 120},
		{"most clients", threeHosts("dispatched=25", ""), "", 40, 40},
		{"most clients of two hosts", candidacytest.Cluster("self a dispatched=7\nb dispatched=3"), "", 60, 60},
		{"only front with equal queues", threeHosts("heard=5", "heard=5 dispatched=0"), "", 40, 40},
		{"slow", threeHosts("mu=2", ""), "", 1, 20},
		{"some errors", failing, "", 40, 40},
		{"just failed", threeHosts("errors=1", "heard=2"), "", 0, 0},
		{"new sessions", threeHosts("", ""), "bySession", 40, 40},
		{"no candidate", threeHosts("", ""), "removeSelf", 0, 0},
	} {
		steps := []string{"auto"}
		if tt.step != "" {
			steps = []string{tt.step, "auto"}
		}
		if got := countFirstPath(tt.farm, 120, []string{"/"}, steps...); got["a"] < tt.min || got["a"] > tt.max {
			t.Errorf("%s: requests went to %v, want %d to %d on a", tt.name, got, tt.min, tt.max)
		}
	}
}

func TestPeersKeepTheirTurnsInEachClass(t *testing.T) {
	got := countFirstPath(threeHosts("", ""), 121, []string{"/", "/a.js", "/b.js"}, "auto")
	if want := map[string]int{"a": 101, "b": 10, "c": 10}; !maps.Equal(got, want) {
		t.Errorf("pages went to %v, want %v", got, want)
	}
}

func TestFilesStayOnABusyHostWhileThatIsQuicker(t *testing.T) {
	const hop = 3 * time.Millisecond
	for _, tt := range []struct {
		name, load, path string
		local            time.Duration
		min, max         int // local requests of 120
	}{
		{"the web server sends them", "heard=6", "/a.css", time.Millisecond, 100, 102},
		{"they wait for a worker", "heard=6", "/a.css", 50 * time.Millisecond, 0, 0},
		{"the web server may hang", "heard=12", "/a.css", time.Millisecond, 0, 0},
		{"pages", "heard=6", "/", time.Millisecond, 0, 0},
	} {
		f := threeHosts(tt.load, "")
		for _, m := range f.Members {
			sample := node.Sample{Class: node.ClassOf("GET", candidacytest.Request(f).Host, tt.path), Result: node.Completed, Took: hop}
			if m.Self {
				sample.Took = tt.local
			}
			m.Live.Record(candidacytest.Now(), sample)
		}
		if got := countFirstPath(f, 120, []string{tt.path}, "auto"); got["a"] < tt.min || got["a"] > tt.max {
			t.Errorf("%s: requests went to %v, want %d to %d on a", tt.name, got, tt.min, tt.max)
		}
	}
}

func TestStreamsAndWeightsIgnoreTheLocalHost(t *testing.T) {
	for stream, f := range map[bool]*node.Farm{true: threeHosts("", ""), false: threeHosts("weight=0.9", "")} {
		req, local := candidacytest.Request(f), 0
		for range 300 {
			req.Stream = stream
			if selectFrom(req, "auto")[0].Self {
				local++
			}
		}
		if local < 65 || local > 130 {
			t.Errorf("stream %v: %d of 300 stayed local, want about a third", stream, local)
		}
	}
}

func TestLocalDecisionDoesNotAllocate(t *testing.T) {
	f, c := threeHosts("", ""), candidacytest.Chain(candidacy.Builtin(), "auto")
	admit.NewMeter(4, candidacytest.Now()).SetFarm(f)
	req, buf := candidacytest.Request(f), make([]*node.Member, 0, 4)
	n := testing.AllocsPerRun(20, func() { c.Select(req, candidacy.AppendCandidates(buf, req, nil)) })
	if n > 0 && !hasRaceDetector() {
		t.Errorf("got %v allocations, want 0", n)
	}
}
