package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pires/go-proxyproto"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/dnscache"
	"backhand/agent/internal/interop"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
)

// originMonitor is the part that watches the web servers of this host: [[serve]] in the file.
type originMonitor struct {
	component.Base
	dnsCache       *dnscache.Cache
	onHealthChange func() // one went down, or is back

	active   atomic.Pointer[[]*localOrigin]
	prepared []*localOrigin // last, for the routes
}

func (o *originMonitor) Prepare(old, cfg *config.Config) (component.Change, error) {
	before := o.list()
	next, err := newLocalOrigins(cfg, before, o.dnsCache)
	if err != nil {
		return component.Change{}, err
	}
	o.prepared = next
	if old == nil {
		o.active.Store(&next) // the first snapshot has them
	}
	return component.Change{Commit: func(g *component.Group) {
		probeNewOrigins(g.Context(), next)
		o.active.Store(&next)
		retained := next
		if old != nil && old.Gossip.Interval != cfg.Gossip.Interval {
			retained = nil // their checks keep step with the beats
		}
		stopProbes(before, retained)
		for _, s := range next {
			s.meter.Configure(node.MeterOptions{
				Slots: s.cfg.Capacity, Learn: s.cfg.LearnCapacity,
				Protect: s.cfg.OverloadProtection, Connections: s.cfg.Reach.Connections,
			}, time.Now())
			if s.stopChecks == nil {
				s.stopChecks = g.Go(func(ctx context.Context) { s.origin.Run(ctx, cfg.Gossip.Interval, o.onHealthChange) })
			}
		}
		o.onHealthChange()
	}}, nil
}

// list returns those that are in use.
func (o *originMonitor) list() []*localOrigin {
	if all := o.active.Load(); all != nil {
		return *all
	}
	return nil
}

// interopOrigin returns that of a farm, or nil.
func (o *originMonitor) interopOrigin(farm string) *interop.Origin {
	s := originForFarm(o.list(), farm)
	if s == nil {
		return nil
	}
	return &interop.Origin{Health: s.origin, Meter: s.meter, Workers: s.cfg.Workers}
}

// localOrigin is a farm that this host serves: its origin's health, and the count of its requests.
type localOrigin struct {
	cfg          config.Serve
	origin       *sampler.Origin
	meter        *node.Meter
	statusErrLog component.ErrorLog // about the origin's status page
	healthErrLog component.ErrorLog // with the origin itself
	stopChecks   context.CancelFunc // ends the probes; nil while none run
}

// newLocalOrigins makes one of each [[serve]]. One that stands in old unchanged is taken over with its health, and one whose
// farm stands there with its counts.
func newLocalOrigins(cfg *config.Config, old []*localOrigin, cache *dnscache.Cache) ([]*localOrigin, error) {
	out := make([]*localOrigin, 0, len(cfg.Serve))
	for _, c := range cfg.Serve {
		before := originForFarm(old, c.Farm)
		if before != nil && equalServeConfig(before.cfg, c) {
			out = append(out, before)
			continue
		}
		origin, err := sampler.NewOrigin(sampler.OriginConfig{
			Farm: c.Farm, URL: c.Origin, Check: c.Check, Host: c.CheckHost, Hide: cfg.Hide, StatusURL: c.StatusURL,
			TLS: healthCheckTLSConfig(c.Reach.Identity, c.Origin), Dial: healthCheckDialer(c.Reach, c.Origin, cache),
		})
		if err != nil {
			return nil, fmt.Errorf("origin of farm %q: %w", c.Farm, err)
		}
		s := &localOrigin{cfg: c, origin: origin}
		if before != nil {
			s.meter = before.meter
		} else {
			s.meter = node.NewMeter(c.Capacity, time.Now())
		}
		out = append(out, s)
	}
	return out, nil
}

// equalServeConfig reports whether two say the same, certificates included.
func equalServeConfig(a, b config.Serve) bool {
	sameRoots := a.Reach.Identity.Roots.Equal(b.Reach.Identity.Roots)
	a.Reach.Identity.Roots, b.Reach.Identity.Roots = nil, nil
	return sameRoots && reflect.DeepEqual(a, b)
}

// healthCheckDialer returns how the health of a web server is asked for: of one that expects the PROXY protocol with a header that
// says that nobody is proxied. Version 1 has only UNKNOWN for that, which Apache refuses; there we are the client ourselves.
func healthCheckDialer(r config.Reach, server *url.URL, cache *dnscache.Cache) dnscache.NetDial {
	dial := cache.WrapDialer(new(net.Dialer))
	if r.SendProxy == 0 {
		return dial
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if file, isSocket := node.SocketPath(node.HostPort(server)); err != nil || addr != node.HostPort(server) && (!isSocket || addr != file) { // the status page may be elsewhere
			return conn, err
		}
		header := &proxyproto.Header{Version: 2, Command: proxyproto.LOCAL, TransportProtocol: proxyproto.UNSPEC}
		if r.SendProxy == 1 {
			from, to := conn.LocalAddr(), conn.RemoteAddr()
			if network == "unix" { // for which that version has no form
				here := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 80}
				from, to = here, here
			}
			header = proxyproto.HeaderProxyFromAddrs(1, from, to)
		}
		if _, err := header.WriteTo(conn); err != nil {
			_ = conn.Close()
			return nil, err
		}
		return conn, nil
	}
}

func originForFarm(serves []*localOrigin, farm string) *localOrigin {
	for _, s := range serves {
		if s.cfg.Farm == farm {
			return s
		}
	}
	return nil
}

// service returns the announcement for the farm. snap is the last snapshot, or nil.
func (s *localOrigin) service(now time.Time, snap *node.Snapshot, log *slog.Logger) node.Service {
	svc := node.Service{Farm: s.cfg.Farm, Workers: s.cfg.Workers, Weight: s.cfg.Weight}
	if snap != nil && snap.Farm(s.cfg.Farm) != nil {
		s.meter.SetFarm(snap.Farm(s.cfg.Farm))
	}
	s.meter.Read(&svc, now)
	svc.Ready, svc.Why = s.origin.Ready()
	s.logHealth(&svc, log)
	if busy, workers, ok := s.origin.Busy(); ok {
		svc.Busy = busy
		if svc.Workers == 0 {
			svc.Workers = workers
		}
	}
	return svc
}

// logHealth logs when the origin, or its status page, goes down or is back.
func (s *localOrigin) logHealth(svc *node.Service, log *slog.Logger) {
	log = log.With("farm", s.cfg.Farm)
	const down = "the origin is down"
	switch {
	case svc.Ready:
		s.healthErrLog.Record(log, down, nil)
		s.statusErrLog.Record(log, "cannot read status_url; the number of busy workers is unknown",
			s.origin.StatusError())
	case svc.Why != sampler.NotChecked: // and nobody asks for its page
		s.healthErrLog.Record(log, down, errors.New(svc.Why))
	}
}

// probeNewOrigins asks every new origin once and waits for the answers, so that the first beat and the first request know them.
func probeNewOrigins(ctx context.Context, serves []*localOrigin) {
	var wg sync.WaitGroup
	for _, s := range serves {
		if s.stopChecks == nil {
			wg.Go(func() { s.origin.Probe(ctx) })
		}
	}
	wg.Wait()
}

// stopProbes ends the probes of those in old that are not in kept.
func stopProbes(old, retained []*localOrigin) {
	for _, s := range old {
		if s.stopChecks != nil && originForFarm(retained, s.cfg.Farm) != s {
			s.stopChecks()
			s.stopChecks = nil
		}
	}
}
