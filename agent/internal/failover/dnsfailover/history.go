package dnsfailover

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/failover/outside"
)

const (
	// A host that returns to the set without passing a probe is alive beyond a partition. It is
	// left there for a time that doubles, until it passes a probe.
	minHold, maxHold = time.Minute, 15 * time.Minute

	minRetryDelay, maxRetryDelay = 10 * time.Second, time.Minute
	// errorMemory keeps a failed write visible if another host has made the change instead.
	errorMemory = 10 * time.Minute
	// propagationTime is how long name servers may take to show a write before it is repeated.
	propagationTime = time.Minute
	// probeMemory is how long a probe that has arrived shows that an address leads to this host.
	probeMemory = 10 * time.Second
)

// Condition is this host's fitness for the clients of one name.
type Condition struct {
	Drained  bool // by an operator
	CanServe bool // its ports are open, and it reaches a member
	// InTransition is set while the host cannot serve because it is shutting down or deploying.
	InTransition        bool
	LacksCertificate    bool // for this name
	MissingCertificates int  // for all names
}

func (c Condition) isAble() bool { return c.CanServe && !c.LacksCertificate }

// peer is another host's address in one record set.
type peer struct {
	name string
	addr netip.Addr

	response     // the last one
	hasResponded bool
	silentRounds int // in a row
	hold         time.Duration
	heldUntil    time.Time
	cachedUntil  time.Time // resolvers may return addr until then
	lateRounds   int       // in which it should have added or withdrawn itself
}

// beginHold protects p from another removal.
func (p *peer) beginHold(now time.Time) {
	if !now.Before(p.heldUntil) {
		p.hold = min(max(2*p.hold, minHold), maxHold)
	}
	p.heldUntil = now.Add(p.hold)
}

// location says how this host's address relates to its interfaces.
type location int

const (
	onInterface location = iota
	behindNAT            // the host has no public address of that IP version
	elsewhere            // it has another one, so this one is lost or is a floating address
)

// observation is the result of one round.
type observation struct {
	self      Condition
	location  location
	responses []response // parallel to history.peers
	answer    dnszone.Answer
	askedAll  bool  // the answer covers all name servers
	err       error // the zone cannot be read
}

// history is one host's knowledge of one record set. It reads no clock and does no I/O.
type history struct {
	own   netip.Addr // zero if this host has no address in the set
	peers []*peer
	ours  []netip.Addr // the addresses of all hosts, in both IP versions
	began time.Time

	answer       dnszone.Answer
	hasAnswer    bool
	readErr      error
	unreadRounds int // in which readErr was set
	blindRounds  int // in which no server at all could be read
	lag          lagFilter
	changedAt    time.Time // of answer
	comparedAt   time.Time // all servers
	stale        []staleRecord

	location       location
	probedAt       time.Time // when a probe last arrived at own
	lostRounds     int
	self           Condition
	ableSince      time.Time
	drainedRounds  int
	inferiorRounds int  // in which this host could not serve, and a published one could
	isOwnConfirmed bool // own has been published, or has received a probe

	isOwnGone   bool          // from all name servers
	ownTTL      time.Duration // when own was last published
	cachedUntil time.Time     // resolvers may return own until then

	writes       [maxWrites]time.Time // newest first
	removedAt    time.Time
	pendingSince time.Time // of a write that answer does not show yet
	writeErr     error
	retryDelay   time.Duration
	retryAt      time.Time
}

func (h *history) isCurrent() bool               { return h.hasAnswer && h.readErr == nil }
func (h *history) isPublished(a netip.Addr) bool { return slices.Contains(h.answer.Addrs, a) }
func (h *history) isOurs(a netip.Addr) bool      { return slices.Contains(h.ours, a) }

func (h *history) anyPublished(f func(*peer) bool) bool {
	return slices.ContainsFunc(h.peers, func(p *peer) bool { return h.isPublished(p.addr) && f(p) })
}

// holdsOwn reports whether this host's address is known to lead to it.
func (h *history) holdsOwn(now time.Time) bool {
	return h.location == onInterface || now.Sub(h.probedAt) < probeMemory
}

// isOwnLost reports whether this host's address is known not to lead to it. Behind NAT, it can tell
// only from the probes of the other hosts.
func (h *history) isOwnLost(now time.Time) bool { return h.location == elsewhere && !h.holdsOwn(now) }

// pointsElsewhere reports whether the name is an alias or has only foreign addresses.
func (h *history) pointsElsewhere() bool {
	addrs := h.answer.Addrs
	if len(addrs) == 0 {
		addrs = h.answer.OtherVersion
	}
	return h.answer.IsAlias || (len(addrs) > 0 && !slices.ContainsFunc(addrs, h.isOurs))
}

func (h *history) isPropagating(now time.Time) bool { return now.Sub(h.pendingSince) < propagationTime }

// countRound returns the new length of a run of rounds.
func countRound(n int, continues bool) int {
	if continues {
		return n + 1
	}
	return 0
}

// recordRound adds o. If the zone was unreadable, this host may be the one that is cut off, so its
// probes prove nothing.
func (h *history) recordRound(o observation, now time.Time) {
	isValid := o.err == nil
	if !isValid || !o.self.isAble() || h.ableSince.IsZero() {
		h.ableSince = now
	}
	h.self = o.self
	h.location = o.location
	h.readErr = cmp.Or(o.err, o.answer.PrimaryErr)
	h.unreadRounds = countRound(h.unreadRounds, h.readErr != nil)
	h.blindRounds = countRound(h.blindRounds, !isValid)
	h.lostRounds = countRound(h.lostRounds, h.isOwnLost(now))
	for i, p := range h.peers {
		p.response = o.responses[i]
		p.silentRounds = countRound(p.silentRounds, isValid && !p.responds())
		if p.responds() {
			p.hasResponded = true
			p.hold = 0
			p.heldUntil = time.Time{}
		}
	}
	if isValid {
		h.recordAnswer(o.answer, o.askedAll, now)
	}
	h.drainedRounds = countRound(h.drainedRounds, o.self.Drained)
	h.inferiorRounds = countRound(h.inferiorRounds, isValid && !o.self.isAble() && !o.self.InTransition &&
		h.anyPublished(func(p *peer) bool { return p.Kind == outside.Serving }))
	if h.isCurrent() && !decide(h, now).addr.IsValid() && now.Sub(h.retryAt) >= errorMemory {
		h.writeErr, h.retryDelay = nil, 0 // the write is no longer needed
	}
}

func (h *history) recordAnswer(a dnszone.Answer, askedAll bool, now time.Time) {
	isListed := a.Lists(h.own)
	if h.hasAnswer && !a.FromPrimary && !h.lag.accepts(h.answer.Addrs, a.Addrs, now) {
		a.Addrs, a.OtherVersion = h.answer.Addrs, h.answer.OtherVersion
	}
	if !h.hasAnswer || !slices.Equal(a.Addrs, h.answer.Addrs) {
		h.pendingSince, h.changedAt = time.Time{}, now
	}
	for _, p := range h.peers {
		was, is := h.isPublished(p.addr), slices.Contains(a.Addrs, p.addr)
		if !p.responds() && was != is && (was || p.hold > 0) {
			p.beginHold(now) // another host has removed it, or it has shown that it is alive
		}
		if was {
			p.cachedUntil = now.Add(h.answer.TTL)
		}
		canReplace := h.self.isAble() && !h.self.Drained && h.isPublished(h.own)
		p.lateRounds = countRound(p.lateRounds, (!is && p.Kind == outside.Serving) || (is && p.Kind == outside.Drained && canReplace))
	}
	if !h.hasAnswer || slices.Contains(a.Addrs, h.own) {
		h.ownTTL = a.TTL
	}
	h.answer, h.hasAnswer = a, true
	if askedAll {
		h.recordComparison(a, now)
	}
	h.stale = slices.DeleteFunc(h.stale, func(r staleRecord) bool { return h.isPublished(r.addr) })
	isListed = isListed || h.isPublished(h.own)
	if until := now.Add(h.ownTTL); (isListed || !h.isOwnGone) && until.After(h.cachedUntil) {
		h.cachedUntil = until
	}
	h.isOwnGone = !isListed && (h.isOwnGone || askedAll)
	h.isOwnConfirmed = h.isOwnConfirmed || isListed
}

var errNotVisible = &dnszone.Error{
	Cause: "the name servers have not shown the change for a minute",
	Remedy: "check that the provider changes the public zone, that the name has its own records " +
		"instead of a wildcard, and that a hook implements \"set\"",
}

// recordWrite adds the result of writing c for d.
func (h *history) recordWrite(d decision, c dnszone.Change, err error, now time.Time) {
	copy(h.writes[1:], h.writes[:])
	h.writes[0] = now
	if d.add {
		h.isOwnGone = false
	}
	if err != nil && !errors.Is(err, dnszone.ErrConflict) {
		h.retryDelay = min(max(2*h.retryDelay, minRetryDelay), maxRetryDelay)
		h.writeErr, h.retryAt = err, now.Add(h.retryDelay)
		return
	}
	h.writeErr, h.retryDelay = nil, 0
	if now.Sub(h.pendingSince) < budgetPeriod {
		h.writeErr = errNotVisible
	}
	if err == nil {
		h.lag.expect(c.New)
	}
	h.pendingSince = now
	if err == nil && h.answer.FromPrimary {
		h.pendingSince, h.writeErr = time.Time{}, nil
	}
	for _, p := range h.peers {
		if p.addr == d.addr && err == nil {
			h.removedAt = now
			p.beginHold(now)
		}
	}
}

// newChange returns the write for d. All records of a set share one TTL, so it stays as it is if
// some of them are foreign.
func (h *history) newChange(d decision, ttl time.Duration) dnszone.Change {
	c := dnszone.Change{Old: h.answer.Addrs, TTL: ttl}
	c.New = slices.DeleteFunc(slices.Clone(c.Old), func(a netip.Addr) bool { return a == d.addr })
	if d.add {
		c.New = append(c.New, d.addr)
		slices.SortFunc(c.New, netip.Addr.Compare)
	}
	for _, a := range c.New {
		if h.isOurs(a) {
			c.Own = append(c.Own, a)
		} else {
			c.TTL = h.answer.TTL
		}
	}
	return c
}
