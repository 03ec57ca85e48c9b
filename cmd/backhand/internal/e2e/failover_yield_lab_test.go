//go:build long

package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// newBalancersWithPrivateNetwork returns a lab in which the agents talk to each other over a second
// network, which is a bridge on the web server's host. Host 1 holds the shared addresses, and host
// 2 is its standby.
func newBalancersWithPrivateNetwork(t *testing.T, shared ...string) *twoBalancers {
	b := &twoBalancers{Lab: lab.New(t, 4), t: t}
	b.mustRun(3, "sh", "-ec", "ip link add back up type bridge mcast_snooping 0; ip addr add 10.58.5.3/24 dev back")
	for i := 1; i <= 2; i++ {
		b.mustRun(3, "sh", "-ec", fmt.Sprintf("ip link add back%d up master back type veth peer name back netns %s",
			i, b.Host(i).Namespace))
		b.mustRun(i, "sh", "-ec", fmt.Sprintf("ip addr add 10.58.5.%d/24 dev back; ip link set back up", i))
	}
	table := fmt.Sprintf("[addresses]\nspread = '0s'\nshared = ['%s']\n", strings.Join(shared, "', '"))
	b = startTwoBalancers(t, b.Lab, "10.58.5", table)
	if shared[0] == sharedV6 { // otherwise the hosts would find each other by ARP
		for i := 1; i <= 2; i++ {
			b.mustRun(i, "ip", "-4", "addr", "flush", "dev", "eth0")
		}
	}
	b.addrManagers[1] = b.start(1, "addresses")
	for _, address := range shared {
		b.waitForHolder(1, address)
	}
	b.addrManagers[2] = b.start(2, "addresses")
	b.waitForListing(2, "holder: host1; standby: host2")
	return b
}

// blockMembers drops a balancer's requests to the web server, but not the beats.
func (b *twoBalancers) blockMembers(i int) {
	b.mustRun(i, "nft", "add table inet block; add chain inet block out { type filter hook output priority 0; };"+
		"add rule inet block out ip daddr 10.58.5.3 tcp dport 80 drop")
}

func (b *twoBalancers) cutPrivateNetwork(i int) {
	b.mustRun(3, "ip", "link", "set", fmt.Sprint("back", i), "nomaster")
}

func testYieldWithoutMembers(t *testing.T) {
	b := newBalancersWithPrivateNetwork(t, sharedV4, sharedV6)
	b.blockMembers(1)
	b.waitForHolder(2, sharedV4)
	b.waitForHolder(2, sharedV6)
	b.mustRun(1, "nft", "delete table inet block")
	b.waitForListing(2, "holder: host2; standby: host1")

	t.Log("the holder loses its beats as well")
	b.cutPrivateNetwork(2)
	b.waitForHolder(1, sharedV4)
	b.waitForHolder(1, sharedV6)

	t.Log("neither can serve: host 2 keeps probing, but the addresses stay")
	releases := strings.Count(b.addrManagers[1].Output(), "released")
	b.cutPrivateNetwork(1)
	probes := func() int {
		return strings.Count(b.mustRun(1, "nft", "list", "set", "arp", "count", "enough"), "0.0.0.0")
	}
	b.mustRun(1, "nft", "add table arp count; add set arp count enough { type ipv4_addr; flags dynamic; };"+
		"add chain arp count in { type filter hook input priority 0; };"+
		"add rule arp count in arp saddr ip 0.0.0.0 arp daddr ether ff:ff:ff:ff:ff:ff "+
		"numgen inc mod 1000 >= 7 add @enough { arp saddr ip }")
	lab.Eventually(t, time.Minute, func() error {
		if probes() == 0 {
			return errors.New("host 2 has sent too few probes while it cannot serve")
		}
		return nil
	})
	if out := b.addrManagers[1].Output(); strings.Count(out, "released") > releases {
		t.Errorf("an address moved:\n%s", out)
	}
}

func testYieldWithoutClients(t *testing.T) {
	for _, address := range []string{sharedV4, sharedV6} {
		t.Run(address, func(t *testing.T) {
			t.Parallel()
			b := newBalancersWithPrivateNetwork(t, address)
			if address == sharedV6 { // a link-local gateway; with IPv4 the client is the witness
				b.mustRun(3, "ip", "addr", "add", "fe80::1/64", "dev", "eth0", "nodad")
				for i := 1; i <= 2; i++ {
					b.mustRun(i, "ip", "route", "add", "default", "via", "fe80::1", "dev", "eth0")
				}
			}
			b.Isolate(1)
			b.waitForHolder(2, address)
			b.waitForListing(1, "this host is cut off")
		})
	}
	for _, address := range []string{sharedV4, sharedV6} {
		t.Run(address+" without neighbors", func(t *testing.T) {
			t.Parallel()
			b := newBalancersWithPrivateNetwork(t, address)
			b.Isolate(1)
			for i := 1; i <= 4; i++ { // as if host 1 had been cut off from the start
				b.mustRun(i, "ip", "neigh", "flush", "dev", "eth0")
			}
			lab.Eventually(t, time.Minute, func() error { return b.get(address, time.Second) })
			b.waitForHolder(2, address)
		})
	}
}
