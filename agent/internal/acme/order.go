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
	ordersAnHour = 4
	fifthOfAWeek = 36 * time.Hour // and a little

	orderTime   = 2 * time.Minute  // for one order
	stagger     = 30 * time.Second // by which a front waits longer than the one before it
	awayWait    = 15 * time.Minute // at most, after a try in which it did not come to an order
	longestWait = 7 * 24 * time.Hour
)

// waits are those after the first failure, the second, and so on.
var waits = [...]time.Duration{time.Minute, 4 * time.Minute, 15 * time.Minute, 45 * time.Minute, 2 * time.Hour, 6 * time.Hour}

// wait returns how long it is until the next try. A certificate that lives for days gets eight in the last third of its life.
func (r *record) wait() time.Duration {
	d := waits[min(max(r.tries.Fails, 1), len(waits))-1]
	if r.cert != nil {
		d = min(d, r.cert.life()/24)
	}
	return d
}

// due returns from when on an order is wanted and allowed.
func (r *record) due(directory string) time.Time {
	at := r.renewal(directory)
	if !r.hurry || r.tries.Firm {
		at = later(at, r.tries.Next)
	}
	if orders := r.tries.Orders; len(orders) >= ordersAnHour {
		at = later(at, orders[len(orders)-ordersAnHour].Add(time.Hour))
	}
	return at
}

// orderAll orders, one after the other, what is due and ours to order.
func (m *Manager) orderAll(ctx context.Context) {
	for _, name := range m.now.Load().Names {
		if ctx.Err() != nil {
			return
		}
		if c := m.claim(name); c != nil {
			m.order(ctx, c)
		}
	}
}

// claim is an order that this front has taken upon itself.
type claim struct {
	name   string
	s      *settings
	r      *record
	old    *certificate
	before tries
	tries  tries
}

// claim counts an order as failed before it is made, if it is due and our turn. Else it returns nil.
func (m *Manager) claim(name string) *claim {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, r, now := m.now.Load(), m.records[name], time.Now()
	if r == nil || s.keys == nil {
		return nil
	}
	if now.Before(r.due(s.Directory)) {
		r.turn = time.Time{}
		return nil
	}
	if r.turn.IsZero() {
		r.turn = now
		m.tellAll() // somebody may have it already
	}
	if s.shares() && now.Sub(r.turn) < s.Settle+stagger*time.Duration(m.place(name, r)) {
		return nil
	}
	c := &claim{name: name, s: s, r: r, old: r.cert, before: r.tries}
	t := r.tries.moved(now, now)
	t.Fails, t.Orders, t.Firm = t.Fails+1, append(t.Orders, now), true
	r.tries = t
	t.Next = now.Add(max(r.wait(), orderTime))
	m.count(name, r, t)
	c.tries = r.tries
	return c
}

// place returns how many fronts go before this one. Called with mu held.
func (m *Manager) place(name string, r *record) int {
	all, lower, unsure := 1, 0, 0
	for id, f := range m.fronts {
		switch {
		case f.err != nil || f.wants == nil:
			unsure = 1 // it may have what we are about to order
		case f.wants[name]:
			all++
			if bytes.Compare(id[:], m.cfg.Self[:]) < 0 {
				lower++
			}
		}
	}
	if r.hurry {
		return 0 // somebody is looking at this host
	}
	return (lower+all-r.tries.Fails%all)%all + unsure
}

// count makes tries the newest ones, on the disk and soon for all. Called with mu held.
func (m *Manager) count(name string, r *record, t tries) {
	t.Count, t.By = r.tries.Count+1, m.cfg.Self.String()
	r.tries, r.turn, r.hurry = t, time.Time{}, false
	m.keep(name, r)
	m.tellAll()
}

// holds reports whether nobody else has claimed the order, or made it needless. Called with mu held.
func (m *Manager) holds(c *claim) bool {
	return m.records[c.name] == c.r && c.r.cert == c.old && c.r.tries.compare(c.tries) == 0
}

func (m *Manager) order(ctx context.Context, c *claim) {
	ctx, cancel := context.WithTimeout(ctx, orderTime)
	defer cancel()
	m.exchangeAll()
	m.mu.Lock()
	holds := m.holds(c)
	m.mu.Unlock()
	if !holds {
		return
	}
	var replaces *x509.Certificate
	if c.old != nil && c.old.Directory == c.s.Directory {
		replaces = c.old.pair.Leaf
	}
	m.cfg.Log.Info("ordering a certificate", "name", c.name, "directory", c.s.Directory)
	text, failed := c.s.authority.order(ctx, c.name, replaces)
	var cert *certificate
	if failed == nil {
		var err error
		if cert, err = (bundle{text, c.s.Node, c.s.Directory}).parse(c.name); err != nil {
			failed = &failure{
				what:   "the issued certificate is unusable: " + err.Error(),
				remedy: "contact the CA's operator", ordered: true, wait: fifthOfAWeek,
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case failed == nil && m.records[c.name] == c.r:
		m.succeed(c, cert)
	case failed != nil && m.holds(c) && !errors.Is(ctx.Err(), context.Canceled):
		m.fail(c, failed)
	}
}

// succeed takes a certificate that we have ordered. Called with mu held.
func (m *Manager) succeed(c *claim, cert *certificate) {
	if cert.version.compare(c.r.version(), m.now.Load().Directory) <= 0 {
		if m.holds(c) { // some authorities let all certificates of a day begin at midnight
			m.fail(c, &failure{
				what:   "the new certificate's start date is not later than the old one's",
				remedy: "the agent will retry", ordered: true, wait: min(cert.life()/24, fifthOfAWeek),
			})
		}
		return
	}
	// Whatever a clock or the authority says, no loop of orders comes of it.
	now := time.Now()
	t := tries{Count: 1, By: m.cfg.Self.String(), Next: now.Add(cert.life() / 1000), Firm: true}
	if now.After(cert.lastPart(3)) {
		t.Next = now.Add(min(cert.life()/4, fifthOfAWeek))
		m.cfg.Log.Warn("a new certificate is already due for renewal according to this host's "+
			"clock: correct the clock", "name", c.name)
	}
	m.take(c.name, c.r, cert, t)
	m.tellAll()
}

// fail says when the next try is. Called with mu held.
func (m *Manager) fail(c *claim, f *failure) {
	t, wait := c.tries, c.r.wait()
	if !f.ordered {
		t.Orders, wait = slices.Clone(c.before.Orders), min(wait, awayWait)
	}
	t.Next, t.Firm = time.Now().Add(min(max(wait, f.wait), longestWait)), f.wait > 0
	t.Trouble = cut(fmt.Sprintf("order by %s failed: %.350s; %s", c.s.Node, f.what, f.remedy))
	m.count(c.name, c.r, t)
	m.cfg.Log.Warn("cannot obtain a certificate", "name", c.name, "err", t.Trouble,
		"next_try", c.r.due(c.s.Directory).Round(time.Second))
}
