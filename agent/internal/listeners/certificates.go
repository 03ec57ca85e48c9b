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

// certSelector are those of a listener. A reload replaces them; connections that are there keep theirs.
type certSelector struct {
	set atomic.Pointer[certificateSet]
	// tls is kept over reloads: its tickets are, so that clients can resume their sessions.
	tls *tls.Config
}

// AutoCertFunc returns the automatic certificate for a name, or nil; for "" any of them.
type AutoCertFunc func(name string) *tls.Certificate

// certificateSet does not change. Each list is in the order of the file.
type certificateSet struct {
	auto     AutoCertFunc // nil: the listener has none
	all      []*tls.Certificate
	byName   map[string][]*tls.Certificate // by lower-case name, or pattern such as *.example.com
	byAddr   map[netip.Addr][]*tls.Certificate
	defaults []*tls.Certificate // for whom none is meant: those for a name, or an address, of the first one
}

func newCertSelector(auto AutoCertFunc, list []config.Certificate) *certSelector {
	c := &certSelector{}
	c.tls = &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: c.getCertificate}
	c.replace(auto, list)
	return c
}

// replace takes others.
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

// shareSubject reports whether both are for some name or address.
func shareSubject(a, b *x509.Certificate) bool {
	return slices.ContainsFunc(a.DNSNames, func(name string) bool {
		return slices.ContainsFunc(b.DNSNames, func(other string) bool { return strings.EqualFold(name, other) })
	}) || slices.ContainsFunc(a.IPAddresses, func(ip net.IP) bool { return slices.ContainsFunc(b.IPAddresses, ip.Equal) })
}

// getCertificate chooses by the name that the client asks for: those for the whole name go before those for a pattern, and
// files before automatic ones. Old clients, and
// all who ask for an address, say no name: they getCertificate one for the address to which they have connected, else one that the first in
// the file stands for, else any that they can use.
func (c *certSelector) getCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	set := c.set.Load()
	client := *hello
	client.ServerName = "" // the name is seen to here
	name := strings.TrimSuffix(strings.ToLower(hello.ServerName), ".")
	_, domain, _ := strings.Cut(name, ".")
	exact, pattern := set.byName[name], set.byName["*."+domain]
	if len(exact)+len(pattern) > 0 {
		return bestCertificate(&client, exact, pattern), nil
	}
	if set.auto != nil {
		if pair := set.auto(name); pair != nil && name != "" {
			return pair, nil
		}
		if len(set.all) == 0 {
			return set.auto(""), nil // before the first has come, the handshake fails
		}
	}
	return bestCertificate(&client, set.byAddr[requestedAddr(hello)], set.defaults, set.all), nil
}

// requestedAddr returns the address that the client asks for. Some say it in place of a name.
func requestedAddr(hello *tls.ClientHelloInfo) netip.Addr {
	if a, err := netip.ParseAddr(hello.ServerName); err == nil {
		return a.Unmap()
	}
	if a, ok := hello.Conn.LocalAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}

// bestCertificate returns the first certificate that is valid now and that the client can use; if there is none, one that it can use, since
// some clients do not look at the time; else the first of all, with which the handshake says what is wrong. A list is looked at if
// those before have no good one. Of certificates for the same kind of key the one is taken that ends last.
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

// How gradeValid a certificate is for a client.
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
