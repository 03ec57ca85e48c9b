package diagnose

import (
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/gossip/finding"
)

// ClientCertificates returns the client certificates of all origins and farms, each file once.
func ClientCertificates(cfg *config.Config) (all []config.Certificate) {
	add := func(c *config.Certificate) {
		if c != nil && !slices.ContainsFunc(all, func(o config.Certificate) bool { return o.Cert == c.Cert }) {
			all = append(all, *c)
		}
	}
	for i := range cfg.Serve {
		add(cfg.Serve[i].Conns.Identity.ClientCert)
	}
	for i := range cfg.Farm {
		add(cfg.Farm[i].Conns.Identity.ClientCert)
	}
	return all
}

// ExpiringClientCertificates reports the client certificates that are not valid or expire soon.
func ExpiringClientCertificates(cfg *config.Config, now time.Time) (found []finding.Finding) {
	for _, c := range ClientCertificates(cfg) {
		if text := c.Expiry(nil, now); text != "" {
			text = "client_cert" + strings.TrimPrefix(text, "listen.certificates")
			found = append(found, finding.Finding{Kind: finding.Certificate.Name, Text: text, Remedy: c.ExpiryRemedy(now)})
		}
	}
	return found
}
