package dnscache

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// maxIPv6Delay is how much longer than the A query the AAAA query may take. Some resolvers and
// firewalls drop AAAA queries.
const maxIPv6Delay = time.Second

// lookupResult holds the records of one name of the search list.
type lookupResult struct {
	name     string
	addrs    []netip.Addr
	services []net.SRV
	// err is why records may be missing or outdated. It is nil if the name server has confirmed
	// that there are none.
	err            error
	onlyAAAAFailed bool // and no IPv6 address is known, so the failure may not matter
}

func (r *lookupResult) hasRecords() bool { return len(r.addrs)+len(r.services) > 0 }

// lookUp queries the records of an entry, given its last result with records.
//
// It goes through the search list itself. Go's resolver moves on to the next domain after a
// failure, where the same name can be another service, and it hides the failure of one address
// family. After a failure, lookUp accepts only the domain that it used before. If there is none, it
// accepts a name with dots as it is written, so that a broken search domain does not block those.
func (c *Cache) lookUp(ctx context.Context, host string, last lookupResult) lookupResult {
	name, isSRV := strings.CutPrefix(host, srvPrefix)
	query := c.queryAddrs
	if isSRV {
		query = c.queryServices
	}
	trusted := last.name
	if trusted == "" && strings.Contains(name, ".") {
		trusted = name + "."
	}
	var err, ipv6Err error
	for _, candidate := range c.searchList(ctx, name) {
		if err != nil && candidate != trusted {
			continue
		}
		var known []netip.Addr
		if candidate == last.name {
			known = last.addrs
		}
		switch r := query(ctx, candidate, known); {
		case r.hasRecords() && ipv6Err != nil && !r.onlyAAAAFailed && candidate != trusted:
			// The resolver does answer AAAA queries, so the earlier domain has failed.
			err = ipv6Err
		case r.hasRecords():
			if r.onlyAAAAFailed {
				r.err = nil
			}
			return r
		case r.onlyAAAAFailed:
			ipv6Err = cmp.Or(ipv6Err, r.err)
		default:
			err = cmp.Or(err, r.err)
		}
	}
	if len(last.addrs) == 0 { // otherwise the A query has shown that they are gone
		err = cmp.Or(err, ipv6Err)
	}
	return lookupResult{err: cmp.Or[error](err, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true})}
}

// queryAddrs queries both address families. If one query fails, the known addresses of its family
// are kept, after the current ones.
func (c *Cache) queryAddrs(ctx context.Context, name string, known []netip.Addr) lookupResult {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var v6 []netip.Addr
	var err6 error
	done := make(chan struct{})
	go func() {
		defer close(done)
		v6, err6 = c.queryFamily(ctx, "ip6", name)
	}()
	v4, err4 := c.queryFamily(ctx, "ip4", name)
	limit := time.AfterFunc(maxIPv6Delay, cancel)
	defer limit.Stop()
	<-done
	if errors.Is(err6, context.Canceled) {
		err6 = &net.DNSError{Err: "no response to the AAAA query", Name: name, IsTimeout: true}
	}
	r := lookupResult{name: name, err: cmp.Or(err4, err6)}
	switch {
	case err4 != nil && err6 != nil:
	case err4 != nil:
		r.addrs = slices.Concat(v6, filterFamily(known, "ip4"))
	case err6 != nil:
		kept := filterFamily(known, "ip6")
		r.addrs, r.onlyAAAAFailed = slices.Concat(v4, kept), len(kept) == 0
	case len(v4) > 0 && len(v6) > 0 && prefersIPv6(v6[0]):
		r.addrs = slices.Concat(v6, v4)
	default:
		r.addrs = slices.Concat(v4, v6)
	}
	return r
}

// queryFamily returns the addresses for the network "ip4" or "ip6". Having none is not an error.
func (c *Cache) queryFamily(ctx context.Context, network, name string) ([]netip.Addr, error) {
	addrs, err := c.resolver.LookupNetIP(ctx, network, name)
	// An AddrError means that /etc/hosts has the name only in the other family.
	if isNotFound(err) || errors.As(err, new(*net.AddrError)) {
		return nil, nil
	}
	return filterFamily(addrs, network), err
}

func filterFamily(addrs []netip.Addr, network string) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
		return a.Unmap().Is4() != (network == "ip4")
	})
}

// prefersIPv6 reports whether to dial addr before an IPv4 address. As in RFC 6724, that needs a
// source address of the same scope, and unique local addresses rank below IPv4.
func prefersIPv6(addr netip.Addr) bool {
	if addr.IsPrivate() {
		return false
	}
	conn, err := net.DialUDP("udp6", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, 9))) // sends nothing
	if err != nil {
		return false
	}
	defer conn.Close()
	source := conn.LocalAddr().(*net.UDPAddr).IP
	return !source.IsPrivate() && source.IsGlobalUnicast() == addr.IsGlobalUnicast()
}

// queryServices queries the SRV records of name.
func (c *Cache) queryServices(ctx context.Context, name string, _ []netip.Addr) lookupResult {
	_, records, err := c.resolver.LookupSRV(ctx, "", "", name)
	r := lookupResult{name: name}
	// With records, an error only means that malformed ones were left out.
	if len(records) == 0 && !isNotFound(err) {
		r.err = err
	}
	for _, s := range records {
		if s.Port != 0 && s.Target != "." { // "." means that the service is not offered
			r.services = append(r.services, *s)
		}
	}
	if len(records) > 0 && len(r.services) == 0 { // rules out other domains like a failure
		r.err = &net.DNSError{Err: "the service is not offered", Name: name, IsNotFound: true}
	}
	slices.SortFunc(r.services, func(a, b net.SRV) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), strings.Compare(a.Target, b.Target),
			cmp.Compare(a.Port, b.Port), cmp.Compare(a.Weight, b.Weight))
	})
	r.services = r.services[:min(len(r.services), maxAddrsPerName)]
	return r
}
