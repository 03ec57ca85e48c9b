package outside

import (
	"net"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// visitMemory is how long a connection from another host shows that the port is open.
const visitMemory = 2 * routineInterval

// RecordConn records a connection to any listener. A probe of this host's own address passes no
// firewall, so only such connections show that visitors can reach it.
func (c *Checker) RecordConn(from, to net.Addr) {
	client, isTCP := from.(*net.TCPAddr)
	server, _ := to.(*net.TCPAddr)
	if isTCP && server != nil && uint32(server.Port) == c.port.Load() && !client.IP.Equal(server.IP) && !client.IP.IsLoopback() {
		c.visitedAt[versionIndex(server.AddrPort().Addr())].Store(node.Nanos(time.Now()))
	}
}

func versionIndex(addr netip.Addr) int {
	if addr.Unmap().Is4() {
		return 0
	}
	return 1
}

// lastVisit returns when another host last connected over the address's IP version, or the zero
// time if that is too long ago.
func (c *Checker) lastVisit(addr netip.Addr) time.Time {
	nanos := c.visitedAt[versionIndex(addr)].Load()
	if at := node.FromNanos(nanos); nanos != 0 && time.Since(at) < visitMemory {
		return at
	}
	return time.Time{}
}

// isUnconfirmed reports whether only this host says that a serves. A check that was requested,
// as by 'backhand doctor', needs a new visit. c.mu must be held.
func (c *Checker) isUnconfirmed(a address) bool {
	return a.state == stateServing && a.isLocal && c.lastVisit(a.addr).Before(c.requestedAt)
}
