package proxy

import (
	"net"
	"net/netip"

	"backhand/proxy/internal/message/headers"
)

// Vacate ends the connections to a local address that is about to move to another host, and reports
// whether any remain. Tunnels are closed at once. The others close after their responses, or when
// they have been idle for a second, so call Vacate repeatedly. With abort, all are reset at once.
func (s *Server) Vacate(local netip.Addr, abort bool) (remain bool) {
	for _, t := range s.conns.list() {
		switch {
		case t.socketAddr() != local:
		case abort:
			if tcp, ok := t.socket.(*net.TCPConn); ok {
				_ = tcp.SetLinger(0) // or a truncated response could look complete
			}
			t.close()
		case t.upgraded.Load():
			t.close()
		default:
			t.vacating.Store(true)
			t.closeIfIdle()
			remain = true
		}
	}
	return remain
}

// socketAddr returns the address of this host that the connection uses. A PROXY header changes
// only t.local.
func (t *trackedConn) socketAddr() netip.Addr {
	if t.http3 != nil {
		return t.local.Addr()
	}
	return headers.AddrPort(t.socket.LocalAddr()).Addr()
}

// Lingering reports whether a local address still has connections that were asked to end, and
// whether it has tunnels. With ask, it asks all but the tunnels, as Vacate does.
func (s *Server) Lingering(local netip.Addr, ask bool) (requests, tunnels bool) {
	for _, t := range s.conns.list() {
		switch {
		case t.socketAddr() != local:
		case t.upgraded.Load():
			tunnels = true
		case ask || t.vacating.Load():
			t.vacating.Store(true)
			t.closeIfIdle()
			requests = true
		}
	}
	return requests, tunnels
}
