package pool

import (
	"context"
	"net"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// Names resolves and dials members' host names. It mirrors proxy.Names.
type Names interface {
	Dial(ctx context.Context, addr string, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error)
	Leads(addr string, to netip.Addr) bool
}

// dnsCheckInterval is the minimum time between checks that a connection's address is still current.
const dnsCheckInterval = time.Second

// Lead records the IP address to which a connection's host name resolved.
type Lead struct {
	addr      netip.Addr // invalid if the member has no host name
	checkedAt time.Time  // when addr was last checked
}

// connect resolves the member's address and connects to it, using dial for TCP.
func (p *Pool) connect(ctx context.Context, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error) {
	if file, isSocket := node.SocketPath(p.Addr); isSocket {
		return dialUnix(ctx, file)
	}
	if n := p.set.Config.Names; n != nil {
		return n.Dial(ctx, p.Addr, dial)
	}
	return dial(ctx, p.Addr)
}

// LeadOf returns the resolved address of nc, or the zero value if there is nothing to track.
func (p *Pool) LeadOf(nc net.Conn, now time.Time) Lead {
	if p.set.Config.Names == nil || hasIPHost(p.Addr) {
		return Lead{}
	}
	to, _ := nc.RemoteAddr().(*net.TCPAddr)
	if to == nil {
		return Lead{}
	}
	return Lead{to.AddrPort().Addr().Unmap(), now}
}

// Astray reports whether the member's host name no longer resolves to the connection's address.
// Without this check, a busy connection would use the old address forever.
func (p *Pool) Astray(l *Lead, now time.Time) bool {
	if !l.addr.IsValid() || now.Sub(l.checkedAt) < dnsCheckInterval {
		return false
	}
	l.checkedAt = now
	return !p.set.Config.Names.Leads(p.Addr, l.addr)
}
