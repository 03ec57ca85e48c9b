package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
)

// newTwoSiteCluster returns a cluster whose three hosts serve a site, and two of them a wiki.
func newTwoSiteCluster() *simCluster {
	s := newSimCluster(3)
	s.serveAlso("www1", "wiki", 2)
	s.serveAlso("www2", "wiki", 2)
	s.info.Routes = append(s.info.Routes, Route{Name: "wiki.example.com/", Farm: "wiki"})
	s.info.Sites = []Site{{Name: "www.example.com", Farm: "web", Copies: new(9)}, {Name: "wiki.example.com", Farm: "wiki"}}
	s.info.Copies = &Copies{Held: 9}
	return s.advance(60)
}

// stopDatabase makes all pages and health checks fail.
func (s *simCluster) stopDatabase() *simCluster {
	for _, n := range s.nodes {
		for i := range n.Services {
			n.Services[i].Ready, n.Services[i].Why = false, "GET /: 500"
		}
	}
	for farm, site := range map[string]string{"web": "example.com", "wiki": "wiki.example.com"} {
		s.setTraffic("lb", farm, 4, 4, time.Millisecond)
		s.info.PageProblems = append(s.info.PageProblems,
			PageProblem{Farm: farm, Sites: []string{site}, Page: "GET /", Reason: "500", IsOutage: true, Since: s.now})
	}
	return s
}

func TestOneOutageOfSeveralSitesIsOneProblem(t *testing.T) {
	s := newTwoSiteCluster().stopDatabase().advance(10)
	const headline = "www.example.com and wiki.example.com are down"
	if v := s.view(); v.Verdict.Text != headline || len(v.problems()) != 1 {
		t.Errorf("got %+v", v.Verdict)
	}
	s.info.Copies.InOutage++
	s.advance(1)
	for where, text := range map[string]string{"the page": s.get(""), "the terminal": s.terminal(t)} {
		wantTexts(t, where, text, headline+"; some readers get saved copies", "All hosts of these sites are failing")
		if n := strings.Count(text, "check what they share"); n != 1 {
			t.Errorf("%s has the advice %d times:\n%s", where, n, text)
		}
	}
}

func TestOutageClaimsNoCopiesThatWereNotSent(t *testing.T) {
	for _, copies := range []*Copies{nil, {Held: 9, InOutage: 5}} { // a member, and a front after an earlier outage
		s := newTwoSiteCluster()
		s.info.Copies = copies
		if text := s.advance(60).stopDatabase().advance(10).terminal(t); strings.Contains(text, "saved copies") || strings.Contains(text, "keep_copies") {
			t.Errorf("with the copies %+v: %s", copies, text)
		}
	}
}

func TestEndOfASharedOutageBlamesNoMember(t *testing.T) {
	s := newTwoSiteCluster().stopDatabase().advance(20)
	s.info.PageProblems = nil
	s.setTraffic("lb", "web", 60, 0, time.Millisecond)
	s.setDown("www1", "")
	diagnosis := func() string {
		all := s.view().Verdict.Causes
		return all[slices.IndexFunc(all, func(c Cause) bool { return c.Farm == "web" && c.Diagnosis != "" })].Explanation
	}
	s.advance(18)
	wantTexts(t, "the diagnosis", diagnosis(), "All hosts were affected")
	s.advance(20)
	wantTexts(t, "the later diagnosis", diagnosis(), "Only www2, www3 are affected")
}

func TestSiteHasOneName(t *testing.T) {
	s := newTwoSiteCluster()
	s.info.PageProblems = []PageProblem{{Farm: "web", Sites: []string{"example.com"}, Page: "GET /cart", Reason: "500"}}
	if got := s.advance(2).view().Verdict.Text; got != "Pages of www.example.com are failing" {
		t.Errorf("got %q", got)
	}
}

func TestActionBelongsToTheHeadline(t *testing.T) {
	s := newSimCluster(3).advance(20)
	s.silent["www2"] = true
	s.info.Findings = []finding.Finding{{Kind: "igmp", Text: strings.Repeat("beats arrive only by unicast, ", 5) + "now; fix it", Remedy: "fix it"}}
	page := elements(t, []byte(s.advance(12).get("")))
	banner := textContent(page["header"][0])
	wantTexts(t, "the banner", banner, "Visitors are served, but www2 is silent", "start the host and its agent", "1 more problem")
	if strings.Contains(banner, "unicast") {
		t.Errorf("the banner has two problems: %s", banner)
	}
	wantTexts(t, "the problems", textContent(page["main"][0]), "Multicast does not reach all nodes. Fix it", "unicast, now)")
}

func TestVisitorsOfALostFrontAreServedOnlyAtASharedAddress(t *testing.T) {
	for holder, want := range map[string]string{"lb": "Visitors are served, but", "lb2": "Visitors may be affected:"} {
		s := newSimCluster(2)
		s.addNode("lb2")
		s.info.SharedAddresses = []SharedAddress{{"10.58.4.100", []string{holder}}}
		s.advance(2).silent["lb2"] = true
		wantTexts(t, "the headline", s.advance(10).view().Verdict.Text, want+" the front lb2 is silent")
	}
}

func TestCrawlIsNoSharedFault(t *testing.T) {
	for arrivals, isShared := range map[float64]bool{20: true, 120: false} {
		s := newSimCluster(3)
		s.setTraffic("lb", "web", 60, 0, 50*time.Millisecond)
		s.advance(120).setTraffic("lb", "web", 60, 6, 50*time.Millisecond)
		for _, n := range s.nodes[1:] { // no more requests finish than before
			n.Services[0].Arrivals, n.Services[0].Average, n.Services[0].Queued = arrivals, 9, 5
		}
		s.advance(2)
		s.info.Findings = []finding.Finding{{Kind: "overload", Subject: "web", Text: "requests wait", Since: s.now}}
		if c := s.advance(1).view().Verdict.Causes[0]; (c.Diagnosis == diagnosisShared) != isShared {
			t.Errorf("at %v requests per second and host: %+v", arrivals, c)
		}
	}
}

func TestSilentHostDoesNotGetTheAdviceForAnOverload(t *testing.T) {
	s := newSimCluster(3).advance(2)
	s.silent["www3"] = true
	s.info.Findings = []finding.Finding{{Kind: "overload", Subject: "web", Text: "requests wait", Remedy: "add servers", Since: s.now}}
	c := s.advance(10).view().Verdict.Causes[0]
	if !strings.Contains(c.Headline, "www3 is silent") || c.Remedy == "" || strings.Contains(c.Remedy, "add servers") {
		t.Errorf("got %+v", c)
	}
}
