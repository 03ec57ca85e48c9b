//go:build long

package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/gossip/finding"
	"backhand/gossip/sampler"
)

// addWatchOnly starts a host with the settings of 'backhand setup --watch-only'.
func (c *simCluster) addWatchOnly(name string) *simHost {
	h := c.addHost(name)
	h.announces, h.edits = true, []string{"obey = ['drain', 'undrain', 'ban', 'unban']", ""}
	h.start()
	return h
}

// wantNoFinding requires that each host is healthy, and has nothing to report.
func wantNoFinding(hosts ...*simHost) {
	for _, h := range hosts {
		h.wantVerdict(finding.LevelWell, "Healthy")
		for _, f := range h.agent.View().Findings {
			h.cluster.errorf("%v reports %s: %s", h, f.Kind, f.Text)
		}
	}
}

//ci:slow
func TestSimulatedWatchOnlyHostDisturbsNothing(t *testing.T) {
	t.Parallel()
	for name, l := range map[string]siteLayout{"fronts": {fronts: 3, members: 2}, "identical": {members: 3, identical: true}} {
		t.Run(name, func(t *testing.T) {
			simulateSite(t, l, func(s *simSite) {
				db := s.addWatchOnly("db1")
				time.Sleep(6 * time.Minute) // until files and routes are compared
				wantNoFinding(append(s.agents(), db)...)
				s.startTraffic(s.entrances()[0], "/")
				s.must(s.wait(s.deployAll(missingAssets, control.Deployment{})...))
				db.crash()
				time.Sleep(time.Minute)
				s.must(s.wait(s.deployAll(missingAssets, control.Deployment{})...))
				s.must(s.members[0].command("drain", s.members[0]))
			})
		})
	}
}

// The list of hosts is also the default for DNS failover.
//
//ci:slow
func TestSimulatedWatchOnlyHostStaysOutOfDNS(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *simCluster) {
		s := c.startNotifiedSite(2, true)
		db := s.addWatchOnly("db1")
		for _, h := range s.members {
			h.reload(strings.Replace(h.settings, "[dns_failover.hosts]\n", fmt.Sprintf("[dns_failover.hosts]\n'%v' = '%[1]v'\n", db.addr), 1))
		}
		s.wantMessages(5 * time.Minute)
		wantNoFinding(s.members[0], s.members[1], db)
		if got, shown := s.zone.Addresses("www.example."), s.members[0].agent.View().DNSAddresses; got != "10.0.0.1 10.0.0.2" || len(shown) != 2 {
			c.t.Errorf("the zone has %s, and the status %+v", got, shown)
		}
		db.setDisks(func() []sampler.Disk { return []sampler.Disk{simDisk("/var/lib/mysql", 100, 2)} })
		s.wantMessages(3*time.Minute, "the disk /var/lib/mysql of db1 is 98% full")
	})
}
