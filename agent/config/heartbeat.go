package config

import (
	"cmp"
	"net/netip"

	"backhand/gossip"
)

// Heartbeat configures interoperation with Apache: receiving from hosts that run mod_heartbeat
// instead of an agent, and announcing this host to mod_heartmonitor.
type Heartbeat struct {
	// Listen is the IPv4 multicast group of mod_heartbeat, such as "239.0.1.1:27999". Senders in
	// gossip.accept are trusted. Default: disabled.
	Listen gossip.Destination
	// Send is the multicast group of mod_heartmonitor, with an optional ",ttl". Default: disabled.
	Send gossip.Destination
	// Farm is the farm of the Apache hosts, and the one announced. Default: the only [[serve]].
	Farm string
	// Port is used for web servers that announce none, as with mod_heartbeat. Default: 80.
	Port uint16
	// Capacity is the number of concurrent requests that each host handles at full speed, up to
	// 1e6. Default: 0, unknown, which counts as 1.
	Capacity float64
}

// Listens reports whether Apache heartbeats are received.
func (h Heartbeat) Listens() bool { return h.Listen.Addr.IsValid() }

// Sends reports whether Apache heartbeats are sent.
func (h Heartbeat) Sends() bool { return h.Send.Addr.IsValid() }

// exampleMulticastGroup is administratively scoped (RFC 2365), with the port from Apache's manual.
const exampleMulticastGroup = "239.0.1.1:27999"

func (p *parser) readHeartbeat(s *section) {
	h := &p.cfg.Heartbeat
	h.Listen = p.readMulticastGroup(s, "listen")
	h.Send = p.readMulticastGroup(s, "send")
	h.Farm = p.readFarmOrSoleServed(s)
	h.Port = uint16(s.Integer("port", 80, 1, 65535))
	h.Capacity = s.PositiveFloat("capacity", 0, maxCapacity)
	s.ReportUnknownKeys()
	if !s.Exists() {
		return
	}
	if !s.Has("listen") && !s.Has("send") {
		p.Errorf(s.Line(), "[heartbeat] has no effect: set listen = %q to receive from Apache's "+
			"mod_heartbeat, send = %q to report to mod_heartmonitor, or both", exampleMulticastGroup,
			exampleMulticastGroup)
	}
	for _, key := range []string{"port", "capacity"} {
		if s.Has(key) && !s.Has("listen") {
			p.Warnf(s.LineOf(key),
				"heartbeat.%s has no effect without heartbeat.listen: remove it, or set listen = %q",
				key, exampleMulticastGroup)
		}
	}
	p.heartbeatTable = s
}

// readMulticastGroup reads an IPv4 multicast group. Apache does not support IPv6 here.
func (p *parser) readMulticastGroup(s *section, key string) gossip.Destination {
	text, ok := s.String(key, `"`+exampleMulticastGroup+`"`)
	if !ok {
		return gossip.Destination{}
	}
	d, err := gossip.ParseDestination(text)
	switch {
	case err != nil:
		p.Errorf(s.LineOf(key), "%s: %v", s.FullKey(key), err)
	case !d.Addr.Addr().Is4() || !d.Multicast():
		p.Errorf(s.LineOf(key), "%s is %q: use an IPv4 multicast group (224.0.0.0 to "+
			"239.255.255.255) as in Apache's HeartbeatListen, such as %q", s.FullKey(key), text,
			exampleMulticastGroup)
	default:
		return d
	}
	return gossip.Destination{}
}

// readFarmOrSoleServed reads the farm setting, which is optional if the host serves just one farm.
func (p *parser) readFarmOrSoleServed(s *section) string {
	switch {
	case s.Has("farm"):
		return p.readFarmName(s, "farm")
	case s.Exists() && len(p.cfg.Serve) == 1:
		s.Get("farm")
		return p.cfg.Serve[0].Farm
	case s.Exists():
		s.ReportMissing("farm", `"web"`)
	}
	s.Get("farm")
	return ""
}

// receivesHeartbeatsFor reports whether heartbeat.listen is set, even invalidly, for the farm.
func (p *parser) receivesHeartbeatsFor(farm string) bool {
	return p.heartbeatTable != nil && p.heartbeatTable.Has("listen") && p.cfg.Heartbeat.Farm == farm
}

// checkHeartbeat checks [heartbeat] against the rest of the configuration.
func (p *parser) checkHeartbeat() {
	s, h := p.heartbeatTable, p.cfg.Heartbeat
	if s == nil {
		return
	}
	if h.Listens() && (!p.gossipTable.Has("accept") || (p.gossipTable.IsEmptyList("accept") && !p.sendsBeats())) {
		p.Errorf(s.LineOf("listen"), "heartbeat.listen requires gossip.accept, or all heartbeats "+
			`are dropped: set [gossip] accept = ["10.58.4.0/24"], the network of the other hosts`)
	}
	if h.Sends() && h.Farm != "" && !p.servesFarm(h.Farm) {
		p.Errorf(s.LineOf("send"), "heartbeat.send reports this host's load for farm %q, "+
			"which it does not serve: add a [[serve]], or remove send", h.Farm)
	}
	for _, key := range []string{"listen", "send"} {
		d := map[string]gossip.Destination{"listen": h.Listen, "send": h.Send}[key]
		if d.Addr.IsValid() && p.isBeatDestination(d.Addr) {
			p.Errorf(s.LineOf(key), "heartbeat.%s %v is also in gossip.send, "+
				"and the two protocols are incompatible: give each its own group or port", key,
				d.Addr)
		}
	}
	hasInterface := p.nodeTable.Has("address") || p.gossipTable.Has("source") || p.gossipTable.Has("interface")
	if (h.Listens() || h.Sends()) && !hasInterface {
		p.Errorf(s.Line(), "[heartbeat] requires node.address or gossip.interface: set [node] "+
			`address = "10.58.4.1:80", where peers reach this host, `+
			`or [gossip] interface = "eth0", the interface for heartbeats`)
	}
	if a := p.cfg.Gossip.Source; a.IsValid() && !a.Is4() && !p.env.hasFamily(cmp.Or(p.cfg.Gossip.Interface, p.env.interfaceOf(a)), true) {
		p.Errorf(s.Line(), "[heartbeat] uses IPv4, but %v is not IPv4, and its interface has no "+
			"such address: set [gossip] source to an IPv4 address of this host, one of %s", a,
			formatInterfaces(p.env.addrsOfFamily(true)))
	}
	if h.Listens() && !p.cfg.Node.Address.Addr().IsLoopback() {
		p.Warnf(s.LineOf("listen"), "Apache heartbeats are not authenticated, even with "+
			"gossip.keys: any host that can send from an address in gossip.accept can attract "+
			"requests for farm %q; restrict access to that network", h.Farm)
	}
}

func (p *parser) isBeatDestination(a netip.AddrPort) bool {
	for _, d := range p.cfg.Gossip.Send {
		if d.Addr == a {
			return true
		}
	}
	return false
}
