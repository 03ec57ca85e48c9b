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

// originMonitor is the component that checks the health of the local web servers ([[serve]]).
type originMonitor struct {
	component.Base
	dnsCache       *dnscache.Cache
	wrapDial       dialWrapper
	onHealthChange func()

	active   atomic.Pointer[[]*localOrigin]
	prepared []*localOrigin // from the last Prepare, for proxyConfigurer
}

func (o *originMonitor) Prepare(old, cfg *config.Config) (component.Change, error) {
	before := o.list()
	next, err := newLocalOrigins(cfg, before, o.dnsCache, o.wrapDial)
	if err != nil {
		return component.Change{}, err
	}
	o.prepared = next
	if old == nil {
		o.active.Store(&next) // the first snapshot needs them
	}
	return component.Change{Commit: func(g *component.Group) {
		probeNewOrigins(g.Context(), next)
		o.active.Store(&next)
		retained := next
		if old != nil && old.Gossip.Interval != cfg.Gossip.Interval {
			retained = nil // restart all checks, which run at the beat interval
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

// list returns the active origins.
func (o *originMonitor) list() []*localOrigin {
	if all := o.active.Load(); all != nil {
		return *all
	}
	return nil
}

// interopOrigin returns the origin of a farm for package interop, or nil.
func (o *originMonitor) interopOrigin(farm string) *interop.Origin {
	s := originForFarm(o.list(), farm)
	if s == nil {
		return nil
	}
	return &interop.Origin{Health: s.origin, Meter: s.meter, Workers: s.cfg.Workers}
}

// localOrigin is this host's web server for one farm, with its health and request meter.
type localOrigin struct {
	cfg          config.Serve
	origin       *sampler.Origin
	meter        *node.Meter
	statusErrLog component.ErrorLog // for the origin's status page
	healthErrLog component.ErrorLog
	stopChecks   context.CancelFunc // nil while no checks run
}

// newLocalOrigins creates an origin for each [[serve]]. An unchanged one in old is reused with its
// health state, and a changed one keeps its meter.
func newLocalOrigins(cfg *config.Config, old []*localOrigin, cache *dnscache.Cache, wrap dialWrapper) ([]*localOrigin, error) {
	out := make([]*localOrigin, 0, len(cfg.Serve))
	for _, c := range cfg.Serve {
		before := originForFarm(old, c.Farm)
		if before != nil && equalServeConfig(before.cfg, c) {
			out = append(out, before)
			continue
		}
		origin, err := sampler.NewOrigin(newOriginConfig(cfg, c, cache, wrap))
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

// newOriginConfig returns the settings for the health checks of one [[serve]].
func newOriginConfig(cfg *config.Config, c config.Serve, cache *dnscache.Cache, wrap dialWrapper) sampler.OriginConfig {
	return sampler.OriginConfig{
		Farm: c.Farm, URL: c.Origin, Check: c.Check, Host: c.CheckHost, Hide: cfg.Hide, StatusURL: c.StatusURL,
		TLS: healthCheckTLSConfig(c.Reach.Identity, c.Origin), Dial: wrap(healthCheckDialer(c.Reach, c.Origin, cache)),
		Timeout: c.CheckTimeout,
	}
}

// equalServeConfig reports whether a and b are equal, including their CA certificates.
func equalServeConfig(a, b config.Serve) bool {
	sameRoots := a.Reach.Identity.Roots.Equal(b.Reach.Identity.Roots)
	a.Reach.Identity.Roots, b.Reach.Identity.Roots = nil, nil
	return sameRoots && reflect.DeepEqual(a, b)
}

// healthCheckDialer returns the dial function for health checks. If the server expects the PROXY
// protocol, it sends a version 2 LOCAL header. Version 1 has only UNKNOWN for this, which Apache
// rejects, so there the header names the agent as the client.
func healthCheckDialer(r config.Reach, server *url.URL, cache *dnscache.Cache) dnscache.NetDial {
	dial := cache.WrapDialer(new(net.Dialer))
	if r.SendProxy == 0 {
		return dial
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		// The status page may be on another server.
		if file, isSocket := node.SocketPath(node.HostPort(server)); err != nil || addr != node.HostPort(server) && (!isSocket || addr != file) {
			return conn, err
		}
		header := &proxyproto.Header{Version: 2, Command: proxyproto.LOCAL, TransportProtocol: proxyproto.UNSPEC}
		if r.SendProxy == 1 {
			from, to := conn.LocalAddr(), conn.RemoteAddr()
			if network == "unix" { // version 1 cannot express Unix sockets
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

// dialWrapper adds behavior to the dial function of a health check.
type dialWrapper func(dnscache.NetDial) dnscache.NetDial

// trackCheckDials is a dialWrapper that tells the proxy about each connection, so that the
// proxy's keep-alive connections cannot starve health checks of the server's workers.
func (a *Agent) trackCheckDials(dial dnscache.NetDial) dnscache.NetDial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return a.handler.DialHealthCheck(network, addr, func() (net.Conn, error) {
			return dial(ctx, network, addr)
		})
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

// logHealth logs when the origin or its status page fails or recovers.
func (s *localOrigin) logHealth(svc *node.Service, log *slog.Logger) {
	log = log.With("farm", s.cfg.Farm)
	const down = "the origin is down"
	switch {
	case svc.Ready:
		s.healthErrLog.Record(log, down, nil)
		s.statusErrLog.Record(log, "cannot read status_url; the number of busy workers is unknown",
			s.origin.StatusError())
	case svc.Why != sampler.NotChecked: // the status page is not read while it is down
		s.healthErrLog.Record(log, down, errors.New(svc.Why))
	}
}

// probeNewOrigins checks each new origin once and waits, so that the first beat and the first
// request see its health. A long check_timeout must not delay a start or an upgrade, so a slow
// origin stays down until its next check.
func probeNewOrigins(ctx context.Context, serves []*localOrigin) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range serves {
		if s.stopChecks == nil {
			wg.Go(func() { s.origin.Probe(ctx) })
		}
	}
	wg.Wait()
}

// stopProbes stops the health checks of the origins in old that are not in kept.
func stopProbes(old, retained []*localOrigin) {
	for _, s := range old {
		if s.stopChecks != nil && originForFarm(retained, s.cfg.Farm) != s {
			s.stopChecks()
			s.stopChecks = nil
		}
	}
}
