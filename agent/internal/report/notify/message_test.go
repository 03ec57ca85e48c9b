package notify

import (
	"strings"
	"testing"
	"unicode/utf8"

	"backhand/gossip/finding"
	"backhand/status"
)

func describeAll(causes ...status.Cause) Message {
	v := &status.View{Cluster: "web", Verdict: status.Verdict{Causes: causes}}
	v.Agent.Name = "www3"
	return assess(v, nil, nil).describe(v, false, func(status.Cause) bool { return true })
}

func TestMessageLeadsWithTheLikelyCause(t *testing.T) {
	m := describeAll(
		status.Cause{
			Level: finding.LevelLook, Text: "www3 has a failed listener", Alert: "listen", Finding: "listen",
			Explanation: "this host has no such address", Remedy: "add it",
		},
		status.Cause{
			Level: finding.LevelErrors, Text: "All fail", What: "returns 500", Members: []string{"www1"}, Alert: status.AlertOutage,
			Diagnosis: "shared", Explanation: "All hosts are failing", Remedy: "check the database",
		},
		status.Cause{Level: finding.LevelLook, Text: "web is slow"},
	)
	const want = `- All hosts are failing.
  All fail: returns 500 (www1)
  Fix: check the database
- www3 has a failed listener. On www3: this host has no such address
  Fix: add it
Sent by backhand on www3.`
	if m.Title != "web: All fail" || m.Body != want {
		t.Errorf("got %q and\n%s", m.Title, m.Body)
	}
}

func TestMessageHasTheDiagnosisOfACauseWithoutAlert(t *testing.T) {
	m := describeAll(
		status.Cause{
			Level: finding.LevelErrors, Farm: "web", Text: "Requests hang", What: "clients wait",
			Diagnosis: "host", Explanation: "The others cannot keep up", Remedy: "start www2",
		},
		status.Cause{Level: finding.LevelErrors, Farm: "wiki", Diagnosis: "shared", Remedy: "check the database"},
		status.Cause{
			Level: finding.LevelLook, Farm: "web", Text: "www2 is silent", What: "no beats", Members: []string{"www2"},
			Alert: status.AlertMember,
		},
	)
	const want = `- www2 is silent: no beats (www2)
- The others cannot keep up.
  Requests hang: clients wait
  Fix: start www2
Sent by backhand on www3.`
	if m.Title != "web: www2 is silent" || m.Body != want {
		t.Errorf("got %q and\n%s", m.Title, m.Body)
	}
}

func TestLongestMessageFitsDiscord(t *testing.T) {
	long := strings.Repeat("x", 5000)
	for size := range 2 * maxBodyBytes {
		first := status.Cause{Level: finding.LevelErrors, Text: long[:size], Alert: status.AlertOutage}
		next := status.Cause{Text: long, What: long, Alert: status.AlertFarm, Diagnosis: "host", Explanation: long, Remedy: long}
		for _, m := range []Message{describeAll(first, next, next), describeAll(next, next)} {
			m = prepare(m)
			if utf8.RuneCountInString(m.Title+"\n"+m.Body) > 2000 {
				t.Fatalf("a message has %d and %d bytes", len(m.Title), len(m.Body))
			}
		}
	}
}

func TestOutageNamesAllSitesAndAdvisesOnce(t *testing.T) {
	v := &status.View{Cluster: "web"}
	for _, farm := range []string{"blog", "wiki", "shop", "forum"} {
		label := "www." + farm + ".example"
		v.Sites = append(v.Sites, status.Site{Name: label, Farm: farm})
		v.AllFarms = append(v.AllFarms, status.FarmFigures{Name: farm, Label: label})
		v.Verdict.Causes = append(v.Verdict.Causes, status.Cause{
			Level: finding.LevelErrors, Farm: farm, Subject: farm, Alert: status.AlertOutage, Headline: "4 sites are down",
			Text: "Pages of " + label + " are failing", What: "returns 500", Page: "GET /", Sites: []string{farm + ".example"},
			Diagnosis: "shared", Explanation: "All hosts of these sites are failing", Remedy: "check the database",
		})
	}
	v.Agent.Name = "lb1"
	m := assess(v, nil, nil).describe(v, false, func(status.Cause) bool { return true })
	const want = `- All hosts of these sites are failing.
  Pages of www.blog.example are failing: returns 500
  Failing: GET / on www.blog.example
  Sites: www.blog.example, www.wiki.example, www.shop.example, www.forum.example
  Fix: check the database
Sent by backhand on lb1.`
	if m.Title != "4 sites are down" || m.Body != want {
		t.Errorf("got %q and\n%s", m.Title, m.Body)
	}
}
