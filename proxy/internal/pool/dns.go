package pool

import (
	"context"
	"net"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// Names is proxy.Names.
type Names interface {
	Dial(ctx context.Context, addr string, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error)
	Leads(addr string, to netip.Addr) bool
}

// dnsCheckInterval is how often it is asked of a connection, at most, whether it still leads to the member.
const dnsCheckInterval = time.Second

// Lead is where a connection leads that was made to a name.
type Lead struct {
	addr      netip.Addr // invalid: the member's address is no name
	checkedAt time.Time  // when that was last found to be right
}

// connect makes a connection to the member; dial makes one to an address.
func (p *Pool) connect(ctx context.Context, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error) {
	if file, isSocket := node.SocketPath(p.Addr); isSocket {
		return dialUnix(ctx, file)
	}
	if n := p.set.Config.Names; n != nil {
		return n.Dial(ctx, p.Addr, dial)
	}
	return dial(ctx, p.Addr)
}

// LeadOf returns where a connection of the pool leads.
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

// Astray reports whether the member's name has moved, so that the connection is not to be used any more. Else a busy one would lead to
// where the member once was for ever.
func (p *Pool) Astray(l *Lead, now time.Time) bool {
	if !l.addr.IsValid() || now.Sub(l.checkedAt) < dnsCheckInterval {
		return false
	}
	l.checkedAt = now
	return !p.set.Config.Names.Leads(p.Addr, l.addr)
}
