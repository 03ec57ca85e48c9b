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

// healthChecker runs the active health checks of physicals (check in [[farm]]).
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

// healthCheck periodically checks one physical. Its results are not shared with other agents.
type healthCheck struct {
	key    healthCheckKey
	roots  *x509.CertPool
	origin *sampler.Origin
	cancel context.CancelFunc // nil until started

	mu         sync.Mutex
	stopped    bool
	reported   bool // at least one result was stored
	failReason string
}

// healthCheckKey holds a check's target and settings. A reload keeps checks with unchanged keys.
type healthCheckKey struct {
	farm, name, url, serverName string
	clientCert                  string
	check                       config.Check
	sendProxy                   int
}

// The timeout of a check is its interval, clamped to this range.
const (
	minCheckTimeout = time.Second
	maxCheckTimeout = 10 * time.Second
)

// newHealthChecks creates the checks for cfg. Unchanged checks in old are reused with their state.
func newHealthChecks(cfg *config.Config, old []*healthCheck, cache *dnscache.Cache) (all []*healthCheck, err error) {
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			if !f.Check.On() {
				continue
			}
			c := &healthCheck{roots: f.Reach.Identity.Roots, key: healthCheckKey{
				farm: f.Name, name: m.Name, url: m.URL.String(), serverName: f.Reach.Identity.ServerName, check: f.Check,
				sendProxy: f.Reach.SendProxy, clientCert: clientCertificateKey(f.Reach.Identity),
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

// findEqualCheck returns the check in list that is configured like c, or nil.
func findEqualCheck(list []*healthCheck, c *healthCheck) *healthCheck {
	for _, o := range list {
		if o.key == c.key && o.roots.Equal(c.roots) {
			return o
		}
	}
	return nil
}

// allDown reports whether a farm has only last-resort members, whose checks get no response.
func (cs *healthChecker) allDown(farm string) bool {
	f := cs.snapshot().Farm(farm)
	return f != nil && len(f.LastResort(time.Now())) > 0
}

// run checks the member until ctx is done. A random initial delay spreads the checks of many
// members. It checks more often while the whole farm is down.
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

// reportResult passes the latest result to the store if it has changed.
func (c *healthCheck) reportResult(store *farm.Store) {
	_, reason := c.origin.Ready() // empty if healthy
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

// stop ends the check and clears its failure, which nothing would update any more.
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

// healthCheckTLSConfig returns the TLS configuration for health checks. A server configured by IP
// address may host several sites, none named after the address, so any certificate from a trusted
// CA is accepted. The name is still verified if the URL contains credentials.
func healthCheckTLSConfig(id config.Identity, server *url.URL) *tls.Config {
	cfg := newClientTLS(id)
	if _, err := netip.ParseAddr(server.Hostname()); err != nil || id.ServerName != "" || server.User != nil {
		return cfg
	}
	return withClientCertificate(&tls.Config{
		MinVersion: tls.VersionTLS12, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			opts := x509.VerifyOptions{Roots: id.Roots, Intermediates: x509.NewCertPool()}
			for _, c := range s.PeerCertificates[1:] {
				opts.Intermediates.AddCert(c)
			}
			_, err := s.PeerCertificates[0].Verify(opts)
			return err
		},
	}, id)
}
