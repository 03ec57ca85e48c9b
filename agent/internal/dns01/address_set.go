package dns01

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"

	"backhand/gossip/node"
)

const (
	readTimeout    = 2 * time.Second  // for one authoritative server
	locateTimeout  = 10 * time.Second // for finding the zone or its name servers
	locateInterval = 10 * time.Minute // between lookups of the name servers
)

// AddressSet reads and changes the A or AAAA records of one name. It reads only from authoritative
// servers, never from a cache or a provider's API. It is not safe for concurrent use.
type AddressSet struct {
	solver  *Solver
	name    string
	kind    uint16
	private bool   // the addresses are not public
	primary string // host:port; only for RFC 2136

	zone      string
	servers   []string // IP:port
	locatedAt time.Time
	preferred string // the server with the newest zone in the last ReadAll
}

// NewAddressSet returns the record set of name that can hold addr.
func NewAddressSet(s *Solver, name string, addr netip.Addr) *AddressSet {
	a := &AddressSet{solver: s, name: dns.CanonicalName(name), kind: dns.TypeAAAA, private: !node.IsPublicAddr(addr)}
	if addr.Is4() {
		a.kind = dns.TypeA
	}
	if p, ok := s.Provider.(*rfc2136); ok {
		a.primary = p.server
	}
	return a
}

// Answer is the content of an [AddressSet].
type Answer struct {
	Addrs        []netip.Addr // sorted
	TTL          time.Duration
	IsAlias      bool         // the name is a CNAME
	OtherVersion []netip.Addr // the addresses of the other IP version, if Addrs is empty
	FromPrimary  bool         // so it shows every change at once
	Anywhere     []netip.Addr // the addresses that any server has; only from ReadAll

	serial uint32
}

// Read asks one server. It stays with that server, so that the answers do not go back in time.
func (a *AddressSet) Read(ctx context.Context) (Answer, error) {
	if a.primary != "" {
		answer, err := a.readFrom(ctx, "tcp", a.primary)
		answer.FromPrimary = true
		return answer, err
	}
	if a.preferred != "" {
		if answer, err := a.readFrom(ctx, "udp", a.preferred); err == nil {
			return answer, nil
		}
	}
	return a.ReadAll(ctx)
}

// ReadAll asks all servers, and returns the newest answer. It ignores servers that do not respond.
func (a *AddressSet) ReadAll(ctx context.Context) (newest Answer, err error) {
	if err := a.locateServers(ctx); err != nil && a.primary == "" {
		return Answer{}, err
	}
	all, errs := make([]Answer, len(a.servers)), make([]error, len(a.servers))
	var wg sync.WaitGroup
	for i, server := range a.servers {
		wg.Go(func() {
			var serial uint32
			if serial, errs[i] = a.readSerial(ctx, server); errs[i] == nil {
				all[i], errs[i] = a.readFrom(ctx, "udp", server)
				all[i].serial = serial
			}
		})
	}
	wg.Wait()
	var anywhere []netip.Addr
	a.preferred = ""
	for i, answer := range all {
		anywhere = append(anywhere, answer.Addrs...)
		if errs[i] == nil && (a.preferred == "" || int32(answer.serial-newest.serial) > 0) { // RFC 1982
			a.preferred, newest = a.servers[i], answer
		}
	}
	if a.primary != "" {
		newest, err = a.Read(ctx)
	} else if a.preferred == "" {
		err = fmt.Errorf("no name server of %s responds: %w", trimDot(a.zone), errs[0])
	}
	newest.Anywhere = sortAddrs(append(anywhere, newest.Addrs...))
	return newest, err
}

// IsReachable reports whether a name server responds over the set's own IP version. A primary on a
// private network says nothing about public addresses.
func (a *AddressSet) IsReachable(ctx context.Context) bool {
	version := "6"
	if a.kind == dns.TypeA {
		version = "4"
	}
	primary, err := netip.ParseAddrPort(a.primary)
	if a.primary != "" && (err != nil || a.private || node.IsPublicAddr(primary.Addr())) {
		if _, err := askAuthority(ctx, "tcp"+version, a.primary, a.name, a.kind); err == nil {
			return true
		}
	}
	if a.locateServers(ctx) != nil {
		return false
	}
	responded := errors.New("a server has responded")
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	for _, server := range a.servers {
		wg.Go(func() {
			if _, err := askAuthority(ctx, "udp"+version, server, a.name, a.kind); err == nil {
				cancel(responded)
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx) == responded
}

// locateZone asks the primary if there is one, because the resolver may have died with a host.
func (a *AddressSet) locateZone(ctx context.Context) (err error) {
	if a.zone != "" {
		return nil
	}
	ask := a.solver.resolve
	if a.primary != "" {
		ask = func(ctx context.Context, name string, kind uint16) (*dns.Msg, error) {
			return askAuthority(ctx, "tcp", a.primary, name, kind)
		}
	}
	a.zone, err = findZone(ctx, a.name, ask)
	return err
}

// locateServers looks up the name servers when that is due. After an error, the known ones stay.
func (a *AddressSet) locateServers(ctx context.Context) error {
	if len(a.servers) > 0 && time.Since(a.locatedAt) < locateInterval {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	if err := a.locateZone(ctx); err != nil {
		return err
	}
	a.locatedAt = time.Now()
	servers, err := a.solver.findNameServers(ctx, a.zone)
	var addrs []string
	for _, server := range servers {
		addrs = append(addrs, server.addrs...)
	}
	switch {
	case len(addrs) > 0:
		a.servers = addrs
	case len(a.servers) > 0:
	case err != nil:
		return err
	default:
		return fmt.Errorf("the name servers of %s have no addresses", trimDot(a.zone))
	}
	return nil
}

func (a *AddressSet) readSerial(ctx context.Context, server string) (uint32, error) {
	res, err := askAuthority(ctx, "udp", server, a.zone, dns.TypeSOA)
	if err != nil {
		return 0, err
	}
	if records := answers[*dns.SOA](res, a.zone); len(records) > 0 {
		return records[0].Serial, nil
	}
	return 0, fmt.Errorf("%s does not have the zone", server)
}

func (a *AddressSet) readFrom(ctx context.Context, network, server string) (Answer, error) {
	res, err := askAuthority(ctx, network, server, a.name, a.kind)
	if err != nil {
		return Answer{}, err
	}
	answer := parseAnswer(res, a.name, a.kind)
	if len(answer.Addrs) > 0 || answer.IsAlias {
		return answer, nil
	}
	other := dns.TypeA
	if a.kind == other {
		other = dns.TypeAAAA
	}
	if res, err = askAuthority(ctx, network, server, a.name, other); err != nil {
		return Answer{}, err
	}
	return Answer{OtherVersion: parseAnswer(res, a.name, other).Addrs}, nil
}

func parseAnswer(res *dns.Msg, name string, kind uint16) (answer Answer) {
	answer.IsAlias = len(answers[*dns.CNAME](res, name)) > 0
	for _, rr := range answers[dns.RR](res, name) {
		var addr netip.Addr
		switch rr := rr.(type) {
		case *dns.A:
			addr, _ = netip.AddrFromSlice(rr.A.To4())
		case *dns.AAAA:
			addr, _ = netip.AddrFromSlice(rr.AAAA)
		}
		if h := rr.Header(); addr.IsValid() && h.Rrtype == kind {
			answer.Addrs = append(answer.Addrs, addr)
			answer.TTL = max(answer.TTL, time.Duration(h.Ttl)*time.Second)
		}
	}
	answer.Addrs = sortAddrs(answer.Addrs)
	return answer
}

func sortAddrs(addrs []netip.Addr) []netip.Addr {
	slices.SortFunc(addrs, netip.Addr.Compare)
	return slices.Compact(addrs)
}

// askAuthority is like query, but requires an authoritative answer.
func askAuthority(ctx context.Context, network, server, name string, kind uint16) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	res, err := query(ctx, network, server, name, kind, false)
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("%s does not respond", server)
	case err == nil && !res.Authoritative:
		return nil, fmt.Errorf("%s is not authoritative for %s", server, trimDot(name))
	}
	return res, err
}
