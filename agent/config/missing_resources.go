package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/text/document"
)

// Absent is a configured resource that this host lacks, perhaps temporarily: an unassigned address,
// or an unreadable certificate, secret or CA file. The feature that needs it stays disabled.
type Absent struct {
	document.Diagnostic        // the error that 'backhand check' reports
	What                string `json:"What"` // the setting and its value; stable while the configuration is unchanged
	// Listen is the address of the listener that needs the resource, or "" if none or unknown.
	Listen string `json:"Listen"`
	// Certificate reports whether the resource is a certificate.
	Certificate bool `json:"Certificate"`
	// ErrorPage reports whether the resource is a file of error_pages.
	ErrorPage bool `json:"ErrorPage,omitempty"`
	// Closes describes what is disabled while a secret or CA file is missing, and is otherwise "".
	Closes string `json:"Closes"`
	file   string // path of that file
}

// Lenient reports missing resources in [Config.Absent] instead of as errors, so that a running
// agent can serve with the rest of the configuration.
func Lenient() Option { return func(p *parser) { p.lenient = true } }

// Elsewhere is like [Lenient], but for inspecting a file that may belong to another host: listeners
// are kept even without their certificates. The result must not be used to run an agent.
func Elsewhere() Option { return func(p *parser) { p.lenient, p.inspectOnly = true, true } }

// reportAbsent records a missing resource, as a warning in lenient mode and otherwise as an error.
func (p *parser) reportAbsent(line int, a Absent, format string, args ...any) {
	if !p.lenient {
		p.Errorf(line, format, args...)
		return
	}
	p.Warnf(line, format, args...)
	a.Diagnostic = document.Diagnostic(p.At(line, format, args))
	p.cfg.Absent = append(p.cfg.Absent, a)
}

// reportAbsentAddress records an address that no interface has, and whether gossip depends on it.
func (p *parser) reportAbsentAddress(key string, line int, text, format string, args ...any) {
	p.gossipAddressAbsent = p.gossipAddressAbsent || key == "node.address" || (strings.HasPrefix(key, "gossip.") && key != "gossip.accept")
	p.reportAbsent(line, Absent{What: key + " " + text}, format, args...)
}

// disableGossipIfAddressAbsent turns off gossip until the next reload if it lacks an address.
func (p *parser) disableGossipIfAddressAbsent() {
	g := &p.cfg.Gossip
	if p.lenient && len(g.Accept) == 0 && p.gossipTable.Has("accept") {
		p.gossipAddressAbsent = true // a template matched nothing
	}
	if !p.gossipAddressAbsent {
		return
	}
	g.Send = nil
	g.Peers = nil
	g.Memberlist = nil
	g.Listen = netip.AddrPort{}
	g.Source = netip.Addr{}
	g.Interface = ""
	p.cfg.Heartbeat = Heartbeat{}
}

// canListen reports whether l's address can be bound now or, in lenient mode, once it is assigned.
func (p *parser) canListen(key string, line int, text string, l listener) bool {
	if !l.host.IsValid() || l.host.IsUnspecified() || p.env.isLocalAddr(l.host) || (p.env.Nonlocal != nil && p.env.Nonlocal(l.host.Is4())) {
		return true
	}
	p.reportAbsent(line,
		Absent{What: key + " " + text, Listen: netip.AddrPortFrom(l.host, l.port).String()},
		`%s %q is not an address of this host: use ":%d" for all addresses, or one of %s`, key, text,
		l.port, formatInterfaces(p.env.Interfaces))
	return p.lenient
}

// parseListenAddress parses and checks "host:port", where host may be a template.
func (p *parser) parseListenAddress(key string, line int, text string) (l listener, address string, ok bool) {
	l.text = text
	l.host, l.port, ok = p.resolveHostPort(key, line, text)
	if !ok || !p.canListen(key, line, text, l) {
		return l, "", false
	}
	return l, l.address(), true
}

// addClosedTLSListeners implements [Elsewhere] by adding the TLS listeners that have no usable
// certificate, each with an empty placeholder.
func (p *parser) addClosedTLSListeners() {
	for _, l := range p.listeners {
		if p.inspectOnly && l.usesTLS() && !l.conf.TLS() {
			l.conf.Certificates = []Certificate{{}}
			p.cfg.Listen = append(p.cfg.Listen, l.conf)
		}
	}
}

// securityFile describes a setting that names a secret or CA file.
type securityFile struct {
	consequence string // what happens while the file is unreadable
	idKey       string // the key that identifies the table in an array of tables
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
	"serve.client_cert": {consequence: "no certificate is sent to that origin", idKey: "farm"},
	"serve.client_key":  {consequence: "no certificate is sent to that origin", idKey: "farm"},
	"farm.client_cert":  {consequence: "no certificate is sent to that farm's members", idKey: "name"},
	"farm.client_key":   {consequence: "no certificate is sent to that farm's members", idKey: "name"},
	"listen.client_ca":  {consequence: "routes with client_cert reject all clients of that listener", idKey: "address"},
	"acme.ca":           {consequence: "no certificates are ordered"},
	"acme.eab_key_file": {consequence: "no account can be registered at the CA"},
	"acme.dns.key_file": {consequence: "this host orders no certificates through DNS"},
	"acme.dns.hook":     {consequence: "this host orders no certificates through DNS"},

	"dns_failover.key_file": {consequence: "this host changes no address records"},
	"dns_failover.hook":     {consequence: "this host changes no address records"},
	"notify.url_file":       {consequence: "this host sends no notifications"},
	"notify.program":        {consequence: "this host sends no notifications"},
}

// reportUnreadable records an unreadable secret or CA file. For a setting that is not in
// securityFiles, this is an error even in lenient mode.
func (p *parser) reportUnreadable(s *section, name, file string, err error) {
	const text = "%s cannot be read: %v: correct the path, or give the agent's user read access"
	p.reportUnusable(s, name, file, text, s.FullKey(name), err)
}

// reportUnusable is like reportUnreadable, with any message.
func (p *parser) reportUnusable(s *section, name, file, format string, args ...any) {
	line, key := s.LineOf(name), s.FullKey(name)
	x, known := securityFiles[key]
	if !known {
		p.Errorf(line, format, args...)
		return
	}
	a := Absent{What: key, Closes: x.consequence, file: file}
	if x.idKey != "" && s.Has(x.idKey) {
		a.What = fmt.Sprint(key, " of ", s.Get(x.idKey).Raw)
	}
	p.reportAbsent(line, a, format, args...)
}

func (c *Config) isAbsent(setting string) bool {
	return slices.ContainsFunc(c.Absent, func(a Absent) bool { return a.What == setting })
}

// LacksKeys reports whether gossip.keys is unreadable (see [Lenient]). If so, no node is trusted.
func (c *Config) LacksKeys() bool { return c.isAbsent("gossip.keys") }

// disableUnprotected turns off, until the next reload, features whose secret or CA file is missing.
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
