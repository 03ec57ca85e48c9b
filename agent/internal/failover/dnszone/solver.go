// Package dnszone changes DNS zones: the TXT records of ACME dns-01 challenges (RFC 8555, section
// 8.4), and the address records of DNS failover.
//
//	solver.go         adding and removing a TXT record
//	propagation.go    waiting until it is visible, and its TTL
//	address_set.go    reading address records
//	address_change.go replacing them
//	published.go      reading the addresses of a name as clients resolve it
//	dead_servers.go   servers that recently failed to respond
//	lookup.go         the name and zone of a record, and the zone's name servers
//	rfc2136.go        the provider for dynamic updates
//	cloudflare*.go    the provider for Cloudflare's API
//	hook.go           the provider that runs a program
//
// Errors are shown to operators and sent to other agents, so they never contain credentials.
package dnszone

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// Record is one value of a TXT record. Its JSON keys are part of the certificate store.
type Record struct {
	Name  string `json:"name"` // lowercase, with a final dot, and after following CNAME records
	Zone  string `json:"zone"` // likewise
	Value string `json:"value"`
}

// SplitHorizonHint ends the remedy for each error that split-horizon DNS can cause.
const SplitHorizonHint = "; if this host sees an internal version of the zone, " +
	"set acme.dns.resolvers to resolvers that see the public one"

// Provider changes a zone. A name and its wildcard use the same record name, so add and remove
// must leave other values alone. They succeed if the change has already been made.
type Provider interface {
	add(context.Context, Record) error
	remove(context.Context, Record) error
	replaceAddresses(context.Context, Change) error
	checkCredentials(context.Context, Change) error
	remedy(table string) string // table is the provider's table in the configuration file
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
	// Dial opens the connections for queries. If it is nil, the operating system does.
	Dial func(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error)

	deadServers, deadResolvers deadSet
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
	return s.newError(cause, err, "acme.dns", SplitHorizonHint)
}

func trimDot(name string) string { return strings.TrimSuffix(name, ".") }
