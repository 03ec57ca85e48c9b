package acme

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/failover/outside"
)

// Let's Encrypt allows 5 failed validations per name and hour, and 5 certificates for the same
// names in 7 days.
const (
	maxOrdersPerHour      = 4
	duplicateCertInterval = 36 * time.Hour // just over a fifth of a week

	orderTimeout          = 2 * time.Minute  // per attempt, because other names wait meanwhile
	slowOrderDelay        = time.Minute      // between attempts while the CA is working on the order
	maxOrderAge           = 24 * time.Hour   // after which an unfinished order is given up
	staggerDelay          = 30 * time.Second // extra wait per position in the queue
	maxUnreachableBackoff = 15 * time.Minute // after an attempt that placed no order
	maxBackoff            = 7 * 24 * time.Hour
)

// backoffSchedule holds the delays after the first failure, the second, and so on.
var backoffSchedule = [...]time.Duration{time.Minute, 4 * time.Minute, 15 * time.Minute, 45 * time.Minute, 2 * time.Hour, 6 * time.Hour}

// backoff returns the delay until the next attempt. It is capped so that a short-lived certificate
// gets eight attempts in the last third of its lifetime.
func (r *record) backoff() time.Duration {
	d := backoffSchedule[min(max(r.attempts.Failures, 1), len(backoffSchedule))-1]
	if c := r.current(); c != nil {
		d = min(d, c.lifetime()/24)
	}
	return d
}

// attemptTimeout returns how long one attempt to order name may take.
func (s *activeSettings) attemptTimeout(name string) time.Duration {
	if s.usesDNS[name] && s.Solver != nil {
		return orderTimeout + s.Solver.MaxDuration()
	}
	return orderTimeout
}

// orderDeadline returns when to give up an order that is placed now. A short-lived certificate has
// time for four orders in the last third of its lifetime.
func (r *record) orderDeadline() time.Time {
	age := maxOrderAge
	if c := r.current(); c != nil {
		age = min(age, c.lifetime()/12)
	}
	return time.Now().Add(age)
}

// nextOrderTime returns the earliest time at which an order is both needed and allowed.
func (r *record) nextOrderTime() time.Time {
	at := r.renewalTime()
	if !r.retryNow || r.attempts.MustWait {
		at = later(at, r.attempts.Next)
	}
	limit := maxOrdersPerHour
	if r.retryNow && r.precheck.Outcome == outside.Passed {
		limit++ // the CA's last one is kept for an order that is known to work
	}
	if orders := r.attempts.Orders; len(orders) >= limit && !r.attempts.hasOrder() {
		at = later(at, orders[len(orders)-limit].Add(time.Hour))
	}
	return at
}

// nextAttemptTime is like [record.nextOrderTime], but includes the wait for the CA's resolver. m.mu
// must be held.
func (m *Manager) nextAttemptTime(r *record) time.Time {
	return later(r.nextOrderTime(), m.cacheExpiry(r))
}

// orderAll sequentially places the orders that are due and this node's turn.
func (m *Manager) orderAll(ctx context.Context) {
	if c := m.claimInterrupted(); c != nil {
		m.order(ctx, c)
	}
	for _, name := range m.dueNames() {
		if ctx.Err() != nil {
			return
		}
		if c := m.claimOrder(name); c != nil {
			m.order(ctx, c)
		}
	}
	m.removeLeftoverTXT(ctx)
}

// dueNames returns the names that may be ordered now. Those with the fewest failures come first,
// and among them those with a certificate, so that failing names cannot use up a rate limit that
// renewals need. It also replaces expired certificates with their fallbacks.
func (m *Manager) dueNames() (due []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, paused := time.Now(), m.pausedUntil()
	for _, name := range m.settings.Load().Names {
		r := m.records[name]
		m.serve(name, r)
		if now.Before(later(m.nextAttemptTime(r), paused)) {
			r.dueSince = time.Time{}
		} else {
			due = append(due, name)
		}
	}
	rank := func(r *record) int {
		if r.current() == nil {
			return 2*r.attempts.Failures + 1
		}
		return 2 * r.attempts.Failures
	}
	slices.SortStableFunc(due, func(a, b string) int { return rank(m.records[a]) - rank(m.records[b]) })
	return due
}

// orderClaim is an order that this node has committed to placing or continuing.
type orderClaim struct {
	name         string
	settings     *activeSettings
	record       *record
	oldCert      *certificate
	prevAttempts orderAttempts
	attempts     orderAttempts
	cancel       context.CancelFunc
}

// claimOrder returns a claim if an order is due and it is this node's turn, or else nil. It records
// the attempt as failed in advance.
func (m *Manager) claimOrder(name string) *orderClaim {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.settings.Load()
	r := m.records[name]
	now := time.Now()
	if r == nil || s.keys == nil || m.handedOver || m.interrupted != nil || now.Before(m.nextAttemptTime(r)) {
		return nil
	}
	if r.dueSince.IsZero() {
		r.dueSince = now
		m.scheduleSyncAll() // a peer may already have the certificate
	}
	if !s.canOrder(name) || s.waitsForPrecheck(name, r, now) || m.delayForAbsentPeers(s, name, r, now) {
		return nil
	}
	if s.sharingEnabled() && now.Sub(r.dueSince) < s.DiscoveryDelay+staggerDelay*time.Duration(m.queuePosition(name, r)) {
		return nil
	}
	if now.Before(m.pausedUntil()) { // since dueNames was called
		return nil
	}
	t := r.attempts.rebase(now, now)
	t.Failures, t.MustWait = t.Failures+1, t.Order == nil
	if t.Order == nil {
		t.Orders = append(t.Orders, now)
	}
	return m.announceOrder(name, r, t)
}

// announceOrder publishes t with a delay that keeps other nodes from ordering, and returns the
// claim. m.mu must be held.
func (m *Manager) announceOrder(name string, r *record, t orderAttempts) *orderClaim {
	c := &orderClaim{name: name, settings: m.settings.Load(), record: r, oldCert: r.cert, prevAttempts: r.attempts, cancel: func() {}}
	r.attempts = t
	t.Next = time.Now().Add(max(r.backoff(), c.settings.attemptTimeout(name)))
	m.publishAttempts(name, r, t)
	c.attempts, m.ordering = r.attempts, c
	return c
}

// recordPlaced saves and replicates an order that the CA has accepted, so that it outlives this
// attempt. Continuing it counts against no rate limit, so a restart need not wait.
func (m *Manager) recordPlaced(c *orderClaim, o *placedOrder) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.claimIsCurrent(c) {
		t := c.attempts
		t.Order = o
		t.OrderUntil = c.record.orderDeadline()
		t.MustWait = false
		m.publishAttempts(c.name, c.record, t)
		c.attempts = c.record.attempts
	}
}

// queuePosition returns how many nodes get to order before this one. m.mu must be held.
func (m *Manager) queuePosition(name string, r *record) int {
	all := 1
	lower := 0
	unknownPeer := 0
	for id, f := range m.peers {
		switch {
		case f.err != nil || f.wantedNames == nil:
			unknownPeer = 1 // this peer may already have the certificate
		case f.wantedNames[name]:
			all++
			if bytes.Compare(id[:], m.cfg.Self[:]) < 0 {
				lower++
			}
		}
	}
	if r.retryNow {
		return 0 // an operator has just reloaded this node
	}
	return (lower+all-r.attempts.Failures%all)%all + unknownPeer
}

// publishAttempts makes t the newest version, and saves and replicates it. m.mu must be held.
func (m *Manager) publishAttempts(name string, r *record, t orderAttempts) {
	t.Count, t.By = r.attempts.Count+1, m.cfg.Self.String()
	r.attempts = t
	r.dueSince = time.Time{}
	r.retryNow = false
	m.save(name, r)
	m.scheduleSyncAll()
}

// claimIsCurrent reports whether no peer has since claimed or filled the order. m.mu must be held.
func (m *Manager) claimIsCurrent(c *orderClaim) bool {
	return m.records[c.name] == c.record && c.record.cert == c.oldCert && c.record.attempts.compare(c.attempts) == 0
}

func (m *Manager) order(ctx context.Context, c *orderClaim) {
	ctx, cancel := context.WithTimeout(ctx, c.settings.attemptTimeout(c.name))
	defer cancel()
	m.syncAll()
	m.mu.Lock()
	c.cancel = cancel
	current := m.claimIsCurrent(c) && m.interrupted == nil
	if !current {
		m.ordering = nil
	}
	m.mu.Unlock()
	if !current {
		return
	}
	var replaces *x509.Certificate
	if c.oldCert != nil {
		replaces = c.oldCert.pair.Leaf
	}
	message := "ordering a certificate"
	if c.attempts.Order != nil {
		message = "continuing an unfinished certificate order"
	}
	m.cfg.Log.Info(message, "name", c.name, "directory", c.settings.Directory)
	req := orderRequest{
		name: c.name, replaces: replaces, resume: c.attempts.Order,
		onPlaced: func(o *placedOrder) { m.recordPlaced(c, o) },
	}
	if c.settings.usesDNS[c.name] {
		req.dns = &dnsChallenge{m: m, solver: c.settings.Solver, name: c.name}
	}
	text, failed := c.settings.authority.order(ctx, req)
	if failed != nil && failed.fate == orderOpen && failed.retryAfter == 0 && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		failed = &orderFailure{
			cause:  "the CA has not completed the order yet",
			remedy: "wait: the agent keeps asking for the certificate", ordered: true, fate: orderSlow,
		}
	}
	var cert *certificate
	if failed == nil {
		var err error
		cert, err = (pemBundle{text, c.settings.Node, c.settings.Directory}).parse(c.name)
		if err != nil {
			failed = &orderFailure{
				cause:  "the issued certificate is unusable: " + err.Error(),
				remedy: "contact the CA's operator", ordered: true, retryAfter: duplicateCertInterval,
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ordering = nil
	switch {
	case failed == nil && m.records[c.name] == c.record:
		clear(m.limitedNames)
		m.recordSuccess(c, cert)
	case failed == nil: // a reload changed the CA or removed the name
		m.archive(c.name, cert)
	case !m.claimIsCurrent(c) || errors.Is(ctx.Err(), context.Canceled):
	case failed.fate == orderPostponed:
		m.recordPostponed(c)
	default:
		m.recordFailure(c, failed)
	}
}

// recordSuccess installs a certificate that this node ordered. m.mu must be held.
func (m *Manager) recordSuccess(c *orderClaim, cert *certificate) {
	if cert.version.compare(c.record.version(), m.settings.Load().Directory) <= 0 {
		if m.claimIsCurrent(c) { // some CAs backdate NotBefore to midnight
			m.recordFailure(c, &orderFailure{
				cause:  "the new certificate's start date is not later than the old one's",
				remedy: "the agent will retry", ordered: true, retryAfter: min(cert.lifetime()/24, duplicateCertInterval),
			})
		}
		return
	}
	// Enforce a delay, so that a wrong clock or CA cannot cause a loop of orders.
	now := time.Now()
	t := orderAttempts{Count: 1, By: m.cfg.Self.String(), Next: now.Add(cert.lifetime() / 1000), MustWait: true}
	if now.After(cert.lastFractionStart(3)) {
		t.Next = now.Add(min(cert.lifetime()/4, duplicateCertInterval))
		m.cfg.Log.Warn("a new certificate is already due for renewal according to this host's "+
			"clock: correct the clock", "name", c.name)
	}
	m.installCertificate(c.name, c.record, cert, t)
	m.scheduleSyncAll()
}

// recordPostponed takes back the failure that the claim recorded in advance. m.mu must be held.
func (m *Manager) recordPostponed(c *orderClaim) {
	t := c.attempts
	t.Failures, t.Next = max(t.Failures-1, 0), later(time.Now(), m.cacheExpiry(c.record))
	m.publishAttempts(c.name, c.record, t)
	m.cfg.Log.Info("postponing a certificate order until the TTL of the previous TXT record has passed",
		"name", c.name, "record", c.record.challenge.Name, "until", t.Next.Round(time.Second))
}

// recordFailure records f and schedules the next attempt. m.mu must be held.
func (m *Manager) recordFailure(c *orderClaim, f *orderFailure) {
	t, wait := c.attempts, c.record.backoff()
	if !f.ordered {
		t.Orders, wait = slices.Clone(c.prevAttempts.Orders), min(wait, maxUnreachableBackoff)
	}
	switch f.fate {
	case orderOver:
		t.Order, t.OrderUntil = nil, time.Time{}
	case orderUnknown:
		t.Order = nil
		t.OrderUntil = time.Time{}
		wait = 0
	case orderOpen:
		wait = min(wait, maxUnreachableBackoff)
	case orderSlow:
		t.Failures, wait = max(c.prevAttempts.Failures, 1), min(wait, slowOrderDelay)
	}
	t.Next, t.MustWait = time.Now().Add(min(max(wait, c.record.limitRetryAfter(f)), maxBackoff)), f.retryAfter > 0
	if pause := m.pauseAfter(c.name, f); pause > 0 {
		t.PauseUntil = time.Now().Add(pause)
		m.cfg.Log.Warn("the CA is overloaded or limits this account; pausing all orders",
			"until", t.PauseUntil.Round(time.Second))
	}
	t.LastError = formatLastError(c.settings.Node, f)
	m.publishAttempts(c.name, c.record, t)
	m.cfg.Log.Warn("cannot obtain a certificate", "name", c.name, "err", t.LastError,
		"next_try", c.record.nextOrderTime().Round(time.Second))
}

// formatLastError joins the cause and the remedy of f; see [State.Failure].
func formatLastError(node string, f *orderFailure) string {
	words := strings.Fields(fmt.Sprintf("order by %s failed: %s", node, f.cause))
	cause, remedy := strings.ReplaceAll(strings.Join(words, " "), "; ", ", "), "; "+f.remedy
	if strings.Contains(words[len(words)-1], "://") {
		remedy = " " + remedy // the semicolon must not look like part of the link
	}
	return cause[:min(len(cause), maxErrorBytes-len(remedy))] + remedy
}

// renewalWindow is the CA's suggested renewal period (RFC 9773). It moves earlier if the CA is
// about to revoke the certificate.
type renewalWindow struct {
	from, until time.Time
	retryAfter  time.Duration // until the next query; 0 if unspecified
	pause       time.Duration // for all queries, if the CA is overloaded or limits them
}

// refreshRenewalInfo queries the renewal windows that are due. On error the previous one is kept.
func (m *Manager) refreshRenewalInfo(ctx context.Context) {
	m.mu.Lock()
	s, paused := m.settings.Load(), later(m.nextInfoQuery, m.pausedUntil())
	m.mu.Unlock()
	for _, name := range s.Names {
		if time.Now().Before(paused) {
			return
		}
		var cert *certificate
		m.mu.Lock()
		r := m.records[name]
		if r != nil && !time.Now().Before(r.nextInfoQuery) {
			cert = r.cert
		}
		m.mu.Unlock()
		if cert == nil || s.keys == nil || cert.Directory != s.Directory || time.Now().After(cert.pair.Leaf.NotAfter) || ctx.Err() != nil {
			continue
		}
		a, err := s.authority.renewalInfo(ctx, cert.pair.Leaf)
		m.mu.Lock()
		paused = time.Now().Add(a.pause)
		m.nextInfoQuery = paused
		if r.cert == cert {
			again := cmp.Or(a.retryAfter, min(6*time.Hour, cert.lifetime()/24))
			r.nextInfoQuery = time.Now().Add(min(max(again, min(time.Minute, cert.lifetime()/1000)), 24*time.Hour))
			// Pick a point in the window that is the same on all nodes.
			if err == nil {
				r.suggestedRenewal = a.from.Add(a.until.Sub(a.from) / 1024 * time.Duration(crc32.ChecksumIEEE(cert.pair.Leaf.Raw)%1024))
			}
		}
		m.mu.Unlock()
	}
}
