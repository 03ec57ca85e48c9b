package convert

import (
	"net/netip"
	"slices"
)

// enableHTTP3 converts a QUIC address of a site whose TCP addresses have been converted.
func (c *converter) enableHTTP3(s *site, at netip.AddrPort, d *directive) {
	if slices.ContainsFunc(s.addresses, func(b siteAddress) bool { return b.addr == at }) {
		if t := c.getOrAddListener(at, nil); t.usesTLS() {
			t.set("http3", "true", d)
			s.hasHTTP3 = true
			return
		}
	}
	d.addNote(NotConverted, "HTTP/3 needs a TLS listener on the same address and port: set listen.http3 there")
}

// usesTLS reports whether t is a TLS listener, whose certificates may be added later.
func (t *table) usesTLS() bool { return t.get("certificates")+t.get("strict_sni") != "" }

// nginxDefaultServers returns the server block that gets the unknown names on each TCP address.
func nginxDefaultServers(servers []*directive) map[netip.AddrPort]*directive {
	defaults := map[netip.AddrPort]*directive{}
	for _, server := range servers {
		for _, d := range server.findAll("listen") {
			at, _ := parseListenAddress(d.arg(0))
			isMarked := slices.Contains(d.args, "default_server") || slices.Contains(d.args, "default")
			if !slices.Contains(d.args, "quic") && (isMarked || defaults[at] == nil) {
				defaults[at] = server
			}
		}
	}
	return defaults
}

// convertRejectHandshake converts ssl_reject_handshake for one TLS address of a server.
func (n nginxConverter) convertRejectHandshake(s scope, t *table, at netip.AddrPort) {
	d := s.findEffective("ssl_reject_handshake")
	if !d.matches("*/on") {
		return
	}
	isDefault := n.defaultServers[at] == s[1]
	if isDefault {
		t.set("strict_sni", "true", d)
		d.addNote(Approximated, "the listener accepts the names in its certificates, not those in server_name")
	}
	if !isDefault || n.site.hosts != nil || n.site.hostPatterns != nil {
		d.requireFailClosed("listen.strict_sni refuses only the names that no certificate covers")
	}
}

// finishNginxListeners checks the settings that depend on all servers of a listener. For example, a
// server that rejects handshakes needs no certificate if another one has some.
func (c *converter) finishNginxListeners() {
	for _, t := range c.tables {
		if e := t.find("strict_sni"); e != nil {
			c.ensureCertificate(t, e.sources[0])
		}
		if e := t.find("http3"); e != nil && t.get("proxy_protocol") != "" {
			c.dropLine(outputLine{table: t, entry: e}, "listen.http3 cannot be combined with proxy_protocol")
		}
	}
}
