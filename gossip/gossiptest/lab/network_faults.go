//go:build linux

package lab

import (
	"fmt"
	"net/netip"
)

// Cut pulls host i's cable at the switch: nothing comes or goes, and the host keeps hearing itself.
func (l *Lab) Cut(i int) {
	l.t.Helper()
	l.runIPIn("switch", "link", "set", l.Host(i).switchPort(), "down")
}

// Heal plugs host i's cable in again. Sockets and group memberships have survived.
func (l *Lab) Heal(i int) {
	l.t.Helper()
	l.runIPIn("switch", "link", "set", l.Host(i).switchPort(), "up")
}

// LinkDown takes the host's interface down, as its administrator would: sending fails at once.
func (h *Host) LinkDown() {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "down")
}

// LinkUp takes the interface up again. Group memberships have survived.
func (h *Host) LinkUp() {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "up")
	h.lab.addRoutes(h)
}

// Lose makes the host lose that many of a hundred packets that it receives, each by chance.
func (h *Host) Lose(percent int) {
	h.lab.t.Helper()
	h.dropIncoming(percent, "")
}

// LoseBeats makes the host lose that many of a hundred datagrams of UDP that it receives.
func (h *Host) LoseBeats(percent int) {
	h.lab.t.Helper()
	h.dropIncoming(percent, "meta l4proto udp")
}

func (h *Host) dropIncoming(percent int, match string) {
	h.lab.t.Helper()
	h.lab.runNftIn(h.Name, fmt.Sprintf(`
		add table inet lab
		flush table inet lab
		add chain inet lab in { type filter hook input priority 0; }
		add rule inet lab in iifname %s %s numgen random mod 100 < %d drop`, h.Dev, match, percent))
}

// Mute loses all that the host sends by the protocol, "udp" or "tcp", on its way to the switch. It still hears the others.
func (h *Host) Mute(protocol string) {
	h.lab.t.Helper()
	h.dropAtSwitch("ingress", "ip protocol "+protocol)
}

// Deafen loses all that others send to the host by the protocol, "udp" or "tcp". They still hear it.
func (h *Host) Deafen(protocol string) {
	h.lab.t.Helper()
	h.dropAtSwitch("egress", "ip protocol "+protocol)
}

// Shield loses the datagrams of UDP that come from that address to this host.
func (h *Host) Shield(from netip.Addr) {
	h.lab.t.Helper()
	h.dropAtSwitch("egress", "ip protocol udp ip saddr "+from.String())
}

func (h *Host) dropAtSwitch(hook, match string) {
	h.lab.t.Helper()
	h.lab.runNftIn("switch", fmt.Sprintf(`
		add table netdev %[1]s
		add chain netdev %[1]s %[2]s { type filter hook %[2]s device "%[1]s" priority 0; }
		add rule netdev %[1]s %[2]s %[3]s drop`, h.switchPort(), hook, match))
}

// Clear undoes Lose, LoseBeats, Mute, Deafen and Shield.
func (h *Host) Clear() {
	h.lab.t.Helper()
	// Adding first: deleting what is not there is an error.
	h.lab.runNftIn(h.Name, "add table inet lab; delete table inet lab")
	h.lab.runNftIn("switch", fmt.Sprintf("add table netdev %[1]s; delete table netdev %[1]s", h.switchPort()))
}

// Isolate parts host i from all others while its link stays up, as when the switch that it is at has lost its uplink. To the others
// it is a host without power.
func (l *Lab) Isolate(i int) {
	l.t.Helper()
	l.runIPIn("switch", "link", "set", l.Host(i).switchPort(), "nomaster")
}

// Rejoin undoes Isolate.
func (l *Lab) Rejoin(i int) {
	l.t.Helper()
	l.runIPIn("switch", "link", "set", l.Host(i).switchPort(), "master", "br0")
}

// Rename gives the host's interface another name, as udev or an administrator may. Linux takes it down for that, and its
// routes are gone; addresses and group memberships survive.
func (h *Host) Rename(dev string) {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "down")
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "name", dev)
	h.Dev = dev
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "up")
	h.lab.addRoutes(h)
}

// Readdress gives the host another address instead of the one that it has. Connections from and to the old one are dead.
func (h *Host) Readdress(addr netip.Addr) {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "addr", "flush", "dev", h.Dev)
	h.Prefix, h.Addr = netip.PrefixFrom(addr, h.Prefix.Bits()), addr
	h.lab.runIPIn(h.Name, "addr", "add", h.Prefix.String(), "dev", h.Dev)
	h.lab.addRoutes(h)
}

// Unplug takes the host's interface out of it, with all that hangs on it: addresses, routes, group memberships.
func (h *Host) Unplug() {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "link", "delete", h.Dev)
}

// Plug puts a new interface of the same name in, with the same address, at the same port of the switch.
func (h *Host) Plug() {
	h.lab.t.Helper()
	h.lab.attachToSwitch(h)
}

// Move unplugs the host's cable and plugs it in at another port of the switch, which does not know the host there.
func (h *Host) Move() {
	h.lab.t.Helper()
	l := h.lab
	l.runIPIn("switch", "link", "set", h.switchPort(), "down")
	l.runIPIn("switch", "link", "set", h.switchPort(), "nomaster")
	l.runIPIn("switch", "link", "set", h.switchPort(), "master", "br0")
	l.runIPIn("switch", "link", "set", h.switchPort(), "up")
}
