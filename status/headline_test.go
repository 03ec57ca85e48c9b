package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
)

// NewTwoSiteCluster returns a cluster whose three hosts serve a site, and two of them a wiki.
func NewTwoSiteCluster() *SimCluster {
	s := NewSimCluster(3)
	s.ServeAlso("www1", "wiki", 2)
	s.ServeAlso("www2", "wiki", 2)
	s.Info.Routes = append(s.Info.Routes, Route{Name: "wiki.example.com/", Farm: "wiki"})
	s.Info.Sites = []Site{{Name: "www.example.com", Farm: "web", Copies: new(9)}, {Name: "wiki.example.com", Farm: "wiki"}}
	s.Info.Copies = &Copies{Held: 9}
	return s.Advance(60)
}

// StopDatabase makes all pages and health checks fail.
func (s *SimCluster) StopDatabase() *SimCluster {
	for _, n := range s.Nodes {
		for i := range n.Services {
			n.Services[i].Ready, n.Services[i].Why = false, "GET /: 500"
		}
	}
	for farm, site := range map[string]string{"web": "example.com", "wiki": "wiki.example.com"} {
		s.SetTraffic("lb", farm, 4, 4, time.Millisecond)
		s.Info.PageProblems = append(s.Info.PageProblems,
			PageProblem{Farm: farm, Sites: []string{site}, Page: "GET /", Reason: "500", IsOutage: true, Since: s.Now})
	}
	return s
}

func TestEndOfASharedOutageBlamesNoMember(t *testing.T) {
	s := NewTwoSiteCluster().StopDatabase().Advance(20)
	s.Info.PageProblems = nil
	s.SetTraffic("lb", "web", 60, 0, time.Millisecond)
	s.SetDown("www1", "")
	diagnosis := func() string {
		all := s.View().Verdict.Causes
		return all[slices.IndexFunc(all, func(c Cause) bool { return c.Farm == "web" && c.Diagnosis != "" })].Explanation
	}
	s.Advance(18)
	WantTexts(t, "the diagnosis", diagnosis(), "has affected all hosts")
	s.Advance(20)
	WantTexts(t, "the later diagnosis", diagnosis(), "Only www2, www3 are affected")
}

func TestSiteHasOneName(t *testing.T) {
	s := NewTwoSiteCluster()
	s.Info.PageProblems = []PageProblem{{Farm: "web", Sites: []string{"example.com"}, Page: "GET /cart", Reason: "500", Since: s.Now}}
	if got := s.Advance(2).View().Verdict.Text; got != "Pages of www.example.com are failing" {
		t.Errorf("got %q", got)
	}
}

func TestVisitorsOfALostFrontAreServedOnlyAtASharedAddress(t *testing.T) {
	for holder, want := range map[string]string{"lb": "Visitors are served, but", "lb2": "Visitors may be affected:"} {
		s := NewSimCluster(2)
		s.AddNode("lb2")
		s.Info.SharedAddresses = []SharedAddress{{"10.58.4.100", []string{holder}}}
		s.Advance(2).Silent["lb2"] = true
		WantTexts(t, "the headline", s.Advance(10).View().Verdict.Text, want+" the front lb2 is silent")
	}
}

func TestCrawlIsNoSharedFault(t *testing.T) {
	for arrivals, isShared := range map[float64]bool{20: true, 120: false} {
		s := NewSimCluster(3)
		s.SetTraffic("lb", "web", 60, 0, 50*time.Millisecond)
		s.Advance(120).SetTraffic("lb", "web", 60, 6, 50*time.Millisecond)
		for _, n := range s.Nodes[1:] { // no more requests finish than before
			n.Services[0].Arrivals, n.Services[0].Average, n.Services[0].Queued = arrivals, 9, 5
		}
		s.Advance(2)
		s.Info.Findings = []finding.Finding{{Kind: "overload", Subject: "web", Text: "requests wait", Since: s.Now}}
		if c := s.Advance(1).View().Verdict.Causes[0]; (c.Diagnosis == diagnosisShared) != isShared {
			t.Errorf("at %v requests per second and host: %+v", arrivals, c)
		}
	}
}

func TestSilentHostDoesNotGetTheAdviceForAnOverload(t *testing.T) {
	s := NewSimCluster(3).Advance(2)
	s.Silent["www3"] = true
	s.Info.Findings = []finding.Finding{{Kind: "overload", Subject: "web", Text: "requests wait", Remedy: "add servers", Since: s.Now}}
	c := s.Advance(10).View().Verdict.Causes[0]
	if !strings.Contains(c.Headline, "www3 is silent") || c.Remedy == "" || strings.Contains(c.Remedy, "add servers") {
		t.Errorf("got %+v", c)
	}
}

func TestQueuesThatStandStillAreAHang(t *testing.T) {
	for name, c := range map[string]struct {
		stuck, seconds int
		completions    float64
		hangs          bool
	}{
		"all members":    {2, 25, 0, true},
		"one member":     {1, 25, 0, false},
		"a short pause":  {2, 15, 0, false},
		"a moving queue": {2, 25, 1, false},
	} {
		s := NewSimCluster(2).Advance(2)
		for _, n := range s.Nodes[1:][:c.stuck] {
			n.Services[0].Queued, n.Services[0].Completions = 50, c.completions
		}
		if got := s.Advance(c.seconds).View().Verdict.Text; strings.Contains(got, "hanging") != c.hangs {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
