package agent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/farm"
	"backhand/agent/internal/component"
	"backhand/agent/internal/dnscache"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

// healthChecker is the part that checks members without an agent: check in [[farm]].
type healthChecker struct {
	component.Base
	store    *farm.Store
	dnsCache *dnscache.Cache
	snapshot func() *node.Snapshot
	checks   []*healthCheck
}

func (cs *healthChecker) Prepare(_, cfg *config.Config) (component.Change, error) {
	next, err := newHealthChecks(cfg, cs.checks, cs.dnsCache)
	return component.Change{Commit: func(g *component.Group) {
		for _, c := range cs.checks {
			if findEqualCheck(next, c) != c {
				c.stop(cs.store)
			}
		}
		cs.checks = next
		for _, c := range next {
			if c.cancel == nil {
				c.cancel = g.Go(func(ctx context.Context) { c.run(ctx, cs.store, cs.allDown) })
			}
		}
	}}, err
}

// healthCheck asks one member of a farm, which runs no agent, whether it is well. What it finds counts here alone.
type healthCheck struct {
	key    healthCheckKey
	roots  *x509.CertPool
	origin *sampler.Origin
	cancel context.CancelFunc // nil while it does not run

	mu         sync.Mutex
	stopped    bool
	reported   bool // something was found
	failReason string
}

// healthCheckKey says of whom a check is, and how it is made. While that stays the same, so does the check.
type healthCheckKey struct {
	farm, name, url, serverName string
	check                       config.Check
	sendProxy                   int
}

// The bounds of how long one check may take: as long as there is from one to the next.
const (
	minCheckTimeout = time.Second
	maxCheckTimeout = 10 * time.Second
)

// newHealthChecks makes the checks that the file asks for. Those of old that are the same are taken over with what they found.
func newHealthChecks(cfg *config.Config, old []*healthCheck, cache *dnscache.Cache) (all []*healthCheck, err error) {
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			if !f.Check.On() {
				continue
			}
			c := &healthCheck{roots: f.Reach.Identity.Roots, key: healthCheckKey{
				farm: f.Name, name: m.Name, url: m.URL.String(), serverName: f.Reach.Identity.ServerName, check: f.Check,
				sendProxy: f.Reach.SendProxy,
			}}
			if before := findEqualCheck(old, c); before != nil {
				all = append(all, before)
				continue
			}
			c.origin, err = sampler.NewOrigin(sampler.OriginConfig{
				Farm: f.Name, URL: m.URL, Check: f.Check.Path, TLS: healthCheckTLSConfig(f.Reach.Identity, m.URL), Dial: healthCheckDialer(f.Reach, m.URL, cache),
				Timeout: min(max(f.Check.Interval, minCheckTimeout), maxCheckTimeout), Fall: f.Check.Fall, Rise: f.Check.Rise,
				Good: f.Check.Status.Has, Host: f.Check.Host, Hide: cfg.Hide,
			})
			if err != nil {
				return nil, fmt.Errorf("health check for member %q of farm %q: %w", m.Name, f.Name, err)
			}
			all = append(all, c)
		}
	}
	return all, nil
}

// findEqualCheck returns the one of the list that is the same, or nil.
func findEqualCheck(list []*healthCheck, c *healthCheck) *healthCheck {
	for _, o := range list {
		if o.key == c.key && o.roots.Equal(c.roots) {
			return o
		}
	}
	return nil
}

// allDown reports whether nobody of a farm is there but members whose checks get no answer.
func (cs *healthChecker) allDown(farm string) bool {
	f := cs.snapshot().Farm(farm)
	return f != nil && len(f.LastResort(time.Now())) > 0
}

// run checks until the context ends. Where many members are checked, each has its own moment. While all of the farm are down, it
// does so more often.
func (c *healthCheck) run(ctx context.Context, store *farm.Store, allDown func(farm string) bool) {
	component.Sleep(ctx, rand.N(min(c.key.check.Interval, time.Second)))
	tick := time.NewTicker(c.key.check.Interval)
	defer tick.Stop()
	for ctx.Err() == nil {
		c.origin.Probe(ctx)
		if ctx.Err() == nil {
			c.reportResult(store)
		}
		var soon <-chan time.Time
		if allDown(c.key.farm) {
			soon = time.After(sampler.SoonAgain)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-soon:
		}
	}
}

// reportResult passes on what was found, if that is news.
func (c *healthCheck) reportResult(store *farm.Store) {
	_, reason := c.origin.Ready() // "" if it is
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped || reason == sampler.NotChecked || c.reported && reason == c.failReason {
		return
	}
	c.reported, c.failReason = true, reason
	var err error
	if reason != "" {
		err = errors.New(reason)
	}
	store.Check(c.key.farm, c.key.name, err, time.Now())
}

// stop ends the check, and takes back what it found: nobody looks any more.
func (c *healthCheck) stop(store *farm.Store) {
	if c.cancel != nil {
		c.cancel()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
	if c.failReason != "" {
		store.Check(c.key.farm, c.key.name, nil, time.Now())
	}
}

// healthCheckTLSConfig returns how the health of a web server is asked for by TLS. One of which only the address is known may have several
// sites, none of which is named like that, and requests ask for theirs; so it is well if somebody trusted has signed its
// certificate. One that is told a password must be who it says, though.
func healthCheckTLSConfig(id config.Identity, server *url.URL) *tls.Config {
	cfg := newClientTLS(id)
	if _, err := netip.ParseAddr(server.Hostname()); err != nil || id.ServerName != "" || server.User != nil {
		return cfg
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			opts := x509.VerifyOptions{Roots: id.Roots, Intermediates: x509.NewCertPool()}
			for _, c := range s.PeerCertificates[1:] {
				opts.Intermediates.AddCert(c)
			}
			_, err := s.PeerCertificates[0].Verify(opts)
			return err
		},
	}
}
