package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Absent is something that the file names and that this host does not have, or not yet: an address that comes later, or a certificate,
// secret or authority that cannot be read. The part that needs it stays closed.
type Absent struct {
	Mistake        // as which 'backhand check' shows it
	What    string // the key and what stands there; the same for as long as the file is
	// Listen is the address of the listener that needs it; "": it is needed elsewhere, or that is not known.
	Listen string
	// Certificate reports whether it is one, and no address.
	Certificate bool
	// Closes says, of a file with secrets or authorities, what stays closed without it; "" of all else.
	Closes string
	file   string // that one
}

// Lenient is for an agent that runs: what the host does not have yet is in [Config.Absent] and no mistake, so that the rest can
// serve.
func Lenient() Option { return func(p *parser) { p.lenient = true } }

// Elsewhere is Lenient for a file that is only looked at, perhaps on another host: a listener counts without its certificates, too.
// No agent is to run by the result.
func Elsewhere() Option { return func(p *parser) { p.lenient, p.inspectOnly = true, true } }

// reportAbsent notes what this host does not have: a mistake, but for an agent that runs.
func (p *parser) reportAbsent(line int, a Absent, format string, args ...any) {
	if !p.lenient {
		p.Errorf(line, format, args...)
		return
	}
	p.Warnf(line, format, args...)
	a.Mistake = Mistake(p.Format(line, format, args))
	p.cfg.Absent = append(p.cfg.Absent, a)
}

// reportAbsentAddress notes an address that no interface has. Without one that gossip needs, nobody could be heard, or reach us.
func (p *parser) reportAbsentAddress(key string, line int, text, format string, args ...any) {
	p.gossipAddressAbsent = p.gossipAddressAbsent || key == "node.address" || strings.HasPrefix(key, "gossip.") && key != "gossip.accept"
	p.reportAbsent(line, Absent{What: key + " " + text}, format, args...)
}

// disableGossipIfAddressAbsent leaves out what cannot be without the addresses that are to come: other nodes, until the file is read again.
func (p *parser) disableGossipIfAddressAbsent() {
	g := &p.cfg.Gossip
	if p.lenient && len(g.Accept) == 0 && p.gossipTable.Has("accept") {
		p.gossipAddressAbsent = true // a template has given nothing
	}
	if !p.gossipAddressAbsent {
		return
	}
	g.Send, g.Peers, g.Memberlist, g.Listen, g.Source, g.Interface = nil, nil, nil, netip.AddrPort{}, netip.Addr{}, ""
	p.cfg.Heartbeat = Heartbeat{}
}

// canListen reports whether a listener can be opened at an address, now or when this host has it.
func (p *parser) canListen(key string, line int, text string, l listener) bool {
	if !l.host.IsValid() || l.host.IsUnspecified() || p.env.isLocalAddr(l.host) || p.env.Nonlocal != nil && p.env.Nonlocal(l.host.Is4()) {
		return true
	}
	p.reportAbsent(line,
		Absent{What: key + " " + text, Listen: netip.AddrPortFrom(l.host, l.port).String()},
		`%s %q is not an address of this host: use ":%d" for all addresses, or one of %s`, key, text,
		l.port, formatInterfaces(p.env.Interfaces))
	return p.lenient
}

// parseListenAddress reads "host:port", where the host may be a template, and returns the address to listen at.
func (p *parser) parseListenAddress(key string, line int, text string) (l listener, address string, ok bool) {
	l.text = text
	if l.host, l.port, ok = p.resolveHostPort(key, line, text); !ok || !p.canListen(key, line, text, l) {
		return l, "", false
	}
	return l, l.address(), true
}

// addClosedTLSListeners adds, for one who only looks, the listeners that lack their certificates, each with an empty one.
func (p *parser) addClosedTLSListeners() {
	for _, l := range p.listeners {
		if p.inspectOnly && l.usesTLS() && !l.conf.TLS() {
			l.conf.Certificates = []Certificate{{}}
			p.cfg.Listen = append(p.cfg.Listen, l.conf)
		}
	}
}

// securityFile is a key that names a file with secrets or authorities.
type securityFile struct {
	consequence string // what holds while the file cannot be read
	idKey       string // the key that tells its table from others of that name
}

var securityFiles = map[string]securityFile{
	"gossip.keys":       {consequence: "this host sends and accepts no beats or hops, and holds no shared address"},
	"cookie.key_file":   {consequence: "signed cookies are ignored and are not passed to members"},
	"athena.token_file": {consequence: "the [athena] ports stay closed"},
	"mirror.token_file": {consequence: "no updates are sent to that mirror", idKey: "to"},
	"mirror.ca":         {consequence: "TLS connections to that mirror fail", idKey: "to"},
	"node.ca":           {consequence: "TLS connections to other agents fail"},
	"serve.ca":          {consequence: "TLS connections to that origin fail", idKey: "farm"},
	"farm.ca":           {consequence: "TLS connections to that farm's members fail", idKey: "name"},
	"listen.client_ca":  {consequence: "routes with client_cert reject all clients of that listener", idKey: "address"},
	"acme.ca":           {consequence: "no certificates are ordered"},
}

// reportUnreadable notes a file that protects something and cannot be read. For a key of which it is not known what to close, that is a
// mistake in any case.
func (p *parser) reportUnreadable(s *section, name, file string, err error) {
	const text = "%s cannot be read: %v: correct the path, or give the agent's user read access"
	line, key := s.LineOf(name), s.FullKey(name)
	x, known := securityFiles[key]
	if !known {
		p.Errorf(line, text, key, err)
		return
	}
	a := Absent{What: key, Closes: x.consequence, file: file}
	if x.idKey != "" && s.Has(x.idKey) {
		a.What = fmt.Sprint(key, " of ", s.Get(x.idKey).Raw)
	}
	p.reportAbsent(line, a, text, key, err)
}

func (c *Config) isAbsent(setting string) bool {
	return slices.ContainsFunc(c.Absent, func(a Absent) bool { return a.What == setting })
}

// LacksKeys reports whether gossip.keys names a file that cannot be read; see [Lenient]. No other node may be believed then.
func (c *Config) LacksKeys() bool { return c.isAbsent("gossip.keys") }

// disableUnprotected leaves out what would be open without its protection, until the file is read again.
func (p *parser) disableUnprotected() {
	c := p.cfg
	if p.inspectOnly {
		return
	}
	if c.LacksKeys() {
		c.Gossip.Send, c.Gossip.Peers, c.Gossip.Memberlist, c.Addresses.Shared = nil, nil, nil, nil
	}
	if c.isAbsent("athena.token_file") {
		c.Athena.Listen = nil
	}
	if c.isAbsent("acme.ca") {
		c.ACME.Idle = true
	}
}
