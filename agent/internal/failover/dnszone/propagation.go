package dnszone

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"backhand/gossip/pace"
)

const (
	// Delays between two rounds of queries.
	minPollDelay = 100 * time.Millisecond
	maxPollDelay = 5 * time.Second

	// How long to wait for a silent name server. The long period applies if the server has
	// responded without the record before, or if all servers are silent.
	shortSilence = 5 * time.Second
	longSilence  = 20 * time.Second

	assumedTTL = time.Minute // of a record that cannot be looked up
)

// Wait waits until the authoritative name servers of the zone have r, and returns its TTL. It does
// not ask a resolver for the record, because that would cache its absence. A server that stays
// silent is ignored, since the CA will not get a wrong answer from it either.
func (s *Solver) Wait(ctx context.Context, r Record) (ttl time.Duration, _ error) {
	ttl = assumedTTL
	if s.PropagationTimeout > 0 {
		servers, err := s.findNameServers(ctx, r.Zone)
		if err != nil {
			return 0, err
		}
		p := s.pollUntilSettled(ctx, func(first bool) pollResult { return s.poll(ctx, servers, r, first) })
		switch {
		case ctx.Err() != nil:
			return 0, ctx.Err()
		case len(p.lack) > 0:
			return 0, &Error{
				fmt.Sprintf("the TXT record %s has not reached %s after %v", trimDot(r.Name), strings.Join(p.lack, ", "), s.PropagationTimeout),
				"check that the provider changes the public zone, or raise acme.dns.propagation_timeout" + SplitHorizonHint,
			}
		case len(p.have) == 0:
			return 0, &Error{
				fmt.Sprintf("no name server of the zone %s responds", trimDot(r.Zone)),
				`allow outgoing DNS queries, or set acme.dns.propagation_timeout = "0s" and a propagation_delay` + SplitHorizonHint,
			}
		}
		s.deadServers.add(slices.Concat(p.silent, p.silentAddrs)...)
		ttl = p.ttl
	}
	pace.Sleep(ctx, s.PropagationDelay)
	return ttl, ctx.Err()
}

// pollUntilSettled calls poll until no server is worth waiting for, and returns the last result.
func (s *Solver) pollUntilSettled(ctx context.Context, poll func(first bool) pollResult) pollResult {
	start := time.Now()
	deadline := start.Add(s.PropagationTimeout)
	lastLacked := map[string]time.Time{}
	for delay := minPollDelay; ; delay = min(2*delay, maxPollDelay) {
		p := poll(delay == minPollDelay)
		for _, name := range p.lack {
			lastLacked[name] = time.Now()
		}
		mayRespond := func(name string) bool {
			if at, ok := lastLacked[name]; ok {
				return time.Since(at) < longSilence
			}
			if len(p.have) == 0 {
				return time.Since(start) < longSilence
			}
			return time.Since(start) < shortSilence && !s.deadServers.has(name)
		}
		settled := len(p.lack) == 0 && !slices.ContainsFunc(p.silent, mayRespond)
		if settled || !time.Now().Before(deadline) || ctx.Err() != nil {
			return p
		}
		pace.Sleep(ctx, min(delay, time.Until(deadline)))
	}
}

// ConfirmTTL returns the TTL of r, given the result of [Solver.Wait]. If that was only assumed, it
// asks a resolver, which is harmless once the CA has looked up the record.
func (s *Solver) ConfirmTTL(ctx context.Context, r Record, ttl time.Duration) time.Duration {
	if s.PropagationTimeout == 0 {
		if res, err := s.resolve(ctx, r.Name, dns.TypeTXT); err == nil && hasValue(res, r) {
			return longestTTL(res, r)
		}
	}
	return ttl
}

// IsAbsent reports whether the zone's name servers confirm that they do not have r.
func (s *Solver) IsAbsent(ctx context.Context, r Record) bool {
	servers, _ := s.findNameServers(ctx, r.Zone) // none after an error
	p := s.poll(ctx, servers, r, true)
	return len(p.have) == 0 && len(p.lack) > 0
}

// pollResult groups name servers by their answer. Only authoritative answers count.
type pollResult struct {
	have, lack, silent []string
	silentAddrs        []string
	ttl                time.Duration // the longest in any answer
}

// poll asks all addresses of all servers for r. A server has it if all of its addresses that
// respond have it; this host may be unable to reach those of one IP version. If brief is set, dead
// addresses get little time.
func (s *Solver) poll(ctx context.Context, servers []nameServer, r Record, brief bool) (p pollResult) {
	var wg sync.WaitGroup
	responses := make([][]*dns.Msg, len(servers))
	for i, server := range servers {
		responses[i] = make([]*dns.Msg, len(server.addrs))
		for j, addr := range server.addrs {
			wg.Go(func() {
				ctx, cancel := limitIfDead(ctx, brief && s.deadServers.has(addr))
				defer cancel()
				responses[i][j], _ = s.query(ctx, "udp", addr, r.Name, dns.TypeTXT, false)
			})
		}
	}
	wg.Wait()
	for i, server := range servers {
		responded, complete := false, true
		for j, res := range responses[i] {
			if res == nil || !res.Authoritative {
				p.silentAddrs = append(p.silentAddrs, server.addrs[j])
				continue
			}
			s.deadServers.remove(server.name, server.addrs[j])
			responded, complete = true, complete && hasValue(res, r)
			p.ttl = max(p.ttl, longestTTL(res, r))
		}
		switch {
		case !responded:
			p.silent = append(p.silent, server.name)
		case complete:
			p.have = append(p.have, server.name)
		default:
			p.lack = append(p.lack, server.name)
		}
	}
	return p
}

func hasValue(res *dns.Msg, r Record) bool {
	for _, txt := range answers[*dns.TXT](res, r.Name) {
		if strings.Join(txt.Txt, "") == r.Value {
			return true
		}
	}
	return false
}

// longestTTL returns how long a resolver may cache the values at the name of r.
func longestTTL(res *dns.Msg, r Record) (ttl time.Duration) {
	for _, txt := range answers[*dns.TXT](res, r.Name) {
		ttl = max(ttl, time.Duration(txt.Hdr.Ttl)*time.Second)
	}
	return ttl
}
