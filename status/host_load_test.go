package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// setHost sets the load average and the CPU use that a node announces.
func (s *simCluster) setHost(name string, load, cpu float64) *simCluster {
	stats := &s.node(name).Stats
	stats.Load1, stats.CPUIdle = load, 1-cpu
	stats.Use = node.HostUse{Cores: float64(stats.CPUs), CPU: cpu}
	return s
}

// get returns the body that the cluster's handler serves for a path below the page's.
func (s *simCluster) get(path string) string {
	h := NewHandler(Config{Source: s.source, Now: s.clock, Metrics: s.metrics.Handler()})
	return serveRequest(h, "GET", DefaultPrefix+path).Body.String()
}

func (s *simCluster) terminal(t *testing.T) string {
	var b strings.Builder
	if err := s.view().WriteTable(&b, 100); err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(b.String()), " ")
}

// eventLines returns the events, oldest first, from their minute on.
func (s *simCluster) eventLines() (lines []string) {
	for _, e := range slices.Backward(s.view().Events) {
		lines = append(lines, e.Line(s.now)[len("2026-11-21 21:"):])
	}
	return lines
}

func wantTexts(t *testing.T, where, text string, all ...string) {
	t.Helper()
	for _, want := range all {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %q:\n%s", where, want, text)
		}
	}
}

func TestOtherWorkIsRecognized(t *testing.T) {
	// The host has four CPUs, and one request is open on average.
	for _, c := range []struct {
		name      string
		load, cpu float64
		change    func(*simCluster, *node.Node)
		want      bool
	}{
		{name: "a batch job", load: 6, cpu: 1, want: true},
		{name: "a container on a loaded machine", load: 40, cpu: 0.3},
		{name: "a job on one of the CPUs", load: 2, cpu: 0.5},
		{"requests that fill the CPUs", 6, 1, func(s *simCluster, n *node.Node) { s.setRates(n.Name, 80, 0) }, false},
		{"quick requests in a container with a quarter of a CPU", 1, 0.8, func(s *simCluster, n *node.Node) {
			n.Stats.Use.Cores, n.Services[0].Average = 0.25, 0.2
		}, false},
		{"a batch job on the only CPU", 2, 1, func(s *simCluster, n *node.Node) { n.Stats.Use.Cores, n.Services[0].Average = 1, 0.2 }, true},
		{"a batch job for which requests wait", 6, 1, func(s *simCluster, n *node.Node) { n.Stats.Use.Cores, n.Services[0].Average = 1, 0.75 }, true},
		{"requests that fill the only CPU", 2, 1, func(s *simCluster, n *node.Node) { n.Stats.Use.Cores, n.Services[0].Average = 1, 0.95 }, false},
		{"requests for a second farm", 6, 1, func(_ *simCluster, n *node.Node) {
			n.Services = append(n.Services, node.Service{Farm: "api", Ready: true, Slots: 4, Average: 3})
		}, false},
		{"WebSockets", 4, 1, func(_ *simCluster, n *node.Node) { n.Services[0].Streams = 900 }, false},
		{"an announcing agent that only other fronts use", 4, 1, func(s *simCluster, n *node.Node) {
			n.Direct, n.Services[0].InFlight, s.node("lb").Traffic = true, 0, nil
			s.setTraffic(s.addNode("lb2").Name, "web", 60, 0, 200*time.Millisecond)
		}, false},
		{"an announcing agent with a batch job", 4, 1, func(_ *simCluster, n *node.Node) { n.Direct, n.Services[0].Busy = true, 1 }, true},
		{"a silent host", 6, 1, func(s *simCluster, n *node.Node) { s.silent[n.Name] = true }, false},
	} {
		s := newSimCluster(3).setHost("www2", c.load, c.cpu)
		if c.change != nil {
			c.change(s, s.node("www2"))
		}
		for _, r := range s.advance(20).view().Rows {
			if want := c.want && r.Name == "www2"; r.Host.OtherWork != want {
				t.Errorf("%s: other work on %s is %v, want %v", c.name, r.Name, r.Host.OtherWork, want)
			}
		}
	}
}

func TestAbandonedRequestsAreNoOtherWork(t *testing.T) {
	s := newSimCluster(1).advance(15).setHost("www1", 4, 1)
	web := &s.node("www1").Services[0]
	web.Average, web.InFlight = 4, 4
	s.advance(3)
	web.Average, web.InFlight = 0, 0 // the visitors leave, and the origin works on
	if lines := s.advance(50).eventLines(); len(lines) > 0 {
		t.Errorf("the events are %q, want none", lines)
	}
	wantTexts(t, "the events after a minute", strings.Join(s.advance(25).eventLines(), "\n"), "www1 loaded")
}

func TestEveryOutputShowsABatchJob(t *testing.T) {
	for _, members := range []int{3, 40} {
		const reason = "busy with other work: backup.service takes its CPUs"
		s := newSimCluster(members).advance(20).setHost("www2", 6.25, 1)
		s.node("www2").Stats.Use = node.HostUse{Cores: 4, CPU: 1, Unit: "backup.service"}
		s.advance(15)
		wantTexts(t, "the loaded host", s.mapLine(t, "", "www2"), "other work 100% 20/s · load 6.25 · CPU 100%", capitalize(reason))
		wantTexts(t, "another host", s.mapLine(t, "", "www1"), "requests use 25% free 75% 20/s · load 0.50 · CPU 7%")
		wantTexts(t, "the page", s.get(""), "<h1>"+healthyHeadline+"</h1>")
		wantTexts(t, "the table", s.get("?as=table"), reason+"</small><td>web<td>6.25<td>100%<td>25%<td>0.0 s")
		wantTexts(t, "the details", s.get("?member=www2"), "Load in the last 15 minutes, at most 6.25")
		wantTexts(t, "the terminal", s.terminal(t), "STATE LOAD CPU MEM AGE", "www2 web up 6.25 100% 25% 0.0 s", reason)
		wantTexts(t, "the JSON", strings.Join(strings.Fields(s.get("view.json")), ""),
			`"other_work":true,"other_work_share":1,"other_work_kind":"cpu","other_work_unit":"backup.service"`)
		labels := fmt.Sprintf("{id=%q,node=\"www2\"} ", s.node("www2").ID.String())
		wantTexts(t, "the metrics", s.get("metrics"), "backhand_node_load1"+labels+"6.25\n",
			"backhand_node_cpu_used_ratio"+labels+"1\n", "backhand_node_other_work"+labels+"1\n",
			"backhand_node_other_work_ratio"+labels+"1\n")
	}
}

func TestOtherWorkIsNotTheReasonOfAFailure(t *testing.T) {
	s := newSimCluster(3).advance(20).setHost("www2", 6.25, 1)
	s.setRates("www2", 20, 10)
	row := s.advance(15).rowOf("www2")
	if row.Condition != Failing || !row.hasOtherWork() || row.reasonCell() != genericFailureText {
		t.Errorf("www2 is %s with the reason %q, want failing with %q", row.Condition, row.reasonCell(), genericFailureText)
	}
}

func TestOtherWorkOnAllHostsRaisesNoAlarm(t *testing.T) {
	s := newSimCluster(300).advance(10)
	s.setDown("www1", "refused")
	s.advance(2).setDown("www1", "")
	for _, n := range s.advance(40).nodes {
		s.setHost(n.Name, 8, 1)
	}
	if v := s.advance(20).view(); v.Verdict.Text != healthyHeadline || len(v.Verdict.Causes) > 0 {
		t.Errorf("the verdict is %+v, want Healthy", v.Verdict)
	}
	wantTexts(t, "the oldest event", s.eventLines()[0], "web/www1 down")
	wantTexts(t, "the page", s.get(""), `title="www300: Busy with other work`)
}

func TestEventsOfOtherWork(t *testing.T) {
	s := newSimCluster(2).setHost("www1", 4, 1).advance(3).setHost("www1", 0, 0).advance(12) // a start
	s.setHost("www1", 4, 1).advance(30)
	for range 3 { // the job varies around the threshold
		s.setHost("www1", 4, 0.6).advance(15).setHost("www1", 4, 0.9).advance(15)
	}
	s.setHost("www1", 0, 0).advance(16 * 60)
	for range 3 { // a cron job
		s.setHost("www1", 4, 1).advance(30).setHost("www1", 0, 0).advance(90)
	}
	s.setHost("www2", 4, 1).advance(20)
	s.nodes = s.nodes[:2]
	const otherWorkText = "busy with other work: other programs take its CPUs"
	if d := cmp.Diff([]string{
		"34:02  www1 loaded (for 2 min): " + otherWorkText,
		"52:02  www1 loaded (for 4 min): repeatedly " + otherWorkText,
		"58:02  www2 loaded (for 19 s): " + otherWorkText,
	}, s.advance(1).eventLines()); d != "" {
		t.Error(d)
	}
}

func TestLoadChartCoversFifteenMinutes(t *testing.T) {
	s := newSimCluster(1).setHost("www1", 9, 0).advance(20).setHost("www1", 3, 0).advance(14 * 60)
	wantTexts(t, "the details", s.get("?member=www1"), "at most 9.00")
	wantTexts(t, "the later details", s.advance(70).get("?member=www1"), "at most 3.00")
}

func TestEventsOfJoins(t *testing.T) {
	s := newSimCluster(1).advance(1)
	s.addNode("old", "web") // this agent has just started, and hears it for the first time
	s.advance(2).addNode("new", "web").Sequence = 1
	s.advance(10).addNode("lb2")
	s.addNode("doctor on www1").State = node.Leaving
	s.advance(1)
	for i := range minGroupEventMembers {
		s.addNode(fmt.Sprint("api", i), "api")
	}
	if d := cmp.Diff([]string{
		"33:49  web/new joined: new node at 10.58.4.4:80",
		"33:59  lb2 joined: new node at 10.58.4.5:80",
		"34:00  joined: api0, api1, api2 and 3 more",
	}, s.advance(1).eventLines()); d != "" {
		t.Error(d)
	}
	if v := s.view().Verdict; v.Text != healthyHeadline {
		t.Errorf("the verdict is %q, want Healthy", v.Text)
	}
}

func TestFailingMemberIsNotUpInTheTerminal(t *testing.T) {
	s := newSimCluster(3)
	s.setRates("www2", 20, 5)
	wantTexts(t, "the terminal", s.advance(5).terminal(t), "4 nodes: 3 up, 1 failing", "www2 web failing")
}

func TestDeadFrontIsTheHeadline(t *testing.T) {
	s := newSimCluster(2)
	s.addNode("lb2")
	s.advance(2).silent["lb2"] = true
	s.info.Findings = []finding.Finding{{Kind: "shared", Text: "the shared address 10.58.4.100 has no standby"}}
	if got := s.advance(10).view().Verdict.Text; got != "Visitors may be affected: the front lb2 is silent" {
		t.Errorf("the headline is %q", got)
	}
}

func TestFrontWithoutBeatsBlamesItselfAndShowsNoOldLoad(t *testing.T) {
	s := newSimCluster(1).setHost("www1", 6.25, 1)
	s.addNode("lb2")
	s.advance(2)
	s.silent["lb2"], s.silent["www1"], s.node("www1").Kept = true, true, true
	s.info.Findings = []finding.Finding{{Kind: "alone", Text: "silent members (www1) answer requests and stay in use"}}
	wantTexts(t, "the terminal", s.advance(20).terminal(t), "www1 web up – – – 20 s")
	if got := s.view().Verdict.Text; got != "Visitors may be affected: lb receives no beats" {
		t.Errorf("the headline is %q", got)
	}
}
