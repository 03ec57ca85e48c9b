package component

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"backhand/status"
)

// Notices are what has gone wrong since the start and still holds: each is on the map and a metric until it is over. Its methods
// may be called by any number of goroutines.
type Notices struct {
	mu  sync.Mutex
	all []notice // the oldest first
}

type notice struct {
	status.Finding
	about string    // of several of one kind: which one, such as a file; "": there is but one
	until time.Time // when it is over by itself; zero: never
}

// NewFinding returns a finding whose text is the problem followed by the remedy. A zero since
// means that the start of the problem is unknown.
func NewFinding(kind, problem, remedy string, since time.Time) status.Finding {
	return status.Finding{Kind: kind, Text: problem + "; " + remedy, Remedy: remedy, Since: since}
}

// Say records a problem and its remedy, replacing any earlier one with the same kind and subject.
func (n *Notices) Say(kind, about, problem, remedy string, now time.Time) {
	n.put(notice{Finding: NewFinding(kind, problem, remedy, now), about: about})
}

// SayUntil records a problem that has already ended but stays visible until the given time.
func (n *Notices) SayUntil(until time.Time, kind, problem, remedy string, since time.Time) {
	n.put(notice{Finding: NewFinding(kind, problem, remedy, since), until: until})
}

func (n *Notices) put(v notice) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := n.find(v.Kind, v.about); i >= 0 {
		if v.until.IsZero() {
			v.Since = n.all[i].Since
		}
		n.all[i] = v
		return
	}
	n.all = append(n.all, v)
}

// Over notes that all is well again, and reports whether it was not.
func (n *Notices) Over(kind, about string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	i := n.find(kind, about)
	if i < 0 {
		return false
	}
	n.all = slices.Delete(n.all, i, i+1)
	return true
}

// Has reports whether something is wrong with it.
func (n *Notices) Has(kind, about string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.find(kind, about) >= 0
}

// Keep forgets what is about others than those that are still there.
func (n *Notices) Keep(kind string, there func(about string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = slices.DeleteFunc(n.all, func(o notice) bool { return o.Kind == kind && !there(o.about) })
}

// find is called with mu held.
func (n *Notices) find(kind, about string) int {
	return slices.IndexFunc(n.all, func(o notice) bool { return o.Kind == kind && o.about == about })
}

// List returns what holds at that time.
func (n *Notices) List(now time.Time) (all []status.Finding) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = slices.DeleteFunc(n.all, func(o notice) bool { return !o.until.IsZero() && !now.Before(o.until) })
	for _, o := range n.all {
		all = append(all, o.Finding)
	}
	return all
}

// Trouble logs when something starts to go wrong, and when it is over, instead of once a second.
type Trouble struct {
	mu   sync.Mutex
	last string
}

// Note takes in how it is now.
func (t *Trouble) Note(log *slog.Logger, what string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := ""
	if err != nil {
		text = err.Error()
	}
	switch {
	case text != "" && t.last == "":
		log.Warn(what, "err", err)
	case text == "" && t.last != "":
		log.Info("recovered", "after", what)
	}
	t.last = text
}
