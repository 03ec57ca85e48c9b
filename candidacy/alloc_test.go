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

// cookieHeader is a request's only field.
type cookieHeader struct {
	candidacy.Fields
	value string
}

func (h *cookieHeader) AppendHeader(dst []string, _ string) []string { return append(dst, h.value) }

func TestPinnedDecisionsDoNotAllocate(t *testing.T) {
	const session = "PHPSESSID=8fq2k4n6d0b1c7e9r3t5"
	chain, req := candidacytest.Chain(candidacy.Builtin(), "auto"), candidacytest.Request(hundredMembers())
	req.Sessions = candidacy.NewSessions("web", true, []*candidacy.Chain{chain})
	list := chain.Select(req, candidacy.AppendCandidates(nil, req, nil))
	owner, header := list[0], &cookieHeader{value: "_ga=GA1.1.123456789.1799500000; " + session}
	for _, line := range req.CookieFor(owner).Lines(req, &candidacy.Response{SetCookies: []string{session + "; Domain=example.com"}}) {
		pair, _, _ := strings.Cut(line, ";")
		header.value += "; " + pair
	}
	req.Fields = header
	allocs := testing.AllocsPerRun(100, func() {
		list = chain.Select(req, candidacy.AppendCandidates(list[:0], req, nil))
		if list[0] != owner || req.CookieFor(owner).IsDue(true, true) {
			t.Fatalf("%s does not pin the request to %s", header.value, owner.Name)
		}
	})
	if allocs > 0 {
		t.Errorf("a decision allocates %v times", allocs)
	}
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
