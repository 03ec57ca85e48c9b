package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/candidacy"
	"backhand/gossip/text/document"
)

// Athena configures the Athena API (mod_athena's engine), with which programs pick members and read
// or update states. It has its own listeners, so it is never reachable through client listeners.
type Athena struct {
	// Listen lists host:port addresses; an empty host means all addresses. Default: disabled.
	Listen []string
	// Path is the API's path prefix, without a trailing slash. Default: /athena. These listeners
	// serve nothing else and never proxy.
	Path string
	// The networks allowed to use each part of the API. Default: loopback. Empty allows no client.
	Balance, Status, Update, Mirror []netip.Prefix
	// Mirrored accepts mirrored updates from the networks in Mirror. Default: false.
	Mirrored bool
	// TokenFile, if set, holds the Tokens that are also required for the API parts they cover.
	TokenFile string
	Tokens    []Token
	// Chain is the default chain, for farms that do not set one. It is nil without [athena].
	Chain *candidacy.Chain
}

// On reports whether the API is enabled.
func (a Athena) On() bool { return len(a.Listen) > 0 }

const (
	defaultAthenaPath = "/athena"
	exampleAthena     = `"10.58.4.1:4446"`
	// maxAthenaListen limits the addresses in athena.listen.
	maxAthenaListen = 16
)

func (p *parser) readAthena(s *section) {
	a := &p.cfg.Athena
	addresses := s.SplitStrings("listen", exampleAthena)
	a.Path = p.readAthenaPath(s)
	p.readAthenaAllow(s)
	a.Mirrored = s.Bool("mirror")
	a.TokenFile = p.readSecretSetting(s, "token_file", tokenFile, func(file string, text []byte) (err error) {
		a.Tokens, err = parseTokens(file, text)
		return err
	})
	s.ReportUnknownKeys()
	if !s.Exists() {
		*a = Athena{}
		return
	}
	p.athenaTable = s
	a.Chain = p.defaultChain(s)
	switch {
	case !s.Has("listen"):
		s.ReportMissing("listen", exampleAthena)
	case s.IsEmptyList("listen"):
		p.Errorf(s.LineOf("listen"), "athena.listen is empty: set listen = %s, or remove [athena]",
			exampleAthena)
	case len(addresses) > maxAthenaListen:
		p.Errorf(s.LineOf("listen"), "athena.listen has %d addresses: the maximum is %d",
			len(addresses), maxAthenaListen)
		return
	}
	for _, it := range addresses {
		p.readAthenaListen(it)
	}
}

// readAthenaListen validates and stores one address of athena.listen.
func (p *parser) readAthenaListen(it document.Item) {
	l, address, ok := p.parseListenAddress("athena.listen", it.Line, it.Text)
	if !ok {
		return
	}
	if by := p.conflictingListener(l); by != "" {
		p.Errorf(it.Line, "athena.listen %q conflicts with %s: give each its own port", it.Text, by)
		return
	}
	p.athenaListeners = append(p.athenaListeners, l)
	p.cfg.Athena.Listen = append(p.cfg.Athena.Listen, address)
}

// conflictingListener describes the listener whose address overlaps l, or returns "".
func (p *parser) conflictingListener(l listener) string {
	type usage struct {
		setting   string
		listeners []listener
	}
	all := []usage{{"athena.listen", p.athenaListeners}}
	if !p.announceOnly { // [[listen]] is ignored when only announcing
		all = append(all, usage{"[[listen]]", p.listeners})
	}
	if text := p.cfg.AgentCheck.Listen; text != "" {
		host, port, _ := parseAddrPort(text) // already validated
		all = append(all, usage{"agent_check.listen", []listener{{text: text, host: host, port: port}}})
	}
	for _, t := range all {
		for _, o := range t.listeners {
			if o.port == l.port && (o.acceptsAddr(l.host) || l.acceptsAddr(o.host)) {
				return fmt.Sprintf("%s %q", t.setting, o.text)
			}
		}
	}
	return ""
}

func (p *parser) readAthenaPath(s *section) string {
	text, ok := s.StringOr("path", defaultAthenaPath)
	if !ok {
		return defaultAthenaPath
	}
	path := strings.TrimSuffix(text, "/")
	err := checkPath(text)
	if err == nil && path == "" {
		err = fmt.Errorf("use a path with at least one segment, such as %q", defaultAthenaPath)
	}
	if err != nil {
		p.Errorf(s.LineOf("path"), "athena.path is %q: %v", text, err)
		return defaultAthenaPath
	}
	return path
}

// allowLists returns the allowlist setting for each part of the API.
func (a *Athena) allowLists() []athenaAllowList {
	return []athenaAllowList{
		{"allow_balance", &a.Balance}, {"allow_status", &a.Status}, {"allow_update", &a.Update}, {"allow_mirror", &a.Mirror},
	}
}

type athenaAllowList struct {
	key   string
	allow *[]netip.Prefix
}

// readAthenaAllow reads the allowlists. A setting for one part overrides athena.allow.
func (p *parser) readAthenaAllow(s *section) {
	all := loopbackNetworks()
	common := p.readNetworks(s, "allow")
	if s.Has("allow") {
		all = common
	}
	anyAllowed := false
	for _, part := range p.cfg.Athena.allowLists() {
		*part.allow = all
		allow := p.readNetworks(s, part.key)
		if s.Has(part.key) {
			*part.allow = allow
		}
		anyAllowed = anyAllowed || len(*part.allow) > 0 || (s.Has(part.key) && !s.IsEmptyList(part.key))
	}
	if !anyAllowed && s.IsEmptyList("allow") {
		p.Errorf(s.LineOf("allow"), "athena.allow is empty, so no client is allowed: "+
			`set allow = ["10.58.4.0/24"], or remove [athena]`)
	}
}

// warnAthena warns about API settings that are too permissive or have no effect.
func (p *parser) warnAthena() {
	s := p.athenaTable
	if s == nil {
		return
	}
	p.warnAthenaAllow(s)
	if s.Has("allow_mirror") && !s.IsEmptyList("allow_mirror") && !p.cfg.Athena.Mirrored {
		p.Warnf(s.LineOf("allow_mirror"), "athena.allow_mirror has no effect while mirroring is "+
			"disabled: set mirror = true, or remove it")
	}
	p.warnAthenaNames()
}

// warnAthenaAllow compares the listen addresses with the allowlists.
func (p *parser) warnAthenaAllow(s *section) {
	outside := slices.ContainsFunc(p.athenaListeners, func(l listener) bool { return !l.host.IsLoopback() })
	keyOf := func(key string) string {
		if s.Has(key) {
			return key
		}
		return "allow"
	}
	for _, part := range p.cfg.Athena.allowLists() {
		if part.key != "allow_update" && part.key != "allow_mirror" {
			continue
		}
		key := keyOf(part.key)
		if p.cfg.isAbsent("athena.token_file") || p.cfg.Athena.Opened(strings.TrimPrefix(part.key, "allow_")) {
			continue // a token is also required
		}
		if outside && slices.ContainsFunc(*part.allow, func(a netip.Prefix) bool { return a.Bits() == 0 }) {
			p.Warnf(s.LineOf(key), "athena.%s allows all addresses and athena.listen is reachable "+
				"from other hosts, so any client can take all members out of service: "+
				"list only trusted networks, or listen on 127.0.0.1", key)
			break
		}
	}
	reachable := len(p.athenaListeners) == 0
	for _, l := range p.athenaListeners {
		reachable = reachable || !l.host.IsValid() || l.host.IsUnspecified() || l.host.IsLoopback()
	}
	onlyLoopback := func(allow []netip.Prefix) bool {
		return !slices.ContainsFunc(allow, func(a netip.Prefix) bool { return !a.Addr().IsLoopback() })
	}
	a := p.cfg.Athena
	if !reachable && onlyLoopback(slices.Concat(a.Balance, a.Status, a.Update, a.Mirror)) {
		p.Warnf(s.LineOf("allow"), "athena.allow permits only loopback, so other hosts cannot use "+
			"athena.listen %s: "+
			`add the clients' network, as in allow = ["10.58.4.0/24"], or listen on 127.0.0.1`,
			strings.Join(a.Listen, ", "))
	}
}

// warnAthenaNames warns about names that need escaping or are ambiguous in the Athena API.
func (p *parser) warnAthenaNames() {
	escaped := func(s *section, key, name string) {
		if strings.HasPrefix(name, "E") {
			p.Warnf(s.LineOf(key), "%s %q begins with E, which marks an escaped value in Athena API "+
				"queries: clients must request it as %q; consider another name", s.FullKey(key), name,
				"E"+name)
		}
	}
	for i, v := range p.cfg.Serve {
		escaped(p.serveTables[i], "farm", v.Farm)
	}
	for i, f := range p.cfg.Farm {
		escaped(p.farmTables[i], "name", f.Name)
		for j, m := range f.Member {
			if m.Name != "" && m.Name == p.cfg.Node.Name {
				p.Warnf(p.memberTables[i][j].LineOf("name"), "farm.member.name %q is also the name of "+
					"this node, so updates for that name apply to the member and not to the node: "+
					"rename the member", m.Name)
			}
		}
	}
}
