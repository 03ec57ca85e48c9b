package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
)

func memberIn(name string, faults memberFaults, n *node.Node) *memberStatus {
	return &memberStatus{memberEntry: memberEntry{farm: new(farmTotals), member: &node.Member{Name: name, Node: n, Service: new(node.Service)}, faults: faults}}
}

func TestAdviceForOneHost(t *testing.T) {
	for want, m := range map[string]*memberStatus{
		"run backhand forget www2":        memberIn("www2", faultSilent, &node.Node{DiskFull: true}),
		"the firewalls":                   memberIn("www2", faultUnreachable, &node.Node{}),
		"the application's log on www2":   memberIn("www2", faultUnreachable, &node.Node{Direct: true}),
		"disk of www2 is full: free disk": memberIn("www2", 0, &node.Node{DiskFull: true}),
	} {
		if d := diagnoseHosts([]*memberStatus{m}); !strings.Contains(d.explanation+": "+d.remedy, want) {
			t.Errorf("got %+v, want %q", d, want)
		}
	}
}

func TestDiagnosisNamesOnlyTheHostsWithTheNewVersion(t *testing.T) {
	now := time.Now()
	rolledBack := Release{Member: "www3", Began: now.Add(-time.Minute)}
	d := diagnoseRelease([]Release{{Member: "www2", Version: "v2", Previous: "v1", Began: now}, rolledBack}, false)
	if want := "This began with the deployment of v2 on www2"; d.explanation != want || !strings.HasSuffix(d.remedy, "v1") {
		t.Errorf("got %+v, want %q", d, want)
	}
}

func TestAutoIsOneStepUntilItIsExpanded(t *testing.T) {
	chain := slices.Concat([]string{"bySession"}, candidacy.DefaultChain(), []string{"addSession after=" + strings.Repeat("A,", 40)})
	r := RouteView{Farm: "web", Chain: chain, AutoAt: []int{1}}
	var steps []string
	for _, s := range r.chainFunnel(false) {
		steps = append(steps, s.Step)
	}
	if got := strings.Join(steps, " "); got != "candidates bySession auto addSession" || len(r.chainFunnel(true)) != 1+len(chain) {
		t.Errorf("got %q, and expanded %+v", got, r.chainFunnel(true))
	}
}
