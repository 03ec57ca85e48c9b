// Package clienttls builds the TLS configurations with which an agent connects to servers, so that
// requests, health checks and mirroring present the same certificate. A configured certificate is
// always presented, whichever CAs the server lists.
package clienttls

import (
	"bytes"
	"crypto/tls"
	"slices"

	"backhand/agent/config"
	"backhand/gossip/node"
)

// New returns the configuration for servers with the given identity, or nil for the default. If id
// has no server name, pass the result to [node.ClientTLS] with the host of each server.
func New(id config.Identity) *tls.Config {
	if id == (config.Identity{}) {
		return nil
	}
	cfg := WithCertificate(&tls.Config{RootCAs: id.Roots, ServerName: id.ServerName, MinVersion: tls.VersionTLS12}, id)
	if id.ServerName == "" {
		return cfg
	}
	return node.ClientTLS(cfg, id.ServerName)
}

// WithCertificate makes cfg present the client certificate of id, if any, and returns cfg.
func WithCertificate(cfg *tls.Config, id config.Identity) *tls.Config {
	if id.ClientCert != nil {
		// Certificates alone would be withheld from a server that lists other CAs, such as only the
		// root of the chain. It is set for SameCertificate.
		cfg.Certificates = []tls.Certificate{id.ClientCert.Pair}
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &id.ClientCert.Pair, nil
		}
	}
	return cfg
}

// SameCertificate reports whether a and b present the same certificate chain, or none.
func SameCertificate(a, b *tls.Config) bool {
	return slices.EqualFunc(a.Certificates, b.Certificates, func(x, y tls.Certificate) bool {
		return slices.EqualFunc(x.Certificate, y.Certificate, bytes.Equal)
	})
}

// CertificateKey returns a value that changes with the client certificate of id.
func CertificateKey(id config.Identity) string {
	if id.ClientCert == nil {
		return ""
	}
	return string(bytes.Join(id.ClientCert.Pair.Certificate, nil))
}
