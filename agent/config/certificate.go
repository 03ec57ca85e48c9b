package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"backhand/gossip/text/human"
)

// Certificate is a certificate and its key, loaded together with the configuration.
type Certificate struct {
	Cert, Key string // PEM file paths; Cert holds the leaf followed by its chain
	Pair      tls.Certificate
}

// expiryWarningPeriod is below the last third of the lifetime, in which certificates are renewed.
func expiryWarningPeriod(c *x509.Certificate) time.Duration {
	return min(14*24*time.Hour, c.NotAfter.Sub(c.NotBefore)/4)
}

// maxCertificates limits the certificates of one listener.
const maxCertificates = 1000

// readCertificates returns the usable certificates of a [[listen]], and the line of each.
func (p *parser) readCertificates(s *section, auto bool) (out []Certificate, lines []int) {
	all := s.Sections("certificates")
	if s.IsEmptyList("certificates") && !auto {
		p.Errorf(s.LineOf("certificates"),
			"listen.certificates is empty: remove it for a listener without TLS")
	}
	if len(all) > maxCertificates {
		p.Errorf(s.LineOf("certificates"), "listen.certificates has %d entries: the maximum is %d",
			len(all), maxCertificates)
		return nil, nil
	}
	for _, c := range all {
		certFile, cert := p.readCertificateFile(c, "cert", "/etc/backhand/www.pem")
		keyFile, key := certFile, cert // one file may hold both, as with HAProxy
		if c.Get("key") != nil || (cert != nil && !bytes.Contains(human.Decode(cert), []byte("PRIVATE KEY"))) {
			keyFile, key = p.readCertificateFile(c, "key", "/etc/backhand/www.key")
		}
		c.ReportUnknownKeys()
		if cert == nil || key == nil {
			continue
		}
		pair, err := parseKeyPair(cert, key, keyFile)
		if err != nil {
			p.reportAbsentCertificate(c.LineOf("cert"), certFile, "listen.certificates %q: %v", certFile, err)
			continue
		}
		p.warnCorruptPEM(c.LineOf("cert"), "listen.certificates", certFile, cert)
		out, lines = append(out, Certificate{Cert: certFile, Key: keyFile, Pair: pair}), append(lines, c.LineOf("cert"))
	}
	return out, lines
}

// warnExpiringCertificates checks the dates of all certificates of one listener.
func (p *parser) warnExpiringCertificates(all []Certificate, lines []int) {
	for i, c := range all {
		if text := c.Expiry(all, p.env.Now); text != "" {
			p.Warnf(lines[i], "%s", text)
		} else if c.Pair.Leaf.NotAfter.Before(p.env.Now) {
			p.Warnf(lines[i], "listen.certificates %s has expired, "+
				"and another certificate covers its names: remove it", c.Cert)
		}
	}
}

// reportAbsentCertificate records an unusable certificate. The listener still uses its others.
func (p *parser) reportAbsentCertificate(line int, file, format string, args ...any) {
	p.reportAbsent(line, Absent{What: "listen.certificates " + file, Certificate: true}, format, args...)
}

// requireUsableListener turns missing certificates into errors if no listener is left.
func (p *parser) requireUsableListener() {
	if !p.forRun || len(p.cfg.Listen) > 0 || p.athenaTable != nil {
		return
	}
	for _, a := range p.cfg.Absent {
		if a.Certificate {
			p.Errorf(a.Line, "%s", a.Message)
		}
	}
}

// Expiry returns a warning with a remedy if c is not yet valid, has expired or expires soon. It
// returns "" otherwise, or if a valid certificate in all covers the same names.
func (c Certificate) Expiry(all []Certificate, now time.Time) string {
	leaf := c.Pair.Leaf
	text := expiryWarning("listen.certificates "+c.Cert, leaf, now)
	if text == "" || slices.ContainsFunc(all, func(o Certificate) bool { return supersedes(o.Pair.Leaf, leaf, now) }) {
		return ""
	}
	return text
}

// Covered reports whether others together cover all of c's DNS names and IP addresses.
func (c Certificate) Covered(others []Certificate) bool {
	for _, name := range c.Pair.Leaf.DNSNames {
		if !slices.ContainsFunc(others, func(o Certificate) bool { return hasDNSName(o.Pair.Leaf, name) }) {
			return false
		}
	}
	for _, ip := range c.Pair.Leaf.IPAddresses {
		if !slices.ContainsFunc(others, func(o Certificate) bool { return slices.ContainsFunc(o.Pair.Leaf.IPAddresses, ip.Equal) }) {
			return false
		}
	}
	return true
}

func hasDNSName(c *x509.Certificate, name string) bool {
	return slices.ContainsFunc(c.DNSNames, func(n string) bool { return strings.EqualFold(n, name) })
}

// supersedes reports whether c is valid, does not expire soon, and covers all names of other.
func supersedes(c, other *x509.Certificate, now time.Time) bool {
	if c == other || now.Before(c.NotBefore) || c.NotAfter.Sub(now) < expiryWarningPeriod(c) {
		return false
	}
	for _, name := range other.DNSNames {
		if !hasDNSName(c, name) {
			return false
		}
	}
	for _, ip := range other.IPAddresses {
		if !slices.ContainsFunc(c.IPAddresses, ip.Equal) {
			return false
		}
	}
	return len(other.DNSNames)+len(other.IPAddresses) > 0
}

// readCertificateFile reads the certificate or key file that key names. text is nil on failure.
func (p *parser) readCertificateFile(s *section, key, example string) (file string, text []byte) {
	file, ok := s.String(key, `"`+example+`"`)
	switch {
	case !ok && !s.Has(key):
		s.ReportMissing(key, `"`+example+`"`)
		return "", nil
	case !ok:
		return "", nil
	case !path.IsAbs(file):
		p.Errorf(s.LineOf(key), "%s is %q: use an absolute path", s.FullKey(key), file)
		return "", nil
	}
	text, err := p.env.ReadFile(file)
	if err != nil {
		p.reportAbsentCertificate(s.LineOf(key), file,
			"%s cannot be read: %v: correct the path, or give the agent's user read access",
			s.FullKey(key), err)
		return "", nil
	}
	return file, text
}

func (p *parser) warnExpiry(line int, subject string, c *x509.Certificate) {
	if text := expiryWarning(subject, c, p.env.Now); text != "" {
		p.Warnf(line, "%s", text)
	}
}

// expiryWarning returns a warning if c is not valid now or expires soon, and otherwise "".
func expiryWarning(subject string, c *x509.Certificate, now time.Time) string {
	const day = "2006-01-02 15:04"
	remedy := expiryRemedy(c, now)
	switch left := c.NotAfter.Sub(now); {
	case now.Before(c.NotBefore):
		return fmt.Sprintf("%s is not valid before %s UTC: %s", subject, c.NotBefore.UTC().Format(day), remedy)
	case left <= 0:
		return fmt.Sprintf("%s expired at %s UTC: %s", subject, c.NotAfter.UTC().Format(day), remedy)
	case left < expiryWarningPeriod(c):
		return fmt.Sprintf("%s expires at %s UTC: %s", subject, c.NotAfter.UTC().Format(day), remedy)
	}
	return ""
}

// ExpiryRemedy returns the advice that ends a non-empty result of [Certificate.Expiry].
func (c Certificate) ExpiryRemedy(now time.Time) string { return expiryRemedy(c.Pair.Leaf, now) }

func expiryRemedy(c *x509.Certificate, now time.Time) string {
	if now.Before(c.NotBefore) {
		return "correct the clock, or wait"
	}
	return "renew it"
}
