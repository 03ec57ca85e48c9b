package dnszone

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"

	"backhand/gossip/node"
)

const (
	readTimeout   = 2 * time.Second  // for one authoritative server
	locateTimeout = 10 * time.Second // for finding the zone or its name servers
	// secondaryTimeout is for finding and reading the public servers if there is a primary.
	secondaryTimeout = 3 * time.Second
	locateInterval   = 10 * time.Minute // between lookups of the name servers
)

// AddressSet reads and changes the A or AAAA records of one name. It reads only from authoritative
// servers, never from a cache or a provider's API. It is not safe for concurrent use.
type AddressSet struct {
	solver  *Solver
	name    string
	kind    uint16
	private bool     // the addresses are not public
	primary *rfc2136 // nil for other providers

	zone      string
	servers   map[string]string // names by IP:port
	locatedAt time.Time
	preferred string // the server with the newest zone in the last ReadAll
	primaryAt string // IP:port of the last connection to the primary
}

// NewAddressSet returns the record set of name that can hold addr.
func NewAddressSet(s *Solver, name string, addr netip.Addr) *AddressSet {
	a := &AddressSet{solver: s, name: dns.CanonicalName(name), kind: dns.TypeAAAA, private: !node.IsPublicAddr(addr)}
	if addr.Is4() {
		a.kind = dns.TypeA
	}
	a.primary, _ = s.Provider.(*rfc2136)
	return a
}

// Answer is the content of an [AddressSet].
type Answer struct {
	Addrs        []netip.Addr // sorted
	TTL          time.Duration
	IsAlias      bool         // the name is a CNAME
	OtherVersion []netip.Addr // the addresses of the other IP version, if Addrs is empty
	FromPrimary  bool         // so it shows every change at once
	// PrimaryErr is set if the primary cannot be read. The answer is then from a public server, and
	// must not be the basis of a change.
	PrimaryErr error
	// ByServer has the addresses of each public server that has responded. Only ReadAll sets it.
	ByServer map[string][]netip.Addr

	serial uint32
}

// Lists reports whether any server has addr.
func (a Answer) Lists(addr netip.Addr) bool {
	for _, addrs := range a.ByServer {
		if slices.Contains(addrs, addr) {
			return true
		}
	}
	return slices.Contains(a.Addrs, addr)
}

// Read asks one server. It stays with that server, so that the answers seldom go back in time.
func (a *AddressSet) Read(ctx context.Context) (Answer, error) { return a.read(ctx, false) }

// ReadAll asks all servers, and returns the newest answer. It ignores servers that do not respond.
func (a *AddressSet) ReadAll(ctx context.Context) (Answer, error) { return a.read(ctx, true) }

func (a *AddressSet) read(ctx context.Context, askAll bool) (Answer, error) {
	if a.primary == nil {
		return a.readPublic(ctx, askAll)
	}
	answer, err := a.readFrom(ctx, func(ctx context.Context, name string, kind uint16) (*dns.Msg, error) {
		return a.askPrimary(ctx, "tcp", name, kind)
	})
	answer.FromPrimary = true
	if err == nil && !askAll {
		return answer, nil
	}
	// A broken resolver must not delay the changes that need only the primary.
	ctx, cancel := context.WithTimeout(ctx, secondaryTimeout)
	defer cancel()
	public, publicErr := a.readPublic(ctx, askAll)
	if err != nil && publicErr == nil {
		public.PrimaryErr = err
		return public, nil
	}
	answer.ByServer = public.ByServer
	return answer, err
}

func (a *AddressSet) readPublic(ctx context.Context, askAll bool) (Answer, error) {
	if a.preferred != "" && !askAll {
		if answer, err := a.readFrom(ctx, a.askServer(a.preferred)); err == nil {
			return answer, nil
		}
	}
	if err := a.locateServers(ctx); err != nil {
		return Answer{}, err
	}
	servers := slices.Sorted(maps.Keys(a.servers))
	all, errs := make([]Answer, len(servers)), make([]error, len(servers))
	var wg sync.WaitGroup
	for i, server := range servers {
		wg.Go(func() { all[i], errs[i] = a.readWithSerial(ctx, server) })
	}
	wg.Wait()
	var newest Answer
	byServer := map[string][]netip.Addr{}
	a.preferred = ""
	for i, answer := range all {
		if errs[i] != nil {
			continue
		}
		name := a.servers[servers[i]]
		byServer[name] = sortAddrs(append(byServer[name], answer.Addrs...))
		if a.preferred == "" || int32(answer.serial-newest.serial) > 0 { // RFC 1982
			a.preferred, newest = servers[i], answer
		}
	}
	if a.preferred == "" {
		return Answer{}, fmt.Errorf("no name server of %s responds: %w", trimDot(a.zone), errs[0])
	}
	newest.ByServer = byServer
	return newest, nil
}

// askFunc sends one query.
type askFunc func(ctx context.Context, name string, kind uint16) (*dns.Msg, error)

// askPrimary records the primary's address, so it must not be called concurrently.
func (a *AddressSet) askPrimary(ctx context.Context, network, name string, kind uint16) (*dns.Msg, error) {
	res, from, err := a.primary.query(ctx, network, name, kind)
	if err == nil {
		a.primaryAt = from
	}
	return res, err
}

// askServer returns the function for a public server, which may be the primary.
func (a *AddressSet) askServer(server string) askFunc {
	return func(ctx context.Context, name string, kind uint16) (*dns.Msg, error) {
		if server == a.primaryAt {
			res, _, err := a.primary.query(ctx, "tcp", name, kind)
			return res, err
		}
		return a.solver.askAuthority(ctx, "udp", server, name, kind)
	}
}

// IsReachable reports whether a name server responds over the set's own IP version. A primary on a
// private network says nothing about public addresses.
func (a *AddressSet) IsReachable(ctx context.Context) bool {
	is4 := a.kind == dns.TypeA
	if a.primary != nil {
		addr, err := netip.ParseAddrPort(a.primary.server)
		if err != nil || a.private || node.IsPublicAddr(addr.Addr()) {
			if _, _, err := a.primary.query(ctx, withIPVersion("tcp", is4), a.name, a.kind); err == nil {
				return true
			}
		}
	}
	return a.locateServers(ctx) == nil && a.solver.anyResponds(ctx, slices.Collect(maps.Keys(a.servers)), is4, a.name)
}

// locateZone asks the primary if there is one, because the resolver may have died with a host.
func (a *AddressSet) locateZone(ctx context.Context) (err error) {
	if a.zone == "" && a.primary != nil {
		a.zone, err = findZone(ctx, a.name, func(ctx context.Context, name string, kind uint16) (*dns.Msg, error) {
			return a.askPrimary(ctx, "tcp", name, kind)
		})
	}
	if a.zone != "" {
		return nil
	}
	zone, resolverErr := findZone(ctx, a.name, a.solver.resolve)
	if resolverErr != nil {
		return cmp.Or(err, resolverErr)
	}
	a.zone = zone
	return nil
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
	addrs := map[string]string{}
	for _, server := range servers {
		for _, addr := range server.addrs {
			addrs[addr] = server.name
		}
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

func (a *AddressSet) readWithSerial(ctx context.Context, server string) (Answer, error) {
	ask := a.askServer(server)
	res, err := ask(ctx, a.zone, dns.TypeSOA)
	if err != nil {
		return Answer{}, err
	}
	records := answers[*dns.SOA](res, a.zone)
	if len(records) == 0 {
		return Answer{}, fmt.Errorf("%s does not have the zone", server)
	}
	answer, err := a.readFrom(ctx, ask)
	answer.serial = records[0].Serial
	return answer, err
}

func (a *AddressSet) readFrom(ctx context.Context, ask askFunc) (Answer, error) {
	res, err := ask(ctx, a.name, a.kind)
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
	res, err = ask(ctx, a.name, other)
	if err != nil {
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
