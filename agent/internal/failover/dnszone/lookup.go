package dnszone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

const (
	queryTimeout   = 3 * time.Second
	maxAliases     = 8  // CNAME records in a row
	maxNameServers = 16 // per zone
	maxAddresses   = 4  // per name server and IP version

	challengeLabel = "_acme-challenge."
	unusedLabel    = "_no-such-name."

	lookupRemedy = "check the domain's DNS, or set acme.dns.resolvers to resolvers that see the public zone"
)

// Locate returns the record that proves control of host, which may be a wildcard. It follows CNAME
// records and delegations, as the CA does.
func (s *Solver) Locate(ctx context.Context, host, value string) (Record, error) {
	domain := dns.CanonicalName(strings.TrimPrefix(host, "*."))
	name, err := s.followAliases(ctx, domain)
	if err != nil {
		return Record{}, err
	}
	zone, err := findZone(ctx, name, s.resolve)
	if err != nil {
		return Record{}, err
	}
	return Record{Name: name, Zone: zone, Value: value}, nil
}

// findZone returns the zone that contains name.
func findZone(ctx context.Context, name string, ask askFunc) (string, error) {
	for _, i := range dns.Split(name) {
		zone := name[i:]
		res, err := ask(ctx, zone, dns.TypeSOA)
		if err != nil {
			return "", err
		}
		if len(answers[*dns.SOA](res, zone)) > 0 {
			return zone, nil
		}
	}
	return "", &Error{"no DNS zone contains " + trimDot(name), lookupRemedy}
}

// followAliases returns the name at which the CA looks for the challenge record of domain.
func (s *Solver) followAliases(ctx context.Context, domain string) (string, error) {
	name := challengeLabel + domain
	for i := range maxAliases + 1 {
		target, err := s.findAlias(ctx, name)
		if err != nil || target == "" {
			return name, err
		}
		if i == 0 {
			// A wildcard CNAME record matches the name too, but only until the TXT record exists.
			if other, err := s.findAlias(ctx, unusedLabel+domain); err != nil || other == target {
				return name, err
			}
		}
		name = target
	}
	return "", &Error{
		fmt.Sprintf("%s leads through more than %d CNAME records", trimDot(challengeLabel+domain), maxAliases),
		"correct the CNAME records, then reload",
	}
}

// findAlias returns the target of the CNAME record at name, or "".
func (s *Solver) findAlias(ctx context.Context, name string) (string, error) {
	res, err := s.resolve(ctx, name, dns.TypeCNAME)
	if err != nil {
		return "", err
	}
	aliases := answers[*dns.CNAME](res, name)
	if len(aliases) == 0 {
		return "", nil
	}
	target := dns.CanonicalName(aliases[0].Target)
	if !isPlainName(target) {
		return "", &Error{
			fmt.Sprintf("the CNAME record %s has the invalid target %q", trimDot(name), target),
			"correct the CNAME record, then reload",
		}
	}
	return target, nil
}

// isPlainName reports whether a name from the network is safe as an argument of a hook.
func isPlainName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyz0123456789-_."
	return strings.Trim(name, allowed) == "" && name != "" && name[0] != '-' && name[0] != '.'
}

// nameServer is an authoritative server of a zone.
type nameServer struct {
	name  string
	addrs []string // host:port; empty if the name cannot be resolved
}

func (s *Solver) findNameServers(ctx context.Context, zone string) ([]nameServer, error) {
	res, err := s.resolve(ctx, zone, dns.TypeNS)
	if err != nil {
		return nil, err
	}
	records := answers[*dns.NS](res, zone)
	if len(records) == 0 {
		return nil, &Error{"the zone " + trimDot(zone) + " has no NS records", lookupRemedy}
	}
	servers := make([]nameServer, min(len(records), maxNameServers))
	var wg sync.WaitGroup
	for i := range servers {
		wg.Go(func() { servers[i] = s.resolveNameServer(ctx, records[i].Ns) })
	}
	wg.Wait()
	return servers, nil
}

// resolveNameServer looks up the addresses of a server. A dead server's own domain may be dead too.
func (s *Solver) resolveNameServer(ctx context.Context, name string) nameServer {
	server := nameServer{name: trimDot(name)}
	ctx, cancel := limitIfDead(ctx, s.deadServers.has(server.name))
	defer cancel()
	for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA} {
		res, err := s.resolve(ctx, name, kind)
		if err != nil {
			continue
		}
		for _, rr := range res.Answer[:min(len(res.Answer), maxAddresses)] {
			if rr.Header().Rrtype == kind {
				server.addrs = append(server.addrs, net.JoinHostPort(dns.Field(rr, 1), cmp.Or(s.Port, "53")))
			}
		}
	}
	return server
}

// resolve returns the response of the first resolver that has one.
func (s *Solver) resolve(ctx context.Context, name string, kind uint16) (res *dns.Msg, err error) {
	resolvers := s.Resolvers
	if len(resolvers) == 0 {
		resolvers, err = readSystemResolvers()
	}
	resolvers = s.deadResolvers.sortLast(resolvers)
	for range 2 { // a datagram may be lost
		for i, addr := range resolvers {
			res, err = s.query(ctx, "udp", addr, name, kind, true)
			if err == nil {
				s.deadResolvers.add(resolvers[:i]...)
				s.deadResolvers.remove(addr)
				return res, nil
			}
		}
	}
	return nil, &Error{fmt.Sprintf("cannot look up the %v record of %s: %v", dns.Type(kind), trimDot(name), err), lookupRemedy}
}

func readSystemResolvers() (addrs []string, _ error) {
	conf, err := dns.ClientConfigFromFile("/etc/resolv.conf")
	if err != nil {
		return nil, err
	}
	for _, server := range conf.Servers {
		addrs = append(addrs, net.JoinHostPort(server, conf.Port))
	}
	if addrs == nil {
		return nil, errors.New("/etc/resolv.conf lists no name server")
	}
	return addrs, nil
}

// query asks one server. A name that does not exist is not an error.
func (s *Solver) query(ctx context.Context, network, addr, name string, kind uint16, recursive bool) (*dns.Msg, error) {
	req := new(dns.Msg).SetQuestion(name, kind).SetEdns0(1232, false)
	req.RecursionDesired = recursive
	res, _, err := s.exchange(ctx, &dns.Client{Net: network, Timeout: queryTimeout}, addr, req)
	if res != nil && res.Truncated {
		res, _, err = s.exchange(ctx, &dns.Client{Net: "tcp", Timeout: queryTimeout}, addr, req)
	}
	if err != nil {
		return nil, err
	}
	if res.Rcode != dns.RcodeSuccess && res.Rcode != dns.RcodeNameError {
		return nil, fmt.Errorf("%s responded with %s", addr, dns.RcodeToString[res.Rcode])
	}
	return res, nil
}

// askAuthority is like query, but requires an authoritative answer.
func (s *Solver) askAuthority(ctx context.Context, network, server, name string, kind uint16) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	res, err := s.query(ctx, network, server, name, kind, false)
	return res, checkAuthority(ctx, res, err, server, name)
}

// checkAuthority returns an error unless a query has received an authoritative answer.
func checkAuthority(ctx context.Context, res *dns.Msg, err error, server, name string) error {
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("%s does not respond", server)
	case err == nil && !res.Authoritative:
		return fmt.Errorf("%s is not authoritative for %s", server, trimDot(name))
	}
	return err
}

// anyResponds reports whether one of the servers responds over the given IP version.
func (s *Solver) anyResponds(ctx context.Context, servers []string, is4 bool, name string) bool {
	responded := errors.New("a server has responded")
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	for _, server := range servers {
		wg.Go(func() {
			if _, err := s.askAuthority(ctx, withIPVersion("udp", is4), server, name, dns.TypeA); err == nil {
				cancel(responded)
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx) == responded
}

func withIPVersion(network string, is4 bool) string {
	if is4 {
		return network + "4"
	}
	return network + "6"
}

// exchange is like client.ExchangeContext, but also returns when ctx is canceled. It returns the
// server's IP address and port with the response.
func (s *Solver) exchange(ctx context.Context, client *dns.Client, addr string, req *dns.Msg) (*dns.Msg, string, error) {
	conn, err := s.dial(ctx, &net.Dialer{Timeout: client.Timeout}, client.Net, addr)
	if err != nil {
		return nil, "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	res, _, err := client.ExchangeWithConn(req, &dns.Conn{Conn: conn})
	return res, conn.RemoteAddr().String(), err
}

func (s *Solver) dial(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error) {
	if s.Dial != nil {
		return s.Dial(ctx, d, network, addr)
	}
	return d.DialContext(ctx, network, addr)
}

// answers returns the records of type T that name itself has, without those of an alias's target.
func answers[T dns.RR](res *dns.Msg, name string) (records []T) {
	for _, rr := range res.Answer {
		if record, ok := rr.(T); ok && strings.EqualFold(rr.Header().Name, name) {
			records = append(records, record)
		}
	}
	return records
}
