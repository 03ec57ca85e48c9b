package config

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path"
	"slices"
	"strings"
)

// Port returns that of the address; 0 of a Unix socket.
func (l Listen) Port() uint16 {
	_, port, _ := addrPort(l.Address)
	return port
}

func (l listener) speaksTLS() bool { return l.section.Has("certificates") }

// mayServeHTTPS reports whether requests can count as https without a trusted proxy's header.
func (l listener) mayServeHTTPS() bool {
	return l.speaksTLS() || l.conf.BehindTLS || len(l.conf.ProxyProtocol) > 0
}

// readFront reads what a listener asks of clients, and does to their requests.
func (p *parser) readFront(s *section, l *Listen) {
	l.ToHTTPS = s.Word("redirect", "", "https") != ""
	l.ResponseFields = p.readFields(s, "response_headers")
	l.NoClients = !s.FlagOr("clients", true)
	l.BehindTLS = s.Flag("behind_tls")
	if l.BehindTLS && l.ToHTTPS {
		p.Odd(s.LineOf("redirect"), "listen.redirect has no effect with behind_tls, because "+
			"requests count as https: move it to the listener for plain HTTP")
	}
	l.MinTLS = p.readMinTLS(s)
	if file, ok := s.Text("client_ca", `"/etc/backhand/clients.pem"`); ok {
		l.ClientCA, l.ClientCAs = file, p.readClientCAs(s, file)
	}
	if l.ToHTTPS && s.Has("certificates") {
		p.Wrong(s.LineOf("redirect"),
			"listen.redirect is set on a TLS listener: move it to the listener without certificates")
	}
	for _, key := range []string{"min_tls", "client_ca"} {
		if s.Has(key) && !s.Has("certificates") {
			p.Wrong(s.LineOf(key),
				"listen.%s applies only to a TLS listener: add certificates, or remove it", key)
		}
	}
}

// readClientCAs returns the authorities of a file. An agent starts without it: until it is there, only the routes are closed that demand
// a certificate.
func (p *parser) readClientCAs(s *section, file string) *x509.CertPool {
	if _, err := p.env.ReadFile(file); err != nil && path.IsAbs(file) {
		p.unreadable(s, "client_ca", file, err)
		return nil
	}
	return p.readRoots(s, "client_ca", file)
}

// readMinTLS reads 1.3, "1.3", "TLSv1.3" and "VersionTLS13".
func (p *parser) readMinTLS(s *section) uint16 {
	s.Default("min_tls", "1.2")
	v := s.Get("min_tls")
	if v == nil {
		return 0
	}
	switch strings.NewReplacer("version", "", "tls", "", "v", "", ".", "", "_", "", " ", "").Replace(strings.ToLower(fmt.Sprint(v.Raw))) {
	case "12":
		return tls.VersionTLS12
	case "13":
		return tls.VersionTLS13
	}
	p.Wrong(s.LineOf("min_tls"),
		`listen.min_tls is %s: use "1.2" or "1.3"; older versions are not supported`, v.Shown())
	return 0
}

// httpsPort returns where clients are sent to https: see [Config.HTTPSPort]. A listener that waits for its certificate counts.
func (p *parser) httpsPort() uint16 {
	var ports []uint16
	for _, l := range p.listens {
		if l.speaksTLS() {
			ports = append(ports, l.port)
		}
	}
	if slices.Contains(ports, 443) {
		return 0
	}
	return cmp.Or(ports...)
}
