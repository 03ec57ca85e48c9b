package status_test

import (
	"strings"
	"testing"

	"backhand/gossip/finding"
	"backhand/status"
	"backhand/status/internal/cell"
)

func TestOneOutageOfSeveralSitesIsOneProblem(t *testing.T) {
	s := status.NewTwoSiteCluster().StopDatabase().Advance(10)
	const headline = "www.example.com and wiki.example.com are down"
	if v := s.View(); v.Verdict.Text != headline || len(cell.GroupProblems(&v)) != 1 {
		t.Errorf("got %+v", v.Verdict)
	}
	s.Info.Copies.InOutage++
	s.Advance(1)
	for where, text := range map[string]string{"the page": getPage(s, ""), "the terminal": terminalOf(s, t)} {
		status.WantTexts(t, where, text, headline+"; some readers get saved copies", "All hosts of these sites are failing")
		if n := strings.Count(text, "check what they share"); n != 1 {
			t.Errorf("%s has the advice %d times:\n%s", where, n, text)
		}
	}
}

func TestOutageClaimsNoCopiesThatWereNotSent(t *testing.T) {
	for _, copies := range []*status.Copies{nil, {Held: 9, InOutage: 5}} { // a member, and a front after an earlier outage
		s := status.NewTwoSiteCluster()
		s.Info.Copies = copies
		if text := terminalOf(s.Advance(60).StopDatabase().Advance(10), t); strings.Contains(text, "saved copies") || strings.Contains(text, "keep_copies") {
			t.Errorf("with the copies %+v: %s", copies, text)
		}
	}
}

func TestActionBelongsToTheHeadline(t *testing.T) {
	s := status.NewSimCluster(3).Advance(20)
	s.Silent["www2"] = true
	s.Info.Findings = []finding.Finding{{Kind: "igmp", Text: strings.Repeat("beats arrive only by unicast, ", 5) + "now; fix it", Remedy: "fix it"}}
	page := elements(t, []byte(getPage(s.Advance(12), "")))
	banner := textContent(page["header"][0])
	status.WantTexts(t, "the banner", banner, "Visitors are served, but www2 is silent", "start the host and its agent", "1 more problem")
	if strings.Contains(banner, "unicast") {
		t.Errorf("the banner has two problems: %s", banner)
	}
	status.WantTexts(t, "the problems", textContent(page["main"][0]), "Multicast does not reach all nodes. Fix it", "unicast, now)")
}
