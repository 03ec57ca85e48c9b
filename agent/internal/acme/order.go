package acme

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Let's Encrypt allows 5 failed validations a name and hour, and 5 certificates for the same names in 7 days.
const (
	maxOrdersPerHour      = 4
	duplicateCertInterval = 36 * time.Hour // and a little

	orderTimeout          = 2 * time.Minute  // for one order
	staggerDelay          = 30 * time.Second // by which a front waits longer than the one before it
	maxUnreachableBackoff = 15 * time.Minute // at most, after a try in which it did not come to an order
	maxBackoff            = 7 * 24 * time.Hour
)

// backoffSchedule are those after the first failure, the second, and so on.
var backoffSchedule = [...]time.Duration{time.Minute, 4 * time.Minute, 15 * time.Minute, 45 * time.Minute, 2 * time.Hour, 6 * time.Hour}

// backoff returns how long it is until the next try. A certificate that lives for days gets eight in the last third of its life.
func (r *record) backoff() time.Duration {
	d := backoffSchedule[min(max(r.attempts.Failures, 1), len(backoffSchedule))-1]
	if r.cert != nil {
		d = min(d, r.cert.lifetime()/24)
	}
	return d
}

// nextOrderTime returns from when on an order is wanted and allowed.
func (r *record) nextOrderTime(directory string) time.Time {
	at := r.renewalTime(directory)
	if !r.retryNow || r.attempts.MustWait {
		at = later(at, r.attempts.Next)
	}
	if orders := r.attempts.Orders; len(orders) >= maxOrdersPerHour {
		at = later(at, orders[len(orders)-maxOrdersPerHour].Add(time.Hour))
	}
	return at
}

// orderAll orders, one after the other, what is due and ours to order.
func (m *Manager) orderAll(ctx context.Context) {
	for _, name := range m.settings.Load().Names {
		if ctx.Err() != nil {
			return
		}
		if c := m.claimOrder(name); c != nil {
			m.order(ctx, c)
		}
	}
}

// orderClaim is an order that this front has taken upon itself.
type orderClaim struct {
	name         string
	settings     *activeSettings
	record       *record
	oldCert      *certificate
	prevAttempts orderAttempts
	attempts     orderAttempts
}

// claimOrder counts an order as failed before it is made, if it is due and our turn. Else it returns nil.
func (m *Manager) claimOrder(name string) *orderClaim {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, r, now := m.settings.Load(), m.records[name], time.Now()
	if r == nil || s.keys == nil {
		return nil
	}
	if now.Before(r.nextOrderTime(s.Directory)) {
		r.dueSince = time.Time{}
		return nil
	}
	if r.dueSince.IsZero() {
		r.dueSince = now
		m.scheduleSyncAll() // somebody may have it already
	}
	if s.sharingEnabled() && now.Sub(r.dueSince) < s.DiscoveryDelay+staggerDelay*time.Duration(m.queuePosition(name, r)) {
		return nil
	}
	c := &orderClaim{name: name, settings: s, record: r, oldCert: r.cert, prevAttempts: r.attempts}
	t := r.attempts.rebase(now, now)
	t.Failures, t.Orders, t.MustWait = t.Failures+1, append(t.Orders, now), true
	r.attempts = t
	t.Next = now.Add(max(r.backoff(), orderTimeout))
	m.publishAttempts(name, r, t)
	c.attempts = r.attempts
	return c
}

// queuePosition returns how many fronts go before this one. Called with mu held.
func (m *Manager) queuePosition(name string, r *record) int {
	all, lower, unknownPeer := 1, 0, 0
	for id, f := range m.peers {
		switch {
		case f.err != nil || f.wantedNames == nil:
			unknownPeer = 1 // it may have what we are about to order
		case f.wantedNames[name]:
			all++
			if bytes.Compare(id[:], m.cfg.Self[:]) < 0 {
				lower++
			}
		}
	}
	if r.retryNow {
		return 0 // somebody is looking at this host
	}
	return (lower+all-r.attempts.Failures%all)%all + unknownPeer
}

// publishAttempts makes tries the newest ones, on the disk and soon for all. Called with mu held.
func (m *Manager) publishAttempts(name string, r *record, t orderAttempts) {
	t.Count, t.By = r.attempts.Count+1, m.cfg.Self.String()
	r.attempts, r.dueSince, r.retryNow = t, time.Time{}, false
	m.save(name, r)
	m.scheduleSyncAll()
}

// claimIsCurrent reports whether nobody else has claimed the order, or made it needless. Called with mu held.
func (m *Manager) claimIsCurrent(c *orderClaim) bool {
	return m.records[c.name] == c.record && c.record.cert == c.oldCert && c.record.attempts.compare(c.attempts) == 0
}

func (m *Manager) order(ctx context.Context, c *orderClaim) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	m.syncAll()
	m.mu.Lock()
	current := m.claimIsCurrent(c)
	m.mu.Unlock()
	if !current {
		return
	}
	var replaces *x509.Certificate
	if c.oldCert != nil && c.oldCert.Directory == c.settings.Directory {
		replaces = c.oldCert.pair.Leaf
	}
	m.cfg.Log.Info("ordering a certificate", "name", c.name, "directory", c.settings.Directory)
	text, failed := c.settings.authority.order(ctx, c.name, replaces)
	var cert *certificate
	if failed == nil {
		var err error
		if cert, err = (pemBundle{text, c.settings.Node, c.settings.Directory}).parse(c.name); err != nil {
			failed = &orderFailure{
				cause:  "the issued certificate is unusable: " + err.Error(),
				remedy: "contact the CA's operator", ordered: true, retryAfter: duplicateCertInterval,
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case failed == nil && m.records[c.name] == c.record:
		m.recordSuccess(c, cert)
	case failed != nil && m.claimIsCurrent(c) && !errors.Is(ctx.Err(), context.Canceled):
		m.recordFailure(c, failed)
	}
}

// recordSuccess takes a certificate that we have ordered. Called with mu held.
func (m *Manager) recordSuccess(c *orderClaim, cert *certificate) {
	if cert.version.compare(c.record.version(), m.settings.Load().Directory) <= 0 {
		if m.claimIsCurrent(c) { // some authorities let all certificates of a day begin at midnight
			m.recordFailure(c, &orderFailure{
				cause:  "the new certificate's start date is not later than the old one's",
				remedy: "the agent will retry", ordered: true, retryAfter: min(cert.lifetime()/24, duplicateCertInterval),
			})
		}
		return
	}
	// Whatever a clock or the authority says, no loop of orders comes of it.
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

// recordFailure says when the next try is. Called with mu held.
func (m *Manager) recordFailure(c *orderClaim, f *orderFailure) {
	t, wait := c.attempts, c.record.backoff()
	if !f.ordered {
		t.Orders, wait = slices.Clone(c.prevAttempts.Orders), min(wait, maxUnreachableBackoff)
	}
	t.Next, t.MustWait = time.Now().Add(min(max(wait, f.retryAfter), maxBackoff)), f.retryAfter > 0
	t.LastError = truncate(fmt.Sprintf("order by %s failed: %.350s; %s", c.settings.Node, f.cause, f.remedy))
	m.publishAttempts(c.name, c.record, t)
	m.cfg.Log.Warn("cannot obtain a certificate", "name", c.name, "err", t.LastError,
		"next_try", c.record.nextOrderTime(c.settings.Directory).Round(time.Second))
}
