package config

import (
	"fmt"
	"slices"
)

// protection is a key that names a file with secrets or authorities.
type protection struct {
	closes string // what holds while the file cannot be read
	by     string // the key that tells its table from others of that name
}

var protections = map[string]protection{
	"gossip.keys":       {closes: "this host sends and accepts no beats or hops, and holds no shared address"},
	"cookie.key_file":   {closes: "signed cookies are ignored and are not passed to members"},
	"athena.token_file": {closes: "the [athena] ports stay closed"},
	"mirror.token_file": {closes: "no updates are sent to that mirror", by: "to"},
	"mirror.ca":         {closes: "TLS connections to that mirror fail", by: "to"},
	"node.ca":           {closes: "TLS connections to other agents fail"},
	"serve.ca":          {closes: "TLS connections to that origin fail", by: "farm"},
	"farm.ca":           {closes: "TLS connections to that farm's members fail", by: "name"},
	"listen.client_ca":  {closes: "routes with client_cert reject all clients of that listener", by: "address"},
	"acme.ca":           {closes: "no certificates are ordered"},
}

// unreadable notes a file that protects something and cannot be read. For a key of which it is not known what to close, that is a
// mistake in any case.
func (p *parser) unreadable(s *section, name, file string, err error) {
	const text = "%s cannot be read: %v: correct the path, or give the agent's user read access"
	line, key := s.LineOf(name), s.Full(name)
	x, known := protections[key]
	if !known {
		p.Wrong(line, text, key, err)
		return
	}
	a := Absent{What: key, Closes: x.closes, file: file}
	if x.by != "" && s.Has(x.by) {
		a.What = fmt.Sprint(key, " of ", s.Get(x.by).Raw)
	}
	p.absent(line, a, text, key, err)
}

func (c *Config) lacks(what string) bool {
	return slices.ContainsFunc(c.Absent, func(a Absent) bool { return a.What == what })
}

// LacksKeys reports whether gossip.keys names a file that cannot be read; see [Lenient]. No other node may be believed then.
func (c *Config) LacksKeys() bool { return c.lacks("gossip.keys") }

// closeUnprotected leaves out what would be open without its protection, until the file is read again.
func (p *parser) closeUnprotected() {
	c := p.cfg
	if p.looks {
		return
	}
	if c.LacksKeys() {
		c.Gossip.Send, c.Gossip.Peers, c.Gossip.Memberlist, c.Addresses.Shared = nil, nil, nil, nil
	}
	if c.lacks("athena.token_file") {
		c.Athena.Listen = nil
	}
	if c.lacks("acme.ca") {
		c.ACME.Idle = true
	}
}
