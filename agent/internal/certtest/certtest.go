// Package certtest creates certificates for tests.
package certtest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
)

// Pair is a certificate and its private key.
type Pair struct {
	Leaf            *x509.Certificate
	Key             crypto.Signer
	CertPEM, KeyPEM []byte
}

// Issue creates a certificate from template, and panics if that is invalid. A nil key means a new
// ECDSA key, and a nil issuer means that the certificate is self-signed.
func Issue(template *x509.Certificate, key crypto.Signer, issuer *Pair) *Pair {
	if key == nil {
		key = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	}
	if issuer == nil {
		issuer = &Pair{Leaf: template, Key: key}
	}
	der := must(x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.Key))
	keyDER := must(x509.MarshalPKCS8PrivateKey(key))
	return &Pair{
		Leaf: must(x509.ParseCertificate(der)), Key: key,
		CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		KeyPEM:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
