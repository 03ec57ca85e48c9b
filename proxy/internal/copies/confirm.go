package copies

import (
	"slices"
	"time"
)

// An error may be one client's own, as with a malformed cookie or a broken cart. So before a copy
// replaces it, the agent requests the URL anonymously, and the client waits for the result.
const (
	// A farm gets confirmBurst such requests at once, and then one per confirmInterval.
	confirmBurst, confirmInterval = 5, 2 * time.Second
	// failureMemory is how long a failed request also counts for later clients of its URL.
	failureMemory = 5 * time.Second
	// confirmPatience without an answer counts as a failure, unless the URL is usually slow.
	confirmPatience = 2 * minPatience
)

// confirmation is an anonymous request that shows whether a URL fails for everybody.
type confirmation struct {
	deadline time.Time
	done     chan struct{}
	// Guarded by Store.mu:
	endedAt    time.Time
	isAnswered bool
}

// confirmations holds the latest confirmations of a farm, and limits their rate.
type confirmations struct {
	confirmed latestPages
	paidUntil time.Time // advances by confirmInterval with each
}

// ConfirmOutage returns the result of FindForOutage if an anonymous request fails too, and
// otherwise nil. It blocks for at most 15 s.
func (v *Visit) ConfirmOutage() *Copy {
	s := v.store
	evidence := v.findConfirmations()
	for _, c := range evidence {
		select {
		case <-c.done:
		case <-time.After(c.deadline.Sub(s.opt.Now())):
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(evidence) == 0 || slices.ContainsFunc(evidence, func(c *confirmation) bool { return c.isAnswered }) {
		return nil
	}
	return v.findForOutage(s.opt.Now())
}

// findConfirmations returns the requests that must all fail. That is one for the visit's own URL,
// or else, if the rate allows no more, those for the last two URLs. One broken page is no outage.
func (v *Visit) findConfirmations() []*confirmation {
	s := v.store
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.opt.Now()
	f := s.farmOf(v.Key)
	e := s.entries[v.Key]
	switch {
	case e == nil:
		return nil
	case e.confirmation.canBeShared(now):
		return []*confirmation{e.confirmation}
	case f.allowConfirmation(now):
		s.startConfirmation(e, now)
		return []*confirmation{e.confirmation}
	case f.confirmed[1] == nil:
		return nil
	}
	return []*confirmation{f.confirmed[0].confirmation, f.confirmed[1].confirmation}
}

// canBeShared reports whether c, which may be nil, is running or has just failed. An answer is not
// reused, because an outage may have begun since.
func (c *confirmation) canBeShared(now time.Time) bool {
	if c == nil || c.isAnswered {
		return false
	}
	return c.endedAt.IsZero() || now.Sub(c.endedAt) < failureMemory
}

func (l *confirmations) allowConfirmation(now time.Time) bool {
	owed := max(l.paidUntil.Sub(now), 0) + confirmInterval
	if owed > confirmBurst*confirmInterval {
		return false
	}
	l.paidUntil = now.Add(owed)
	return true
}

func (s *Store) startConfirmation(e *entry, now time.Time) {
	patience := confirmPatience
	if e.copy != nil {
		patience = min(max(patience, usualFactor*e.copy.took), maxPatience)
	}
	e.confirmation = &confirmation{deadline: now.Add(patience), done: make(chan struct{})}
	s.farmOf(e.key).confirmed.add(e)
	f := s.newFetch(e, forError)
	f.confirmation = e.confirmation
	s.opt.Start(f.begin())
}

func (c *confirmation) end(isAnswered bool, now time.Time) {
	c.isAnswered = isAnswered
	c.endedAt = now
	close(c.done)
}

// forgetFailure records that a client has got the URL of c, which may be nil.
func (c *confirmation) forgetFailure() {
	if c != nil && !c.endedAt.IsZero() {
		c.isAnswered = true
	}
}
