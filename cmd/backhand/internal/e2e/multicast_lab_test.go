//go:build long && linux

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// Agents whose group stops delivering must hear each other by unicast, also after a restart.
func TestUnicastReplacesTheGroup(t *testing.T) {
	lab.Need(t, "root", "ip", "nft")
	for _, c := range []struct{ name, settings, match string }{
		{"multicast", labMulticast, "ip daddr 239.255.221.20"},
		{"broadcast", `send = ["10.58.4.255:4445"]`, "ip daddr 10.58.4.255"},
		{"IPv6", `send = ["[ff05::db8:4445]:4445,1"]
			source = '{{ GetAllInterfaces | include "network" "fd58::/64" | attr "address" }}'`, "ip6 daddr ff05::db8:4445"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := lab.New(t, 2)
			for _, h := range l.Hosts() {
				runOnHost(t, h, "", "ip", "addr", "add", fmt.Sprintf("fd58::%d/64", h.Number), "dev", h.Dev, "nodad")
			}
			all := startLabAgentsWith(t, l, c.settings)
			waitForAll := func(findings ...string) {
				t.Helper()
				for _, a := range all {
					lab.Eventually(t, 30*time.Second, func() error { return a.checkFindings(t, findings...) })
					if err := a.checkPeers(t, status.Up, all...); err != nil {
						t.Error(err)
					}
				}
			}
			for _, a := range all {
				// A host's own datagrams still come back, as they do behind a switch that drops the others'.
				runOnHost(t, a.Host, `add table inet lab
					add chain inet lab in { type filter hook input priority 0; }
					add rule inet lab in `+c.match+` fib saddr type != local drop`, "nft", "-f", "-")
			}
			waitForAll("igmp")
			for _, a := range all {
				a.process.Stop(t)
			}
			for _, a := range all {
				a.start(t)
			}
			waitForAll("igmp")
			for _, a := range all {
				a.Clear()
			}
			waitForAll()
		})
	}
}

func runOnHost(t *testing.T, h *lab.Host, input, name string, args ...string) {
	t.Helper()
	cmd := h.Command(t.Context(), name, args...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s on %s: %v: %s", name, h.Name, err, out)
	}
}
