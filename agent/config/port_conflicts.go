package config

import (
	"fmt"
	"net/netip"
	"path"
	"slices"
)

// portClaim is a port that a setting binds. The zero Addr means all addresses, and an unspecified
// address means all of its IP family.
type portClaim struct {
	owner string
	host  netip.Addr
	port  uint16
}

func (c portClaim) conflictsWith(o portClaim) bool {
	a, b := c.host, o.host
	switch {
	case c.port != o.port:
		return false
	case !a.IsValid() || !b.IsValid():
		return true
	}
	return a.Is4() == b.Is4() && (a == b || a.IsUnspecified() || b.IsUnspecified())
}

// checkPortConflicts reports conflicts with the control socket and with memberlist's TCP and UDP
// ports. Listeners are compared while they are read, and multicast and peer sockets can share a
// port.
func (p *parser) checkPortConflicts() {
	for _, l := range p.listeners {
		if file, isUnix := l.conf.UnixPath(); isUnix && p.cfg.Node.StateDir != "" && file == path.Join(p.cfg.Node.StateDir, "control.sock") {
			p.Errorf(l.section.LineOf("address"),
				"listen.address %q is the agent's control socket: use another path", l.text)
		}
	}
	datagrams := p.checkHTTP3Ports(p.udpPortClaims())
	m := p.cfg.Gossip.Memberlist
	if m == nil || !m.Bind.Addr().IsValid() {
		return
	}
	s := p.gossipTable.Section("memberlist")
	check := func(key, protocol string, port uint16, others []portClaim) {
		c := portClaim{host: m.Bind.Addr(), port: port}
		if c.host == netip.IPv6Unspecified() {
			c.host = netip.Addr{} // memberlist's [::] is dual-stack
		}
		for _, o := range others {
			if c.conflictsWith(o) {
				p.Errorf(s.LineOf(key), "gossip.memberlist.%s needs port %d on %v (%s), "+
					"which conflicts with %s: set %s to another port", key, port, m.Bind.Addr(),
					protocol, o.owner, key)
				return
			}
		}
	}
	check("bind", "TCP", m.Bind.Port(), p.tcpPortClaims())
	check("bind", "UDP", m.Bind.Port(), datagrams)
	check("beat_port", "UDP", m.BeatPort, datagrams)
}

// checkHTTP3Ports reports HTTP/3 listeners that need one of the given UDP ports, and returns those
// ports together with the listeners'.
func (p *parser) checkHTTP3Ports(others []portClaim) (all []portClaim) {
	all = slices.Clone(others)
	for _, l := range p.listeners {
		if !l.conf.HTTP3 || l.port == 0 || p.announceOnly {
			continue
		}
		c := portClaim{fmt.Sprintf("HTTP/3 of [[listen]] %q", l.text), l.host, l.port}
		if c.host == netip.IPv6Unspecified() {
			c.host = netip.Addr{} // dual-stack
		}
		if i := slices.IndexFunc(others, c.conflictsWith); i >= 0 {
			p.Errorf(l.section.LineOf("http3"), "listen.http3 needs UDP port %d, which conflicts with %s: "+
				"use another port for one of them", l.port, others[i].owner)
		}
		all = append(all, c)
	}
	return all
}

// tcpPortClaims returns the ports of all TCP listeners.
func (p *parser) tcpPortClaims() (all []portClaim) {
	add := func(key string, listeners ...listener) {
		for _, l := range listeners {
			if l.host == netip.IPv6Unspecified() {
				l.host = netip.Addr{} // dual-stack
			}
			if l.port != 0 {
				all = append(all, portClaim{fmt.Sprintf("%s %q", key, l.text), l.host, l.port})
			}
		}
	}
	if !p.announceOnly {
		add("[[listen]]", p.listeners...)
	}
	add("athena.listen", p.athenaListeners...)
	if text := p.cfg.AgentCheck.Listen; text != "" {
		host, port, _ := parseAddrPort(text) // already validated
		add("agent_check.listen", listener{text: text, host: host, port: port})
	}
	return all
}

// udpPortClaims returns the ports for beats and heartbeats. Multicast and broadcast sockets bind
// all addresses.
func (p *parser) udpPortClaims() (all []portClaim) {
	group := func(key string, a netip.AddrPort) {
		if !a.IsValid() {
			return
		}
		host := netip.IPv6Unspecified()
		if a.Addr().Is4() {
			host = netip.IPv4Unspecified()
		}
		all = append(all, portClaim{fmt.Sprintf("%s %v", key, a), host, a.Port()})
	}
	g, h := &p.cfg.Gossip, &p.cfg.Heartbeat
	for _, d := range g.Send {
		group("gossip.send", d.Addr)
	}
	group("heartbeat.listen", h.Listen.Addr)
	group("heartbeat.send", h.Send.Addr)
	if g.Listen.IsValid() {
		all = append(all, portClaim{fmt.Sprintf("gossip.listen %v", g.Listen), g.Listen.Addr(), g.Listen.Port()})
	}
	return all
}
