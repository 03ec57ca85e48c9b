package status

import (
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
)

func memberIn(name string, faults memberFaults, n *node.Node) *memberStatus {
	return &memberStatus{farm: new(farmTotals), member: &node.Member{Name: name, Node: n, Service: new(node.Service)}, faults: faults}
}

func TestAdviceForOneHost(t *testing.T) {
	for want, m := range map[string]*memberStatus{
		"run backhand forget www2":        memberIn("www2", faultSilent, &node.Node{DiskFull: true}),
		"the firewalls":                   memberIn("www2", faultUnreachable, &node.Node{}),
		"the application's log on www2":   memberIn("www2", faultUnreachable, &node.Node{AnnounceOnly: true}),
		"disk of www2 is full: free disk": memberIn("www2", 0, &node.Node{DiskFull: true}),
	} {
		if d := diagnoseHosts([]*memberStatus{m}, symptomFailing); !strings.Contains(d.explanation+": "+d.remedy, want) {
			t.Errorf("got %+v, want %q", d, want)
		}
	}
}

func TestDiagnosisNamesOnlyTheHostsWithTheNewVersion(t *testing.T) {
	now := time.Now()
	rolledBack := Release{Member: "www3", Began: now.Add(-time.Minute)}
	d := diagnoseRelease([]Release{{Member: "www2", Version: "v2", Previous: "v1", Began: now}, rolledBack}, symptomFailing, false)
	if want := "This began with the deployment of v2 on www2"; d.explanation != want || !strings.Contains(d.remedy, "to v1,") {
		t.Errorf("got %+v, want %q", d, want)
	}
}
