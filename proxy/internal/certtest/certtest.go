// Package certtest makes certificates for tests.
package certtest

import (
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// New returns a self-signed certificate for origin.test and 127.0.0.1, and a pool that trusts it.
func New(t *testing.T) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	cert, roots := SelfSigned(t, "origin.test", net.IPv4(127, 0, 0, 1)), x509.NewCertPool()
	roots.AddCert(cert.Leaf)
	return cert, roots
}

// SelfSigned returns a certificate for the given name and addresses.
func SelfSigned(t *testing.T, name string, ips ...net.IP) tls.Certificate {
	t.Helper()
	return lab.IssueCertificate(&x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		DNSNames: []string{name}, IPAddresses: ips,
	}, nil, nil).TLS()
}
