package acme

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"time"
)

// HandshakeCertificate is like [Manager.Certificate], but returns a temporary certificate for a
// name that awaits its first http-01 challenge. A proxy that redirects HTTP to HTTPS delivers that
// challenge over TLS. The temporary certificate is valid for no name, and counts nowhere else.
func (m *Manager) HandshakeCertificate(name string) *tls.Certificate {
	if pair := m.Certificate(name); pair != nil {
		return pair
	}
	if s := m.settings.Load(); slices.Contains(s.Names, name) && !s.usesDNS[name] {
		return m.temporary()
	}
	return nil
}

// newTemporaryCertificate returns a self-signed certificate, or nil if none can be made.
func newTemporaryCertificate() *tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "backhand temporary certificate"},
		NotBefore: time.Now().AddDate(0, 0, -1), NotAfter: time.Now().AddDate(1, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}
