package status

import (
	"regexp"
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

// newSlowDatabase returns a cluster whose pages have just turned slow on all hosts.
func newSlowDatabase() *SimCluster {
	s := NewSimCluster(3)
	setPages := func(slow uint64) {
		s.SetPages(60, 3*slow, 5*time.Second)
		for _, n := range s.Nodes[1:] {
			s.SetPagesAt(n.Name, 20, slow, 5*time.Second)
		}
	}
	setPages(0)
	s.Advance(180)
	setPages(20)
	return s.Advance(2)
}

// wantNoClaim advances the cluster, and checks that no cause matches the pattern meanwhile.
func wantNoClaim(t *testing.T, s *SimCluster, seconds int, pattern string) {
	t.Helper()
	claim := regexp.MustCompile(pattern)
	for second := range seconds {
		for _, c := range s.Advance(1).View().Verdict.Causes {
			if text := c.Text + ". " + c.Explanation; c.Until.IsZero() && claim.MatchString(text) {
				t.Fatalf("after %d s: %s", second+1, text)
			}
		}
	}
}

func TestSlowHostsAreNotDown(t *testing.T) {
	s := newSlowDatabase()
	s.SetTraffic("lb", "web", 60, 0, 5*time.Second).Hanging = 60
	for _, n := range s.Nodes[1:] {
		s.SetDown(n.Name, "GET /health: no answer within 1s")
	}
	wantNoClaim(t, s, 40, "No member|checks of web|are failing")
}

func TestSlowDatabaseKeepsItsDiagnosis(t *testing.T) {
	s := newSlowDatabase().Advance(20)
	s.SetTraffic("lb", "web", 60, 0, 5*time.Second).Hanging = 60
	wantNoClaim(t, s, 40, "unclear")

	s.SetTraffic("lb", "web", 60, 0, 5*time.Second)
	s.Info.Findings = []finding.Finding{finding.New(finding.Overload, "requests are queued", "add servers", s.Now)}
	s.Info.Findings[0].Subject = "web"
	for _, n := range s.Nodes[1:] {
		v := &n.Services[0]
		v.Queued, v.Average, v.Mu = 20, 40, 0.2
	}
	wantNoClaim(t, s, 10, "near capacity")

	s.SetTraffic("lb", "web", 240, 0, 5*time.Second) // the backlog ends at once
	wantNoClaim(t, s, 10, "overload|unclear")
	if d := s.Advance(40).View().Verdict.Causes[0].Diagnosis; d != diagnosisOverload {
		t.Errorf("a rise that lasts has the diagnosis %q", d)
	}
}

func TestSlowestPagesBlameNoHost(t *testing.T) {
	s := newSlowDatabase().Advance(20)
	members := s.Snapshot.Farm("web").Members
	hang := func() {
		page := node.Sample{Class: node.ClassOf("GET", "example.com", "/"), Result: node.Completed, Status: 200}
		for client := range uint32(5) {
			members[0].Live.Record(s.Now, page)
			members[2].Live.RecordHang(s.Now, node.Sample{Class: page.Class, Result: node.Failed}, client)
		}
	}
	hang()
	wantNoClaim(t, s, 2, "www3")

	s.Node("www3").Services[0].Completions = 0
	for range 10 {
		hang()
		s.Advance(1)
	}
	if c := s.View().Verdict.Causes[0]; len(c.Members) != 1 || c.Members[0] != "www3" {
		t.Errorf("a host that completes nothing has the cause %+v", c)
	}
}

func TestBacklogOfAHangIsNoRise(t *testing.T) {
	s := NewSimCluster(1).SetPages(20, 0, 0).Advance(60)
	s.SetTraffic("lb", "web", 0, 0, 0).Hanging = 60
	s.SetRates("www1", 0, 0)
	s.Node("www1").Services[0].Average = 40
	s.SetPages(0, 0, 0).Advance(90)

	s.SetTraffic("lb", "web", 20, 0, 5*time.Second)
	s.SetRates("www1", 20, 0)
	s.Node("www1").Services[0].Average, s.Node("www1").Services[0].Mu = 40, 0.2
	s.SetPages(20, 20, 5*time.Second).Advance(40)
	if spell := s.Info.History.speeds["web"].spell; !spell.isShared() {
		t.Errorf("the spell is %+v", spell)
	}
}
