package config

import (
	"fmt"
	"net/netip"
	"path"
)

// claim is a port that a part of the file wants. The zero Addr is all addresses of this host, and an unspecified one all of its family.
type claim struct {
	what string
	host netip.Addr
	port uint16
}

func (c claim) meets(o claim) bool {
	a, b := c.host, o.host
	switch {
	case c.port != o.port:
		return false
	case !a.IsValid() || !b.IsValid():
		return true
	}
	return a.Is4() == b.Is4() && (a == b || a.IsUnspecified() || b.IsUnspecified())
}

// checkTaken notes ports that memberlist wants and another part has, of TCP and of UDP. Listeners are compared as they are read, and the
// sockets for beats to groups and to peers share theirs.
func (p *parser) checkTaken() {
	for _, l := range p.listens {
		if file, isUnix := l.conf.UnixPath(); isUnix && p.cfg.Node.StateDir != "" && file == path.Join(p.cfg.Node.StateDir, "control.sock") {
			p.Wrong(l.section.LineOf("address"),
				"listen.address %q is the agent's control socket: use another path", l.text)
		}
	}
	m := p.cfg.Gossip.Memberlist
	if m == nil || !m.Bind.Addr().IsValid() {
		return
	}
	s := p.gossip.Section("memberlist")
	check := func(key, protocol string, port uint16, others []claim) {
		c := claim{host: m.Bind.Addr(), port: port}
		if c.host == netip.IPv6Unspecified() {
			c.host = netip.Addr{} // memberlist's [::] is both
		}
		for _, o := range others {
			if c.meets(o) {
				p.Wrong(s.LineOf(key), "gossip.memberlist.%s needs port %d on %v (%s), "+
					"which conflicts with %s: set %s to another port", key, port, m.Bind.Addr(),
					protocol, o.what, key)
				return
			}
		}
	}
	datagrams := p.datagramClaims()
	check("bind", "TCP", m.Bind.Port(), p.streamClaims())
	check("bind", "UDP", m.Bind.Port(), datagrams)
	check("beat_port", "UDP", m.BeatPort, datagrams)
}

// streamClaims are the listeners.
func (p *parser) streamClaims() (all []claim) {
	add := func(key string, listeners ...listener) {
		for _, l := range listeners {
			if l.host == netip.IPv6Unspecified() {
				l.host = netip.Addr{} // takes connections of IPv4, too
			}
			if l.port != 0 {
				all = append(all, claim{fmt.Sprintf("%s %q", key, l.text), l.host, l.port})
			}
		}
	}
	if !p.announce {
		add("[[listen]]", p.listens...)
	}
	add("athena.listen", p.athenaAt...)
	if text := p.cfg.AgentCheck.Listen; text != "" {
		host, port, _ := addrPort(text) // it was checked
		add("agent_check.listen", listener{text: text, host: host, port: port})
	}
	return all
}

// datagramClaims are the sockets for beats and heartbeats. What is sent to a group or by broadcast is heard at all addresses.
func (p *parser) datagramClaims() (all []claim) {
	group := func(key string, a netip.AddrPort) {
		if !a.IsValid() {
			return
		}
		host := netip.IPv6Unspecified()
		if a.Addr().Is4() {
			host = netip.IPv4Unspecified()
		}
		all = append(all, claim{fmt.Sprintf("%s %v", key, a), host, a.Port()})
	}
	g, h := &p.cfg.Gossip, &p.cfg.Heartbeat
	for _, d := range g.Send {
		group("gossip.send", d.Addr)
	}
	group("heartbeat.listen", h.Listen.Addr)
	group("heartbeat.send", h.Send.Addr)
	if g.Listen.IsValid() {
		all = append(all, claim{fmt.Sprintf("gossip.listen %v", g.Listen), g.Listen.Addr(), g.Listen.Port()})
	}
	return all
}
