package config

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/mail"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	"backhand/gossip/text/document"
	"backhand/gossip/wire"
)

// ACME configures automatic certificates for listeners whose certificates include "auto".
type ACME struct {
	// Directory is the CA's directory URL. It has no default, so no CA is contacted implicitly.
	Directory string
	// Email is the contact address given to the CA. Default: none.
	Email string
	// Roots verify the CA's own TLS certificate. Default: the system roots.
	Roots *x509.CertPool
	// Secret is shared by all fronts and no other hosts. Without it, this agent uses its
	// own account and shares nothing.
	Secret Secret
	// EABKeyID and EABKey are the credentials for external account binding. Default: none.
	EABKeyID string
	EABKey   Secret
	// Idle suspends ordering because the secret or CA file cannot be read yet; see [Lenient].
	Idle bool
	// Names are the route hosts and wildcards that need a certificate, in configuration order.
	Names []string
	// Profile is the CA's name for a kind of certificate. Default: the CA chooses.
	Profile string
	// DNS configures the DNS-01 challenge. Default: it is not used.
	DNS ACMEDNS
}

// Secret is a byte string that is redacted when formatted.
type Secret []byte

// Format prints a placeholder for every verb, to keep the secret out of logs.
func (Secret) Format(f fmt.State, _ rune) { _, _ = fmt.Fprint(f, "(secret)") }

const (
	letsEncryptURL   = `"https://acme-v02.api.letsencrypt.org/directory"`
	minACMESecretLen = 32 // characters
)

var (
	acmeSecretFile = secretKind{noun: "secret", examplePath: "/etc/backhand/acme.secret"}
	eabKeyFile     = secretKind{noun: "key", examplePath: "/etc/backhand/eab.key"}
)

// removeAutoCertificate removes "auto" from listen.certificates and reports whether it was present.
func removeAutoCertificate(s *section) bool {
	isAuto := func(v *document.Value) bool {
		text, _ := v.Raw.(string)
		return strings.EqualFold(strings.TrimSpace(text), "auto")
	}
	v := s.Get("certificates")
	if v == nil || (!isAuto(v) && !slices.ContainsFunc(v.List, isAuto)) {
		return false
	}
	v.Raw = nil
	v.IsList = true
	v.List = slices.DeleteFunc(v.List, isAuto)
	return true
}

// readACME reads [acme]. Routes and listeners must have been read.
func (p *parser) readACME(s *section) {
	a := &p.cfg.ACME
	var ok bool
	a.Directory, ok = s.String("directory", letsEncryptURL)
	if ok {
		if u, err := url.Parse(a.Directory); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
			p.Errorf(s.LineOf("directory"),
				"acme.directory must be an https:// URL without a user name, such as %s", letsEncryptURL)
		}
	} else if s.Exists() && !s.Has("directory") {
		s.ReportMissing("directory", letsEncryptURL+" for Let's Encrypt (this accepts its terms of service)")
	}
	if text, ok := s.String("email", `"ops@example.com"`); ok {
		if to, err := mail.ParseAddress(strings.TrimPrefix(text, "mailto:")); err != nil {
			p.Errorf(s.LineOf("email"),
				`acme.email is %q: use a single email address, such as "ops@example.com"`, text)
		} else {
			a.Email = to.Address
		}
	}
	if file, ok := s.String("ca", `"/etc/backhand/ca.pem"`); ok {
		a.Roots = p.readCAFile(s, "ca", file)
	}
	a.EABKeyID, _ = s.String("eab_key_id", `"kid-1"`)
	a.Profile, _ = s.String("profile", `"shortlived"`)
	dns := p.readACMEDNS(s.Section("dns"))
	s.Get("secret")
	s.Get("eab_key_file")
	s.ReportUnknownKeys()

	i := slices.IndexFunc(p.listeners, func(l listener) bool { return l.conf.Auto })
	switch {
	case p.Broken || p.announceOnly:
	case i < 0 && s.Exists():
		p.Warnf(s.Line(),
			`[acme] has no effect: set certificates = ["auto"] in a [[listen]], or remove [acme]`)
	case i < 0:
	case !s.Exists():
		p.Errorf(p.listeners[i].section.LineOf("certificates"), `listen.certificates has "auto", but `+
			"no ACME CA is configured: "+
			"set [acme] directory = %s for Let's Encrypt (this accepts its terms of service)",
			letsEncryptURL)
	default:
		p.readACMESecret(s)
		p.readEABKey(s)
		p.readACMEDNSProvider(dns.section, s.Has("secret"))
		p.collectACMEHosts(p.listeners[i], dns)
		p.warnACME(s)
	}
}

func (p *parser) readACMESecret(s *section) {
	file, ok := s.String("secret", `"`+acmeSecretFile.examplePath+`"`)
	if !ok {
		return
	}
	if p.lenient && path.IsAbs(file) {
		if _, _, err := p.env.ReadSecret(file); err != nil {
			p.cfg.ACME.Idle = true
			p.reportAbsent(s.LineOf("secret"), Absent{What: "acme.secret", Certificate: true},
				"acme.secret cannot be read, so no certificates are ordered: "+
					"correct the path, or give the agent's user read access")
			return
		}
	}
	p.readSecretSetting(s, "secret", acmeSecretFile, func(_ string, text []byte) error {
		secret := compactSecret(text)
		if len(secret) < minACMESecretLen {
			return fmt.Errorf("the secret has %d characters, not counting comment lines: "+
				"use at least %d random characters, such as the output of 'openssl rand -hex 32'",
				len(secret), minACMESecretLen)
		}
		keys, _ := wire.ParseKeys(text) // an error only means that it is not a key file
		for _, k := range keys {
			if slices.ContainsFunc(p.cfg.Gossip.Keys, func(g wire.Key) bool { return g.Secret == k.Secret }) {
				return errors.New("the file contains a key from gossip.keys, which every web " +
					"server has: create a separate secret for the fronts with 'openssl " +
					"rand -hex 32'")
			}
		}
		p.cfg.ACME.Secret = secret
		return nil
	})
}

// compactSecret removes whitespace and comments, so that copies changed by an editor still match.
func compactSecret(text []byte) (secret Secret) {
	for line := range strings.Lines(string(text)) {
		line = strings.Join(strings.Fields(line), "")
		if !strings.HasPrefix(line, "#") {
			secret = append(secret, line...)
		}
	}
	return secret
}

// readEABKey reads the HMAC key for external account binding (RFC 8555, section 7.3.4).
func (p *parser) readEABKey(s *section) {
	switch hasID := p.cfg.ACME.EABKeyID != ""; {
	case hasID && !s.Has("eab_key_file"):
		p.Errorf(s.LineOf("eab_key_id"), "acme.eab_key_id needs its key: "+
			"set eab_key_file = %q, and put the HMAC key from the CA in that file", eabKeyFile.examplePath)
	case !hasID && s.Has("eab_key_file"):
		p.Errorf(s.LineOf("eab_key_file"), "acme.eab_key_file needs its key ID: "+
			"set eab_key_id to the key ID from the CA")
	}
	p.readSecretSetting(s, "eab_key_file", eabKeyFile, func(_ string, text []byte) error {
		encoded := strings.NewReplacer("+", "-", "/", "_").Replace(strings.TrimRight(string(compactSecret(text)), "="))
		key, err := base64.RawURLEncoding.DecodeString(encoded)
		if err != nil || len(key) == 0 {
			return errors.New("the file does not contain a base64 key: " +
				"put only the HMAC key from the CA in it")
		}
		p.cfg.ACME.EABKey = key
		return nil
	})
}

// collectACMEHosts collects the route hosts for which an "auto" listener has no certificate file.
func (p *parser) collectACMEHosts(first listener, dns dnsTable) {
	a, seen := &p.cfg.ACME, map[string]bool{}
	for i, r := range p.cfg.Route {
		for _, host := range r.Host {
			host = normalizeDNSName(host)
			if seen[host] || !slices.ContainsFunc(p.listeners, func(l listener) bool { return l.needsAutoCertificate(r, host) }) {
				continue
			}
			seen[host] = true
			switch line := p.routeTables[i].LineOf("host"); {
			case isOrderableHost(host):
				a.Names = append(a.Names, host)
			case !isOrderableWildcard(host):
				p.Warnf(line, "route.host %q gets no automatic certificate, because that requires a "+
					"fully qualified name: add a certificate file for it to listen.certificates", host)
			case !dns.validates(host):
				p.Warnf(line, "route.host %q gets no automatic certificate, because a wildcard needs "+
					"the DNS-01 challenge: add it to wildcards in [acme.dns], list each name, or "+
					"add a certificate file for it to listen.certificates", host)
			default:
				a.Names = append(a.Names, host)
				p.Warnf(line, "route.host %q matches names of any depth, but its certificate covers "+
					"only one label: if clients use names such as a.b%s, add \"*.b%[2]s\" to "+
					"acme.dns.wildcards", host, host[1:])
			}
		}
	}
	p.applyWildcards(dns)
	switch line := first.section.LineOf("certificates"); {
	case len(a.Names) > maxCertificates:
		p.Errorf(line,
			`listen.certificates has "auto", and the routes have %d hosts: the maximum is %d`,
			len(a.Names), maxCertificates)
	case len(a.Names) == 0 && first.onlyAuto:
		p.Errorf(line, `listen.certificates is "auto", but no route has a host to order a `+
			`certificate for: set host = ["www.example.com"] in a [[route]]`)
	}
}

// applyWildcards adds the configured wildcards to the names to order, removes the hosts that a
// wildcard covers, and selects the names to validate through DNS.
func (p *parser) applyWildcards(dns dnsTable) {
	a := &p.cfg.ACME
	for _, name := range dns.wildcards {
		needed := func(l listener) bool { return l.needsAutoCertificate(Route{}, name) }
		if !slices.Contains(a.Names, name) && slices.ContainsFunc(p.listeners, needed) {
			a.Names = append(a.Names, name)
		}
	}
	all, listed := a.Names, map[string]bool{}
	for _, name := range all {
		listed[name] = true
	}
	a.Names = nil
	for _, name := range all {
		if w := wildcardFor(name); w != name && listed[w] {
			a.DNS.Covered = append(a.DNS.Covered, name)
		} else {
			a.Names = append(a.Names, name)
			if dns.validates(name) {
				a.DNS.Names = append(a.DNS.Names, name)
			}
		}
	}
}

func (l listener) needsAutoCertificate(r Route, host string) bool {
	return l.conf.Auto && (len(r.Listen) == 0 || slices.Contains(r.Listen, l.port)) &&
		!slices.ContainsFunc(l.conf.Certificates, func(c Certificate) bool { return c.Pair.Leaf.VerifyHostname(host) == nil })
}

// isOrderableHost reports whether a CA can validate host over HTTP. Such a host is also safe to use
// as a file name.
func isOrderableHost(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && isAlnumOr(host, ".-") && strings.Index(host, ".") > 0 && !strings.HasSuffix(host, ".localhost")
}

func (p *parser) warnACME(s *section) {
	p.warnWeeklyLimit(s)
	a := &p.cfg.ACME
	onlyDNS := len(a.DNS.Names) > 0 && len(a.DNS.Names) == len(a.Names)
	if !onlyDNS && !slices.ContainsFunc(p.listeners, func(l listener) bool { return l.port == 80 }) {
		p.Warnf(s.Line(), "the CA validates hosts on port 80, but no [[listen]] uses that port: "+
			`add [[listen]] address = ":80", unless port 80 is forwarded to another listener`)
	}
}
