// Package health runs the active health checks of this host's web servers ([Origins]) and of static
// servers ([Checker]), and follows the DNS records of the latter.
//
// These invariants hold:
//
//   - A reload keeps an unchanged check and its result. A removed check leaves no member down.
//   - A check uses the client certificate and the PROXY protocol settings that requests use.
//   - The results for static servers stay on this agent. Those for origins go into its beats.
//   - The agent keeps at most one health check and one page request open at each origin, including
//     those of a deployment; see slot.go.
//   - Only [Interpret] says what the result of a page means.
//   - Building a snapshot calls [Checker.ExpandReplicas], so the Checker never waits for a snapshot
//     while it holds its mutex.
package health

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/agent/internal/certs/clienttls"
	"backhand/agent/internal/health/dnsmembers"
	"backhand/agent/internal/interop/farmstore"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/dnscache"
	"backhand/gossip/node"
)

// Checker runs the active health checks of physicals (check in [[farm]]), and tracks the
// replicas of those that have a host name. Results are not shared with other agents.
type Checker struct {
	component.Base
	Store           *farmstore.Store
	DNSCache        *dnscache.Cache
	WrapDial        DialWrapper // may be nil
	Snapshot        func() *node.Snapshot
	RequestSnapshot func() // must not block
	WaitForSnapshot func()
	IsHolding       func() bool                     // reports whether requests wait for a member
	MinTimeout      func(farm string) time.Duration // see Origins.MinTimeout

	inherited     []savedReplicas // from the old process, until the first commit
	stopFollowing func()          // stops followNames; nil if it is not running

	mu      sync.Mutex // guards the fields below, and the state of members and their checks
	group   *component.Group
	members map[physicalID]*monitoredMember
	pacers  map[string]*checkPacer // by farm
}

// Retire keeps the checks running if held requests wait for their results.
func (cs *Checker) Retire(context.Context) (stays bool) { return cs.IsHolding() }

// physicalID identifies a physical within a farm.
type physicalID struct{ farm, name string }

// monitoredMember is a physical that has a health check, a host name or both.
type monitoredMember struct {
	key   healthCheckKey
	roots *x509.CertPool
	url   *url.URL
	// newOrigin prepares the check of the replica at addr or, for "", of the member as a whole.
	newOrigin  func(addr string) (*healthcheck.Origin, error)
	minTimeout func() time.Duration // may be nil

	checks map[string]*healthCheck // by the argument of newOrigin; nil until started
	nameState
}

// healthCheck periodically checks a physical or one of its replicas.
type healthCheck struct {
	cancel     context.CancelFunc
	reported   bool // at least one result was stored
	failReason string
}

// healthCheckKey holds a check's target and settings. A reload keeps checks with unchanged keys.
type healthCheckKey struct {
	farm, name, url, serverName string
	clientCert, fallbackHost    string
	check                       config.Check
	sendProxy                   int
}

// The default timeout of a check is its interval, clamped to this range.
const (
	minCheckTimeout = time.Second
	maxCheckTimeout = 10 * time.Second
)

// Prepare implements [component.Component].
func (cs *Checker) Prepare(old, cfg *config.Config) (component.Change, error) {
	next := map[physicalID]*monitoredMember{}
	names := listSentHosts(cfg)
	for i := range cfg.Farm {
		f := &cfg.Farm[i]
		for _, p := range f.Member {
			if !f.Check.On() && !dnsmembers.HasHostName(p.URL) {
				continue
			}
			m := newMonitoredMember(f, p, cmp.Or(names[f.Name]...), cfg.Hide, cs.DNSCache, cs.WrapDial)
			if cs.MinTimeout != nil {
				m.minTimeout = func() time.Duration { return cs.MinTimeout(m.key.farm) }
			}
			if _, err := m.newOrigin(""); err != nil {
				return component.Change{}, fmt.Errorf("health check for member %q of farm %q: %w", p.Name, f.Name, err)
			}
			next[physicalID{f.Name, p.Name}] = m
		}
	}
	if old != nil {
		cs.awaitSRVRecords(next)
	}
	return component.Change{Commit: func(g *component.Group) {
		cs.replaceMembers(g, next)
		cs.startFollowing(g, old == nil)
	}}, nil
}

func newMonitoredMember(
	f *config.Farm, p config.Physical, siteName string, hide func(string) string, cache *dnscache.Cache, wrap DialWrapper,
) *monitoredMember {
	check, reach := f.Check, f.Conns
	m := &monitoredMember{url: p.URL, roots: reach.Identity.Roots, key: healthCheckKey{
		farm: f.Name, name: p.Name, url: p.URL.String(), serverName: reach.Identity.ServerName, check: check,
		sendProxy: reach.SendProxy, clientCert: clienttls.CertificateKey(reach.Identity),
	}}
	if check.Path == "" {
		hide = nil // there is no path to redact, and hide would retain the whole configuration
	} else if check.Host == "" {
		m.key.fallbackHost = siteName
	}
	timeout := cmp.Or(check.Timeout, min(max(check.Interval, minCheckTimeout), maxCheckTimeout))
	m.newOrigin = func(addr string) (*healthcheck.Origin, error) {
		cfg := healthcheck.Config{
			Farm: m.key.farm, URL: m.url, Check: check.Path, TLS: healthCheckTLSConfig(reach.Identity, m.url),
			Dial: Dialer(reach, m.url, cache), Timeout: timeout, MinTimeout: m.minTimeout, FallbackHost: m.key.fallbackHost,
			Fall: check.Fall, Rise: check.Rise, Good: check.Status.Has, Host: check.Host, Hide: newPathRedactor(hide),
		}
		if addr != "" { // the URL still supplies the Host header and the TLS server name
			dial := Dialer(reach, &url.URL{Host: addr}, cache)
			cfg.URL = dnsmembers.URL(m.url, addr)
			addr = withCheckPort(&url.URL{Host: addr}, check.Port).Host
			cfg.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) { return dial(ctx, network, addr) }
		}
		cfg.URL = withCheckPort(cfg.URL, check.Port)
		if wrap != nil {
			cfg.Dial = wrap(cfg.Dial)
		}
		return healthcheck.New(cfg)
	}
	return m
}

// withCheckPort returns the URL at which a server is checked. Another port usually belongs to a
// management server, so it gets HTTP/1.1 in place of h2c, and Dialer sends it no PROXY header.
func withCheckPort(server *url.URL, port int) *url.URL {
	u := *server
	u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(port))
	if port == 0 || u.Host == node.HostPort(server) {
		return server
	}
	if u.Scheme == "h2c" {
		u.Scheme = "http"
	}
	return &u
}

// CheckOnce runs the check of f on the replica of p at addr or, for "", on p as a whole.
func CheckOnce(ctx context.Context, f *config.Farm, p config.Physical, addr string, cache *dnscache.Cache) error {
	origin, err := newMonitoredMember(f, p, "", nil, cache, nil).newOrigin(addr)
	if err != nil {
		return err
	}
	origin.Probe(ctx)
	if ready, reason := origin.Ready(); !ready {
		return errors.New(reason)
	}
	return nil
}

// replaceMembers makes next current. Unchanged members keep their checks and results, and those
// with an unchanged URL keep their replicas.
func (cs *Checker) replaceMembers(g *component.Group, next map[physicalID]*monitoredMember) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for id, old := range cs.members {
		m := next[id]
		if m != nil && m.key == old.key && m.roots.Equal(old.roots) {
			next[id] = old
			continue
		}
		for addr := range old.checks {
			cs.stopCheck(old, addr)
		}
		if m != nil && m.key.url == old.key.url {
			m.replicas = old.replicas.Clone()
			m.replicas.ForgetResults()
		}
	}
	pacers := map[string]*checkPacer{}
	for id := range next {
		if pacers[id.farm] == nil {
			pacers[id.farm] = cmp.Or(cs.pacers[id.farm], newCheckPacer(allDownFunc(cs.Snapshot, id.farm)))
		}
	}
	cs.group = g
	cs.members = next
	cs.pacers = pacers
	cs.restoreReplicas()
	for _, m := range next {
		cs.syncChecks(m)
	}
	cs.RequestSnapshot()
}

// isChecked reports whether m needs health checks. SRV records with backups get TCP checks by
// default, because nothing else would bring the backups into use.
func (m *monitoredMember) isChecked() bool { return m.key.check.On() || m.replicas.HasBackups() }

// syncChecks starts and stops checks so that m has one per replica, or one for the whole member.
func (cs *Checker) syncChecks(m *monitoredMember) {
	if !m.isChecked() {
		for addr := range m.checks {
			cs.stopCheck(m, addr)
		}
		m.replicas.ForgetResults()
		return
	}
	wanted := map[string]bool{}
	for _, r := range m.replicas.Replicas {
		wanted[r.Addr] = true
	}
	if len(wanted) == 0 && !dnsmembers.IsSRV(m.url) {
		wanted[""] = true
	} else if m.key.check.On() {
		cs.Store.Check(m.key.farm, m.key.name, nil, time.Now()) // replicas have their own results
	}
	for addr := range m.checks {
		if !wanted[addr] {
			cs.stopCheck(m, addr)
		}
	}
	isFirst := m.checks == nil
	if isFirst {
		m.checks = map[string]*healthCheck{}
	}
	for addr := range wanted {
		if m.checks[addr] == nil {
			cs.startCheck(m, addr, !isFirst || !m.key.check.On())
		}
	}
}

// startCheck starts checking one address of m. An urgent check begins without the usual delay.
func (cs *Checker) startCheck(m *monitoredMember, addr string, urgent bool) {
	origin, err := m.newOrigin(addr)
	if err != nil {
		return // Prepare has validated the settings
	}
	if reason := m.replicas.Whole.Failure; addr == "" && reason != "" {
		// The name is back to one address, which has failed as a replica.
		cs.Store.Check(m.key.farm, m.key.name, errors.New(reason), time.Now())
	}
	c, pacer := new(healthCheck), cs.pacers[m.key.farm]
	m.checks[addr] = c
	c.cancel = cs.group.Go(func(ctx context.Context) {
		pacer.run(ctx, m.key.check, urgent, func() (down bool) {
			origin.Probe(ctx)
			_, reason := origin.Ready() // empty if healthy
			if ctx.Err() != nil || reason == node.NotChecked {
				return false
			}
			if m.key.check.Status != (config.StatusSet{}) {
				status, _ := origin.Failure()
				reason = markExcluded(reason, status)
			}
			if !c.reported || reason != c.failReason {
				c.reported, c.failReason = true, reason
				cs.reportResult(m, addr, c)
			}
			return reason != ""
		})
	})
}

// reportResult stores the latest result of c, unless c has been stopped.
func (cs *Checker) reportResult(m *monitoredMember, addr string, c *healthCheck) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if m.checks[addr] != c {
		return
	}
	now := time.Now()
	m.replicas.Report(addr, c.failReason, now)
	// A check on another port does not show that requests can connect.
	if f := cs.Snapshot().Farm(m.key.farm); f != nil && c.failReason == "" && m.key.check.Port == 0 {
		for _, o := range f.Members {
			if o.Node == nil && o.Name == m.key.name && o.Replica().Addr == addr {
				o.Live.SetContact(node.ContactSucceeded)
			}
		}
	}
	switch {
	case addr != "":
		cs.RequestSnapshot()
	case c.failReason != "":
		cs.Store.Check(m.key.farm, m.key.name, errors.New(c.failReason), now)
	default:
		cs.Store.Check(m.key.farm, m.key.name, nil, now)
	}
}

// stopCheck ends a check and clears its failure, which nothing would update any more.
func (cs *Checker) stopCheck(m *monitoredMember, addr string) {
	m.checks[addr].cancel()
	delete(m.checks, addr)
	if addr == "" {
		cs.Store.Check(m.key.farm, m.key.name, nil, time.Now())
	}
}

// healthCheckTLSConfig returns the TLS configuration for health checks. A server configured by IP
// address may host several sites, none named after the address, so any certificate from a trusted
// CA is accepted. The name is still verified if the URL contains credentials.
func healthCheckTLSConfig(id config.Identity, server *url.URL) *tls.Config {
	cfg := clienttls.New(id)
	if _, err := netip.ParseAddr(server.Hostname()); err != nil || id.ServerName != "" || server.User != nil {
		return cfg
	}
	return clienttls.WithCertificate(&tls.Config{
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
