package status_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/internal/cell"
	"backhand/status/page"
	"backhand/status/term"
)

// getPage returns the body that the cluster's handler serves for a path below the page's.
func getPage(s *status.SimCluster, path string) string {
	h := page.NewHandler(page.Config{Source: s.Source, Now: s.Clock, Metrics: s.Metrics.Handler()})
	return serveRequest(h, "GET", page.DefaultPrefix+path).Body.String()
}

func terminalOf(s *status.SimCluster, t *testing.T) string {
	var b strings.Builder
	if err := term.WriteTable(s.View(), &b, 100); err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(b.String()), " ")
}

// eventLines returns the events, oldest first, from their minute on.
func eventLines(s *status.SimCluster) (lines []string) {
	for _, e := range slices.Backward(s.View().Events) {
		lines = append(lines, term.EventLine(e, s.Now)[len("2026-11-21 21:"):])
	}
	return lines
}

func TestAbandonedRequestsAreNoOtherWork(t *testing.T) {
	s := status.NewSimCluster(1).Advance(15).SetHost("www1", 4, 1)
	web := &s.Node("www1").Services[0]
	web.Average, web.InFlight = 4, 4
	s.Advance(3)
	web.Average, web.InFlight = 0, 0 // the visitors leave, and the origin works on
	if lines := eventLines(s.Advance(50)); len(lines) > 0 {
		t.Errorf("the events are %q, want none", lines)
	}
	status.WantTexts(t, "the events after a minute", strings.Join(eventLines(s.Advance(25)), "\n"), "www1 loaded")
}

func TestEveryOutputShowsABatchJob(t *testing.T) {
	for _, members := range []int{3, 40} {
		const reason = "busy with other work: backup.service takes its CPUs"
		s := status.NewSimCluster(members).Advance(20).SetHost("www2", 6.25, 1)
		s.Node("www2").Stats.Use = node.HostUse{Cores: 4, CPU: 1, Unit: "backup.service"}
		s.Advance(15)
		status.WantTexts(t, "the loaded host", mapLine(s, t, "", "www2"), "other work 100% 20/s · load 6.25 · CPU 100%", cell.Capitalize(reason))
		status.WantTexts(t, "another host", mapLine(s, t, "", "www1"), "requests use 25% free 75% 20/s · load 0.50 · CPU 7%")
		status.WantTexts(t, "the page", getPage(s, ""), "<h1>"+status.HealthyHeadline+"</h1>")
		status.WantTexts(t, "the table", getPage(s, "?as=table"), reason+"</small><td>web<td>6.25<td>100%<td>25%<td>0.0 s")
		status.WantTexts(t, "the timeline", getPage(s, "?member=www2"), ">backup.service</text>", "www2 was busy with other work: backup.service took its CPUs.")
		status.WantTexts(t, "the terminal", terminalOf(s, t), "STATE LOAD CPU MEM", "www2 web up 6.25 100% 25%", reason)
		status.WantTexts(t, "the JSON", strings.Join(strings.Fields(getPage(s, "view.json")), ""),
			`"other_work":true,"other_work_share":1,"other_work_kind":"cpu","other_work_unit":"backup.service"`)
		labels := fmt.Sprintf("{id=%q,node=\"www2\"} ", s.Node("www2").ID.String())
		status.WantTexts(t, "the metrics", getPage(s, "metrics"), "backhand_node_load1"+labels+"6.25\n",
			"backhand_node_cpu_used_ratio"+labels+"1\n", "backhand_node_other_work"+labels+"1\n",
			"backhand_node_other_work_ratio"+labels+"1\n")
	}
}

func TestOtherWorkIsNotTheReasonOfAFailure(t *testing.T) {
	s := status.NewSimCluster(3).Advance(20).SetHost("www2", 6.25, 1)
	s.SetRates("www2", 20, 10)
	row := s.Advance(15).RowOf("www2")
	if row.Condition != status.Failing || !cell.HasOtherWork(row) || cell.ReasonCell(row) != status.GenericFailureText {
		t.Errorf("www2 is %s with the reason %q, want failing with %q", row.Condition, cell.ReasonCell(row), status.GenericFailureText)
	}
}

func TestOtherWorkOnAllHostsRaisesNoAlarm(t *testing.T) {
	s := status.NewSimCluster(300).Advance(10)
	s.SetDown("www1", "refused")
	s.Advance(2).SetDown("www1", "")
	for _, n := range s.Advance(40).Nodes {
		s.SetHost(n.Name, 8, 1)
	}
	if v := s.Advance(20).View(); v.Verdict.Text != status.HealthyHeadline || len(v.Verdict.Causes) > 0 {
		t.Errorf("the verdict is %+v, want Healthy", v.Verdict)
	}
	status.WantTexts(t, "the oldest event", eventLines(s)[0], "web/www1 down")
	status.WantTexts(t, "the page", getPage(s, ""), `title="www300: Busy with other work`)
}

func TestEventsOfOtherWork(t *testing.T) {
	s := status.NewSimCluster(2).SetHost("www1", 4, 1).Advance(3).SetHost("www1", 0, 0).Advance(12) // a start
	s.SetHost("www1", 4, 1).Advance(30)
	for range 3 { // the job varies around the threshold
		s.SetHost("www1", 4, 0.6).Advance(15).SetHost("www1", 4, 0.9).Advance(15)
	}
	s.SetHost("www1", 0, 0).Advance(16 * 60)
	for range 3 { // a cron job
		s.SetHost("www1", 4, 1).Advance(30).SetHost("www1", 0, 0).Advance(90)
	}
	s.SetHost("www2", 4, 1).Advance(20)
	s.Nodes = s.Nodes[:2]
	const otherWorkText = "busy with other work: other programs take its CPUs"
	if d := cmp.Diff([]string{
		"34:02  www1 loaded (for 2 min): " + otherWorkText,
		"52:02  www1 loaded (for 4 min): repeatedly " + otherWorkText,
		"58:02  www2 loaded (for 19 s): " + otherWorkText,
	}, eventLines(s.Advance(1))); d != "" {
		t.Error(d)
	}
}

func TestEachJobKeepsItsEvent(t *testing.T) {
	s := status.NewSimCluster(1).Advance(15)
	s.SetRates("www1", 0, 0)
	for _, unit := range []string{"backup.service", "logship.service", "backup.service"} {
		s.SetHost("www1", 6, 1).Node("www1").Stats.Use = node.HostUse{Cores: 4, CPU: 1, Unit: unit}
		s.Advance(30).SetHost("www1", 0, 0).Advance(60)
	}
	lines := eventLines(s)
	if len(lines) != 2 || !strings.Contains(lines[0], "repeatedly busy with other work: backup.service") ||
		!strings.Contains(lines[1], "s): busy with other work: logship.service") {
		t.Errorf("the events are %q", lines)
	}
}

func TestEventsOfJoins(t *testing.T) {
	s := status.NewSimCluster(1).Advance(1)
	s.AddNode("old", "web") // this agent has just started, and hears it for the first time
	s.Advance(2).AddNode("new", "web").Sequence = 1
	s.Advance(10).AddNode("lb2")
	s.AddNode("doctor on www1").State = node.Leaving
	s.Advance(1)
	for i := range status.MinGroupEventMembers {
		s.AddNode(fmt.Sprint("api", i), "api")
	}
	if d := cmp.Diff([]string{
		"33:49  web/new joined: new node at 10.58.4.4:80",
		"33:59  lb2 joined: new node at 10.58.4.5:80",
		"34:00  joined: api0, api1, api2 and 3 more",
	}, eventLines(s.Advance(1))); d != "" {
		t.Error(d)
	}
	if v := s.View().Verdict; v.Text != status.HealthyHeadline {
		t.Errorf("the verdict is %q, want Healthy", v.Text)
	}
}

func TestFailingMemberIsNotUpInTheTerminal(t *testing.T) {
	s := status.NewSimCluster(3)
	s.SetRates("www2", 20, 5)
	status.WantTexts(t, "the terminal", terminalOf(s.Advance(5), t), "4 nodes: 3 up, 1 failing", "www2 web failing")
}

func TestFrontWithoutBeatsBlamesItselfAndShowsNoOldLoad(t *testing.T) {
	s := status.NewSimCluster(1).SetHost("www1", 6.25, 1)
	s.AddNode("lb2")
	s.Advance(2)
	s.Silent["lb2"], s.Silent["www1"], s.Node("www1").Kept = true, true, true
	s.Info.Findings = []finding.Finding{{Kind: "alone", Text: "silent members (www1) answer requests and stay in use"}}
	status.WantTexts(t, "the terminal", terminalOf(s.Advance(20), t), "www1 web up – – – ")
	if got := s.View().Verdict.Text; got != "Visitors may be affected: lb receives no beats" {
		t.Errorf("the headline is %q", got)
	}
}
