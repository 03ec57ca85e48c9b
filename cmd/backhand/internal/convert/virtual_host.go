package convert

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// site is a virtual host, a server or a frontend.
type site struct {
	hosts    []string
	names    []*directive  // that say them
	patterns []hostPattern // names that route.host cannot express
	domains  []string      // nginx's .example.com, which is ignored if either of its names is taken
	standIn  bool          // it closes the names of another site, and is never the default
	binds    []bind
	rules    []*rule // the first that matches counts; the last matches all
}

// bind is where a site takes requests.
type bind struct {
	at        netip.AddrPort // without an address: all
	isDefault bool
	byName    bool // the source has a host name in place of the address, so only the port is known
	from      *directive
}

// bindByName records an address that the source gives as a host name. The site gets no routes for it,
// but separateAddresses keeps its denied requests from going to another site.
func (s *site) bindByName(at netip.AddrPort, d *directive) {
	if at.Port() != 0 {
		s.binds = append(s.binds, bind{at: netip.AddrPortFrom(netip.IPv4Unspecified(), at.Port()), byName: true, from: d})
	}
}

var hostForm = regexp.MustCompile(`^(\*\.)?[a-z0-9][a-z0-9._-]*$`)

// hostPattern is a regular expression for host names. An empty one matches all.
type hostPattern struct {
	text string
	from *directive
}

func (s *site) name(d *directive, host string) {
	switch lower := strings.ToLower(host); {
	case strings.HasPrefix(host, "~"):
		s.patterns = append(s.patterns, hostPattern{host[1:], d})
	case !hostForm.MatchString(lower):
		glob := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(lower))
		s.patterns = append(s.patterns, hostPattern{"^" + glob + "$", d})
	case !slices.Contains(s.hosts, lower):
		s.hosts = append(s.hosts, lower)
	}
	s.names = append(s.names, d)
}

// restricts reports whether the site denies any request.
func (s *site) restricts() bool {
	return slices.ContainsFunc(s.rules, func(r *rule) bool {
		return r.refuses() && r.entries[0].from != nil || r.early != nil && r.refuses() ||
			r.get("allow")+r.get("users")+r.get("client_cert")+r.get("rate") != ""
	})
}

// patternRules returns the site's rules for the hosts that its patterns match.
func (s *site) patternRules() (rules []*rule) {
	const why = "the name has a variable or is not valid RE2 syntax: list the hosts"
	for _, p := range s.patterns {
		when, ok := matches("host", p.text, true)
		if p.text == "" {
			when = ""
		}
		switch {
		case ok && !strings.Contains(p.text, `\$`): // an escaped $ comes from a variable in the name
			for _, r := range s.rules {
				copied := r.clone(r.and(when))
				copied.source, copied.from = r, append(slices.Clip(r.from), p.from)
				rules = append(rules, copied)
			}
		case s.restricts():
			r := newRule(everything)
			r.close(p.from, why)
			p.from.closed = "all hosts on its ports that no site names"
			rules = append(rules, r)
		default:
			p.from.note(Lost, why)
		}
	}
	return rules
}

// takesHost reports whether the site gets the requests for a host that a later site also names.
// Apache uses the first site that matches; nginx prefers an exact name to a pattern.
func (c *converter) takesHost(s *site, host string) bool {
	return slices.Contains(s.hosts, host) || c.From == "apache" &&
		((&site{hosts: []string{host}}).within(s) || slices.ContainsFunc(s.patterns, func(p hostPattern) bool {
			ok, _ := regexp.MatchString(p.text, host)
			return ok && p.text != ""
		}))
}

// addressOf reads "80", "*:80", ":::80", "[::]:80", "10.0.0.1:80" and "10.0.0.1".
func addressOf(text string) (netip.AddrPort, bool) {
	host, digits := text, "80"
	if i := strings.LastIndexByte(text, ':'); i >= 0 && !strings.HasSuffix(text, "]") {
		host, digits = text[:i], text[i+1:]
	} else if number(text) == text {
		host, digits = "", text
	}
	a, noAddr := netip.ParseAddr(strings.Replace(strings.Trim(host, "[]"), "localhost", "127.0.0.1", 1))
	if a.IsUnspecified() {
		a = netip.Addr{}
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	return netip.AddrPortFrom(a, uint16(port)), err == nil && port > 0 && (noAddr == nil || host == "" || host == "*" || host == "_default_")
}

const noAddress = "want an IP address and one port"

// listener returns the [[listen]] for an address. That for all addresses stands for the others of its port.
func (c *converter) listener(at netip.AddrPort, d *directive) *table {
	if all := netip.AddrPortFrom(netip.Addr{}, at.Port()); c.sockets[all] != nil {
		at = all
	}
	t, text := c.sockets[at], at.String()
	if t == nil {
		t = c.add("[[listen]]")
	}
	if !at.Addr().IsValid() {
		text = fmt.Sprint(":", at.Port())
		c.tables = slices.DeleteFunc(c.tables, func(o *table) bool {
			if o == t || o.header != t.header || !strings.HasSuffix(o.get("address"), text+`"`) {
				return false
			}
			o.entries[0].value = quote(text)
			for _, e := range o.entries {
				t.put(e)
			}
			return true
		})
	}
	c.sockets[at] = t
	t.set("address", quote(text), d)
	return t
}

// clientCA sets the CA for client certificates. Routes do not tell the listeners of a port apart,
// so a port can have only one.
func (c *converter) clientCA(t *table, file string, d *directive) {
	address := t.get("address")
	for _, o := range c.tables {
		samePort := strings.HasSuffix(o.get("address"), address[strings.LastIndexByte(address, ':'):])
		if other := o.get("client_ca"); samePort && other != "" && other != quote(file) {
			d.fail("the port already has the client CA " + other + ": give this site its own port")
			return
		}
	}
	t.set("client_ca", quote(file), d)
}

func (c *converter) certificate(t *table, cert, key string, from ...*directive) {
	t.include("certificates", fmt.Sprintf("{ cert = %s, key = %s }", quote(c.absolute(cert)), quote(c.absolute(key))), from...)
}

// versions sets the lowest of TLS by those that are allowed.
func versions(t *table, d *directive, old, twelve bool) {
	switch {
	case d == nil:
	case old:
		d.note(Differs, "versions before TLS 1.2 are not supported")
	case twelve:
		d.note(Needless, "")
	default:
		t.set("min_tls", `"1.3"`, d)
	}
}

func (s *site) ports() (ports []uint16) {
	for _, b := range s.binds {
		ports = append(ports, b.at.Port())
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// within reports whether a pattern of another site has one of its hosts.
func (s *site) within(other *site) bool {
	return s != other && slices.ContainsFunc(other.hosts, func(pattern string) bool {
		return pattern[0] == '*' && slices.ContainsFunc(s.hosts, func(host string) bool { return strings.HasSuffix(host, pattern[1:]) })
	})
}

// separateAddresses handles sites that differ from others only by their address, which routes
// ignore. A site on an inner address must not become public, and the requests that a site denies
// must not go to another site instead.
func (c *converter) separateAddresses() {
	const why = "routes match by port and host, not by address"
	binds := map[*site][]bind{}
	for _, s := range c.sites {
		binds[s] = slices.Clone(s.binds)
	}
	var standIns []*site
	for _, s := range c.sites {
		s.binds = slices.DeleteFunc(s.binds, func(b bind) bool {
			a, shared, sameName := b.at.Addr(), false, s.hosts == nil
			for _, o := range c.sites {
				if slices.ContainsFunc(binds[o], func(other bind) bool {
					return other.at.Port() == b.at.Port() &&
						!slices.ContainsFunc(binds[s], func(own bind) bool { return own.at == other.at })
				}) {
					shared = true
					sameName = sameName || slices.ContainsFunc(s.hosts, func(h string) bool { return c.takesHost(o, h) })
				}
			}
			hasPort := func(own bind) bool { return !own.byName && own.at.Port() == b.at.Port() }
			if !a.IsValid() || !shared || b.byName && slices.ContainsFunc(binds[s], hasPort) {
				return b.byName
			}
			inner := a.IsPrivate() || a.IsLoopback() || b.byName
			if !inner && (!sameName || !s.restricts()) {
				b.from.note(Differs, why)
				return false
			}
			b.from.note(Lost, why+": give this site its own port")
			if s.restricts() && !a.IsLoopback() && b.from != nil {
				standIn := &site{hosts: s.hosts, binds: []bind{{at: b.at}}, standIn: true}
				standIn.rules, b.from.closed = []*rule{newRule(everything)}, "its hosts on that port"
				if standIn.rules[0].markClosed(b.from); s.hosts == nil {
					standIn.patterns = []hostPattern{{from: b.from}}
					b.from.closed = "all hosts on that port that no site names"
				}
				standIns = append(standIns, standIn)
			}
			return true
		})
	}
	c.sites = append(standIns, c.sites...)
}

// writeSites makes the routes. At each port one site also has the hosts that no other names.
func (c *converter) writeSites() error {
	c.tables, c.size = slices.DeleteFunc(c.tables, func(t *table) bool { return t.source != nil }), 0
	defaults, open := map[uint16]*site{}, map[uint16]bool{}
	for at := range c.sockets {
		open[at.Port()] = true
	}
	byPort, byPattern := false, map[uint16][]*rule{}
	for _, s := range c.sites {
		for _, b := range s.binds {
			if old := defaults[b.at.Port()]; b.isDefault || old == nil || old.standIn {
				defaults[b.at.Port()] = s
			}
		}
		for _, p := range s.ports() {
			byPattern[p] = append(byPattern[p], s.patternRules()...)
		}
		byPort = byPort || len(s.binds) > 0 && len(s.ports()) != len(open) ||
			s.patterns != nil && len(open) > 1
	}
	for _, s := range defaults {
		byPort = byPort || slices.ContainsFunc(s.ports(), func(p uint16) bool { return defaults[p] != s })
	}
	earlier := map[uint16]*site{} // the names that earlier sites have taken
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
			taken := cmp.Or(earlier[p], &site{})
			hosts := slices.DeleteFunc(slices.Clone(s.hosts), func(host string) bool {
				domain := strings.TrimPrefix(host, "*.")
				return c.takesHost(taken, host) || slices.Contains(s.domains, domain) &&
					(c.takesHost(taken, domain) || c.takesHost(taken, "*."+domain))
			})
			earlier[p] = &site{hosts: append(taken.hosts, hosts...), patterns: append(taken.patterns, s.patterns...)}
			isDefault := defaults[p] == s
			if len(hosts) > 0 && (!isDefault || byPattern[p] != nil || slices.ContainsFunc(c.sites, s.within)) {
				add(hosts, p, s.rules)
			}
			if isDefault {
				add(nil, p, slices.Concat(byPattern[p], s.rules))
			}
			for _, d := range s.names {
				if d.otherwise(Needless, "an earlier site has the same name"); isDefault {
					d.otherwise(Needless,
						"this is the default site, which gets all hosts that no other site names")
				}
			}
		}
		for _, g := range groups {
			routes, err := c.ordered(g.rules)
			if err != nil {
				return err
			}
			c.writeRoutes(s, routes, g.hosts, g.ports, byPort)
		}
	}
	return nil
}

// routeGroup is the rules for some hosts, or for all others, on some ports.
type routeGroup struct {
	hosts []string
	ports []uint16
	rules []*rule
}

func (c *converter) writeRoutes(s *site, rules []*rule, hosts []string, ports []uint16, byPort bool) {
	for _, r := range rules {
		t := c.add("[[route]]", r.from...)
		if t.source = r.source; byPort {
			t.set("listen", listOf(ports, func(p uint16) string { return fmt.Sprint(p) }))
		}
		if hosts != nil {
			t.set("host", listOf(hosts, quote), s.names...)
		}
		if t.set("path", quote(r.path)); r.when != "" {
			t.set("when", quote(r.when))
		}
		t.entries = append(t.entries, r.entries...)
	}
}

// needCertificate sees to it that a listener for TLS never speaks plain text.
func (c *converter) needCertificate(t *table, d *directive) {
	if t.get("certificates") == "" {
		c.certificate(t, "/etc/backhand/www.pem", "/etc/backhand/www.key", d)
		d.note(Lost, "no certificate was found for it: correct listen.certificates")
	}
}

// accessLog has one written, in a file of the agent's own.
func (c *converter) accessLog(d *directive) {
	c.the("[log]").set("access", `"/var/log/backhand/access.log"`, d)
	d.note(Differs, "there is one access log for all sites, in the combined format")
}
