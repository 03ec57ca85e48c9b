//go:build long

package agent

import (
	"fmt"
	"net/http"
	"testing"
)

const athenaListener = "[athena]\nlisten = '127.0.0.1:4446'\n"

// wantAthena waits until the host's Athena API responds to a path with the given body.
func (h *simHost) wantAthena(path, want string) {
	h.cluster.t.Helper()
	h.cluster.eventually(func() error {
		if res, body := h.request("127.0.0.1:4446", path); res.StatusCode != http.StatusOK || body != want {
			return fmt.Errorf("%v: %s returned %s %q, want %q", h, path, res.Status, body, want)
		}
		return nil
	})
}

// updateAthena sends one update to the host's Athena API.
func (h *simHost) updateAthena(update string) {
	h.cluster.t.Helper()
	if res, body := h.request("127.0.0.1:4446", "/athena/update/"+update); res.StatusCode != http.StatusOK {
		h.cluster.t.Fatalf("%v: %s returned %s %q", h, update, res.Status, body)
	}
}

func TestAthena14UpdateAtOneFrontReachesTheOther(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.noKeys = true
		farms := athenaListener + staticFarmConfig("jobs", "expect_update = \"1m\"", "app01", "app02")
		all := c.addAgents(farms, "www1", "www2")
		one, two := all[0], all[1]
		one.updateAthena("phys?h=app01,o=off,r=disks,load1=2.5")
		two.wantAthena(serverStatusPath(`h=app01,f="%o %l"`), "off 2.5\n")
		two.wantAthena("/athena/balance?jobs,n=2", "app02\n")
		two.updateAthena("phys?h=app01,o=drain;h=app02,u=down")
		one.wantAthena(serverStatusPath(stateFormat), "app01 drain up in\napp02 on down in\n")
		two.updateAthena("farm?h=jobs,o=off")
		one.wantAthena(farmStatusPath(`h=jobs,f="%o"`), "off\n")

		three := c.addAgent("www3", farms) // it missed the updates
		three.wantAthena(serverStatusPath(stateFormat), "app01 drain up in\napp02 on down in\n")
		three.wantAthena(farmStatusPath(`h=jobs,f="%o"`), "off\n")
	})
}

// When a program pushes a statistic to its local agent, the balancing chains on other hosts must be
// able to use that statistic.
func TestAthenaStatisticsOfANodeReachOtherHosts(t *testing.T) {
	simulate(t, 1, func(c *simCluster) {
		c.noKeys = true
		busy, idle := c.addWebAgent("busy", athenaListener), c.addWebAgent("idle", athenaListener)
		front := c.addAgent("front", athenaListener+"[[farm]]\nname = \"web\"\nchain = [\"byAge 6\", \"byStat stat.queue\"]\n")
		busy.updateAthena("phys?h=busy,queue=7")
		idle.updateAthena("phys?h=idle,queue=1")
		front.wantAthena(serverStatusPath(`f="%h %{queue}\n"`), "busy 7\nidle 1\n")
		for range 10 {
			front.wantAthena("/athena/balance?web", "idle\n")
		}
	})
}
