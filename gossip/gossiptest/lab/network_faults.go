//go:build linux

package lab

import (
	"fmt"
	"net/netip"
)

// Cut disconnects host i at the switch. The host still receives its own multicast.
func (l *Lab) Cut(i int) {
	l.t.Helper()
	l.runIPIn("switch", "link", "set", l.Host(i).switchPort(), "down")
}

// Heal undoes Cut. Sockets and multicast group memberships survive.
func (l *Lab) Heal(i int) {
	l.t.Helper()
	l.runIPIn("switch", "link", "set", l.Host(i).switchPort(), "up")
}

// LinkDown sets the host's interface administratively down, so that sending fails immediately.
func (h *Host) LinkDown() {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "down")
}

// LinkUp undoes LinkDown. Multicast group memberships survive.
func (h *Host) LinkUp() {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "up")
	h.lab.addRoutes(h)
}

// Lose makes the host randomly drop the given percentage of incoming packets.
func (h *Host) Lose(percent int) {
	h.lab.t.Helper()
	h.dropIncoming(percent, "")
}

// LoseBeats is like Lose but affects only UDP.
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

// Mute drops the host's outgoing "udp" or "tcp" packets at the switch. It can still receive.
func (h *Host) Mute(protocol string) {
	h.lab.t.Helper()
	h.dropAtSwitch("ingress", "ip protocol "+protocol)
}

// Deafen drops the host's incoming "udp" or "tcp" packets at the switch. It can still send.
func (h *Host) Deafen(protocol string) {
	h.lab.t.Helper()
	h.dropAtSwitch("egress", "ip protocol "+protocol)
}

// Shield drops UDP datagrams from the given address to this host.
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
	// Add each table first, because deleting a missing table is an error.
	h.lab.runNftIn(h.Name, "add table inet lab; delete table inet lab")
	h.lab.runNftIn("switch", fmt.Sprintf("add table netdev %[1]s; delete table netdev %[1]s", h.switchPort()))
}

// Isolate separates host i from all others while its link stays up, as if its switch had lost its
// uplink. To the others, it looks powered off.
func (l *Lab) Isolate(i int) {
	l.t.Helper()
	l.runIPIn("switch", "link", "set", l.Host(i).switchPort(), "nomaster")
}

// Rejoin undoes Isolate.
func (l *Lab) Rejoin(i int) {
	l.t.Helper()
	l.runIPIn("switch", "link", "set", l.Host(i).switchPort(), "master", "br0")
}

// Rename renames the host's interface, as udev or an administrator might. This takes the link down,
// which clears its routes; addresses and group memberships survive.
func (h *Host) Rename(dev string) {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "down")
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "name", dev)
	h.Dev = dev
	h.lab.runIPIn(h.Name, "link", "set", h.Dev, "up")
	h.lab.addRoutes(h)
}

// Readdress replaces the host's address, which breaks connections that use the old one.
func (h *Host) Readdress(addr netip.Addr) {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "addr", "flush", "dev", h.Dev)
	h.Prefix, h.Addr = netip.PrefixFrom(addr, h.Prefix.Bits()), addr
	h.lab.runIPIn(h.Name, "addr", "add", h.Prefix.String(), "dev", h.Dev)
	h.lab.addRoutes(h)
}

// Unplug deletes the host's interface along with its addresses, routes and group memberships.
func (h *Host) Unplug() {
	h.lab.t.Helper()
	h.lab.runIPIn(h.Name, "link", "delete", h.Dev)
}

// Plug undoes Unplug with a new interface that has the same name, address and switch port.
func (h *Host) Plug() {
	h.lab.t.Helper()
	h.lab.attachToSwitch(h)
}

// Move simulates moving the host to another switch port, where the switch must relearn it.
func (h *Host) Move() {
	h.lab.t.Helper()
	l := h.lab
	l.runIPIn("switch", "link", "set", h.switchPort(), "down")
	l.runIPIn("switch", "link", "set", h.switchPort(), "nomaster")
	l.runIPIn("switch", "link", "set", h.switchPort(), "master", "br0")
	l.runIPIn("switch", "link", "set", h.switchPort(), "up")
}
