package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/agent/config/internal/document"
	"backhand/candidacy"
)

// Athena says where programs ask which members to use, see what is known of farms and servers, and tell of them: the engine of
// mod_athena. It has listeners of its own, so that none of it can be reached by those that clients use.
type Athena struct {
	// Listen is host:port, where an empty host is all addresses. None: nobody can ask.
	Listen []string
	// Path is what the path of each request to it begins with, without slash at the end. Default /athena. Nothing else is
	// answered there, and nothing of it is ever proxied.
	Path string
	// Who may ask for members, see how things stand, tell of them, and mirror another engine. Default: loopback. No address:
	// nobody.
	Balance, Status, Update, Mirror []netip.Prefix
	// Mirrored says that other engines may mirror to this one, those in Mirror. Default false.
	Mirrored bool
	// Tokens are what has to be sent besides, for the parts that they open, of the file TokenFile; "": no tokens.
	TokenFile string
	Tokens    []Token
	// Chain picks the members of farms to which no [[farm]] gives another: the default one. nil without [athena].
	Chain *candidacy.Chain
}

// On reports whether anybody can ask.
func (a Athena) On() bool { return len(a.Listen) > 0 }

const (
	defaultAthenaPath = "/athena"
	exampleAthena     = `"10.58.4.1:4446"`
	// maxAthenaListen is how many addresses there may be.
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

// readAthenaListen takes an address over if it can be one to listen on.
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

// conflictingListener returns who else listens on an address, in words; "" if nobody does.
func (p *parser) conflictingListener(l listener) string {
	type usage struct {
		setting   string
		listeners []listener
	}
	all := []usage{{"athena.listen", p.athenaListeners}}
	if !p.announceOnly { // then [[listen]] does not count
		all = append(all, usage{"[[listen]]", p.listeners})
	}
	if text := p.cfg.AgentCheck.Listen; text != "" {
		host, port, _ := parseAddrPort(text) // it was checked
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

// allowLists are the keys that say who may use which part.
func (a *Athena) allowLists() []athenaAllowList {
	return []athenaAllowList{
		{"allow_balance", &a.Balance}, {"allow_status", &a.Status}, {"allow_update", &a.Update}, {"allow_mirror", &a.Mirror},
	}
}

type athenaAllowList struct {
	key   string
	allow *[]netip.Prefix
}

// readAthenaAllow reads who may do what. What stands for a part replaces what stands for all.
func (p *parser) readAthenaAllow(s *section) {
	all := loopbackNetworks()
	if allow := p.readNetworks(s, "allow"); s.Has("allow") {
		all = allow
	}
	anyAllowed := false
	for _, part := range p.cfg.Athena.allowLists() {
		*part.allow = all
		if allow := p.readNetworks(s, part.key); s.Has(part.key) {
			*part.allow = allow
		}
		anyAllowed = anyAllowed || len(*part.allow) > 0 || s.Has(part.key) && !s.IsEmptyList(part.key)
	}
	if !anyAllowed && s.IsEmptyList("allow") {
		p.Errorf(s.LineOf("allow"), "athena.allow is empty, so no client is allowed: "+
			`set allow = ["10.58.4.0/24"], or remove [athena]`)
	}
}

// warnAthena is about what strangers could do, or nobody can.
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

// warnAthenaAllow compares who may reach the listeners with who may do what.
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
			continue // the address is not all that counts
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

// warnAthenaNames is about names that one cannot ask for as they are.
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
