package agent

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// An update that is sent to one load balancer must reach the other. The two communicate by real
// multicast on the loopback interface, with TTL 0.
func TestAthena14UpdateAtOneFrontReachesTheOther(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	cluster := "test-" + node.NewID().Short()
	farms := physes("jobs", "expect_update = \"1m\"", "app01", "app02")
	launch := func(name string) *asked { return startHearing(t, cluster, name, farms) }
	one, two := launch("www1"), launch("www2")
	one.knows("www2")
	two.knows("www1")
	one.good("/athena/update/phys?h=app01,o=off,r=disks,load1=2.5")
	two.says(phys(`h=app01,f="%o %l"`), "off 2.5\n")
	two.eventually(func() error {
		if got := two.good("/athena/balance?jobs,n=2"); got != "app02\n" {
			return fmt.Errorf("the other load balancer chose %q, want app02", got)
		}
		return nil
	})
	two.good("/athena/update/phys?h=app01,o=drain;h=app02,u=down")
	one.says(phys(standing), "app01 drain up in\napp02 on down in\n")
	two.good("/athena/update/farm?h=jobs,o=off")
	one.says(farmsSay(`h=jobs,f="%o"`), "off\n")

	three := launch("www3") // it missed the updates
	three.says(phys(standing), "app01 drain up in\napp02 on down in\n")
	three.says(farmsSay(`h=jobs,f="%o"`), "off\n")
}

// startHearing runs an agent that serves the Athena API and receives multicast beats on lo.
func startHearing(t *testing.T, cluster, name, text string) *asked {
	t.Helper()
	f, engine := prepare(t, ""), freePort(t)
	f.dir = filepath.Join(t.TempDir(), name)
	f.write(fmt.Sprintf("cluster = %q\n[node]\nname = %q\naddress = \"{listen}\"\nstate_dir = %q\n[gossip]\n"+
		"send = [\"{multicast}\"]\naccept = [\"127.0.0.0/8\"]\ninterval = \"300ms\"\n[[listen]]\naddress = \"{listen}\"\n"+
		"[athena]\nlisten = %q\n%s", cluster, name, f.dir, engine, text))
	if err := f.open(Options{}); err != nil {
		t.Fatal(err)
	}
	f.run()
	return &asked{f, "http://" + engine}
}

// The knows helper waits until the agent has discovered the named node.
func (a *asked) knows(name string) {
	a.t.Helper()
	a.eventually(func() error {
		if !slices.ContainsFunc(a.Snapshot().Nodes, func(n *node.Node) bool { return n.Name == name }) {
			return fmt.Errorf("node %s has not been discovered", name)
		}
		return nil
	})
}

// When a program pushes a statistic to its local agent, the balancing chains on other hosts must be
// able to use that statistic.
func TestAthenaStatisticsOfANodeReachOtherHosts(t *testing.T) {
	t.Parallel()
	cluster := "test-" + node.NewID().Short()
	launch := func(name, text string) *asked { return startHearing(t, cluster, name, text) }
	serve := "[[serve]]\nfarm = \"web\"\norigin = \"" + origin(t, "o").URL + "\"\n"
	busy, idle := launch("busy", serve), launch("idle", serve)
	front := launch("front", "[[farm]]\nname = \"web\"\nchain = [\"byAge 6\", \"byStat stat.queue\"]\n")
	busy.good("/athena/update/phys?h=busy,queue=7")
	idle.good("/athena/update/phys?h=idle,queue=1")
	front.says(phys(`f="%h %{queue}\n"`), "busy 7\nidle 1\n")
	for range 10 {
		front.eventually(func() error { // the snapshot lags slightly
			if got := front.good("/athena/balance?web"); got != "idle\n" {
				return fmt.Errorf("chose %q", got)
			}
			return nil
		})
	}
}
