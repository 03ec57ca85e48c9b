package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/finding"
)

func bareLFFault(member string, refused bool) Fault {
	return Fault{Farm: "web", Member: member, Kind: "bare_lf", Text: "A line does not end with CR LF.", Refused: refused}
}

func TestResponseFaultsAreCountedByMember(t *testing.T) {
	m := sampleMetrics()
	old := bareLFFault("app01", false)
	m.Observe(Observation{Path: "/a", Faults: []Fault{old, {Farm: "web", Member: "app01", Kind: "status", Text: "Odd."}}})
	m.Observe(Observation{Path: "/b\x01/t0ken" + strings.Repeat("/b", 500), Faults: []Fault{old}})
	m.Observe(Observation{Path: "/c", Faults: []Fault{bareLFFault("app02", true)}})
	m.Observe(sampleObservation())
	now := FixedNow().Round(0)
	want := []FaultCount{
		{Farm: "web", Member: "app01", Kind: "bare_lf", Text: old.Text, N: 2, Path: "/b\uFFFD/*" + strings.Repeat("/b", 95) + "/", Last: now},
		{Farm: "web", Member: "app01", Kind: "status", Text: "Odd.", N: 1, Path: "/a", Last: now},
		{Farm: "web", Member: "app02", Kind: "bare_lf", Text: old.Text, Refused: true, N: 1, Path: "/c", Last: now},
	}
	if diff := cmp.Diff(want, m.Faults()); diff != "" {
		t.Error(diff)
	}
	text := Scrape(t, m)
	for _, line := range []string{
		`backhand_answer_faults_total{farm="web",kind="bare_lf",member="app01",result="mended"} 2`,
		`backhand_answer_faults_total{farm="web",kind="bare_lf",member="app02",result="refused"} 1`,
	} {
		if !strings.Contains(text, "\n"+line+"\n") {
			t.Errorf("the metrics lack %s", line)
		}
	}
}

// Each member that sent a faulty response in the last hour must be reported as a finding, with
// advice on how to fix the problem.
func TestResponseFaultsBecomeFindings(t *testing.T) {
	s, info := SampleSource()
	now := FixedNow()
	info.Faults = []FaultCount{
		{Farm: "web", Member: "app01", Kind: "bare_lf", N: 3, Path: "/a", Last: now.Add(-time.Minute)},
		{Farm: "web", Member: "app01", Kind: "status", N: 1, Path: "/b", Last: now},
		{Farm: "web", Member: "app02", Kind: "status", N: 1, Path: "/c", Last: now.Add(-2 * time.Hour)},
		{Farm: "web", Member: "app03", Kind: "content_length_repeated", N: 7, Path: "/d", Refused: true, Last: now},
	}
	v := NewView(s, info, now)
	if len(v.Findings) != 2 || len(v.Faults) != 4 {
		t.Fatalf("%d findings, %d faults: %v", len(v.Findings), len(v.Faults), v.Findings)
	}
	for i, words := range [][]string{
		{"app01", "farm web", "bare_lf 3, status 1", "last at /b", "normalized", "fix"},
		{"app03", "farm web", "content_length_repeated 7", "last at /d", "502", "fix"},
	} {
		for _, w := range words {
			if f := v.Findings[i]; f.Kind != finding.Answers.Name || !strings.Contains(f.Text, w) {
				t.Errorf("%s: no %q in %q", f.Kind, w, f.Text)
			}
		}
	}
}

// Member names come from the network, so an unlimited number of them can appear. The number of
// fault counters and the number of findings must both stay bounded.
func TestResponseFaultsAreBounded(t *testing.T) {
	m := sampleMetrics()
	for i := range 3 * maxFaultCounters {
		m.Observe(Observation{Path: "/", Faults: []Fault{bareLFFault(fmt.Sprintf("app%04d", i), false)}})
	}
	all := m.Faults()
	others := all[0]
	if len(all) != maxFaultCounters+1 || others.Member != overflowLabel || others.N != 2*maxFaultCounters {
		t.Errorf("%d counts; %+v", len(all), others)
	}
	findings := faultFindings(all, FixedNow())
	last := findings[len(findings)-1].Text
	if want := fmt.Sprintf("%d more members", maxFaultCounters+1-maxFaultFindings); len(findings) != maxFaultFindings+1 || !strings.HasPrefix(last, want) {
		t.Errorf("%d findings, the last is %q, want %s", len(findings), last, want)
	}
}
