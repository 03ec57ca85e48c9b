package config

import (
	"slices"
	"strings"

	"backhand/proxy/route"
)

// nameSet holds the host names and wildcards of certificates.
type nameSet map[string]bool

func (s nameSet) covers(host string) bool { return s[host] || s[wildcardFor(host)] }

// certifiedNames returns the names in the certificate files of all listeners.
func (c *Config) certifiedNames() nameSet {
	names := nameSet{}
	for _, l := range c.Listen {
		for _, x := range l.Certificates {
			leaf := x.Pair.Leaf
			if leaf == nil {
				continue
			}
			for _, name := range leaf.DNSNames {
				names[normalizeDNSName(name)] = true
			}
			if len(leaf.DNSNames) == 0 { // some clients still accept the common name
				names[normalizeDNSName(leaf.Subject.CommonName)] = true
			}
		}
	}
	return names
}

// mayRedirectsWait reports whether a name can be served over HTTP until it has a certificate. It cannot
// if a proxy has the certificates, or if that would get around an access rule.
func (p *parser) mayRedirectsWait() bool {
	for i, r := range p.cfg.Route {
		isGuard := slices.ContainsFunc(accessKeys, p.routeTables[i].Has) || r.Answer >= 400
		if isGuard && (len(r.Listen) > 0 || strings.Contains(r.When, "scheme")) {
			return false
		}
	}
	isBehindTLS := func(l listener) bool { return l.conf.BehindTLS }
	return slices.ContainsFunc(p.listeners, listener.usesTLS) && !slices.ContainsFunc(p.listeners, isBehindTLS)
}

// LacksCertificateFile returns a function that reports whether visitors of a name could reach it over
// HTTPS only with an automatic certificate. A name that no route lists may use any file. The result is
// nil if redirects to HTTPS must not wait for a certificate.
func (c *Config) LacksCertificateFile() func(name string) bool {
	if !c.redirectsWait {
		return nil
	}
	certified, listed := c.certifiedNames(), nameSet{}
	for _, r := range c.Route {
		for _, host := range r.Host {
			listed[normalizeDNSName(host)] = true
		}
	}
	return func(name string) bool {
		isSite := listed.covers(name) && isOrderableHost(name)
		return len(certified) == 0 || (isSite && !certified.covers(name))
	}
}

// warnUncoveredSites warns about a route that is meant for HTTPS, but has no certificate for any of
// its hosts. A warning fails 'backhand check --strict', so there is none in case of doubt.
func (p *parser) warnUncoveredSites(listenTables []*section) {
	if !p.clientsSeeCertificateFiles() {
		return
	}
	names := p.cfg.certifiedNames()
	mayBeCovered := func(host string) bool { return !isOrderableHost(host) || names.covers(host) }
	isUncovered := func(r Route) bool { return len(r.Host) > 0 && !slices.ContainsFunc(r.Host, mayBeCovered) }

	// An included file whose certificate fits none of its routes has the wrong one.
	hasWrongCertificate, namedPorts := map[string]bool{}, map[uint16]bool{}
	for _, s := range listenTables {
		if file := p.FileOf(s.Line()); s.Has("certificates") && file != p.file {
			hasWrongCertificate[file] = true
		}
	}
	for i, r := range p.cfg.Route {
		if !isUncovered(r) {
			delete(hasWrongCertificate, p.FileOf(p.routeTables[i].Line()))
		}
		for _, port := range r.Listen {
			namedPorts[port] = true
		}
	}
	warned := map[string]bool{}
	p.cfg.uncoveredHosts = map[string][]string{}
	for i, r := range p.cfg.Route {
		serves := r.Farm != "" || r.Redirect != "" || (r.Answer > 0 && r.Answer < 400)
		if !serves || !isUncovered(r) || warned[r.Host[0]] {
			continue
		}
		line := p.routeTables[i].LineOf("host")
		overTLS, overHTTP := p.routeSchemes(r, namedPorts)
		if r.Redirect == route.RedirectHTTPS || (overTLS && (!overHTTP || hasWrongCertificate[p.FileOf(line)])) {
			const text = "no certificate covers route.host %q, so its HTTPS clients get a " +
				"certificate error: add one for that name to listen.certificates, or, if a proxy " +
				"terminates TLS for it, add that to proxy.trusted_proxies"
			warned[r.Host[0]] = true
			p.Warnf(line, text, r.Host[0])
			p.cfg.uncoveredHosts[p.At(line, text, []any{r.Host[0]}).String()] = r.Host
		}
	}
}

// clientsSeeCertificateFiles reports whether clients can get only the certificate files that were
// loaded, and none from ACME, a proxy or another agent.
func (p *parser) clientsSeeCertificateFiles() (found bool) {
	if p.announceOnly || len(p.cfg.Absent) > 0 || len(p.cfg.Proxy.Trusted) > 0 ||
		(p.cfg.Node.TLS && len(p.cfg.Serve) > 0) {
		return false
	}
	for _, l := range p.cfg.Listen {
		if l.Auto || l.BehindTLS || len(l.ProxyProtocol) > 0 {
			return false
		}
		found = found || (l.TLS() && !l.NoClients)
	}
	return found
}

// routeSchemes reports whether clients may reach r with and without TLS. A listener does not
// redirect the requests of a route that names its port; namedPorts has all such ports.
func (p *parser) routeSchemes(r Route, namedPorts map[uint16]bool) (overTLS, overHTTP bool) {
	for _, l := range p.listeners {
		switch {
		case l.conf.NoClients || (len(r.Listen) > 0 && !slices.Contains(r.Listen, l.port)):
		case l.conf.TLS():
			overTLS = true
		case !l.conf.ToHTTPS || namedPorts[l.port]:
			overHTTP = true
		}
	}
	return overTLS, overHTTP
}
