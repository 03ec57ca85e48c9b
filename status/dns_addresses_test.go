package status

import (
	"testing"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
)

func TestVerdictIncludesWhatClientsSee(t *testing.T) {
	alive := DNSAddress{Name: "a.test", Address: "192.0.2.1", Published: true}
	dead := DNSAddress{Name: "a.test", Address: "192.0.2.2", Published: true, Failing: true}
	unpublished := DNSAddress{Name: "a.test", Address: "192.0.2.3", Silent: true}
	for _, c := range []struct {
		info  Info
		level finding.Level
		text  string
	}{
		{Info{DNSAddresses: []DNSAddress{alive, unpublished}}, finding.LevelWell, healthyHeadline},
		{Info{DNSAddresses: []DNSAddress{alive, dead}}, finding.LevelLook, "Clients of a.test can fail"},
		{Info{DNSAddresses: []DNSAddress{dead, unpublished}}, finding.LevelErrors, "Clients cannot reach a.test"},
		{Info{Certificates: []Certificate{{Names: []string{"a.test"}, Missing: true}}}, finding.LevelErrors, "Visitors are affected: a.test has no certificate"},
		{Info{Name: "www1", Findings: []finding.Finding{{Kind: "certificate", Level: finding.LevelErrors}}}, finding.LevelErrors, "Visitors are affected: www1 has a certificate problem"},
	} {
		now := time.Now()
		c.info.Routes = []Route{{Name: "/"}}
		if v := NewView(&node.Snapshot{Taken: now}, c.info, now).Verdict; v.Level != c.level || v.Text != c.text {
			t.Errorf("got %+v, want level %d and %q", v, c.level, c.text)
		}
	}
}
