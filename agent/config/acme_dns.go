package config

import (
	"encoding/base64"
	"errors"
	"net"
	"net/netip"
	"path"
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
	// which receives the certificates from other load balancers.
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

var dnsKeyFile = secretKind{noun: "key", examplePath: "/etc/backhand/dns.key"}

const exampleHook = `"/etc/backhand/dns-hook"`

// dnsProviderKeys lists the settings of each provider.
var dnsProviderKeys = map[string][]string{
	"rfc2136":    {"server", "key_name", "key_algorithm", "key_file"},
	"cloudflare": {"key_file"},
	"hook":       {"hook"},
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
	for _, it := range s.SplitStrings("resolvers", `"10.58.4.53"`) {
		if a, err := netip.ParseAddrPort(addDNSPort(it.Text)); err == nil && a.Port() != 0 {
			d.Resolvers = append(d.Resolvers, a.String())
		} else {
			p.Errorf(it.Line, `acme.dns.resolvers has %q: use an IP address, with a port if it is not 53`, it.Text)
		}
	}
	d.Provider = s.Enum("provider", "", "rfc2136", "cloudflare", "hook")
	if text, ok := s.String("server", `"ns1.example.com"`); ok {
		d.Server = addDNSPort(text)
		host, port, _ := net.SplitHostPort(d.Server)
		if _, err := parsePort(port); err != nil || !isHost(host) {
			p.Errorf(s.LineOf("server"), "acme.dns.server is not a host name or IP address: "+
				`use the zone's primary name server, such as "ns1.example.com" or "10.58.4.53:5353"`)
		}
	}
	var ok bool
	if d.KeyName, ok = s.String("key_name", `"acme"`); ok && !isHost(d.KeyName) {
		p.Errorf(s.LineOf("key_name"), `acme.dns.key_name is not a DNS name: use the name of the TSIG key, such as "acme"`)
	}
	d.KeyAlgorithm = s.Enum("key_algorithm", "hmac-sha256", "hmac-sha256", "hmac-sha384", "hmac-sha512", "hmac-sha224", "hmac-sha1")
	s.Get("key_file")
	d.Hook, _ = s.String("hook", exampleHook)
	d.Timeout = s.Duration("timeout", time.Minute, time.Second, 30*time.Minute)
	d.PropagationTimeout = s.Duration("propagation_timeout", 5*time.Minute, 0, time.Hour)
	d.PropagationDelay = s.Duration("propagation_delay", 0, 0, time.Hour)
	return t
}

func normalizeDNSName(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

// addDNSPort adds the default port to a host without one.
func addDNSPort(text string) string {
	if _, _, err := net.SplitHostPort(text); err == nil {
		return text
	}
	return net.JoinHostPort(strings.Trim(text, "[]"), "53")
}

func isOrderableWildcard(name string) bool {
	domain, ok := strings.CutPrefix(name, "*.")
	return ok && isOrderableHost(domain)
}

// readDNSProvider checks the provider's settings and reads its files. It clears the provider if
// they are unusable.
func (p *parser) readDNSProvider(s *section, sharing bool) {
	d := &p.cfg.ACME.DNS
	if !s.Exists() || d.Provider == "" && s.Has("provider") {
		return
	}
	needed := dnsProviderKeys[d.Provider]
	if d.Provider == "" && (!sharing || slices.ContainsFunc([]string{"server", "key_name", "key_file", "hook"}, s.Has)) {
		s.ReportMissing("provider", `"rfc2136", "cloudflare" or "hook"`)
		return
	}
	for _, k := range [][2]string{
		{"server", `"ns1.example.com"`},
		{"key_name", `"acme"`},
		{"key_algorithm", ""},
		{"key_file", `"` + dnsKeyFile.examplePath + `"`},
		{"hook", exampleHook},
	} {
		switch key, example := k[0], k[1]; {
		case !slices.Contains(needed, key) && s.Has(key):
			p.Errorf(s.LineOf(key), "acme.dns.%s does not apply to the provider %q: remove it", key, d.Provider)
		case slices.Contains(needed, key) && !s.Has(key) && example != "":
			s.ReportMissing(key, example)
		}
	}
	if d.Provider == "hook" && d.Hook == "" && !sharing {
		p.Warnf(s.LineOf("hook"), "acme.dns.hook is empty, so no certificates are ordered through "+
			"DNS: use the path of a program, such as %s", exampleHook)
	}
	switch {
	case d.Provider == "hook" && !p.checkDNSHook(s):
		d.Provider = ""
	case slices.Contains(needed, "key_file") && p.readSecretSetting(s, "key_file", dnsKeyFile, d.parseKey) == "":
		d.Provider = ""
	}
}

func (d *ACMEDNS) parseKey(_ string, text []byte) (err error) {
	d.Key = compactSecret(text)
	if d.Provider == "cloudflare" {
		if len(d.Key) == 0 || !isAlnumOr(string(d.Key), "-_.") {
			return errors.New("the file does not contain an API token: put only the token from Cloudflare in it")
		}
		return nil
	}
	if d.Key, err = base64.StdEncoding.DecodeString(string(d.Key)); err != nil || len(d.Key) == 0 {
		return errors.New("the file does not contain a base64 key: put only the secret of the TSIG key in it")
	}
	return nil
}

// checkDNSHook reports whether the hook can be run. Reading it through the Env also makes
// 'backhand check' warn if the service's sandbox hides it. The value is never shown, because a
// command line given by mistake may contain credentials.
func (p *parser) checkDNSHook(s *section) bool {
	hook, line := p.cfg.ACME.DNS.Hook, s.LineOf("hook")
	if hook == "" {
		return false
	}
	if !path.IsAbs(hook) || strings.ContainsAny(hook, " \t") {
		p.Errorf(line, "acme.dns.hook must be an absolute path without arguments, such as %s", exampleHook)
		return false
	}
	switch _, perm, err := p.env.ReadSecret(hook); {
	case err != nil:
		p.reportUnreadable(s, "hook", hook, err)
	case perm&0o111 == 0:
		p.reportUnusable(s, "hook", hook, "acme.dns.hook is not executable: run chmod +x %s", hook)
	case perm&0o002 != 0:
		p.reportUnusable(s, "hook", hook, "acme.dns.hook can be changed by any user: run chmod o-w %s", hook)
	default:
		return true
	}
	return false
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
			if names[domain] = append(names[domain], name); len(names[domain]) == certificatesPerDomain+1 {
				domains = append(domains, domain)
			}
		}
	}
	for _, domain := range domains {
		best, covers := "", map[string]int{}
		for _, name := range names[domain] {
			w := wildcardFor(name)
			if covers[w]++; covers[w] > covers[best] && name != domain {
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
