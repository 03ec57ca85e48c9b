package wire

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"slices"
	"sync"
)

// TLS between agents is TLS 1.3 with pinned public keys. Each cluster key yields one Ed25519 key. A
// server presents the one of its sending key, and a client accepts those of all its keys, so a
// handshake succeeds exactly if the client can decrypt the server's beats. Names and dates in the
// certificate are ignored. Sessions are never resumed, so no ticket outlives a key.
//
// Clients present no certificate, because each hop and channel message is authenticated on its own.
// A rejected hop can be sent to another member. TLS 1.3 would report a rejected certificate only
// after the request was written.

// ServerTLS returns a new configuration for accepting TLS from the cluster's agents, or nil if
// there is no key to send with.
func (k *Keyring) ServerTLS() *tls.Config {
	if k.Newest() == 0 {
		return nil
	}
	certificate := sync.OnceValues(func() (*tls.Certificate, error) {
		key := ed25519.NewKeyFromSeed(k.primary.tlsSeed)
		template := &x509.Certificate{SerialNumber: big.NewInt(1)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
	})
	cfg := newTLSConfig()
	cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate() }
	return cfg
}

var errForeignCertificate = errors.New("the server has none of this host's gossip.keys")

// ClientTLS returns a new configuration that accepts only servers with one of the keyring's keys.
// For a nil keyring, it accepts no server.
func (k *Keyring) ClientTLS() *tls.Config {
	var trusted []ed25519.PublicKey
	for _, held := range k.Held() {
		key := ed25519.NewKeyFromSeed(k.findKey(held.ID).tlsSeed)
		trusted = append(trusted, key.Public().(ed25519.PublicKey))
	}
	cfg := newTLSConfig()
	cfg.InsecureSkipVerify = true // crypto/tls still verifies that the server has the private key
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		certs := state.PeerCertificates
		if slices.ContainsFunc(trusted, func(key ed25519.PublicKey) bool { return key.Equal(certs[0].PublicKey) }) {
			return nil
		}
		return &tls.CertificateVerificationError{UnverifiedCertificates: certs, Err: errForeignCertificate}
	}
	return cfg
}

func newTLSConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true}
}
