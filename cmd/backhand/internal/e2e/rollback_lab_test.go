//go:build long

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// testUpgradeAndRollback follows contrib/docs/operations.md to take a cluster from the deb of the
// previous release to the current one and back, one host at a time and under load. Every step ends
// with a check of the state on all hosts.
func testUpgradeAndRollback(t *testing.T, oldDeb, newDeb debPackage) {
	c := startPackagedCluster(t, oldDeb)
	c.step("create state with the previous release", func() {
		c.deploy(c.www1, "v41", "--grace 0s")
		c.lb1.run("backhand drain www2 --reason " + drainReason)
		c.waitForMembers(status.Draining)
		c.ban(c.lb1, bannedClient, "forever")
		for client := 1; client <= 3; client++ {
			c.ban(c.www1, client, "12h")
		}
		c.raiseCanary(c.lb2, 15)
	})
	c.step("report an outage", c.startReportedOutage)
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
	renameRoute := func(h *packagedHost, name string) {
		c.step(fmt.Sprintf("rename the split route on %s with %s", h.name, h.version), func() {
			h.run(fmt.Sprintf(`sed -i '/^name =/d; /^split =/a name = %q' %s; backhand reload`, name, packagedConfig))
			h.route = name
		})
	}

	addUnknownSetting := `sed -i '/^\[node\]/a rack = "r1"' ` + packagedConfig
	removeUnknownSetting := "sed -i /^rack/d " + packagedConfig
	c.step("try to upgrade with a setting that the current version rejects", func() {
		c.www1.run(addUnknownSetting)
		c.www1.install(newDeb, "rack", "* WARNING: backhand WAS NOT UPGRADED.")
		c.www1.run(removeUnknownSetting)
	})

	// lb1 changes its version while lb2 still has the route's former name. It follows the commands
	// of lb2 only if it has kept that name.
	renameRoute(c.lb1, "shop")
	install(newDeb, c.www1, c.lb1)
	changeState(c.lb2, 4, 1, 30)
	renameRoute(c.lb2, "shop")
	changeState(c.lb1, 5, 2, 45)
	install(newDeb, c.www2, c.canary, c.lb2)
	c.step("repeat no message after the upgrade", c.wantNoRepeatedMessage)
	changeState(c.www1, 6, 3, 60)
	c.step("deploy with the current version", func() {
		c.deploy(c.www1, "v42", "--in-place --max-out 2 --verdict-timeout 3s")
		c.failDeployment(c.www2)
	})
	c.step("renew the certificate", func() {
		c.ca.renew(c.certificate)
		c.waitForNewCertificate()
	})

	c.step("try to roll back with a setting that the previous release rejects", func() {
		c.www1.run(addUnknownSetting)
		c.www1.install(oldDeb, "rack", "The old agent is still serving")
	})
	c.step("remove the setting", func() {
		c.www1.run(removeUnknownSetting + "; backhand upgrade")
		c.www1.version = oldDeb.version
	})
	renameRoute(c.lb1, "store")
	install(oldDeb, c.lb1)
	changeState(c.lb2, 7, 4, 75)
	renameRoute(c.lb2, "store")
	changeState(c.lb1, 1, 7, 90)
	install(oldDeb, c.lb2, c.www2, c.canary)
	c.stopLoad()
	c.step("repeat no message after the rollback", c.wantNoRepeatedMessage)

	c.step("restart all hosts", func() {
		c.onAllHosts((*packagedHost).stopAgent)
		// Isolate the hosts, so that none can fetch from a peer what its own disk lacks.
		for _, h := range c.hosts {
			c.Cut(h.Number)
		}
		c.onAllHosts((*packagedHost).startAgent)
		c.waitOnAllHosts(c.checkDrain) // a new agent needs a moment to list itself
		c.waitOnAllHosts((*packagedHost).checkDeployment)
		c.onAllHosts(c.checkStoredState)
		for _, h := range c.hosts {
			c.Heal(h.Number)
		}
	})

	// The package also warns on a stopped host. This is no step, because no agent is left to check.
	c.www1.run("systemctl disable --now backhand.service")
	c.www1.run(addUnknownSetting)
	c.www1.install(newDeb, "rack", "REJECTS ITS FILES")
}

// startReportedOutage adds a farm whose server is down, and waits for the message about it.
func (c *packagedCluster) startReportedOutage() {
	for _, h := range c.balancers {
		h.run(`cd /etc/backhand; mkdir -p conf.d
install /dev/stdin notify <<'END'
#!/bin/sh
echo "$1" >>/var/lib/backhand/titles
END
cat >conf.d/wiki.toml <<'END'
[notify]
program = "/etc/backhand/notify"
[[farm]]
name = "wiki"
member = ["http://127.0.0.1:9"]
check = "/"
[[route]]
path = "/wiki"
farm = "wiki"
END
backhand reload`)
	}
	lab.Eventually(c.t, 3*time.Minute, c.checkOneOutageMessage)
}

func (c *packagedCluster) wantNoRepeatedMessage() {
	time.Sleep(80 * time.Second) // a problem is reported after a minute
	c.must(c.checkOneOutageMessage())
}

func (c *packagedCluster) checkOneOutageMessage() error {
	var titles string
	for _, h := range c.balancers {
		text, _ := os.ReadFile(h.stateDir() + "/titles") // only one of them sends a message
		titles += string(text)
	}
	if strings.Count(titles, "wiki") != 1 || strings.Contains(titles, "recovered") {
		return fmt.Errorf("want one message about the wiki, and no recovery; got:\n%s", titles)
	}
	return nil
}
