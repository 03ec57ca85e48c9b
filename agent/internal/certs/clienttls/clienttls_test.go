package clienttls

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// handshake connects to a server that has the key of chain[0].
func handshake(t *testing.T, cfg *tls.Config, chain ...*lab.KeyPair) error {
	cert := tls.Certificate{PrivateKey: chain[0].Key}
	for _, c := range chain {
		cert.Certificate = append(cert.Certificate, c.Leaf.Raw)
	}
	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		if conn, err := ln.Accept(); err == nil {
			_ = conn.(*tls.Conn).Handshake()
			_ = conn.Close()
		}
	}()
	conn, err := tls.Dial("tcp", ln.Addr().String(), cfg)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

func TestOnlyPinnedCertificateNeedsNoName(t *testing.T) {
	roots := x509.NewCertPool()
	trust := func(p *lab.KeyPair) *lab.KeyPair { roots.AddCert(p.Leaf); return p }
	issue := func(name string, c x509.Certificate, issuer *lab.KeyPair) *lab.KeyPair {
		c.Subject = (pkix.Name{CommonName: name})
		if c.NotAfter.IsZero() {
			c.NotAfter = time.Now().Add(time.Hour)
		}
		return lab.IssueCertificate(&c, nil, issuer)
	}
	asCA := x509.Certificate{IsCA: true, BasicConstraintsValid: true} // as from "openssl req -x509"
	pinned, ca := trust(issue("app.test", asCA, nil)), trust(issue("ca", asCA, nil))
	named := func(name string, ip byte) x509.Certificate {
		return x509.Certificate{DNSNames: []string{name}, IPAddresses: []net.IP{{127, 0, 0, ip}}}
	}
	for name, c := range map[string]struct {
		leaf *lab.KeyPair
		ok   bool
	}{
		"pinned":               {pinned, true},
		"pinned, not a CA":     {trust(issue("x", x509.Certificate{}, nil)), true},
		"issued for the host":  {issue("x", named("app.test", 1), ca), true},
		"issued for another":   {issue("x", named("other.test", 2), ca), false},
		"issued without names": {issue("app.test", x509.Certificate{}, ca), false},
		"issued by the pinned": {issue("app.test", x509.Certificate{}, pinned), false},
		"same subject":         {issue("app.test", asCA, nil), false},
		"same key":             {lab.IssueCertificate(pinned.Leaf, pinned.Key, nil), false},
		"not self-signed":      {trust(issue("x", x509.Certificate{}, ca)), false},
		"with other names":     {trust(issue("x", named("other.test", 2), nil)), false},
		"with an email":        {trust(issue("x", x509.Certificate{EmailAddresses: []string{"a@app.test"}}, nil)), false},
		"expired":              {trust(issue("x", x509.Certificate{NotAfter: time.Now().Add(-time.Hour)}, nil)), false},
		"only for clients":     {trust(issue("x", x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, nil)), false},
	} {
		for by, cfg := range map[string]*tls.Config{
			"server_name":  New(config.Identity{Roots: roots, ServerName: "app.test"}),
			"not the host": node.ClientTLS(&tls.Config{RootCAs: roots, ServerName: "app.test"}, "other.test"),
			"host name":    node.ClientTLS(New(config.Identity{Roots: roots}), "app.test"),
			"address":      node.ClientTLS(New(config.Identity{Roots: roots}), "127.0.0.1"),
			"second name":  node.ClientTLS(New(config.Identity{Roots: roots}), "site.test", "127.0.0.1"),
		} {
			err := handshake(t, cfg, c.leaf, pinned) // any server can append the pinned certificate
			if _, refused := errors.AsType[*tls.CertificateVerificationError](err); (c.ok && err != nil) || (!c.ok && !refused) {
				t.Errorf("%s, by %s: got %v, want success: %v", name, by, err, c.ok)
			}
		}
	}
	if handshake(t, New(config.Identity{Roots: roots, ServerName: "app.test"}), &lab.KeyPair{Leaf: pinned.Leaf, Key: ca.Key}) == nil {
		t.Error("a server without the private key is accepted")
	}
}
