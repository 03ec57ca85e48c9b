package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pires/go-proxyproto"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/dnscache"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/admit"
	"backhand/gossip/node"
)

// Origins is the component that checks the health of the local web servers ([[serve]]).
type Origins struct {
	component.Base
	DNSCache *dnscache.Cache
	WrapDial DialWrapper
	OnChange func()
	// OnDoubt is called when a check with check_interval begins to fail or hang.
	OnDoubt func(farm string)
	// MinTimeout returns the time that the agent's own requests to a farm get at least. It may be nil.
	MinTimeout func(farm string) time.Duration

	active      atomic.Pointer[[]*Origin]
	prepared    []*Origin
	inherited   map[string]admit.MeterState // by farm, from the old process of an upgrade
	readyBefore []string                    // the farms whose origins were ready there
}

// HandOver passes on the learned capacities, the overload limits, and which origins are ready.
func (o *Origins) HandOver(e *upgrade.Handover) (resume func()) {
	states := map[string]admit.MeterState{}
	for _, s := range o.List() {
		states[s.Config.Farm] = s.Meter.State()
	}
	e.Put("meters", states)
	e.Put("ready_farms", listReadyFarms(o.List()))
	return nil
}

// TakeOver implements [component.Component].
func (o *Origins) TakeOver(e *upgrade.Handover) {
	e.Get("meters", &o.inherited)
	e.Get("ready_farms", &o.readyBefore)
}

func listReadyFarms(origins []*Origin) (farms []string) {
	for _, s := range origins {
		if ready, _ := s.Health.Ready(); ready {
			farms = append(farms, s.Config.Farm)
		}
	}
	return farms
}

// Prepare implements [component.Component].
func (o *Origins) Prepare(old, cfg *config.Config) (component.Change, error) {
	before := o.List()
	next, err := newLocalOrigins(cfg, before, o.DNSCache, o.WrapDial, o.OnDoubt, o.MinTimeout)
	if err != nil {
		return component.Change{}, err
	}
	o.prepared = next
	if old == nil {
		o.active.Store(&next) // the first snapshot needs them
	}
	return component.Change{Commit: func(g *component.Group) {
		for _, s := range next {
			if s.endSlots == nil {
				s.checks.ctx, s.endSlots = context.WithCancel(g.Context())
				s.pages.ctx = s.checks.ctx
			}
		}
		probeNewOrigins(g.Context(), next)
		readyFarms := o.readyBefore
		if old != nil {
			readyFarms = listReadyFarms(before)
		}
		for _, s := range next {
			if slices.Contains(readyFarms, s.Config.Farm) {
				s.Health.AssumeReady()
			}
		}
		o.active.Store(&next)
		retained := next
		if old != nil && old.Gossip.Interval != cfg.Gossip.Interval {
			retained = nil // restart all checks, which run at the beat interval
		}
		stopProbes(before, retained)
		for _, s := range before {
			if !slices.Contains(next, s) {
				s.endSlots()
			}
		}
		for _, s := range next {
			s.Meter.Configure(admit.MeterOptions{
				Slots: s.Config.Capacity, Learn: s.Config.LearnCapacity,
				Protect: s.Config.OverloadProtection, Connections: s.Config.Conns.Connections,
			}, time.Now())
			if old == nil {
				s.Meter.Restore(o.inherited[s.Config.Farm])
			}
			if s.stopChecks == nil {
				s.stopChecks = g.Go(func(ctx context.Context) { s.Health.Run(ctx, cfg.Gossip.Interval, o.OnChange) })
			}
		}
		o.OnChange()
	}}, nil
}

// List returns the active origins.
func (o *Origins) List() []*Origin {
	if all := o.active.Load(); all != nil {
		return *all
	}
	return nil
}

// Prepared returns the origins of the last Prepare, for the Prepare methods of later components.
func (o *Origins) Prepared() []*Origin { return o.prepared }

// Find returns the active origin of a farm, or nil.
func (o *Origins) Find(farm string) *Origin { return originForFarm(o.List(), farm) }

// Origin is this host's web server for one farm, with its health and request meter.
type Origin struct {
	Config       config.Serve
	Health       *healthcheck.Origin
	Meter        *admit.Meter
	fallbackHost string               // of Health
	minTimeout   func() time.Duration // see Origins.MinTimeout
	statusErrLog component.ErrorLog   // for the origin's status page
	healthErrLog component.ErrorLog
	stopChecks   context.CancelFunc // nil while no checks run
	homePageAt   atomic.Pointer[time.Time]
	homePage     atomic.Pointer[PageResult]

	site          string             // the first of listCheckedHosts
	check         healthcheck.Config // for Check
	pageCheck     healthcheck.Config // on the origin's own port, without a path
	checks, pages slot
	endSlots      context.CancelFunc // nil until the origin is committed
}

// HomePageAt returns when the health check has last got the home page, or zero.
func (s *Origin) HomePageAt() time.Time { return *cmp.Or(s.homePageAt.Load(), new(time.Time)) }

// HomePage returns what the health check has last got for the home page, or the zero value.
func (s *Origin) HomePage() PageResult { return *cmp.Or(s.homePage.Load(), new(PageResult)) }

// recordHomePage also counts a temporary redirect, as to a login. A permanent one usually comes
// from the web server.
func (s *Origin) recordHomePage(res *http.Response) {
	body, _ := io.ReadAll(io.LimitReader(res.Body, maxPageBytes))
	s.homePage.Store(&PageResult{Status: res.StatusCode, IsBlank: isBlank(res, body)})
	switch res.StatusCode {
	case http.StatusOK, http.StatusFound, http.StatusSeeOther, http.StatusTemporaryRedirect:
		s.homePageAt.Store(new(time.Now()))
	}
}

// IsUnavailable reports whether the health check gets a 503 that may be a maintenance mode, or asks
// for a password.
func (s *Origin) IsUnavailable() bool {
	status, _ := s.Health.Failure()
	return IsLock(status) || s.ShowsMaintenance(status)
}

// ShowsMaintenance reports whether the status of a health check may be that of a maintenance mode.
func (s *Origin) ShowsMaintenance(status int) bool {
	return status == http.StatusServiceUnavailable && (s.Config.Check == "/" || s.Config.CheckMaintenance)
}

// newLocalOrigins creates an origin for each [[serve]]. An unchanged one in old is reused with its
// health state, and a changed one keeps its meter.
func newLocalOrigins(
	cfg *config.Config, old []*Origin, cache *dnscache.Cache, wrap DialWrapper, onDoubt func(farm string),
	minTimeout func(farm string) time.Duration,
) ([]*Origin, error) {
	out := make([]*Origin, 0, len(cfg.Serve))
	for _, c := range cfg.Serve {
		before := originForFarm(old, c.Farm)
		check := OriginConfig(cfg, c, cache, wrap)
		if before != nil && equalServeConfig(before.Config, c) && before.fallbackHost == check.FallbackHost {
			out = append(out, before)
			continue
		}
		s := &Origin{Config: c, fallbackHost: check.FallbackHost}
		s.checks.ctx, s.pages.ctx = context.Background(), context.Background() // until the commit
		pages := c
		pages.Check, pages.CheckPort, pages.StatusURL = "", 0, nil
		s.pageCheck = OriginConfig(cfg, pages, cache, wrap)
		check.Good, s.site = passesCheck, listCheckedHosts(cfg, c)[0]
		s.check = check
		s.minTimeout = func() time.Duration { return 0 }
		if minTimeout != nil {
			s.minTimeout = func() time.Duration { return minTimeout(c.Farm) }
		}
		check.IdleInterval, check.MinTimeout = c.CheckInterval, s.minTimeout
		check.Schedule = s.checks.schedule(s.site, func() time.Duration { return s.Health.Timeout() })
		if c.CheckInterval > 0 {
			check.OnDoubt = func() { onDoubt(c.Farm) }
		}
		if c.Check == "/" && c.CheckPort == 0 {
			check.OnResponse = s.recordHomePage
		}
		var err error
		s.Health, err = healthcheck.New(check)
		if err != nil {
			return nil, fmt.Errorf("origin of farm %q: %w", c.Farm, err)
		}
		if before != nil {
			s.Meter = before.Meter
		} else {
			s.Meter = admit.NewMeter(c.Capacity, time.Now())
		}
		out = append(out, s)
	}
	return out, nil
}

// passesCheck accepts 429, because a limit on the agent's own address says nothing about visitors.
func passesCheck(status int) bool {
	return status < http.StatusBadRequest || status == http.StatusTooManyRequests
}

// OriginConfig returns the settings for the health checks of one [[serve]].
func OriginConfig(cfg *config.Config, c config.Serve, cache *dnscache.Cache, wrap DialWrapper) healthcheck.Config {
	check := healthcheck.Config{
		Farm: c.Farm, URL: withCheckPort(c.Origin, c.CheckPort), Check: c.Check, Host: c.CheckHost, StatusURL: c.StatusURL,
		TLS: healthCheckTLSConfig(c.Conns.Identity, c.Origin), Dial: wrap(Dialer(c.Conns, c.Origin, cache)),
		Timeout: c.CheckTimeout, Hide: newPathRedactor(cfg.Hide),
	}
	if c.Check != "" && c.CheckHost == "" {
		check.FallbackHost = cmp.Or(listSentHosts(cfg)[c.Farm]...)
	}
	return check
}

// newPathRedactor returns the function that prepares a path for a failure reason. It applies hide,
// which may be nil, and then removes the query, which may hold a token.
func newPathRedactor(hide func(string) string) func(string) string {
	return func(path string) string {
		if hide != nil {
			path = hide(path) // first, because a variable's value may include the query
		}
		path, _, _ = strings.Cut(path, "?")
		return path
	}
}

// equalServeConfig reports whether a and b are equal, including their CA certificates.
func equalServeConfig(a, b config.Serve) bool {
	sameRoots := a.Conns.Identity.Roots.Equal(b.Conns.Identity.Roots)
	a.Conns.Identity.Roots, b.Conns.Identity.Roots = nil, nil
	return sameRoots && reflect.DeepEqual(a, b)
}

// Dialer returns the dial function for health checks. If the server expects the PROXY
// protocol, it sends a version 2 LOCAL header. Version 1 has only UNKNOWN for this, which Apache
// rejects, so there the header names the agent as the client.
func Dialer(r config.ConnSettings, server *url.URL, cache *dnscache.Cache) dnscache.NetDial {
	dial := cache.WrapDialer(&net.Dialer{KeepAlive: -1}) // saves four system calls for each check
	if r.SendProxy == 0 {
		return dial
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		// The status page may be on another server.
		if file, isSocket := node.SocketPath(node.HostPort(server)); err != nil || (addr != node.HostPort(server) && (!isSocket || addr != file)) {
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

// DialWrapper adds behavior to the dial function of a health check.
type DialWrapper func(dnscache.NetDial) dnscache.NetDial

func originForFarm(serves []*Origin, farm string) *Origin {
	for _, s := range serves {
		if s.Config.Farm == farm {
			return s
		}
	}
	return nil
}

// Service returns the announcement for the farm. snap is the last snapshot, or nil.
func (s *Origin) Service(now time.Time, snap *node.Snapshot, log *slog.Logger) node.Service {
	svc := node.Service{Farm: s.Config.Farm, Workers: s.Config.Workers, Weight: s.Config.Weight}
	if snap != nil && snap.Farm(s.Config.Farm) != nil {
		s.Meter.SetFarm(snap.Farm(s.Config.Farm))
	}
	s.Meter.Read(&svc, now)
	svc.Ready, svc.Why = s.Health.Ready()
	s.logHealth(&svc, log)
	if s.Config.CheckMaintenance {
		status, _ := s.Health.Failure()
		svc.Why = markMaintenance(svc.Why, status)
	}
	if busy, workers, ok := s.Health.Busy(); ok {
		svc.Busy = busy
		if svc.Workers == 0 {
			svc.Workers = workers
		}
	}
	return svc
}

// logHealth logs when the origin or its status page fails or recovers.
func (s *Origin) logHealth(svc *node.Service, log *slog.Logger) {
	log = log.With("farm", s.Config.Farm)
	const down = "the origin is down"
	switch {
	case svc.Ready:
		s.healthErrLog.Record(log, down, nil)
		s.statusErrLog.Record(log, "cannot read status_url; the number of busy workers is unknown",
			s.Health.StatusError())
	case svc.Why != node.NotChecked: // the status page is not read while it is down
		s.healthErrLog.Record(log, down, errors.New(svc.Why))
	}
}

// probeNewOrigins checks each new origin once and waits, so that the first beat and the first
// request see its health. A long check_timeout must not delay a start or an upgrade, so a slow
// origin stays unchecked.
func probeNewOrigins(ctx context.Context, serves []*Origin) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range serves {
		if s.stopChecks == nil {
			wg.Go(func() { s.Health.Probe(ctx) })
		}
	}
	wg.Wait()
}

// stopProbes stops the health checks of the origins in old that are not in kept.
func stopProbes(old, retained []*Origin) {
	for _, s := range old {
		if s.stopChecks != nil && originForFarm(retained, s.Config.Farm) != s {
			s.stopChecks()
			s.stopChecks = nil
		}
	}
}
