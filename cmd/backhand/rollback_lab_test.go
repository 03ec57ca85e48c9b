package main

import (
	"fmt"
	"testing"

	"backhand/status"
)

// testUpgradeAndRollback follows contrib/docs/upgrading.md to take a cluster from the deb of
// release 1.3 to the current one and back, one host at a time and under load. Every step ends with
// a check of the state on all hosts.
func testUpgradeAndRollback(t *testing.T, oldDeb, newDeb debPackage) {
	c := startPackagedCluster(t, oldDeb)
	c.step("create state on 1.3", func() {
		c.lb1.run("backhand drain www2 --reason " + drainReason)
		c.waitForMembers(status.Draining)
		c.ban(c.lb1, bannedClient, "forever")
		for client := 1; client <= 3; client++ {
			c.ban(c.www1, client, "12h")
		}
		c.raiseCanary(c.lb2, 15)
	})
	c.startLoad()
	install := func(deb debPackage, hosts ...*packagedHost) {
		for _, h := range hosts {
			c.step(fmt.Sprintf("install %s on %s", deb.version, h.name), func() {
				h.install(deb, "\nupgraded")
				h.version = deb.version
				h.run("backhand check")
			})
		}
	}
	// changeState bans one client, unbans another, and sets the canary's share.
	changeState := func(h *packagedHost, ban, unban, canary int) {
		c.step(fmt.Sprintf("change the state from %s with %s", h.name, h.version), func() {
			c.ban(h, ban, "7d")
			c.unban(h, unban)
			c.raiseCanary(h, canary)
		})
	}
	renameRoute := func(name string, upgraded, other *packagedHost) {
		c.step("rename the split route, first on "+upgraded.name, func() {
			edit := fmt.Sprintf(`sed -i '/^name =/d; /^split =/a name = %q' %s; backhand reload`, name, packagedConfig)
			upgraded.run(edit)
			// Release 1.3 needs the override under its new name. The query fetches it at once.
			other.run("backhand split " + name)
			other.run(edit)
			c.route = name
		})
	}

	install(newDeb, c.www1, c.lb1)
	changeState(c.lb1, 4, 1, 30)
	renameRoute("shop", c.lb1, c.lb2)
	changeState(c.lb2, 5, 2, 45)
	install(newDeb, c.www2, c.canary, c.lb2)
	changeState(c.www1, 6, 3, 60)
	c.step("renew the certificate", func() {
		c.ca.renew(c.certificate)
		c.waitForNewCertificate()
	})

	c.step("try to roll back with a setting that 1.3 rejects", func() {
		c.www1.run(`sed -i '/^origin =/a check = "/"\ncheck_timeout = "10s"' ` + packagedConfig + "; backhand reload")
		c.www1.install(oldDeb, "check_timeout", "The old agent is still serving")
	})
	c.step("remove the setting", func() {
		c.www1.run("sed -i /^check_timeout/d " + packagedConfig + "; backhand upgrade")
		c.www1.version = oldDeb.version
	})
	install(oldDeb, c.lb1)
	changeState(c.lb1, 7, 4, 75)
	changeState(c.lb2, 1, 7, 90)
	renameRoute("store", c.lb2, c.lb1)
	install(oldDeb, c.lb2, c.www2, c.canary)
	c.stopLoad()

	c.step("restart all hosts", func() {
		c.onAllHosts((*packagedHost).stopAgent)
		// Isolate the hosts, so that none can fetch from a peer what its own disk lacks.
		for _, h := range c.hosts {
			c.Cut(h.Number)
		}
		c.onAllHosts((*packagedHost).startAgent)
		c.onAllHosts(c.checkStoredState)
		for _, h := range c.hosts {
			c.Heal(h.Number)
		}
	})
}
