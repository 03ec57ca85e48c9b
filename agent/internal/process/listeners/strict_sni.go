package listeners

import (
	"crypto/tls"
	"net/netip"
	"strings"
)

// refuseUnknownName implements listen.strict_sni as tls.Config.GetConfigForClient, because
// GetCertificate is not called when a TLS 1.3 session is resumed.
func (c *certSelector) refuseUnknownName(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if !c.strictSNI.Load() || c.set.Load().covers(hello) {
		return nil, nil
	}
	// Without certificates, crypto/tls sends the alert unrecognized_name. An error would become
	// internal_error.
	return &tls.Config{SessionTicketsDisabled: true}, nil
}

// covers reports whether a certificate is for the name that the client sent. A client that connects
// by IP address, as agents do without node.server_name, needs a certificate for that address.
func (set *certificateSet) covers(hello *tls.ClientHelloInfo) bool {
	name := strings.TrimSuffix(strings.ToLower(hello.ServerName), ".")
	if _, err := netip.ParseAddr(name); err == nil || name == "" {
		return len(set.byAddr[requestedAddr(hello)]) > 0
	}
	_, domain, _ := strings.Cut(name, ".")
	return len(set.byName[name])+len(set.byName["*."+domain]) > 0 ||
		(set.auto != nil && set.auto(name) != nil)
}
