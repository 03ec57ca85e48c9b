package component

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"backhand/gossip/finding"
)

// Problems is the set of an agent's unresolved runtime problems. Each appears as a finding on the
// status page and in the metrics. It is safe for concurrent use.
type Problems struct {
	mu     sync.Mutex
	active []activeProblem // oldest first
}

type activeProblem struct {
	finding.Finding
	expires time.Time // zero for never
}

// Report records a problem and its remedy, replacing any earlier one of the same kind and subject.
func (n *Problems) Report(kind *finding.Kind, subject, problem, remedy string, now time.Time) {
	n.put(activeProblem{Finding: finding.New(kind, problem, remedy, now).About(subject)})
}

// ReportUntil records a problem that has already ended but stays visible until the given time.
func (n *Problems) ReportUntil(until time.Time, kind *finding.Kind, problem, remedy string, since time.Time) {
	n.put(activeProblem{Finding: finding.New(kind, problem, remedy, since), expires: until})
}

func (n *Problems) put(v activeProblem) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := n.find(v.Kind, v.Subject); i >= 0 {
		if v.expires.IsZero() {
			v.Since = n.active[i].Since
		}
		n.active[i] = v
		return
	}
	n.active = append(n.active, v)
}

// Resolve removes a problem and reports whether it existed.
func (n *Problems) Resolve(kind *finding.Kind, subject string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	i := n.find(kind.Name, subject)
	if i < 0 {
		return false
	}
	n.active = slices.Delete(n.active, i, i+1)
	return true
}

// Has reports whether the problem is recorded.
func (n *Problems) Has(kind *finding.Kind, subject string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.find(kind.Name, subject) >= 0
}

// Retain removes the problems of the given kind whose subject keep rejects.
func (n *Problems) Retain(kind *finding.Kind, keep func(subject string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.active = slices.DeleteFunc(n.active, func(o activeProblem) bool { return o.Kind == kind.Name && !keep(o.Subject) })
}

// find returns the index of a problem, or -1. n.mu must be held.
func (n *Problems) find(kind, subject string) int {
	return slices.IndexFunc(n.active, func(o activeProblem) bool { return o.Kind == kind && o.Subject == subject })
}

// List returns the problems that have not expired.
func (n *Problems) List(now time.Time) (all []finding.Finding) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.active = slices.DeleteFunc(n.active, func(o activeProblem) bool { return !o.expires.IsZero() && !now.Before(o.expires) })
	for _, o := range n.active {
		all = append(all, o.Finding)
	}
	return all
}

// ErrorLog logs a recurring error only when it starts and when it ends.
type ErrorLog struct {
	mu      sync.Mutex
	lastErr string
}

// Record records the latest result; a nil err means success.
func (t *ErrorLog) Record(log *slog.Logger, msg string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := ""
	if err != nil {
		text = err.Error()
	}
	switch {
	case text != "" && t.lastErr == "":
		log.Warn(msg, "err", err)
	case text == "" && t.lastErr != "":
		log.Info("recovered", "after", msg)
	}
	t.lastErr = text
}
