package config

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"path"
	"strings"
	"time"

	"backhand/proxy"
)

// Identity says how a server that speaks TLS proves who it is.
type Identity struct {
	CA    string         // file of PEM certificates, one of which must have signed the server's. Default: the system's
	Roots *x509.CertPool // of that file, as it was when it was read; nil: the system's
	// ServerName is the name that the server's certificate must have, and is asked for (SNI): a host name or an IP
	// address. Default: the host of the server's URL.
	ServerName string
}

// Reach says how connections to the members of a farm are made and kept. The defaults are those of [proxy.Reach].
type Reach struct {
	Identity  Identity
	SendProxy int // version of the PROXY header that connections begin with: 1 or 2. Default 0: none
	// Connections limits the concurrent connections to one member. Default 0: no limit.
	Connections int
	Queue       time.Duration // for which a request waits for a connection
	Idle        time.Duration // for which an unused connection is kept
}

const maxMemberConnections = 1000000

// readConnectionSettings reads the keys that [[serve]] and [[farm]] have in common. urls are the members.
func (p *parser) readConnectionSettings(s *section, urls ...*url.URL) Reach {
	r := Reach{
		Identity:    p.readTLSIdentity(s),
		Connections: s.Integer("connections", 0, 1, maxMemberConnections),
		Queue:       s.Duration("queue", proxy.DefaultQueue, time.Millisecond, 10*time.Minute),
		Idle:        s.Duration("idle", proxy.DefaultIdle, 100*time.Millisecond, time.Hour),
	}
	r.SendProxy = map[string]int{"v1": 1, "v2": 2}[s.Enum("send_proxy", "", "v1", "v2")]
	for _, u := range urls {
		if u == nil || u.Scheme == "https" {
			return r
		}
	}
	for _, key := range []string{"ca", "server_name"} {
		if s.Has(key) {
			p.Warnf(s.LineOf(key),
				"%s has no effect, because no server here uses https: remove it, or use https://",
				s.FullKey(key))
		}
	}
	return r
}

// readTLSIdentity reads ca and server_name.
func (p *parser) readTLSIdentity(s *section) (id Identity) {
	if file, ok := s.String("ca", `"/etc/backhand/ca.pem"`); ok {
		id.CA, id.Roots = file, p.readCAFile(s, "ca", file)
	}
	name, ok := s.String("server_name", `"app.internal"`)
	if ok && !isHost(name) {
		p.Errorf(s.LineOf("server_name"),
			`%s is %q: use a host name or an IP address, such as "app.internal"`,
			s.FullKey("server_name"), name)
	}
	id.ServerName = strings.TrimSuffix(name, ".")
	return id
}

// readCAFile returns the certificates of a file, or nil if it has a mistake.
func (p *parser) readCAFile(s *section, name, file string) *x509.CertPool {
	line, key := s.LineOf(name), s.FullKey(name)
	if !path.IsAbs(file) {
		p.Errorf(line, "%s is %q: use an absolute path", key, file)
		return nil
	}
	text, err := p.env.ReadFile(file)
	if err != nil {
		p.reportUnreadable(s, name, file, err)
		return x509.NewCertPool() // which trusts nobody; nil would be the roots of the system
	}
	certs, err := parseCertificates(text)
	if err != nil {
		p.Errorf(line, "%s %q: %v: use the certificate file of the CA that signed the certificates",
			key, file, err)
		return nil
	}
	p.warnCorruptPEM(line, key, file, text)
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
		if len(certs) == 1 { // a bundle has old ones, and nobody minds
			p.warnExpiry(line, key+" "+file, c)
		}
	}
	return pool
}

// readCheckHost reads for which site the servers of a [[serve]] or [[farm]] are asked whether they are well.
func readCheckHost(s *section) string {
	const key, example = "check_host", `"www.example.com"`
	text, ok := s.String(key, example)
	host, port, err := net.SplitHostPort(text)
	if err != nil || !isPort(port) {
		host = text
	}
	switch check := s.Get("check"); {
	case !ok:
	case !isHost(host):
		s.Errorf(s.LineOf(key), "%s is %q: use a host name with an optional port, such as %s",
			s.FullKey(key), text, example)
	case check == nil || strings.EqualFold(fmt.Sprint(check.Raw), tcpHealthCheck):
		s.Warnf(s.LineOf(key), "%s sets the Host header of HTTP health checks, "+
			`and none is configured: set check = "/health"`, s.FullKey(key))
	}
	return text
}
