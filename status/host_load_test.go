package status

import (
	"strings"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// SetHost sets the load average and the CPU use that a node announces.
func (s *SimCluster) SetHost(name string, load, cpu float64) *SimCluster {
	stats := &s.Node(name).Stats
	stats.Load1, stats.CPUIdle = load, 1-cpu
	stats.Use = node.HostUse{Cores: float64(stats.CPUs), CPU: cpu}
	return s
}

func WantTexts(t *testing.T, where, text string, all ...string) {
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
		change    func(*SimCluster, *node.Node)
		want      bool
	}{
		{name: "a batch job", load: 6, cpu: 1, want: true},
		{name: "a container on a loaded machine", load: 40, cpu: 0.3},
		{name: "a job on one of the CPUs", load: 2, cpu: 0.5},
		{"requests that fill the CPUs", 6, 1, func(s *SimCluster, n *node.Node) { s.SetRates(n.Name, 80, 0) }, false},
		{"quick requests in a container with a quarter of a CPU", 1, 0.8, func(s *SimCluster, n *node.Node) {
			n.Stats.Use.Cores, n.Services[0].Average = 0.25, 0.2
		}, false},
		{"a batch job on the only CPU", 2, 1, func(s *SimCluster, n *node.Node) { n.Stats.Use.Cores, n.Services[0].Average = 1, 0.2 }, true},
		{"a batch job for which requests wait", 6, 1, func(s *SimCluster, n *node.Node) { n.Stats.Use.Cores, n.Services[0].Average = 1, 0.75 }, true},
		{"requests that fill the only CPU", 2, 1, func(s *SimCluster, n *node.Node) { n.Stats.Use.Cores, n.Services[0].Average = 1, 0.95 }, false},
		{"requests for a second farm", 6, 1, func(_ *SimCluster, n *node.Node) {
			n.Services = append(n.Services, node.Service{Farm: "api", Ready: true, Slots: 4, Average: 3})
		}, false},
		{"WebSockets", 4, 1, func(_ *SimCluster, n *node.Node) { n.Services[0].Streams = 900 }, false},
		{"an announcing agent that only other fronts use", 4, 1, func(s *SimCluster, n *node.Node) {
			n.AnnounceOnly, n.Services[0].InFlight, s.Node("lb").Traffic = true, 0, nil
			s.SetTraffic(s.AddNode("lb2").Name, "web", 60, 0, 200*time.Millisecond)
		}, false},
		{"an announcing agent with a batch job", 4, 1, func(_ *SimCluster, n *node.Node) { n.AnnounceOnly, n.Services[0].Busy = true, 1 }, true},
		{"a silent host", 6, 1, func(s *SimCluster, n *node.Node) { s.Silent[n.Name] = true }, false},
	} {
		s := NewSimCluster(3).SetHost("www2", c.load, c.cpu)
		if c.change != nil {
			c.change(s, s.Node("www2"))
		}
		for _, r := range s.Advance(20).View().Rows {
			if want := c.want && r.Name == "www2"; r.Host.OtherWork != want {
				t.Errorf("%s: other work on %s is %v, want %v", c.name, r.Name, r.Host.OtherWork, want)
			}
		}
	}
}

func TestDeadFrontIsTheHeadline(t *testing.T) {
	s := NewSimCluster(2)
	s.AddNode("lb2")
	s.Advance(2).Silent["lb2"] = true
	s.Info.Findings = []finding.Finding{{Kind: "shared", Text: "the shared address 10.58.4.100 has no standby"}}
	if got := s.Advance(10).View().Verdict.Text; got != "Visitors may be affected: the front lb2 is silent" {
		t.Errorf("the headline is %q", got)
	}
}
