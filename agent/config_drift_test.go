//go:build long

package agent

import (
	"fmt"
	"strings"
	"testing"

	"backhand/gossip/finding"
	"backhand/proxy"
)

func TestAccessRulesAcrossTwoAgents(t *testing.T) {
	const routes = `
[[route]]
path = "/"
farm = "web"
[[route]]
path = "/admin"
allow = ["192.0.2.0/24"]
[[route]]
path = "/cart"
chain = ["byHash client"]
[[route]]
path = "/admin/health"
inherit = false
[[route]]
path = "/admin/export"
farm = "web"
`
	simulate(t, 1, func(c *simCluster) {
		c.unicast, c.noKeys = true, true
		front, member := c.addAgent("lb", routes), c.addWebAgent("www", "clients = true\n")
		front.wantStatus("/admin", 403)
		front.wantStatus("/admin/health", 200)
		front.wantStatus("/admin/export", 403)
		front.wantFinding(finding.Access.Name, "")
		if e, err := ExplainFile(front.agent.config.Load(), proxy.Question{Target: "/cart"}); err != nil || e.Farm != "web" || fmt.Sprint(e.Chain) != "[byHash client]" {
			c.errorf("/cart goes to %s by %v: %v", e.Farm, e.Chain, err)
		}

		member.wantStatus("/admin", 200)
		front.wantFinding(finding.AccessDiffers.Name, "10.0.0.2:80, no rules")
		member.wantFinding(finding.AccessDiffers.Name, "10.0.0.1:80")
		member.reload(strings.TrimPrefix(member.settings, "clients = true\n"))
		member.wantStatus("/admin", 403)
		member.wantStatus("/backhand/", 200)
		front.wantStatus("/cart", 200)
		front.wantFinding(finding.AccessDiffers.Name, "")
		member.wantFinding(finding.AccessDiffers.Name, "")
	})
}
