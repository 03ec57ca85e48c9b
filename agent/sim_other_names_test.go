//go:build long

package agent

import (
	"net/http"
	"testing"
	"time"
)

func TestOnlyAReloadRefusesUndecidedNames(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		const staging = "[[route]]\nhost = 'staging.example'\nallow = ['192.0.2.0/24']\n"
		h, visitor := c.startSite(siteLayout{identical: true, members: 1}).members[0], c.newVisitor(2)
		h.settings += staging
		h.writeConfig()
		c.wantError(reloadBy(c.ctx, h.client(), true), "inherit = false")

		h.stop()
		h.start()
		time.Sleep(5 * time.Second)
		h.wantFinding("access", "has no host")
		h.reload(h.settings) // as after the renewal of a certificate
		if status, _ := visitor.get(h, "/"); status != http.StatusOK {
			c.errorf("the public site gives %d after a restart", status)
		}
	})
}
