package config

import (
	"slices"
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"
)

// ACMEDNS configures the DNS-01 challenge.
type ACMEDNS struct {
	// Names are those of [ACME.Names] that are validated through DNS.
	Names []string
	// Covered are the route hosts that need no certificate, because a wildcard in Names covers them.
	Covered []string
	// Provider is "rfc2136", "cloudflare" or "hook". It is "" on a host without usable credentials,
	// which receives the certificates from other fronts.
	Provider string
	// Server, a host:port, and KeyName and KeyAlgorithm are for "rfc2136".
	Server, KeyName, KeyAlgorithm string
	// Key is the TSIG key for "rfc2136", or the API token for "cloudflare".
	Key Secret
	// Hook is the program for "hook".
	Hook string
	// Timeout limits one change by the provider.
	Timeout time.Duration
	// Resolvers, as IP:port, find zones and their name servers. Default: the system's.
	Resolvers []string
	// PropagationTimeout limits the wait for a record to reach all name servers; 0 skips the check.
	// PropagationDelay is an additional wait.
	PropagationTimeout, PropagationDelay time.Duration
}

// dnsTable is [acme.dns], with the settings that only determine which names are ordered.
type dnsTable struct {
	*section
	wildcards, domains []string
}

// validates reports whether the DNS-01 challenge is used for name.
func (t dnsTable) validates(name string) bool {
	return t.Exists() && (len(t.domains) == 0 || slices.Contains(t.wildcards, name) ||
		slices.ContainsFunc(t.domains, func(d string) bool { return strings.HasSuffix("."+name, "."+d) }))
}

// readACMEDNS reads [acme.dns], but not the files that it names.
func (p *parser) readACMEDNS(s *section) dnsTable {
	defer s.ReportUnknownKeys()
	d, t := &p.cfg.ACME.DNS, dnsTable{section: s}
	for _, it := range s.SplitStrings("wildcards", `"*.example.com"`) {
		if name := normalizeDNSName(it.Text); isOrderableWildcard(name) {
			t.wildcards = append(t.wildcards, name)
		} else {
			p.Errorf(it.Line, `acme.dns.wildcards has %q: use "*." and a domain, such as "*.example.com"`, it.Text)
		}
	}
	for _, it := range s.SplitStrings("domains", `"example.com"`) {
		if name := normalizeDNSName(it.Text); isHost(name) && name[0] != '.' {
			t.domains = append(t.domains, name)
		} else {
			p.Errorf(it.Line, `acme.dns.domains has %q: use a domain such as "example.com", `+
				"which includes all names below it", it.Text)
		}
	}
	p.readDNSProviderSettings(s, d)
	d.PropagationTimeout = s.Duration("propagation_timeout", 5*time.Minute, 0, time.Hour)
	d.PropagationDelay = s.Duration("propagation_delay", 0, 0, time.Hour)
	return t
}

func normalizeDNSName(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

func isOrderableWildcard(name string) bool {
	domain, ok := strings.CutPrefix(name, "*.")
	return ok && isOrderableHost(domain)
}

// readACMEDNSProvider reads the provider's files. A host that shares certificates needs none.
func (p *parser) readACMEDNSProvider(s *section, sharing bool) {
	d := &p.cfg.ACME.DNS
	if d.Provider == "hook" && d.Hook == "" && !sharing {
		p.Warnf(s.LineOf("hook"), "acme.dns.hook is empty, so no certificates are ordered through "+
			"DNS: use the path of a program, such as %s", exampleHook)
	}
	p.readDNSProvider(s, d, sharing)
}

// certificatesPerDomain is how many new certificates Let's Encrypt issues per week for one
// registered domain.
const certificatesPerDomain = 50

// warnWeeklyLimit warns about domains with more names than a public CA would certify in a week.
func (p *parser) warnWeeklyLimit(s *section) {
	if s.Has("ca") {
		return // a private CA
	}
	var domains []string
	names := map[string][]string{}
	for _, name := range p.cfg.ACME.Names {
		if domain, err := publicsuffix.EffectiveTLDPlusOne(name); err == nil {
			names[domain] = append(names[domain], name)
			if len(names[domain]) == certificatesPerDomain+1 {
				domains = append(domains, domain)
			}
		}
	}
	for _, domain := range domains {
		best, covers := "", map[string]int{}
		for _, name := range names[domain] {
			w := wildcardFor(name)
			covers[w]++
			if covers[w] > covers[best] && name != domain {
				best = w
			}
		}
		p.Warnf(s.Line(), "the routes need %d certificates under %s, but Let's Encrypt issues only %d "+
			"per domain and week: cover them with wildcards, such as [acme.dns] wildcards = [%q]",
			len(names[domain]), domain, certificatesPerDomain, best)
	}
}

// wildcardFor returns the wildcard name that covers host.
func wildcardFor(host string) string {
	_, domain, _ := strings.Cut(host, ".")
	return "*." + domain
}
