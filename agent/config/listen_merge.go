package config

import (
	"cmp"
	"crypto/tls"
	"net/netip"
	"slices"
	"strings"

	"backhand/proxy/route"
)

// addListener adds l, or merges it into an earlier entry that differs only in its certificates, so
// that each site's file can name the listener. It returns the address under which l is served.
func (p *parser) addListener(l listener) (address string) {
	i := slices.IndexFunc(p.listeners, l.overlaps)
	if i < 0 {
		p.checkHTTP3(&l)
		p.listeners = append(p.listeners, l)
		return l.conf.Address
	}
	first := &p.listeners[i]
	if l.conf.Key() != first.conf.Key() {
		p.ReportDuplicate(l.section.LineOf("address"), first.section.LineOf("address"),
			"listen.address %q conflicts with %q: use the same address, or remove one", l.text, first.text)
		return l.conf.Address
	}
	for _, key := range l.differingSettings(*first) {
		if slices.Contains(first.conflicts, key) { // the first entry may be the wrong one of hundreds
			continue
		}
		first.conflicts = append(first.conflicts, key)
		line, remedy := l.section.LineOf(key), "give it the same value in all entries"
		if key == "certificates" {
			remedy = "set it in all entries or in none"
		}
		p.Errorf(line, "listen.address %q conflicts with %q in %s, because listen.%s differs: %s",
			l.text, first.text, p.Where(first.section.LineOf(key), line), key, remedy)
	}
	p.mergeCertificates(first, l)
	return first.conf.Address
}

// overlaps reports whether l and o would receive the same connections.
func (l listener) overlaps(o listener) bool {
	return l.conf.Address == o.conf.Address || (l.port == o.port && (o.acceptsAddr(l.host) || l.acceptsAddr(o.host)))
}

// differingSettings returns the sorted keys that keep l and o from being merged. It compares their
// effect, not their spelling.
func (l listener) differingSettings(o listener) (keys []string) {
	a, b := l.conf, o.conf
	sorted := func(networks []netip.Prefix) []netip.Prefix {
		return slices.SortedFunc(slices.Values(networks), netip.Prefix.Compare)
	}
	for key, same := range map[string]bool{
		"behind_tls":              a.BehindTLS == b.BehindTLS,
		"certificates":            l.usesTLS() == o.usesTLS(),
		"client_ca":               a.ClientCA == b.ClientCA,
		"clients":                 a.NoClients == b.NoClients,
		"connections":             a.Connections == b.Connections,
		"connections_per_address": a.ConnectionsPerAddress == b.ConnectionsPerAddress,
		"http3":                   a.HTTP3 == b.HTTP3,
		"min_tls":                 cmp.Or(a.MinTLS, tls.VersionTLS12) == cmp.Or(b.MinTLS, tls.VersionTLS12),
		"mode":                    a.Mode == b.Mode,
		"peers":                   a.Peers == b.Peers,
		"proxy_protocol":          slices.Equal(sorted(a.ProxyProtocol), sorted(b.ProxyProtocol)),
		"redirect":                a.ToHTTPS == b.ToHTTPS,
		"response_headers":        slices.Equal(normalizeEdits(a.ResponseFields), normalizeEdits(b.ResponseFields)),
		"status_allow":            slices.Equal(sorted(a.StatusAllow), sorted(b.StatusAllow)),
		"strict_sni":              a.StrictSNI == b.StrictSNI,
	} {
		if !same {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// normalizeEdits returns a copy of edits with lowercase header names, sorted by them.
func normalizeEdits(edits []route.Field) []route.Field {
	edits = slices.Clone(edits)
	for i := range edits {
		edits[i].Name = strings.ToLower(edits[i].Name)
	}
	slices.SortStableFunc(edits, func(a, b route.Field) int { return strings.Compare(a.Name, b.Name) })
	return edits
}

// mergeCertificates appends the certificates of l to those of into. Copies of a certificate in
// different files are all kept, because they may be renewed separately.
func (p *parser) mergeCertificates(into *listener, l listener) {
	before := len(into.conf.Certificates)
	for i, c := range l.conf.Certificates {
		if !slices.ContainsFunc(into.conf.Certificates, func(o Certificate) bool { return o.Cert == c.Cert }) {
			into.conf.Certificates = append(into.conf.Certificates, c)
			into.certLines = append(into.certLines, l.certLines[i])
		}
	}
	if before <= maxCertificates && len(into.conf.Certificates) > maxCertificates {
		p.Errorf(into.certLines[maxCertificates], "the [[listen]] entries for %q have too many "+
			"certificates: the maximum for all together is %d", l.text, maxCertificates)
	}
	into.onlyAuto = into.onlyAuto && l.onlyAuto
	if l.conf.Auto && !into.conf.Auto {
		into.conf.Auto, into.section = true, l.section // errors about ACME belong to this entry
	}
}
