package config

import (
	"net/netip"
	"slices"
	"time"

	"backhand/gossip"
	"backhand/gossip/text/human"
	"backhand/gossip/wire"
)

// Gossip configures how beats are sent and which senders are trusted.
type Gossip struct {
	// Send lists the beat destinations: "address:port", plus ",ttl" for multicast. Default: none.
	Send []gossip.Destination
	// Peers lists up to 1024 unicast destinations (addresses, host names or SRV names) for networks
	// without multicast or broadcast. It may include this host. Default: none.
	Peers []gossip.Peer
	// Listen is the local address for beats to and from Peers. Default: node.address, port 4445.
	Listen netip.AddrPort
	// Memberlist configures discovery of other nodes. It is nil without [gossip.memberlist].
	Memberlist *Memberlist
	// Accept lists the networks whose beats and hop headers are trusted.
	Accept []netip.Prefix
	// Interval is the time between beats, from 100ms to 60s. Default: 1s.
	Interval time.Duration
	// Interface sends and receives beats. Default: the interface that has node.address.
	Interface string
	// Source is the source address for Send. Default: the host of node.address. Destinations of the
	// other IP family use the same interface's first address of that family.
	Source netip.Addr
	// KeyFile holds the keys that authenticate beats and hops, one per line. Other users must not
	// have access to it. Default: none, which trusts every sender in Accept.
	KeyFile string
	Keys    []wire.Key // contents of KeyFile
	// KeyMode is "receive-only", "permissive" or "enforce". Default with keys: enforce.
	KeyMode wire.Mode
	// TLS encrypts the connections that this agent opens to other agents, with identities derived
	// from Keys. It requires enforced keys. Default: true if it has them and [Config.Hosts] lists
	// a host at a public address.
	TLS bool
	// ClearText reports that the file has tls = false, so that unencrypted hops are intended.
	ClearText bool
}

// Alone reports whether beats have no destination, so that the agent knows no other nodes.
func (g *Gossip) Alone() bool { return len(g.Send) == 0 && len(g.Peers) == 0 && g.Memberlist == nil }

func (p *parser) readGossip(s *section) {
	g := &p.cfg.Gossip
	for _, it := range s.Strings("send", `"239.255.221.20:4445,1"`) {
		d, err := gossip.ParseDestination(it.Text)
		switch {
		case err != nil:
			p.Errorf(it.Line, "gossip.send: %v", err)
		case slices.ContainsFunc(g.Send, func(o gossip.Destination) bool { return o.Addr == d.Addr }):
			p.Errorf(it.Line, "gossip.send has %v twice: remove one", d.Addr)
		default:
			g.Send = append(g.Send, d)
			p.sendLines = append(p.sendLines, it.Line)
		}
	}
	g.Accept, p.acceptLines = p.readNetworksWithLines(s, "accept")
	g.Interval = s.Duration("interval", time.Second, 100*time.Millisecond, time.Minute)
	var ok bool
	g.Interface, ok = s.String("interface", `"eth0"`)
	if ok && !p.hasInterface(g.Interface) {
		p.reportAbsentAddress("gossip.interface", s.LineOf("interface"), g.Interface,
			"gossip.interface %q does not exist on this host: use one of %s", g.Interface,
			formatInterfaces(p.env.Interfaces))
	}
	if text, ok := s.String("source", `"10.58.4.1"`); ok {
		p.readGossipSource(text)
	} else {
		g.Source = p.cfg.Node.Address.Addr()
	}
	p.readPeers(s)
	p.readMemberlist(s.Section("memberlist"))
	p.readKeys(s)
	s.ReportUnknownKeys()
}

func (p *parser) hasInterface(name string) bool {
	for _, i := range p.env.Interfaces {
		if i.Name == name {
			return true
		}
	}
	return false
}

func (p *parser) readGossipSource(text string) {
	line := p.gossipTable.LineOf("source")
	a, err := netip.ParseAddr(text)
	if isTemplate(text) {
		var ok bool
		a, ok = p.evalTemplateAddr("gossip.source", line, text)
		if !ok {
			return
		}
		err = nil
	}
	a = a.Unmap()
	switch {
	case err != nil || a.Zone() != "":
		p.Errorf(line, "gossip.source is %q: use an address of this host, one of %s", text,
			formatInterfaces(p.env.Interfaces))
	case !p.env.isLocalAddr(a):
		p.reportAbsentAddress("gossip.source", line, text,
			"gossip.source %v is not an address of this host: use one of %s", a,
			formatInterfaces(p.env.Interfaces))
	default:
		p.cfg.Gossip.Source = a
	}
}

// checkSourceFamily reports destinations of an IP family for which the interface has no address.
func (p *parser) checkSourceFamily() {
	g := &p.cfg.Gossip
	if !g.Source.IsValid() || p.gossipAddressAbsent {
		return // already reported
	}
	name := g.Interface
	if name == "" {
		name = p.env.interfaceOf(g.Source)
	}
	for i, d := range g.Send {
		is4 := d.Addr.Addr().Is4()
		if is4 == g.Source.Is4() || p.env.hasFamily(name, is4) {
			continue
		}
		key := "node.address"
		if p.gossipTable.Has("source") {
			key = "gossip.source"
		}
		kind := familyName(d.Addr.Addr())
		p.Errorf(p.sendLines[i], "gossip.send %v is %s, but %s %v is not, and its interface has no "+
			"such address: set source to an %[2]s address of this host, one of %[5]s", d.Addr, kind,
			key, g.Source, formatInterfaces(p.env.addrsOfFamily(is4)))
	}
}

func familyName(a netip.Addr) string {
	if a.Is4() {
		return "IPv4"
	}
	return "IPv6"
}

func (p *parser) readPeers(s *section) {
	g := &p.cfg.Gossip
	items := s.SplitStrings("peers", `"10.58.4.9:4445"`)
	if len(items) > gossip.MaxPeers {
		p.Errorf(items[gossip.MaxPeers].Line,
			"gossip.peers has %d elements: the maximum is %d; use DNS names with several addresses",
			len(items), gossip.MaxPeers)
		items = items[:gossip.MaxPeers]
	}
	for _, it := range items {
		x, err := gossip.ParsePeer(it.Text)
		switch {
		case err != nil:
			p.Errorf(it.Line, "gossip.peers: %v", err)
		case slices.Contains(g.Peers, x):
			p.Errorf(it.Line, "gossip.peers has %v twice: remove one", x)
		default:
			g.Peers = append(g.Peers, x)
			p.peerLines = append(p.peerLines, it.Line)
		}
	}
	text, ok := s.String("listen", `"10.58.4.1:4445"`)
	switch {
	case !s.Has("peers") || s.IsEmptyList("peers"):
		if s.Has("listen") {
			p.Warnf(s.LineOf("listen"), "gossip.listen has no effect without gossip.peers: "+
				"remove it, or list the other hosts in peers")
		}
	case ok:
		p.readPeersListen(text)
	case !s.Has("listen") && p.cfg.Node.Address.IsValid():
		g.Listen = netip.AddrPortFrom(p.cfg.Node.Address.Addr(), gossip.DefaultPort)
	}
}

// readPeersListen parses gossip.listen. Its host may be a template, or empty for node.address.
func (p *parser) readPeersListen(text string) {
	line := p.gossipTable.LineOf("listen")
	a, port, ok := p.resolveHostPort("gossip.listen", line, text)
	switch {
	case !ok:
		return
	case !a.IsValid():
		a = p.cfg.Node.Address.Addr()
		if !a.IsValid() {
			return // reported elsewhere
		}
	case a.IsUnspecified():
		p.Errorf(line, "gossip.listen %q has no specific host: "+
			"use the address that peers use for this host, one of %s", text, formatInterfaces(p.env.Interfaces))
		return
	case !p.env.isLocalAddr(a):
		p.reportAbsentAddress("gossip.listen", line, text,
			"gossip.listen %v is not an address of this host: use one of %s", a,
			formatInterfaces(p.env.Interfaces))
		return
	case isLinkLocal(a):
		p.Errorf(line, "gossip.listen %v is link-local, so peers cannot use it: use one of %s", a,
			formatInterfaces(p.env.Interfaces))
		return
	}
	p.cfg.Gossip.Listen = netip.AddrPortFrom(a, port)
}

// checkPeerFamilies reports peers whose IP family differs from that of gossip.listen.
func (p *parser) checkPeerFamilies() {
	own := p.cfg.Gossip.Listen
	if !own.IsValid() {
		return // already reported
	}
	for i, x := range p.cfg.Gossip.Peers {
		if a := x.AddrPort(); a.IsValid() && a.Addr().Is4() != own.Addr().Is4() {
			p.Errorf(p.peerLines[i], "gossip.peers has %v, which is %s, but beats to peers are "+
				"sent from %v: use an %s address, or set gossip.listen to one of %s", x,
				familyName(a.Addr()), own, familyName(own.Addr()), formatInterfaces(p.env.addrsOfFamily(a.Addr().Is4())))
		}
	}
}

// warnAccept warns if gossip.accept would drop the beats of the configured destinations.
func (p *parser) warnAccept() {
	g := &p.cfg.Gossip
	if len(g.Accept) == 0 {
		return // reported as an error
	}
	for i, d := range g.Send {
		if !p.acceptsFamily(d.Addr.Addr()) {
			p.Warnf(p.sendLines[i], "gossip.send %v is %s, but gossip.accept has no network of that "+
				"family, so these beats would be dropped: add the network of the other hosts", d.Addr,
				familyName(d.Addr.Addr()))
		}
	}
	switch {
	case !g.Listen.IsValid():
	case !p.acceptsFamily(g.Listen.Addr()):
		p.Warnf(p.gossipTable.LineOf("peers"), "gossip.peers are contacted over %s from %v, but "+
			"gossip.accept has no network of that family, so their beats would be dropped: "+
			"add the network of the other hosts", familyName(g.Listen.Addr()), g.Listen)
	default:
		p.warnUnacceptedPeers()
	}
}

// warnUnacceptedPeers warns about peers outside gossip.accept.
func (p *parser) warnUnacceptedPeers() {
	g := &p.cfg.Gossip
	var missing []int
	for i, x := range g.Peers {
		a := x.AddrPort()
		if a.IsValid() && a != g.Listen && !slices.ContainsFunc(g.Accept, func(n netip.Prefix) bool { return n.Contains(a.Addr()) }) {
			missing = append(missing, i)
		}
	}
	if missing == nil {
		return
	}
	p.Warnf(p.peerLines[missing[0]], "gossip.peers has %v%s outside gossip.accept, "+
		"so beats from there would be dropped: add that network to gossip.accept",
		g.Peers[missing[0]], human.AndMore(len(missing)-1))
}

// acceptsFamily reports whether gossip.accept has a network of a's IP family.
func (p *parser) acceptsFamily(a netip.Addr) bool {
	return slices.ContainsFunc(p.cfg.Gossip.Accept, func(n netip.Prefix) bool { return n.Addr().Is4() == a.Is4() })
}

// readKeys reads gossip.keys, the file that it names, and the settings that depend on it.
func (p *parser) readKeys(s *section) {
	g := &p.cfg.Gossip
	mode := s.Enum("key_mode", "enforce", "receive-only", "permissive", "enforce")
	g.KeyFile = p.readSecretSetting(s, "keys", gossipKeyFile, func(file string, text []byte) (err error) {
		g.KeyMode, _ = wire.ParseMode(mode) // validated by Enum
		g.Keys, err = parseKeys(file, text)
		if err == nil && p.cfg.Cluster != "" {
			_, err = wire.NewKeyring(p.cfg.Cluster, g.Keys, g.KeyMode)
		}
		return err
	})
	if s.Has("key_mode") && !s.Has("keys") {
		p.Errorf(s.LineOf("key_mode"), "gossip.key_mode requires gossip.keys: run 'backhand keygen "+
			`/etc/backhand/keys' and set keys = "/etc/backhand/keys", or remove key_mode`)
	}
	g.TLS = s.BoolOr("tls", p.hasPublicHost() && !p.announceOnly && s.Has("keys") && mode == "enforce")
	g.ClearText = s.Has("tls") && !g.TLS
	switch {
	case !g.TLS:
	case !s.Has("keys"):
		p.Errorf(s.LineOf("tls"), "gossip.tls requires gossip.keys: run 'backhand keygen "+
			`/etc/backhand/keys' and set keys = "/etc/backhand/keys", or remove tls`)
	case mode != "enforce":
		p.Errorf(s.LineOf("tls"), "gossip.tls requires enforced keys, because with key_mode = %q a "+
			`host without keys can still join: set tls once all hosts have reached "enforce"`, mode)
	}
}

// Exposed reports whether beats can leave this host or arrive from another. They cannot in a local
// test with node.address on loopback, where multicast also stays on loopback.
func (c *Config) Exposed() bool {
	isExternal := func(a netip.Addr) bool { return a.IsValid() && !a.IsLoopback() }
	return !c.Gossip.Alone() && (isExternal(c.Node.Address.Addr()) || isExternal(c.Gossip.Source) || isExternal(c.Gossip.Listen.Addr()) ||
		(c.Gossip.Memberlist != nil && isExternal(c.Gossip.Memberlist.Bind.Addr())) ||
		slices.ContainsFunc(c.Gossip.Send, func(d gossip.Destination) bool {
			return !d.Addr.Addr().IsMulticast() && isExternal(d.Addr.Addr())
		}))
}

// sendsBeats reports whether a beat destination is configured, even an invalid one.
func (p *parser) sendsBeats() bool { return p.beatDestinationKey() != "" }

// beatDestinationKey returns the first [gossip] key that sets a destination, or "".
func (p *parser) beatDestinationKey() string {
	for _, key := range []string{"send", "peers", "memberlist"} {
		if p.gossipTable.Has(key) && !p.gossipTable.IsEmptyList(key) {
			return key
		}
	}
	return ""
}

// warnUnauthenticatedGossip warns about the risks of running without keys. The status page, not
// this check, reports the progress of a key rollout.
func (p *parser) warnUnauthenticatedGossip() {
	if p.gossipTable.Has("keys") {
		return
	}
	if p.cfg.Exposed() {
		p.Warnf(p.gossipTable.LineOf(p.beatDestinationKey()),
			"beats are not authenticated: any host that can send from an address in gossip.accept "+
				"can attract requests; restrict access to that network, or run 'backhand keygen "+
				"/etc/backhand/keys' on one host and follow its instructions: enable keys in three steps, "+
				"finishing each on all hosts before the next: "+
				`key_mode = "receive-only", then "permissive", then "enforce"`)
	}
	for i, a := range p.cfg.Gossip.Accept {
		if slices.ContainsFunc(loopbackNetworks(), a.Overlaps) {
			p.Warnf(p.acceptLines[i], "gossip.accept has %v, which includes loopback, so any local "+
				"user could impersonate a node: remove loopback unless this is a single-host test", a)
		}
	}
}
