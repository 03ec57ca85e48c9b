// Package dns01 publishes the TXT records of ACME dns-01 challenges (RFC 8555, section 8.4).
//
//	solver.go       adding and removing a record, and waiting until it is visible
//	lookup.go       the name and zone of a record, and the zone's name servers
//	rfc2136.go      the provider for dynamic updates
//	cloudflare.go   the provider for Cloudflare's API
//	hook.go         the provider that runs a program
//
// Errors are shown to operators and sent to other agents, so they never contain credentials.
package dns01

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"backhand/agent/internal/component"
)

// Record is one value of a TXT record. Its JSON keys are part of the certificate store.
type Record struct {
	Name  string `json:"name"` // lowercase, with a final dot, and after following CNAME records
	Zone  string `json:"zone"` // likewise
	Value string `json:"value"`
}

// recordTTL is the lowest that Cloudflare accepts.
const recordTTL = time.Minute

// Provider changes a zone. A name and its wildcard use the same record name, so both methods must
// leave other values alone. They succeed if the change has already been made.
type Provider interface {
	add(context.Context, Record) error
	remove(context.Context, Record) error
	remedy() string
}

// Error is a failure with advice for the operator.
type Error struct{ Cause, Remedy string }

func (e *Error) Error() string { return e.Cause }

// Solver manages challenge records. Its fields must not change once it is in use.
type Solver struct {
	Provider           Provider
	Timeout            time.Duration // for one change by Provider
	Resolvers          []string      // host:port; empty for those in /etc/resolv.conf
	PropagationTimeout time.Duration // for the record to reach all name servers; 0 skips the check
	PropagationDelay   time.Duration // after that
	Port               string        // of authoritative name servers; "" for 53
}

// MaxDuration returns how long adding a record, waiting for it and removing it can take.
func (s *Solver) MaxDuration() time.Duration {
	return 2*s.Timeout + s.PropagationTimeout + s.PropagationDelay
}

// Add adds r to its zone. The record may exist even if Add fails.
func (s *Solver) Add(ctx context.Context, r Record) error {
	return s.change(ctx, "add", s.Provider.add, r)
}

// Remove removes r from its zone, if it is there.
func (s *Solver) Remove(ctx context.Context, r Record) error {
	return s.change(ctx, "remove", s.Provider.remove, r)
}

func (s *Solver) change(ctx context.Context, verb string, apply func(context.Context, Record) error, r Record) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	err := apply(ctx, r)
	if err == nil {
		return nil
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("no result within acme.dns.timeout (%v)", s.Timeout)
	}
	cause := fmt.Sprintf("cannot %s the TXT record %s in the zone %s: %v", verb, trimDot(r.Name), trimDot(r.Zone), err)
	return &Error{cause, s.Provider.remedy()}
}

// Delays between two rounds of queries.
const (
	minPollDelay = 100 * time.Millisecond
	maxPollDelay = 5 * time.Second
)

// Wait waits until all authoritative name servers of the zone have r. It does not ask a resolver
// for the record, because that would cache its absence. A server that never responds is ignored
// after the timeout, since the CA will not get a wrong answer from it either.
func (s *Solver) Wait(ctx context.Context, r Record) error {
	if s.PropagationTimeout > 0 {
		servers, err := s.findNameServers(ctx, r.Zone)
		if err != nil {
			return err
		}
		deadline := time.Now().Add(s.PropagationTimeout)
		p := poll(ctx, servers, r)
		for delay := minPollDelay; len(p.have) < len(servers) && time.Now().Before(deadline) && ctx.Err() == nil; delay = min(2*delay, maxPollDelay) {
			component.Sleep(ctx, min(delay, time.Until(deadline)))
			p = poll(ctx, servers, r)
		}
		switch {
		case ctx.Err() != nil:
		case len(p.lack) > 0:
			return &Error{
				fmt.Sprintf("the TXT record %s has not reached %s after %v", trimDot(r.Name), strings.Join(p.lack, ", "), s.PropagationTimeout),
				"check that the provider changes the public zone, or raise acme.dns.propagation_timeout",
			}
		case len(p.have) == 0:
			return &Error{
				fmt.Sprintf("no name server of the zone %s responds", trimDot(r.Zone)),
				`allow outgoing DNS queries, or set acme.dns.propagation_timeout = "0s" and a propagation_delay`,
			}
		}
	}
	component.Sleep(ctx, s.PropagationDelay)
	return ctx.Err()
}

// IsAbsent reports whether the zone's name servers confirm that they do not have r.
func (s *Solver) IsAbsent(ctx context.Context, r Record) bool {
	servers, _ := s.findNameServers(ctx, r.Zone) // none after an error
	p := poll(ctx, servers, r)
	return len(p.have) == 0 && len(p.lack) > 0
}

// pollResult lists the name servers that gave an authoritative answer.
type pollResult struct{ have, lack []string }

// poll asks all addresses of all servers for r. A server has it if all of its addresses that
// respond have it; this host may be unable to reach those of one IP version.
func poll(ctx context.Context, servers []nameServer, r Record) (p pollResult) {
	var wg sync.WaitGroup
	responses := make([][]*dns.Msg, len(servers))
	for i, server := range servers {
		responses[i] = make([]*dns.Msg, len(server.addrs))
		for j, addr := range server.addrs {
			wg.Go(func() { responses[i][j], _ = query(ctx, addr, r.Name, dns.TypeTXT, false) })
		}
	}
	wg.Wait()
	for i, server := range servers {
		responded, complete := false, true
		for _, res := range responses[i] {
			if res != nil && res.Authoritative {
				responded, complete = true, complete && hasValue(res, r)
			}
		}
		if responded && complete {
			p.have = append(p.have, server.name)
		} else if responded {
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

func trimDot(name string) string { return strings.TrimSuffix(name, ".") }
