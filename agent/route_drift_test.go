//go:build long

package agent

import (
	"strings"
	"testing"

	"backhand/gossip/finding"
)

func TestRouteDriftAcrossTwoAgents(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.unicast, c.noKeys = true, true
		const routes = routeToWeb + "[[route]]\nhost = 'shop.test'\n"
		one, other := c.addAgent("lb", routes+"farm = 'blue'\n"), c.addAgent("lb", routes+"farm = 'green'\n")
		one.wantFinding(finding.RoutesDiffer.Name, "the routes for shop.test differ between lb (10.0.0.1:80) and lb (10.0.0.2:80);")
		if got := one.findings(finding.RoutesDiffer.Name); strings.Count(got, "\n") != 1 {
			c.t.Errorf("got %q, want one finding", got)
		}
		other.wantFinding(finding.RoutesDiffer.Name, "shop.test")
		other.reload(other.settings + "[proxy]\ncompare_routes = false\n")
		one.wantFinding(finding.RoutesDiffer.Name, "")
		other.wantFinding(finding.RoutesDiffer.Name, "")
	})
}

func TestMissingSiteIsReportedOnlyAtASharedAddress(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.unicast, c.noKeys = true, true
		const shared = routeToWeb + "[addresses]\nshared = ['10.0.0.100']\n"
		const shop = "[[route]]\nhost = 'shop.test'\nfarm = 'web'\n"
		active, standby := c.addAgent("lb1", shared+shop), c.addAgent("lb2", shared)
		separate := c.addAgent("lb3", strings.Replace(shared, ".100", ".101", 1))
		active.wantFinding(finding.RoutesDiffer.Name, "10.0.0.100 differ between lb1 (10.0.0.1:80) and lb2 (10.0.0.2:80);")
		standby.wantFinding(finding.RoutesDiffer.Name, "the lists of sites")
		separate.wantFinding(finding.RoutesDiffer.Name, "")
		standby.reload(standby.settings + shop)
		active.wantFinding(finding.RoutesDiffer.Name, "")
		standby.wantFinding(finding.RoutesDiffer.Name, "")
	})
}
