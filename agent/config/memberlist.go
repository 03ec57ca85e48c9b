package config

import (
	"net"
	"net/netip"
	"slices"
	"strconv"

	"backhand/gossip"
)

// Memberlist configures node discovery for networks without multicast or a static peer list.
type Memberlist struct {
	// Bind is the UDP and TCP listen address, possibly a wildcard. Default: node.address, port
	// 4446.
	Bind netip.AddrPort
	// BeatPort is the UDP port on the same host that receives beats. Default: Bind's port plus 1.
	BeatPort uint16
	// Advertise is where other nodes reach Bind. Default: Bind, with node.address for a wildcard.
	Advertise netip.AddrPort
	// Join lists up to 64 seeds (addresses, host names or SRV names), of which one must respond. It
	// may include this host. Default: none, so other nodes must join this one.
	Join []gossip.Peer
}

const defaultMemberlistPort = 4446

// maxJoinSeeds can be low, because one seed is enough and a name may have many addresses.
const maxJoinSeeds = 64

func (p *parser) readMemberlist(s *section) {
	if !s.Exists() {
		return
	}
	m := &Memberlist{}
	p.readMemberlistBind(s, m)
	port := s.Integer("beat_port", int(m.Bind.Port())+1, 1, 65535)
	switch {
	case port == int(m.Bind.Port()):
		p.Errorf(s.LineOf("beat_port"),
			"gossip.memberlist.beat_port is %d, the same port as bind: use a different port", port)
	case port > 65535: // possible only for the default
		p.Errorf(s.LineOf("bind"), "gossip.memberlist.bind uses the highest port, "+
			"so beat_port cannot default to the next one: set beat_port to a port from 1 to 65534")
	}
	m.BeatPort = uint16(min(port, 65535))
	p.readMemberlistAdvertise(s, m)
	p.readJoin(s, m)
	s.ReportUnknownKeys()
	p.cfg.Gossip.Memberlist = m
}

// readMemberlistBind reads bind. Its host may be a template, or empty for node.address.
func (p *parser) readMemberlistBind(s *section, m *Memberlist) {
	host := p.cfg.Node.Address.Addr() // zero if missing, which is reported elsewhere
	m.Bind = netip.AddrPortFrom(host, defaultMemberlistPort)
	text, ok := s.String("bind", `"10.58.4.1:4446"`)
	if !ok {
		return
	}
	line := s.LineOf("bind")
	a, port, ok := p.resolveHostPort("gossip.memberlist.bind", line, text)
	switch {
	case !ok:
		return
	case !a.IsValid():
		a = host
	case a.IsUnspecified():
	case !p.env.isLocalAddr(a):
		p.reportAbsentAddress("gossip.memberlist.bind", line, text,
			"gossip.memberlist.bind %v is not an address of this host: use one of %s", a,
			formatInterfaces(p.env.Interfaces))
	case isLinkLocal(a):
		p.Errorf(line,
			"gossip.memberlist.bind %v is link-local, so other hosts cannot use it: use one of %s", a,
			formatInterfaces(p.env.Interfaces))
	}
	m.Bind = netip.AddrPortFrom(a, port)
}

// readMemberlistAdvertise reads advertise, which need not be a local address.
func (p *parser) readMemberlistAdvertise(s *section, m *Memberlist) {
	m.Advertise = m.Bind
	if m.Bind.Addr().IsUnspecified() {
		m.Advertise = netip.AddrPortFrom(p.cfg.Node.Address.Addr(), m.Bind.Port())
	}
	text, ok := s.String("advertise", `"203.0.113.7:4446"`)
	if !ok {
		return
	}
	line := s.LineOf("advertise")
	a, port, ok := p.resolveHostPort("gossip.memberlist.advertise", line, text)
	switch {
	case !ok:
	case !a.IsValid() || a.IsUnspecified() || a.IsMulticast() || isLinkLocal(a):
		p.Errorf(line, "gossip.memberlist.advertise %q has no usable host: "+
			"use the address at which other hosts reach this one", text)
	default:
		m.Advertise = netip.AddrPortFrom(a, port)
	}
}

func (p *parser) readJoin(s *section, m *Memberlist) {
	items := s.SplitStrings("join", `"10.58.4.9:4446"`)
	if len(items) > maxJoinSeeds {
		p.Errorf(items[maxJoinSeeds].Line,
			"gossip.memberlist.join has %d elements: the maximum is %d; one reachable node is enough",
			len(items), maxJoinSeeds)
		items = items[:maxJoinSeeds]
	}
	for _, it := range items {
		text := it.Text
		if a, err := netip.ParseAddr(text); err == nil {
			text = net.JoinHostPort(a.String(), strconv.Itoa(defaultMemberlistPort))
		}
		x, err := gossip.ParsePeer(text)
		switch {
		case err != nil:
			p.Errorf(it.Line, "gossip.memberlist.join: %v", err)
		case slices.Contains(m.Join, x):
			p.Errorf(it.Line, "gossip.memberlist.join has %v twice: remove one", x)
		default:
			m.Join = append(m.Join, x)
			if p.isOutsideAccept(x) {
				p.Warnf(it.Line, "gossip.memberlist.join has %v outside gossip.accept, "+
					"so it is not contacted: add that network to gossip.accept", x)
			}
		}
	}
}

// isOutsideAccept reports whether x is an IP address that gossip.accept does not include.
func (p *parser) isOutsideAccept(x gossip.Peer) bool {
	a := x.AddrPort().Addr()
	return a.IsValid() && len(p.cfg.Gossip.Accept) > 0 &&
		!slices.ContainsFunc(p.cfg.Gossip.Accept, func(n netip.Prefix) bool { return n.Contains(a) })
}
