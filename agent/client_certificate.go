package agent

import (
	"bytes"
	"crypto/tls"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/status"
)

// withClientCertificate makes cfg present the client certificate of id, if any, and returns cfg.
func withClientCertificate(cfg *tls.Config, id config.Identity) *tls.Config {
	if id.ClientCert != nil {
		// Certificates alone would be withheld from a server that lists other CAs, such as only the
		// root of the chain. It is set for sameClientCertificate.
		cfg.Certificates = []tls.Certificate{id.ClientCert.Pair}
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &id.ClientCert.Pair, nil
		}
	}
	return cfg
}

// sameClientCertificate reports whether a and b present the same certificate chain, or none.
func sameClientCertificate(a, b *tls.Config) bool {
	return slices.EqualFunc(a.Certificates, b.Certificates, func(x, y tls.Certificate) bool {
		return slices.EqualFunc(x.Certificate, y.Certificate, bytes.Equal)
	})
}

// clientCertificateKey returns a value that changes with the client certificate of id.
func clientCertificateKey(id config.Identity) string {
	if id.ClientCert == nil {
		return ""
	}
	return string(bytes.Join(id.ClientCert.Pair.Certificate, nil))
}

// clientCertificates returns the client certificates of all origins and farms, each file once.
func clientCertificates(cfg *config.Config) (all []config.Certificate) {
	add := func(c *config.Certificate) {
		if c != nil && !slices.ContainsFunc(all, func(o config.Certificate) bool { return o.Cert == c.Cert }) {
			all = append(all, *c)
		}
	}
	for i := range cfg.Serve {
		add(cfg.Serve[i].Reach.Identity.ClientCert)
	}
	for i := range cfg.Farm {
		add(cfg.Farm[i].Reach.Identity.ClientCert)
	}
	return all
}

// clientCertificateFindings reports the client certificates that are not valid or expire soon.
func clientCertificateFindings(cfg *config.Config, now time.Time) (found []status.Finding) {
	for _, c := range clientCertificates(cfg) {
		if text := c.Expiry(nil, now); text != "" {
			text = "client_cert" + strings.TrimPrefix(text, "listen.certificates")
			found = append(found, status.Finding{Kind: findingCertificate, Text: text, Remedy: c.ExpiryRemedy(now)})
		}
	}
	return found
}
