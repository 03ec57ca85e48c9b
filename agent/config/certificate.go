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

	"backhand/gossip/node"
)

// Certificate is a server's certificate with its key, read together with the file that names them.
type Certificate struct {
	Cert, Key string // files, in PEM; Cert has the chain behind the certificate itself
	Pair      tls.Certificate
}

// expiryWarningPeriod is how long before its end a certificate is warned of. Let's Encrypt's are renewed 30 days before.
const expiryWarningPeriod = 14 * 24 * time.Hour

// maxCertificates is how many a listener may have.
const maxCertificates = 1000

func (p *parser) readCertificates(s *section, auto bool) (out []Certificate) {
	all := s.Sections("certificates")
	if s.IsEmptyList("certificates") && !auto {
		p.Errorf(s.LineOf("certificates"),
			"listen.certificates is empty: remove it for a listener without TLS")
	}
	if len(all) > maxCertificates {
		p.Errorf(s.LineOf("certificates"), "listen.certificates has %d entries: the maximum is %d",
			len(all), maxCertificates)
		return nil
	}
	var lines []int
	for _, c := range all {
		certFile, cert := p.readCertificateFile(c, "cert", "/etc/backhand/www.pem")
		keyFile, key := certFile, cert // one file may have both, as HAProxy's do
		if c.Get("key") != nil || cert != nil && !bytes.Contains(node.PlainText(cert), []byte("PRIVATE KEY")) {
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
	for i, c := range out {
		if text := c.Expiry(out, p.env.Now); text != "" {
			p.Warnf(lines[i], "%s", text)
		} else if c.Pair.Leaf.NotAfter.Before(p.env.Now) {
			p.Warnf(lines[i], "listen.certificates %s has expired, "+
				"and another certificate covers its names: remove it", c.Cert)
		}
	}
	return out
}

// reportAbsentCertificate notes one that cannot be used. The others of its listener serve.
func (p *parser) reportAbsentCertificate(line int, file, format string, args ...any) {
	p.reportAbsent(line, Absent{What: "listen.certificates " + file, Certificate: true}, format, args...)
}

// requireUsableListener are mistakes after all, if clients could come by none of them.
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

// Expiry says what is wrong with when a certificate is valid, and what to do; "" if nothing is, or if another one of its listener
// is for the same names.
func (c Certificate) Expiry(all []Certificate, now time.Time) string {
	leaf := c.Pair.Leaf
	text := expiryWarning("listen.certificates "+c.Cert, leaf, now)
	if text == "" || slices.ContainsFunc(all, func(o Certificate) bool { return supersedes(o.Pair.Leaf, leaf, now) }) {
		return ""
	}
	return text
}

// Covered reports whether others are for all the names and addresses that a certificate is for.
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

// supersedes reports whether a certificate is valid, and not about to end, and is for all that another one is for.
func supersedes(c, other *x509.Certificate, now time.Time) bool {
	if c == other || now.Before(c.NotBefore) || c.NotAfter.Sub(now) < expiryWarningPeriod {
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

// readCertificateFile reads one of the two files of a certificate; nil if it cannot be read.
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

// warnExpiry notes a certificate that is not valid now, or not for long.
func (p *parser) warnExpiry(line int, subject string, c *x509.Certificate) {
	if text := expiryWarning(subject, c, p.env.Now); text != "" {
		p.Warnf(line, "%s", text)
	}
}

// expiryWarning says that a certificate is not valid now, or not for long; "" if all is well.
func expiryWarning(subject string, c *x509.Certificate, now time.Time) string {
	const day = "2006-01-02 15:04"
	remedy := expiryRemedy(c, now)
	switch left := c.NotAfter.Sub(now); {
	case now.Before(c.NotBefore):
		return fmt.Sprintf("%s is not valid before %s UTC: %s", subject, c.NotBefore.UTC().Format(day), remedy)
	case left <= 0:
		return fmt.Sprintf("%s expired at %s UTC: %s", subject, c.NotAfter.UTC().Format(day), remedy)
	case left < expiryWarningPeriod:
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
