package dnszone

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

// maxServersRead limits the name servers that are asked about one name.
const maxServersRead = 4

var errPrivateZone = errors.New("its name servers have only private addresses")

// PublicName reads the addresses that the public name servers give to the clients of one name. It
// is not safe for concurrent use.
type PublicName struct {
	solver *Solver
	name   string

	servers   map[string][]nameServer // by name, for the name and the targets of its aliases
	locatedAt time.Time
}

// NewPublicName returns a reader that uses the resolvers of s to find the name servers.
func NewPublicName(s *Solver, name string) *PublicName {
	return &PublicName{solver: s, name: dns.CanonicalName(name)}
}

// Read returns the sorted A and AAAA addresses that any name server has. It follows CNAME records.
func (p *PublicName) Read(ctx context.Context) ([]netip.Addr, error) {
	addrs, err := p.read(ctx)
	if err != nil && ctx.Err() != nil {
		err = errors.New("the resolver or the name servers do not respond in time")
	}
	return addrs, err
}

func (p *PublicName) read(ctx context.Context) ([]netip.Addr, error) {
	name := p.name
	for range maxAliases + 1 {
		servers, err := p.locate(ctx, name)
		if err != nil {
			return nil, err
		}
		addrs, alias, err := p.readFromAll(ctx, servers, name)
		if err != nil {
			p.servers = nil // the domain may have moved to other name servers
			return nil, err
		}
		if alias == "" {
			return addrs, nil
		}
		name = alias
	}
	return nil, fmt.Errorf("it leads through more than %d CNAME records", maxAliases)
}

// IsReachable reports whether a name server from the last Read responds over the IP version of
// addr.
func (p *PublicName) IsReachable(ctx context.Context, addr netip.Addr) bool {
	var all []string
	for _, server := range p.servers[p.name] {
		all = append(all, server.addrs...)
	}
	return p.solver.anyResponds(ctx, all, addr.Is4(), p.name)
}

func (p *PublicName) locate(ctx context.Context, name string) ([]nameServer, error) {
	if p.servers == nil || len(p.servers) > maxAliases || time.Since(p.locatedAt) > locateInterval {
		p.servers, p.locatedAt = map[string][]nameServer{}, time.Now()
	}
	if servers := p.servers[name]; servers != nil {
		return servers, nil
	}
	zone, err := findZone(ctx, name, p.solver.resolve)
	if err != nil {
		return nil, err
	}
	servers, err := p.solver.findNameServers(ctx, zone)
	if err != nil {
		return nil, err
	}
	servers = slices.DeleteFunc(servers, func(s nameServer) bool { return !slices.ContainsFunc(s.addrs, isPublicServer) })
	if len(servers) == 0 {
		return nil, errPrivateZone
	}
	p.servers[name] = servers[:min(len(servers), maxServersRead)]
	return p.servers[name], nil
}

func isPublicServer(addr string) bool {
	parsed, err := netip.ParseAddrPort(addr)
	return err == nil && node.IsPublicAddr(parsed.Addr())
}

// readFromAll asks each server at the first of its addresses that responds.
func (p *PublicName) readFromAll(ctx context.Context, servers []nameServer, name string) (addrs []netip.Addr, alias string, err error) {
	type result struct {
		addrs []netip.Addr
		alias string
		err   error
	}
	results := make([]result, len(servers))
	var wg sync.WaitGroup
	for i, server := range servers {
		wg.Go(func() {
			r := &results[i]
			for _, addr := range server.addrs {
				r.addrs, r.alias, r.err = p.readFrom(ctx, addr, name)
				if r.err == nil {
					return
				}
			}
		})
	}
	wg.Wait()
	err = results[0].err
	for _, r := range results {
		if r.alias != "" {
			alias = r.alias
		}
		if r.err == nil {
			addrs, err = append(addrs, r.addrs...), nil
		}
	}
	return sortAddrs(addrs), alias, err
}

func (p *PublicName) readFrom(ctx context.Context, server, name string) (addrs []netip.Addr, alias string, _ error) {
	for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA} {
		res, err := p.solver.askAuthority(ctx, "udp", server, name, kind)
		if err != nil {
			return nil, "", err
		}
		if aliases := answers[*dns.CNAME](res, name); len(aliases) > 0 {
			return nil, dns.CanonicalName(aliases[0].Target), nil
		}
		addrs = append(addrs, parseAnswer(res, name, kind).Addrs...)
	}
	return addrs, "", nil
}
