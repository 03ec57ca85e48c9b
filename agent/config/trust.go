package config

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
)

// warnForgeableClients warns if a route depends on the client's address although hosts on the
// Internet are trusted to report that address.
func (p *parser) warnForgeableClients() {
	warn := func(s *section, key string, trusted []netip.Prefix, l listener) bool {
		i := slices.IndexFunc(trusted, includesInternet)
		if i < 0 || l.conf.NoClients {
			return false
		}
		for j, r := range p.cfg.Route {
			setting := clientAddressSetting(p.routeTables[j], r)
			if setting != "" && (len(r.Listen) == 0 || slices.Contains(r.Listen, l.port)) {
				p.warnAccess(s.LineOf(key), fmt.Sprintf("%s has %v, so clients on the Internet can claim "+
					"any address and bypass route.%s in %s", s.FullKey(key), trusted[i], setting,
					p.Where(p.routeTables[j].LineOf(setting), s.LineOf(key))),
					"list only the networks of your own proxies")
				return true
			}
		}
		return false
	}
	warned := false
	for _, l := range p.listeners {
		warned = warned || warn(p.proxyTable, "trusted_proxies", p.cfg.Proxy.Trusted, l)
		warn(l.section, "proxy_protocol", l.conf.ProxyProtocol, l)
	}
}

var (
	quotedText    = regexp.MustCompile(`"(\\.|[^"\\])*"|'(\\.|[^'\\])*'|` + "`[^`]*`")
	clientOperand = regexp.MustCompile(`(?i)\bclient\b`)
)

// clientAddressSetting returns a setting of the route that depends on the client's address, or "".
func clientAddressSetting(s *section, r Route) string {
	for _, key := range []string{"allow", "deny", "rate"} {
		if s.Has(key) {
			return key
		}
	}
	if clientOperand.MatchString(quotedText.ReplaceAllString(r.When, "")) {
		return "when"
	}
	return ""
}

var globalIPv6 = netip.MustParsePrefix("2000::/3")

// includesInternet reports whether n has more public addresses than any proxy or CDN uses.
func includesInternet(n netip.Prefix) bool {
	a := n.Addr()
	if a.Is6() {
		return n.Bits() <= 16 && n.Overlaps(globalIPv6)
	}
	return n.Bits() < 8 || (n.Bits() == 8 && a.IsGlobalUnicast() && !a.IsPrivate())
}
