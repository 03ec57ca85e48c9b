package config

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"path"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/proxy"
)

// Identity configures how a server's TLS certificate is verified, and the agent's own.
type Identity struct {
	CA    string         // path of a PEM file with the trusted CAs. Default: the system roots
	Roots *x509.CertPool // contents of CA at load time; nil means the system roots
	// ServerName is the host name or IP address that is sent as SNI and must be in the certificate.
	// Default: the host of the server's URL.
	ServerName string
	// ClientCert is presented to members and origins that ask for a certificate. Default: none.
	ClientCert *Certificate
}

// ConnSettings configures the connections to a farm's members. The defaults come from [proxy.ConnSettings].
type ConnSettings struct {
	Identity  Identity
	SendProxy int // PROXY protocol version to send, 1 or 2. Default: 0, none
	// Connections limits the concurrent connections to one member. Default 0: no limit.
	Connections int
	Queue       time.Duration // how long a request may wait for a connection
	// Idle is how long an idle connection is kept open. A negative value, which idle = "0s" sets,
	// turns keep-alive off.
	Idle time.Duration
}

const maxMemberConnections = 1000000

// readConnectionSettings reads the keys shared by [[serve]] and [[farm]]. urls are the servers.
func (p *parser) readConnectionSettings(s *section, urls ...*url.URL) ConnSettings {
	r := ConnSettings{
		Identity:    p.readTLSIdentity(s),
		Connections: s.Integer("connections", 0, 1, maxMemberConnections),
		Queue:       s.Duration("queue", proxy.DefaultQueue, time.Millisecond, 10*time.Minute),
		Idle:        readIdleTimeout(s),
	}
	r.Identity.ClientCert = p.readClientCertificate(s)
	r.SendProxy = map[string]int{"v1": 1, "v2": 2}[s.Enum("send_proxy", "", "v1", "v2")]
	for _, u := range urls {
		if u == nil || u.Scheme == "https" {
			return r
		}
	}
	for _, key := range []string{"ca", "server_name", "client_cert"} {
		if s.Has(key) {
			p.Warnf(s.LineOf(key),
				"%s has no effect, because no server here uses https: remove it, or use https://",
				s.FullKey(key))
		}
	}
	return r
}

// readIdleTimeout reads idle. It returns a negative value for "0s", because zero means the default
// in a [proxy.ConnSettings].
func readIdleTimeout(s *section) time.Duration {
	idle := s.Duration("idle", proxy.DefaultIdle, 0, time.Hour)
	switch {
	case idle == 0:
		return -1
	case idle < 100*time.Millisecond:
		s.Errorf(s.LineOf("idle"), `%s is %s: use at least 100ms, or "0s" to turn keep-alive off`,
			s.FullKey("idle"), idle)
	}
	return idle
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

// readClientCertificate reads client_cert and client_key. It returns nil if they are unset or
// unusable.
func (p *parser) readClientCertificate(s *section) *Certificate {
	const certExample, keyExample = `"/etc/backhand/client.pem"`, `"/etc/backhand/client.key"`
	read := func(name, example string) (file string, text []byte, ok bool) {
		file, ok = s.String(name, example)
		if !ok {
			return "", nil, false
		}
		if !path.IsAbs(file) { // the value is not shown, because it may be the key itself
			p.Errorf(s.LineOf(name), "%s is not an absolute path: use a file such as %s",
				s.FullKey(name), example)
			return "", nil, false
		}
		text, err := p.env.ReadFile(file)
		if err != nil {
			p.reportUnreadable(s, name, file, err)
		}
		return file, text, err == nil
	}
	certFile, cert, certOK := read("client_cert", certExample)
	keyFile, key, keyOK := read("client_key", keyExample)
	line, setting := s.LineOf("client_cert"), s.FullKey("client_cert")
	switch {
	case s.Has("client_key") && !s.Has("client_cert"):
		p.Errorf(s.LineOf("client_key"), "%s needs its certificate: set client_cert = %s",
			s.FullKey("client_key"), certExample)
		return nil
	case !certOK, s.Has("client_key") && !keyOK:
		return nil
	case !keyOK && !bytes.Contains(human.Decode(cert), []byte("PRIVATE KEY")):
		p.reportUnusable(s, "client_cert", certFile, "%s %q has no private key: set client_key = %s",
			setting, certFile, keyExample)
		return nil
	case !keyOK:
		keyFile, key = certFile, cert
	}
	pair, err := parseKeyPair(cert, key, keyFile)
	if err != nil {
		p.reportUnusable(s, "client_cert", certFile, "%s %q: %v", setting, certFile, err)
		return nil
	}
	p.warnCorruptPEM(line, setting, certFile, cert)
	p.warnExpiry(line, setting+" "+certFile, pair.Leaf)
	return &Certificate{Cert: certFile, Key: keyFile, Pair: pair}
}

// readCAFile returns the certificates in a CA file, or nil if the path or contents are invalid.
func (p *parser) readCAFile(s *section, name, file string) *x509.CertPool {
	line, key := s.LineOf(name), s.FullKey(name)
	if !path.IsAbs(file) {
		p.Errorf(line, "%s is %q: use an absolute path", key, file)
		return nil
	}
	text, err := p.env.ReadFile(file)
	if err != nil {
		p.reportUnreadable(s, name, file, err)
		return x509.NewCertPool() // trust no CA; nil would mean the system roots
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
		if len(certs) == 1 { // bundles often contain harmless expired certificates
			p.warnExpiry(line, key+" "+file, c)
		}
	}
	return pool
}

// readCheckHost reads the Host header for the health checks of a [[serve]] or [[farm]].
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

// readCheckPort reads the port for the health checks of servers, whose invalid URLs are nil.
func readCheckPort(s *section, servers ...*url.URL) int {
	port := s.Integer("check_port", 0, 1, 65535)
	for _, u := range servers {
		if port == 0 || u == nil {
			continue
		}
		if _, isSocket := node.SocketPath(node.HostPort(u)); isSocket {
			s.Errorf(s.LineOf("check_port"), "%s does not apply to a Unix socket: remove it, or use "+
				"the server's TCP address", s.FullKey("check_port"))
			break
		}
	}
	return port
}
