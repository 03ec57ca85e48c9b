package pool

import (
	"context"
	"net"
	"net/netip"
	"time"

	"backhand/gossip/node"
)

// Resolver resolves and dials members' host names. It mirrors proxy.Names.
type Resolver interface {
	Dial(ctx context.Context, addr string, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error)
	Leads(addr string, to netip.Addr) bool
}

// dnsCheckInterval is the minimum time between checks that a connection's address is still current.
const dnsCheckInterval = time.Second

// ResolvedAddr records the IP address to which a connection's host name resolved.
type ResolvedAddr struct {
	addr      netip.Addr // invalid if the member has no host name
	checkedAt time.Time  // when addr was last checked
}

// connect resolves the member's address and connects to it, using dial for TCP.
func (p *Pool) connect(ctx context.Context, dial func(ctx context.Context, addr string) (net.Conn, error)) (net.Conn, error) {
	if file, isSocket := node.SocketPath(p.Addr); isSocket {
		return dialUnix(ctx, file)
	}
	if n := p.set.Config.Resolver; n != nil {
		return n.Dial(ctx, p.DialAddr(), dial)
	}
	return dial(ctx, p.DialAddr())
}

// ResolvedAddrOf returns the resolved address of nc, or zero if there is nothing to track.
func (p *Pool) ResolvedAddrOf(nc net.Conn, now time.Time) ResolvedAddr {
	if p.set.Config.Resolver == nil || hasIPHost(p.DialAddr()) {
		return ResolvedAddr{}
	}
	to, _ := nc.RemoteAddr().(*net.TCPAddr)
	if to == nil {
		return ResolvedAddr{}
	}
	return ResolvedAddr{to.AddrPort().Addr().Unmap(), now}
}

// IsStaleAddr reports whether the member's host name no longer resolves to the connection's
// address. Without this check, a busy connection would use the old address forever.
func (p *Pool) IsStaleAddr(l *ResolvedAddr, now time.Time) bool {
	if !l.addr.IsValid() || now.Sub(l.checkedAt) < dnsCheckInterval {
		return false
	}
	l.checkedAt = now
	return !p.set.Config.Resolver.Leads(p.DialAddr(), l.addr)
}
