package componenttest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/gossip/gossiptest/lab"
)

// CA is a certificate authority for tests.
type CA struct{ root *lab.KeyPair }

// NewCA returns a CA with a new self-signed root.
func NewCA(t testing.TB) *CA {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	return &CA{lab.IssueCertificate(template, nil, nil)}
}

func newKey(t testing.TB, kind string) crypto.Signer {
	t.Helper()
	var key crypto.Signer
	var err error
	key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if kind == "rsa" {
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	}
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// Pool returns a pool that contains the CA's root.
func (a *CA) Pool() *x509.CertPool {
	p := x509.NewCertPool()
	p.AddCert(a.root.Leaf)
	return p
}

// Sign returns a PEM certificate and key for the given host names or IP addresses.
func (a *CA) Sign(t testing.TB, kind string, serial int64, names ...string) (cert, key []byte) {
	t.Helper()
	return a.SignFor(t, kind, serial, -time.Hour, 180*24*time.Hour, names...)
}

// SignFor is like Sign, with a validity period relative to now.
func (a *CA) SignFor(t testing.TB, kind string, serial int64, from, to time.Duration, names ...string) (cert, key []byte) {
	t.Helper()
	now := time.Now()
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotBefore: now.Add(from), NotAfter: now.Add(to)}
	for _, n := range names {
		if ip := net.ParseIP(n); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, n)
		}
	}
	pair := lab.IssueCertificate(template, newKey(t, kind), a.root)
	return pair.CertPEM, pair.KeyPEM
}

// Write writes name.pem, name.key and ca.pem to dir.
func (a *CA) Write(t testing.TB, dir, name string, serial int64, names ...string) {
	t.Helper()
	cert, key := a.Sign(t, "ecdsa", serial, names...)
	for file, text := range map[string][]byte{name + ".pem": cert, name + ".key": key, "ca.pem": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.root.Leaf.Raw})} {
		if err := os.WriteFile(filepath.Join(dir, file), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// Pair is like Sign but returns a [config.Certificate].
func (a *CA) Pair(t testing.TB, kind string, serial int64, names ...string) config.Certificate {
	t.Helper()
	return a.PairFor(t, kind, serial, -time.Hour, 180*24*time.Hour, names...)
}

// PairFor is like SignFor but returns a [config.Certificate].
func (a *CA) PairFor(t testing.TB, kind string, serial int64, from, to time.Duration, names ...string) config.Certificate {
	t.Helper()
	pair, err := tls.X509KeyPair(a.SignFor(t, kind, serial, from, to, names...))
	if err != nil {
		t.Fatal(err)
	}
	return config.Certificate{Pair: pair}
}
