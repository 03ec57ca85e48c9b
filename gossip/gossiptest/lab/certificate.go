package lab

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
)

// KeyPair is a certificate and its private key.
type KeyPair struct {
	Leaf            *x509.Certificate
	Key             crypto.Signer
	CertPEM, KeyPEM []byte
}

// IssueCertificate creates a certificate from template, and panics if that is invalid. A nil key
// means a new ECDSA key, and a nil issuer means that the certificate is self-signed.
func IssueCertificate(template *x509.Certificate, key crypto.Signer, issuer *KeyPair) *KeyPair {
	if key == nil {
		key = mustSucceed(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	}
	if issuer == nil {
		issuer = &KeyPair{Leaf: template, Key: key}
	}
	der := mustSucceed(x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.Key))
	keyDER := mustSucceed(x509.MarshalPKCS8PrivateKey(key))
	return &KeyPair{
		Leaf: mustSucceed(x509.ParseCertificate(der)), Key: key,
		CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		KeyPEM:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}
}

// TLS returns the pair for use in a [tls.Config].
func (p *KeyPair) TLS() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{p.Leaf.Raw}, PrivateKey: p.Key, Leaf: p.Leaf}
}

func mustSucceed[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
