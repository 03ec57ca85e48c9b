package convert

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/text/regex"
)

// site is an Apache virtual host, an nginx server or an HAProxy frontend.
type site struct {
	hosts          []string
	nameDirectives []*directive  // the directives that declare hosts
	hostPatterns   []hostPattern // names that route.host cannot express
	domains        []string      // nginx's .example.com; ignored if either name is taken
	isDenyStub     bool          // only denies another site's hosts; never the default site
	addresses      []siteAddress
	rules          []*rule // the first match wins; the last rule matches all requests

	hasHTTP3 bool // one of its listeners serves HTTP/3
}

// siteAddress is an address on which a site accepts requests.
type siteAddress struct {
	addr       netip.AddrPort // a zero Addr means all addresses
	isDefault  bool
	isHostName bool // the source has a host name in place of the address, so only the port is known
	source     *directive
}

// addHostNameAddress records a listen address given as a host name. The site gets no routes for it,
// but resolveAddressBasedSites keeps its denied requests from going to another site.
func (s *site) addHostNameAddress(at netip.AddrPort, d *directive) {
	if at.Port() != 0 {
		s.addresses = append(s.addresses, siteAddress{addr: netip.AddrPortFrom(netip.IPv4Unspecified(), at.Port()), isHostName: true, source: d})
	}
}

var routeHostSyntax = regexp.MustCompile(`^(\*\.)?[a-z0-9][a-z0-9._-]*$`)

// hostPattern is a regular expression for host names. An empty one matches all.
type hostPattern struct {
	expr   string
	source *directive
}

func (s *site) addHost(d *directive, host string) {
	switch lower := strings.ToLower(host); {
	case strings.HasPrefix(host, "~"):
		s.hostPatterns = append(s.hostPatterns, hostPattern{host[1:], d})
	case !routeHostSyntax.MatchString(lower):
		glob := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(lower))
		s.hostPatterns = append(s.hostPatterns, hostPattern{"^" + glob + "$", d})
	case !slices.Contains(s.hosts, lower):
		s.hosts = append(s.hosts, lower)
	}
	s.nameDirectives = append(s.nameDirectives, d)
}

// restrictsAccess reports whether the site denies any request.
func (s *site) restrictsAccess() bool {
	return slices.ContainsFunc(s.rules, func(r *rule) bool {
		return (r.returnsErrorStatus() && r.entries[0].sources != nil) || (r.earlyResponder != nil && r.returnsErrorStatus()) ||
			r.get("allow")+r.get("users")+r.get("client_cert")+r.get("rate")+r.get(authURLKey) != ""
	})
}

// hostPatternRules returns the site's rules for the hosts that its patterns match.
func (s *site) hostPatternRules() (rules []*rule) {
	const reason = "the name has a variable or is not valid RE2 syntax: list the hosts"
	for _, p := range s.hostPatterns {
		when, ok := regexpCondition("host", p.expr, true)
		if p.expr == "" {
			when = ""
		}
		switch {
		case ok && !strings.Contains(p.expr, `\$`): // an escaped $ was a variable
			for _, r := range s.rules {
				copied := r.clone(r.and(when))
				copied.sourceRule, copied.sources = r, append(slices.Clip(r.sources), p.source)
				rules = append(rules, copied)
			}
		case s.restrictsAccess():
			r := newRule(matchAll)
			r.failClosed(p.source, reason)
			p.source.closedScope = "all hosts on its ports that no site names"
			rules = append(rules, r)
		default:
			p.source.addNote(NotConverted, reason)
		}
	}
	return rules
}

// claimedHosts are the hosts that some sites get even if a later site also names them. Apache uses
// the first site that matches; nginx prefers an exact name to a wildcard or pattern.
type claimedHosts struct {
	exactOnly bool
	names     map[string]bool
	patterns  []*regexp.Regexp
}

func (c *converter) newClaimedHosts() *claimedHosts {
	return &claimedHosts{exactOnly: c.Format != "apache", names: map[string]bool{}}
}

func (h *claimedHosts) add(names []string, patterns []hostPattern) {
	for _, name := range names {
		h.names[name] = true
	}
	for _, p := range patterns {
		if re, err := regex.Compile(p.expr); err == nil && p.expr != "" {
			h.patterns = append(h.patterns, re)
		}
	}
}

func (h *claimedHosts) includes(host string) bool {
	if h.exactOnly || h.names[host] {
		return h.names[host]
	}
	for i := range len(host) {
		if host[i] == '.' && h.names["*"+host[i:]] {
			return true
		}
	}
	return slices.ContainsFunc(h.patterns, func(re *regexp.Regexp) bool { return re.MatchString(host) })
}

// parseListenAddress parses "80", "*:80", ":::80", "[::]:80", "10.0.0.1:80" and "10.0.0.1".
func parseListenAddress(text string) (netip.AddrPort, bool) {
	host, digits := text, "80"
	if before, after, ok := strings.CutLast(text, ":"); ok && !strings.HasSuffix(text, "]") {
		host, digits = before, after
	} else if tomlNumber(text) == text {
		host, digits = "", text
	}
	a, noAddr := netip.ParseAddr(strings.Replace(strings.Trim(host, "[]"), "localhost", "127.0.0.1", 1))
	if a.IsUnspecified() {
		a = netip.Addr{}
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	return netip.AddrPortFrom(a, uint16(port)), err == nil && port > 0 && (noAddr == nil || host == "" || host == "*" || host == "_default_")
}

const reasonInvalidAddress = "want an IP address and one port"

// getOrAddListener returns the [[listen]] for at. A wildcard listener absorbs others on its port.
func (c *converter) getOrAddListener(at netip.AddrPort, d *directive) *table {
	if all := netip.AddrPortFrom(netip.Addr{}, at.Port()); c.listeners[all] != nil {
		at = all
	}
	t, text := c.listeners[at], at.String()
	if t == nil {
		t = c.addTable("[[listen]]")
	}
	if !at.Addr().IsValid() {
		text = fmt.Sprint(":", at.Port())
	}
	if !at.Addr().IsValid() && c.listeners[at] == nil {
		c.tables = slices.DeleteFunc(c.tables, func(o *table) bool {
			if o == t || o.header != t.header || !strings.HasSuffix(o.get("address"), text+`"`) {
				return false
			}
			o.entries[0].value = tomlString(text)
			for _, e := range o.entries {
				t.addEntry(e)
			}
			return true
		})
	}
	c.listeners[at] = t
	t.set("address", tomlString(text), d)
	return t
}

// setClientCA sets the CA for client certificates. Routes match only the port, so each has one CA.
func (c *converter) setClientCA(t *table, file string, d *directive) {
	address := t.get("address")
	for _, o := range c.tables {
		if o.header != t.header {
			continue
		}
		samePort := strings.HasSuffix(o.get("address"), address[strings.LastIndexByte(address, ':'):])
		if other := o.get("client_ca"); samePort && other != "" && other != tomlString(file) {
			d.requireFailClosed("the port already has the client CA " + other + ": give this site its own port")
			return
		}
	}
	t.set("client_ca", tomlString(file), d)
}

func (c *converter) addCertificate(t *table, cert, key string, from ...*directive) {
	t.addToList("certificates", fmt.Sprintf("{ cert = %s, key = %s }", tomlString(c.absPath(cert)), tomlString(c.absPath(key))), from...)
}

// setMinTLSVersion sets min_tls from the protocol versions that d allows.
func setMinTLSVersion(t *table, d *directive, allowsOldTLS, allowsTLS12 bool) {
	switch {
	case d == nil:
	case allowsOldTLS:
		d.addNote(Approximated, "versions before TLS 1.2 are not supported")
	case allowsTLS12:
		d.addNote(NotNeeded, "")
	default:
		t.set("min_tls", `"1.3"`, d)
	}
}

func (s *site) ports() (ports []uint16) {
	for _, b := range s.addresses {
		ports = append(ports, b.addr.Port())
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// matchesWildcardOf reports whether a wildcard host of other matches one of the hosts of s.
func (s *site) matchesWildcardOf(other *site) bool {
	return s != other && slices.ContainsFunc(other.hosts, func(pattern string) bool {
		return pattern[0] == '*' && slices.ContainsFunc(s.hosts, func(host string) bool { return strings.HasSuffix(host, pattern[1:]) })
	})
}

// resolveAddressBasedSites handles sites that differ from others only by their address, which
// routes ignore. A site on a private address must not become public, and the requests that a site
// denies must not go to another site instead.
func (c *converter) resolveAddressBasedSites() {
	const reason = "routes match by port and host, not by address"
	binds, claimedAt := map[*site][]siteAddress{}, map[netip.AddrPort]*claimedHosts{}
	for _, s := range c.sites {
		binds[s] = slices.Clone(s.addresses)
		for _, b := range s.addresses {
			claimedAt[b.addr] = cmp.Or(claimedAt[b.addr], c.newClaimedHosts())
			claimedAt[b.addr].add(s.hosts, s.hostPatterns)
		}
	}
	var stubs []*site
	for _, s := range c.sites {
		s.addresses = slices.DeleteFunc(s.addresses, func(b siteAddress) bool {
			a := b.addr.Addr()
			shared := false
			sameName := s.hosts == nil
			if !a.IsValid() {
				return b.isHostName
			}
			for other, claimed := range claimedAt {
				if other.Port() == b.addr.Port() &&
					!slices.ContainsFunc(binds[s], func(own siteAddress) bool { return own.addr == other }) {
					shared, sameName = true, sameName || slices.ContainsFunc(s.hosts, claimed.includes)
				}
			}
			hasPort := func(own siteAddress) bool { return !own.isHostName && own.addr.Port() == b.addr.Port() }
			if !shared || (b.isHostName && slices.ContainsFunc(binds[s], hasPort)) {
				return b.isHostName
			}
			inner := a.IsPrivate() || a.IsLoopback() || b.isHostName
			if !inner && (!sameName || !s.restrictsAccess()) {
				b.source.addNote(Approximated, reason)
				return false
			}
			b.source.addNote(NotConverted, reason+": give this site its own port")
			if s.restrictsAccess() && !a.IsLoopback() && b.source != nil {
				stub := &site{hosts: s.hosts, addresses: []siteAddress{{addr: b.addr}}, isDenyStub: true}
				stub.rules, b.source.closedScope = []*rule{newRule(matchAll)}, "its hosts on that port"
				stub.rules[0].markFailedClosed(b.source)
				if s.hosts == nil {
					stub.hostPatterns = []hostPattern{{source: b.source}}
					b.source.closedScope = "all hosts on that port that no site names"
				}
				stubs = append(stubs, stub)
			}
			return true
		})
	}
	c.sites = append(stubs, c.sites...)
}

// writeSites generates the routes. On each port, a default site also gets all unclaimed hosts.
func (c *converter) writeSites() error {
	c.tables, c.routeBytes = slices.DeleteFunc(c.tables, func(t *table) bool { return t.sourceRule != nil }), 0
	defaults, open := map[uint16]*site{}, map[uint16]bool{}
	for at := range c.listeners {
		open[at.Port()] = true
	}
	byPort, byPattern := false, map[uint16][]*rule{}
	for _, s := range c.sites {
		for _, b := range s.addresses {
			if old := defaults[b.addr.Port()]; b.isDefault || old == nil || old.isDenyStub {
				defaults[b.addr.Port()] = s
			}
		}
		for _, p := range s.ports() {
			byPattern[p] = append(byPattern[p], s.hostPatternRules()...)
		}
		byPort = byPort || (len(s.addresses) > 0 && len(s.ports()) != len(open)) ||
			(s.hostPatterns != nil && len(open) > 1)
	}
	for _, s := range defaults {
		byPort = byPort || slices.ContainsFunc(s.ports(), func(p uint16) bool { return defaults[p] != s })
	}
	earlier := map[uint16]*claimedHosts{} // by port
	for _, s := range c.sites {
		var groups []routeGroup
		add := func(hosts []string, port uint16, rules []*rule) {
			j := slices.IndexFunc(groups, func(g routeGroup) bool {
				return slices.Equal(g.hosts, hosts) && slices.Equal(g.rules, rules)
			})
			if j < 0 {
				j, groups = len(groups), append(groups, routeGroup{hosts: hosts, rules: rules})
			}
			groups[j].ports = append(groups[j].ports, port)
		}
		for _, p := range s.ports() {
			taken := cmp.Or(earlier[p], c.newClaimedHosts())
			hosts := slices.DeleteFunc(slices.Clone(s.hosts), func(host string) bool {
				domain := strings.TrimPrefix(host, "*.")
				return taken.includes(host) || (slices.Contains(s.domains, domain) &&
					(taken.includes(domain) || taken.includes("*."+domain)))
			})
			earlier[p] = taken
			taken.add(hosts, s.hostPatterns)
			isDefault := defaults[p] == s
			if len(hosts) > 0 && (!isDefault || byPattern[p] != nil || slices.ContainsFunc(c.sites, s.matchesWildcardOf)) {
				add(hosts, p, s.rules)
			}
			if isDefault {
				add(nil, p, slices.Concat(byPattern[p], s.defaultSiteRules()))
			}
			for _, d := range s.nameDirectives {
				d.setDefaultNote(NotNeeded, "an earlier site has the same name")
				if isDefault {
					d.setDefaultNote(NotNeeded,
						"this is the default site, which gets all hosts that no other site names")
				}
			}
		}
		for _, g := range groups {
			routes, err := c.rulesToRoutes(g.rules)
			if err != nil {
				return err
			}
			c.writeRoutes(s, routes, g.hosts, g.ports, byPort)
		}
	}
	return nil
}

// routeGroup holds the rules shared by some hosts and ports. Nil hosts means all other hosts.
type routeGroup struct {
	hosts []string
	ports []uint16
	rules []*rule
}

func (c *converter) writeRoutes(s *site, rules []*rule, hosts []string, ports []uint16, byPort bool) {
	for _, r := range rules {
		t := c.addTable("[[route]]", r.sources...)
		t.sourceRule = r.sourceRule
		if byPort {
			t.set("listen", formatList(ports, func(p uint16) string { return fmt.Sprint(p) }))
		}
		if hosts != nil {
			t.set("host", formatList(hosts, tomlString), s.nameDirectives...)
		}
		t.set("path", tomlString(r.path))
		if r.writtenCondition() != "" {
			t.set("when", tomlString(r.writtenCondition()))
		}
		t.entries = append(t.entries, r.entries...)
	}
}

// ensureCertificate adds a placeholder if t has no certificate, so it never serves plain HTTP.
func (c *converter) ensureCertificate(t *table, d *directive) {
	if t.get("certificates") == "" {
		c.addCertificate(t, "/etc/backhand/www.pem", "/etc/backhand/www.key", d)
		d.addNote(NotConverted, "no certificate was found for it: correct listen.certificates")
	}
}

func (c *converter) enableAccessLog(d *directive) {
	c.getOrAddTable("[log]").set("access", `"/var/log/backhand/access.log"`, d)
	d.addNote(Approximated, "there is one access log for all sites, in the combined format")
}
