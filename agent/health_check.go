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

// farmChecks is the part that checks members without an agent: check in [[farm]].
type farmChecks struct {
	component.Plain
	store    *farm.Store
	names    *dnscache.Book
	snapshot func() *node.Snapshot
	all      []*farmCheck
}

func (cs *farmChecks) Prepare(_, cfg *config.Config) (component.Change, error) {
	next, err := newFarmChecks(cfg, cs.all, cs.names)
	return component.Change{Commit: func(g *component.Group) {
		for _, c := range cs.all {
			if sameCheck(next, c) != c {
				c.stop(cs.store)
			}
		}
		cs.all = next
		for _, c := range next {
			if c.cancel == nil {
				c.cancel = g.Go(func(ctx context.Context) { c.run(ctx, cs.store, cs.allDown) })
			}
		}
	}}, err
}

// farmCheck asks one member of a farm, which runs no agent, whether it is well. What it finds counts here alone.
type farmCheck struct {
	what   checkKey
	roots  *x509.CertPool
	origin *sampler.Origin
	cancel context.CancelFunc // nil while it does not run

	mu      sync.Mutex
	stopped bool
	said    bool // something was found
	why     string
}

// checkKey says of whom a check is, and how it is made. While that stays the same, so does the check.
type checkKey struct {
	farm, name, url, serverName string
	check                       config.Check
	sendProxy                   int
}

// The bounds of how long one check may take: as long as there is from one to the next.
const (
	shortestCheck = time.Second
	longestCheck  = 10 * time.Second
)

// newFarmChecks makes the checks that the file asks for. Those of old that are the same are taken over with what they found.
func newFarmChecks(cfg *config.Config, old []*farmCheck, book *dnscache.Book) (all []*farmCheck, err error) {
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			if !f.Check.On() {
				continue
			}
			c := &farmCheck{roots: f.Reach.Identity.Roots, what: checkKey{
				farm: f.Name, name: m.Name, url: m.URL.String(), serverName: f.Reach.Identity.ServerName, check: f.Check,
				sendProxy: f.Reach.SendProxy,
			}}
			if before := sameCheck(old, c); before != nil {
				all = append(all, before)
				continue
			}
			c.origin, err = sampler.NewOrigin(sampler.OriginConfig{
				Farm: f.Name, URL: m.URL, Check: f.Check.Path, TLS: checkTLS(f.Reach.Identity, m.URL), Dial: dialCheck(f.Reach, m.URL, book),
				Timeout: min(max(f.Check.Interval, shortestCheck), longestCheck), Fall: f.Check.Fall, Rise: f.Check.Rise,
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

// sameCheck returns the one of the list that is the same, or nil.
func sameCheck(list []*farmCheck, c *farmCheck) *farmCheck {
	for _, o := range list {
		if o.what == c.what && o.roots.Equal(c.roots) {
			return o
		}
	}
	return nil
}

// allDown reports whether nobody of a farm is there but members whose checks get no answer.
func (cs *farmChecks) allDown(farm string) bool {
	f := cs.snapshot().Farm(farm)
	return f != nil && len(f.LastResort(time.Now())) > 0
}

// run checks until the context ends. Where many members are checked, each has its own moment. While all of the farm are down, it
// does so more often.
func (c *farmCheck) run(ctx context.Context, store *farm.Store, allDown func(farm string) bool) {
	component.Sleep(ctx, rand.N(min(c.what.check.Interval, time.Second)))
	tick := time.NewTicker(c.what.check.Interval)
	defer tick.Stop()
	for ctx.Err() == nil {
		c.origin.Probe(ctx)
		if ctx.Err() == nil {
			c.tell(store)
		}
		var soon <-chan time.Time
		if allDown(c.what.farm) {
			soon = time.After(sampler.SoonAgain)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-soon:
		}
	}
}

// tell passes on what was found, if that is news.
func (c *farmCheck) tell(store *farm.Store) {
	_, why := c.origin.Ready() // "" if it is
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped || why == sampler.NotChecked || c.said && why == c.why {
		return
	}
	c.said, c.why = true, why
	var err error
	if why != "" {
		err = errors.New(why)
	}
	store.Check(c.what.farm, c.what.name, err, time.Now())
}

// stop ends the check, and takes back what it found: nobody looks any more.
func (c *farmCheck) stop(store *farm.Store) {
	if c.cancel != nil {
		c.cancel()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
	if c.why != "" {
		store.Check(c.what.farm, c.what.name, nil, time.Now())
	}
}

// checkTLS returns how the health of a web server is asked for by TLS. One of which only the address is known may have several
// sites, none of which is named like that, and requests ask for theirs; so it is well if somebody trusted has signed its
// certificate. One that is told a password must be who it says, though.
func checkTLS(id config.Identity, server *url.URL) *tls.Config {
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
