package config

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/mail"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	"backhand/agent/config/internal/document"
	"backhand/gossip/wire"
)

// ACME says from which authority the listeners get certificates that have "auto" among theirs.
type ACME struct {
	// Directory is the authority's URL. There is no default: nobody is contacted whom the file does not name.
	Directory string
	// Email is where the authority may write to. Default: none.
	Email string
	// Roots sign the authority's own certificate. Default: those of the system.
	Roots *x509.CertPool
	// Secret is what all fronts hold, and only they. Default: this front has an account of its own, and shares nothing.
	Secret Secret
	// Idle reports that the secret cannot be read yet, see [Lenient]: nothing is ordered until it can.
	Idle bool
	// Names are the hosts of the routes for which a certificate is wanted, in the order of the file.
	Names []string
}

// Secret is bytes that are not printed.
type Secret []byte

// Format keeps it out of logs, whatever the verb is.
func (Secret) Format(f fmt.State, _ rune) { _, _ = fmt.Fprint(f, "(secret)") }

const (
	letsEncryptURL   = `"https://acme-v02.api.letsencrypt.org/directory"`
	minACMESecretLen = 32 // characters
)

var acmeSecretFile = secretKind{noun: "secret", examplePath: "/etc/backhand/acme.secret"}

// removeAutoCertificate takes "auto" out of the certificates of a listener, and reports whether it was there.
func removeAutoCertificate(s *section) bool {
	isAuto := func(v *document.Value) bool {
		text, _ := v.Raw.(string)
		return strings.EqualFold(strings.TrimSpace(text), "auto")
	}
	v := s.Get("certificates")
	if v == nil || !isAuto(v) && !slices.ContainsFunc(v.List, isAuto) {
		return false
	}
	v.Raw, v.IsList, v.List = nil, true, slices.DeleteFunc(v.List, isAuto)
	return true
}

// readACME reads [acme], after routes and listeners.
func (p *parser) readACME(s *section) {
	a := &p.cfg.ACME
	var ok bool
	if a.Directory, ok = s.String("directory", letsEncryptURL); ok {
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
	s.Get("secret")
	s.ReportUnknownKeys()

	i := slices.IndexFunc(p.listeners, func(l listener) bool { return l.conf.Auto })
	switch {
	case p.HasSyntaxError || p.announceOnly:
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
		p.collectACMEHosts(p.listeners[i])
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
		// Line ends, blanks and comments do not count: copies that an editor has touched are the same secret.
		var secret Secret
		for line := range strings.Lines(string(text)) {
			if line = strings.Join(strings.Fields(line), ""); !strings.HasPrefix(line, "#") {
				secret = append(secret, line...)
			}
		}
		if len(secret) < minACMESecretLen {
			return fmt.Errorf("the secret has %d characters, not counting comment lines: "+
				"use at least %d random characters, such as the output of 'openssl rand -hex 32'",
				len(secret), minACMESecretLen)
		}
		keys, _ := wire.ParseKeys(text) // it need not be such a file
		for _, k := range keys {
			if slices.ContainsFunc(p.cfg.Gossip.Keys, func(g wire.Key) bool { return g.Secret == k.Secret }) {
				return errors.New("the file contains a key from gossip.keys, which every web " +
					"server has: create a separate secret for the load balancers with 'openssl " +
					"rand -hex 32'")
			}
		}
		p.cfg.ACME.Secret = secret
		return nil
	})
}

// collectACMEHosts gathers the hosts for which some listener with "auto" has no file.
func (p *parser) collectACMEHosts(first listener) {
	a, seen := &p.cfg.ACME, map[string]bool{}
	for i, r := range p.cfg.Route {
		for _, host := range r.Host {
			host = strings.TrimSuffix(strings.ToLower(host), ".")
			if seen[host] || !slices.ContainsFunc(p.listeners, func(l listener) bool { return l.needsAutoCertificate(r, host) }) {
				continue
			}
			if seen[host] = true; isOrderableHost(host) {
				a.Names = append(a.Names, host)
				continue
			}
			p.Warnf(p.routeTables[i].LineOf("host"), "route.host %q gets no automatic certificate, "+
				"because that requires a fully qualified name without wildcards: "+
				"list each name, or add a certificate file for it to listen.certificates", host)
		}
	}
	switch line := first.section.LineOf("certificates"); {
	case len(a.Names) > maxCertificates:
		p.Errorf(line,
			`listen.certificates has "auto", and the routes have %d hosts: the maximum is %d`,
			len(a.Names), maxCertificates)
	case len(a.Names) == 0 && first.section.IsEmptyList("certificates"):
		p.Errorf(line, `listen.certificates is "auto", but no route has a host to order a `+
			`certificate for: set host = ["www.example.com"] in a [[route]]`)
	}
}

// needsAutoCertificate reports whether the listener wants an automatic certificate for a host of a route.
func (l listener) needsAutoCertificate(r Route, host string) bool {
	return l.conf.Auto && (len(r.Listen) == 0 || slices.Contains(r.Listen, l.port)) &&
		!slices.ContainsFunc(l.conf.Certificates, func(c Certificate) bool { return c.Pair.Leaf.VerifyHostname(host) == nil })
}

// isOrderableHost reports whether an authority can check a name over HTTP. It is that of a file, too.
func isOrderableHost(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && isAlnumOr(host, ".-") && strings.Index(host, ".") > 0 && !strings.HasSuffix(host, ".localhost")
}

func (p *parser) warnACME(s *section) {
	if !slices.ContainsFunc(p.listeners, func(l listener) bool { return l.port == 80 }) {
		p.Warnf(s.Line(), "the CA validates hosts on port 80, but no [[listen]] uses that port: "+
			`add [[listen]] address = ":80", unless port 80 is forwarded to another listener`)
	}
}
