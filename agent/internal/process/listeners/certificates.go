package listeners

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"backhand/agent/config"
)

// certSelector chooses among a listener's certificates. A reload replaces them without affecting
// established connections.
type certSelector struct {
	set atomic.Pointer[certificateSet]
	// tls survives reloads, so that its session tickets stay valid.
	tls *tls.Config

	strictSNI atomic.Bool
}

// AutoCertFunc returns the ACME certificate for a name, or nil. For "" it returns any of them.
type AutoCertFunc func(name string) *tls.Certificate

// certificateSet is an immutable index of certificates. Each list is in configuration order.
type certificateSet struct {
	auto     AutoCertFunc // nil without ACME
	all      []*tls.Certificate
	byName   map[string][]*tls.Certificate // lowercase name or *.example.com
	byAddr   map[netip.Addr][]*tls.Certificate
	defaults []*tls.Certificate // those sharing a name or address with the first
}

func newCertSelector(auto AutoCertFunc, list []config.Certificate) *certSelector {
	c := &certSelector{}
	c.tls = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: c.presentCertificate}
	c.tls.GetConfigForClient = c.refuseUnknownName
	c.replace(auto, list)
	return c
}

// replace installs a new set of certificates.
func (c *certSelector) replace(auto AutoCertFunc, list []config.Certificate) {
	set := &certificateSet{auto: auto, byName: map[string][]*tls.Certificate{}, byAddr: map[netip.Addr][]*tls.Certificate{}}
	for i := range list {
		pair := &list[i].Pair
		set.all = append(set.all, pair)
		for _, name := range pair.Leaf.DNSNames {
			name = strings.ToLower(name)
			set.byName[name] = append(set.byName[name], pair)
		}
		for _, ip := range pair.Leaf.IPAddresses {
			if a, ok := netip.AddrFromSlice(ip); ok {
				set.byAddr[a.Unmap()] = append(set.byAddr[a.Unmap()], pair)
			}
		}
	}
	for _, pair := range set.all {
		if pair == set.all[0] || shareSubject(pair.Leaf, set.all[0].Leaf) {
			set.defaults = append(set.defaults, pair)
		}
	}
	c.set.Store(set)
}

// shareSubject reports whether a and b have a DNS name or IP address in common.
func shareSubject(a, b *x509.Certificate) bool {
	return slices.ContainsFunc(a.DNSNames, func(name string) bool {
		return slices.ContainsFunc(b.DNSNames, func(other string) bool { return strings.EqualFold(name, other) })
	}) || slices.ContainsFunc(a.IPAddresses, func(ip net.IP) bool { return slices.ContainsFunc(b.IPAddresses, ip.Equal) })
}

// presentCertificate selects a certificate and reports it to the proxy's connection, which watches
// for certificates that clients reject.
func (c *certSelector) presentCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	pair, err := c.getCertificate(hello)
	if conn, ok := hello.Conn.(interface{ SetCertificate(*tls.Certificate) }); ok && pair != nil && pair.Leaf != nil {
		conn.SetCertificate(pair)
	}
	return pair, err
}

// getCertificate selects by SNI: exact names before wildcards, and files before ACME. Without a
// match, as for old clients and those that connect by IP address, it tries certificates for the
// local address, then the defaults, then any that the client supports.
func (c *certSelector) getCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	set := c.set.Load()
	client := *hello
	client.ServerName = "" // keep SupportsCertificate from matching the name
	name := strings.TrimSuffix(strings.ToLower(hello.ServerName), ".")
	_, domain, _ := strings.Cut(name, ".")
	exact, pattern := set.byName[name], set.byName["*."+domain]
	if len(exact)+len(pattern) > 0 {
		pair := bestCertificate(&client, exact, pattern)
		if set.auto != nil && name != "" && time.Now().After(pair.Leaf.NotAfter) {
			if auto := set.auto(name); auto != nil { // a wildcard may cover the expired file's name
				pair = bestCertificate(&client, []*tls.Certificate{pair}, []*tls.Certificate{auto})
			}
		}
		return pair, nil
	}
	if set.auto != nil {
		if pair := set.auto(name); pair != nil && name != "" {
			return pair, nil
		}
		if len(set.all) == 0 {
			return set.auto(""), nil // nil until the first is issued, failing the handshake
		}
	}
	return bestCertificate(&client, set.byAddr[requestedAddr(hello)], set.defaults, set.all), nil
}

// requestedAddr returns the IP address that the client sent as SNI, or else the local address.
func requestedAddr(hello *tls.ClientHelloInfo) netip.Addr {
	if a, err := netip.ParseAddr(hello.ServerName); err == nil {
		return a.Unmap()
	}
	if a, ok := hello.Conn.LocalAddr().(interface{ AddrPort() netip.AddrPort }); ok { // TCP or UDP
		return a.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}

// bestCertificate returns the first currently valid certificate that the client supports. Failing
// that, it returns a supported one, since some clients ignore the dates, and then the first, so
// that the handshake reports the problem. A list is used only if earlier ones have no valid
// certificate. Among certificates with the same key type, the latest expiry wins.
func bestCertificate(client *tls.ClientHelloInfo, lists ...[]*tls.Certificate) *tls.Certificate {
	var chosen *tls.Certificate
	grade := -1
	now := time.Now()
	for _, list := range lists {
		if grade == gradeValid {
			break
		}
		before := grade
		for _, pair := range list {
			switch g := gradeCertificate(pair, client, now); {
			case g > grade, g == grade && g > before && expiresLater(pair.Leaf, chosen.Leaf):
				chosen, grade = pair, g
			}
		}
	}
	return chosen
}

func expiresLater(a, b *x509.Certificate) bool {
	return a.PublicKeyAlgorithm == b.PublicKeyAlgorithm && a.NotAfter.After(b.NotAfter)
}

// Grades of a certificate for a client, from worst to best.
const (
	gradeUnsupported = iota
	gradeExpired
	gradeValid
)

func gradeCertificate(pair *tls.Certificate, client *tls.ClientHelloInfo, now time.Time) int {
	switch {
	case client.SupportsCertificate(pair) != nil:
		return gradeUnsupported
	case now.Before(pair.Leaf.NotBefore), now.After(pair.Leaf.NotAfter):
		return gradeExpired
	}
	return gradeValid
}
