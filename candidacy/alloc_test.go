package candidacy_test

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// hundredMembers returns a farm of 100 members. One member is the local node, and some members have
// not sent a beat recently.
func hundredMembers() *node.Farm {
	var b strings.Builder
	b.WriteString("self www000\n")
	for i := range 99 {
		fmt.Fprintf(&b, "www%03d load=%d idle=%d%% age=%dms\n", i+1, i%7, i, 80*i)
	}
	return candidacytest.Cluster(b.String())
}

// classicChain returns the chain from the mod_backhand documentation.
func classicChain() []string {
	return []string{"removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"}
}

// hasRaceDetector reports whether the race detector is on. The detector makes sync.Pool drop items
// at random, which causes extra allocations.
func hasRaceDetector() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func TestDecisionsDoNotAllocate(t *testing.T) {
	race := hasRaceDetector()
	f := hundredMembers()
	chains := [][]string{classicChain(), candidacy.DefaultChain()}
	for _, s := range candidacy.Builtin().Specs() {
		// Skip byHostname, because its regular expression allocates under the race detector. Skip
		// byExpr, whose allocations are checked in TestByExprAllocatesLittle.
		if s.Name != "byHostname" && s.Name != "byExpr" {
			chains = append(chains, []string{s.Example})
		}
	}
	for _, steps := range chains {
		c := candidacytest.Chain(candidacy.Builtin(), steps...)
		req := candidacytest.Request(f)
		buf := make([]*node.Member, 0, len(f.Candidates)+1)
		n := testing.AllocsPerRun(20, func() { c.Select(req, candidacy.AppendCandidates(buf, req, nil)) })
		if n > 0 && !race {
			t.Errorf("%q: got %v allocations, want 0", steps, n)
		}
	}
}

func BenchmarkClassicChain(b *testing.B) {
	f := hundredMembers()
	c := candidacytest.Chain(candidacy.Builtin(), classicChain()...)
	req := candidacytest.Request(f)
	buf := make([]*node.Member, 0, len(f.Candidates)+1)
	b.ReportAllocs()
	for b.Loop() {
		if len(c.Select(req, candidacy.AppendCandidates(buf, req, nil))) == 0 {
			b.Fatal("the chain selected no member")
		}
	}
}

func BenchmarkByHostname(b *testing.B) {
	f := hundredMembers()
	c := candidacytest.Chain(candidacy.Builtin(), "byHostname ^www0[0-4]")
	req := candidacytest.Request(f)
	buf := make([]*node.Member, 0, len(f.Candidates)+1)
	b.ReportAllocs()
	for b.Loop() {
		c.Select(req, candidacy.AppendCandidates(buf, req, nil))
	}
}

func BenchmarkAppendCandidates(b *testing.B) {
	for _, late := range []string{"reachable", "unreachable"} {
		b.Run(late, func(b *testing.B) {
			f := hundredMembers()
			for i, m := range f.Candidates {
				if late == "unreachable" && i%2 == 0 {
					m.Live.ConnectFailed(candidacytest.Now())
				}
			}
			req := candidacytest.Request(f)
			buf := make([]*node.Member, 0, len(f.Candidates)+1)
			b.ReportAllocs()
			for b.Loop() {
				candidacy.AppendCandidates(buf, req, nil)
			}
		})
	}
}
