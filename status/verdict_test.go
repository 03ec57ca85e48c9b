package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// VerdictSummary formats a verdict's level, text and first cause.
func VerdictSummary(v View) string {
	text := fmt.Sprint(v.Verdict.Level, " ", v.Verdict.Text)
	if c := v.Verdict.Causes; len(c) > 0 {
		text += " | " + c[0].SubjectText() + ": " + c[0].What
	}
	return text
}

func TestVerdict(t *testing.T) {
	const usual = 50 * time.Millisecond
	all := func(do func(name string)) { do("www1"); do("www2"); do("www3") }
	for _, tt := range []struct {
		name string
		do   func(s *SimCluster)
		want string
	}{
		{"healthy", func(*SimCluster) {}, "0 " + healthyHeadline},
		{"a draining member is not a problem", func(s *SimCluster) { s.Node("www2").State = node.Draining }, "0 " + healthyHeadline},
		{"a member that left is not a problem", func(s *SimCluster) { s.Node("www2").State, s.Silent["www2"] = node.Leaving, true }, "0 " + healthyHeadline},
		{"a node dies", func(s *SimCluster) { s.Silent["www2"] = true }, "1 Visitors are served, but www2 is silent | www2: no beats received"},
		{"an origin dies", func(s *SimCluster) { s.SetDown("www2", "refused") }, "1 Visitors are served, but www2 is down | www2: origin down: refused"},
		{
			"both", func(s *SimCluster) { s.SetDown("www2", "refused"); s.Silent["www3"] = true },
			"1 Visitors are served, but 2 members of web are unavailable | www2, www3: 1 down, 1 silent",
		},
		{"all die", func(s *SimCluster) { all(func(n string) { s.Silent[n] = true }) }, "2 web is down | www1, www2, www3: no beats received"},
		{
			"all drain", func(s *SimCluster) { all(func(n string) { s.Node(n).State = node.Draining }) },
			"2 web is down | www1, www2, www3: accepts no new requests",
		},
		{"a route to an unknown farm", func(s *SimCluster) { s.Info.Routes[0].Farm = "wbe" }, "2 wbe is down | wbe: the farm has no members"},
		{"a farm that is off has a fallback", func(s *SimCluster) {
			s.farms = []node.FarmInfo{{Name: "web", Standing: node.Standing{Off: true, Why: "backup"}, Forwards: node.Forwards{Off: forwardTo("sorry")}}}
		}, "1 Requests to web go to sorry | www1, www2, www3: its farm is off (backup)"},
		{"a drained farm uses forward_off", func(s *SimCluster) {
			s.farms = []node.FarmInfo{{Name: "web", Forwards: node.Forwards{Off: forwardTo("sorry")}}}
			all(func(n string) { s.Node(n).State = node.Draining })
		}, "1 Requests to web go to sorry | www1, www2, www3: accepts no new requests"},
		{"a drained farm does not use forward_down", func(s *SimCluster) {
			s.farms = []node.FarmInfo{{Name: "web", Forwards: node.Forwards{Down: forwardTo("sorry")}}}
			all(func(n string) { s.Node(n).State = node.Draining })
		}, "2 web is down | www1, www2, www3: accepts no new requests"},
		{"an origin returns errors", func(s *SimCluster) {
			s.SetRates("www3", 20, 6)
			s.SetTraffic("lb", "web", 60, 6, usual).Blamed = "www3"
		}, "2 1 in 10 recent requests to web failed | www3: returns 500"},
		{"a few errors", func(s *SimCluster) { s.SetTraffic("lb", "web", 100, 0.2, usual).Blamed = "www1" }, "1 1 in 500 recent requests to web failed | www1: returns 500"},
		{"origin errors do not reach clients", func(s *SimCluster) { s.SetRates("www3", 20, 6) }, "1 Visitors are served, but www3 is failing | www3: fails requests"},
		{"errors on another front from a physical that only it knows", func(s *SimCluster) {
			c := s.SetTraffic("www1", "reports", 5, 5, usual)
			c.Blamed, c.Reason = "app01", "timeout"
		}, "2 reports is down | app01: times out"},
		{"traffic without errors on another front", func(s *SimCluster) { s.SetTraffic("www1", "reports", 5, 0, usual) }, "0 " + healthyHeadline},
		{"a dead front is not reported as serving requests", func(s *SimCluster) {
			s.AddNode("lb2")
			s.Advance(1).Silent["lb2"] = true
		}, "1 Visitors may be affected: the front lb2 is silent | lb2: no beats received"},
		{"a surge", func(s *SimCluster) { all(func(n string) { s.SetRates(n, 72, 0) }) }, "1 Visitors are served, but web is near capacity | web: 90% busy"},
		{"all hang", func(s *SimCluster) {
			all(func(n string) { s.SetRates(n, 0, 0); s.Node(n).Services[0].Average = 30 })
			s.Node("lb").Traffic = nil
		}, "2 Requests to web are hanging | www1, www2, www3: all slots are in use"},
		{
			"slow responses", func(s *SimCluster) { s.SetPages(60, 60, time.Second) },
			"1 Visitors are served, but web is slow | web: pages take 1.0 s, usually 50 ms",
		},
		{
			"requests arrive but few complete", func(s *SimCluster) { s.SetTraffic("lb", "web", 2, 0, usual) },
			"1 Visitors may be affected: unusually few requests are completing | : 2.0/s, usually 60/s: requests hang, or fewer arrive",
		},
		{"a deployment fails on another host", func(s *SimCluster) {
			s.Info.Findings = []finding.Finding{{Kind: "deployment", Text: "a deployment failed on www2"}}
		}, "1 Visitors are served, but a deployment has failed or is stuck | : a deployment failed on www2"},
		{"a dead node has left DNS", func(s *SimCluster) {
			s.Silent["www2"], s.Info.Findings = true, []finding.Finding{{Kind: "dns_failover", Text: "www2 has left DNS"}}
		}, "1 Visitors are served, but www2 is silent | www2: no beats received"},
		{"agent receives no beats", func(s *SimCluster) {
			s.Info.Findings = []finding.Finding{{Kind: "alone", Text: "all fell silent: check its cable", Remedy: "check its cable"}}
		}, "1 Visitors may be affected: lb receives no beats | : all fell silent"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := NewSimCluster(3).Advance(150)
			tt.do(s)
			if got := VerdictSummary(s.Advance(12).View()); got != tt.want {
				t.Errorf("\n got %s\nwant %s", got, tt.want)
			}
		})
	}
}

func TestFarmThatServesWithoutMembersIsNoOutage(t *testing.T) {
	s := NewSimCluster(1).Advance(5)
	s.SetDown("www1", "the health check timed out")
	if got := VerdictSummary(s.Advance(20).View()); !strings.HasPrefix(got, "1 Requests to web succeed") {
		t.Errorf("while requests succeed: %s", got)
	}
	s.Node("lb").Traffic = nil
	if got := VerdictSummary(s.Advance(1).View()); !strings.HasPrefix(got, "2 web is down") {
		t.Errorf("without requests: %s", got)
	}
}

func TestLearnedCapacityWarnsOnlyAboutWork(t *testing.T) {
	for wait, want := range map[time.Duration]finding.Level{
		time.Millisecond: finding.LevelWell, 200 * time.Millisecond: finding.LevelLook, 5 * time.Second: finding.LevelLook,
	} {
		s := NewSimCluster(1)
		s.SetRates("www1", 72, 0)
		s.Node("www1").Services[0].Learned = true
		s.SetTraffic("lb", "web", 20, 0, wait)
		if v := s.Advance(12).View(); v.Verdict.Level != want {
			t.Errorf("responses take %v: %s", wait, VerdictSummary(v))
		}
	}
}

func TestFadingErrorsAreListedOnce(t *testing.T) {
	s := NewSimCluster(3)
	for _, errors := range []float64{30, 0.2, 0} {
		s.SetTraffic("lb", "web", 60, errors, time.Millisecond)
		s.Advance(3)
	}
	if c := s.View().Verdict.Causes; len(c) != 1 || c[0].Level != finding.LevelErrors {
		t.Errorf("got the causes %+v", c)
	}
}

func TestHangingPagesCountByTheirShare(t *testing.T) {
	s := NewSimCluster(3).Advance(5)
	for pages, want := range map[uint32]finding.Level{5: finding.LevelWell, 7: finding.LevelErrors} {
		s.SetTraffic("lb", "web", 60, 0, time.Millisecond).Hanging = pages
		if v := s.View(); v.Verdict.Level != want || !v.ErrorFree.IsZero() {
			t.Errorf("%d pages: %s, no errors since %v", pages, VerdictSummary(v), v.ErrorFree)
		}
	}
}

func TestNewErrorsAreNotDatedFromEarlierOnes(t *testing.T) {
	s := NewSimCluster(3).Advance(5)
	s.SetTraffic("lb", "web", 60, 30, time.Millisecond)
	s.Advance(5).SetTraffic("lb", "web", 60, 0, time.Millisecond)
	s.Advance(20).SetTraffic("lb", "web", 60, 30, time.Millisecond)
	began := s.Advance(1).Now
	if c := s.Advance(3).View().Verdict.Causes; len(c) != 1 || !c[0].Since.Equal(began) {
		t.Errorf("got the causes %+v, want one since %v", c, began)
	}
}

func TestSpareMembers(t *testing.T) {
	for _, tt := range []struct {
		name  string
		slots []float64
		busy  float64
		want  int
	}{
		{"the last member is never spare", []float64{4, 4, 4}, 0, 2},
		{"half load cannot spare half the members", []float64{4, 4, 4, 4}, 0.5, 1},
		{"assumes that the largest member fails", []float64{4, 4, 32}, 0.25, 0},
	} {
		s := NewSimCluster(len(tt.slots))
		for i, n := range s.Nodes[1:] {
			n.Services[0].Slots = tt.slots[i]
			s.SetRates(n.Name, tt.busy*tt.slots[i]*20, 0)
		}
		v := s.Advance(1).View()
		if f := v.AllFarms[0]; *f.Spare != tt.want || *f.Busy != tt.busy || (len(v.Outlook) > 0) != (tt.want == 0) {
			t.Errorf("%s: got %d spare members at busy %v, outlook %v; want %d", tt.name, *f.Spare, *f.Busy, v.Outlook, tt.want)
		}
	}
	s := NewSimCluster(2)
	s.Physicals = append(s.Physicals, Physical("web", "app01", "http://h/"))
	if f := s.Advance(1).View().AllFarms[0]; f.Spare != nil || f.Busy != nil || f.CanServe != 3 {
		t.Errorf("with a member of unknown capacity: %+v", f)
	}
}

func TestRemedyDoesNotDependOnWording(t *testing.T) {
	for _, remedy := range []string{"", "increase the limit", "delete it"} {
		f := sanitizeFinding(finding.Finding{Text: "the disk is full; add space; " + remedy, Remedy: remedy})
		if f.Remedy != remedy || f.ProblemText() != "the disk is full; add space" {
			t.Errorf("remedy %q: got %+v with the problem %q", remedy, f, f.ProblemText())
		}
	}
}

func TestErrorsThatDipAreNotReportedAsEnded(t *testing.T) {
	s := NewSimCluster(3).Advance(5)
	s.SetTraffic("lb", "web", 100, 2, time.Millisecond)
	s.Advance(5).SetTraffic("lb", "web", 100, 0.5, time.Millisecond)
	v := s.Advance(5).View().Verdict
	if v.Level != finding.LevelErrors || !strings.Contains(v.Text, "1 in 200") || len(v.Causes) != 1 || !v.Causes[0].Until.IsZero() {
		t.Errorf("got %+v, want one ongoing cause", v)
	}
}

func TestFaultThatContinuesIsNotAlsoReportedAsEnded(t *testing.T) {
	ongoing := trackedCause{
		Level: finding.LevelLook, Farm: "web", Members: []string{"www3"}, What: "returns 500",
		causeKey: causeKey{causeFailingMembers, "web"},
	}
	ended := ongoing
	ended.kind, ended.Until = causeFailedRequests, Now
	cs := &clusterStatus{now: Now, info: &Info{}, history: &History{}}
	if v := cs.verdict([]trackedCause{ongoing, ended}); len(v.Causes) != 1 || !v.Causes[0].Until.IsZero() {
		t.Errorf("got %+v, want one ongoing cause", v.Causes)
	}
}
