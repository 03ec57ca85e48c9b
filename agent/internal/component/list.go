package component

import (
	"context"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/upgrade"
	"backhand/status"
)

// List is the parts of an agent, in the order in which they come. They go in the opposite one. Show may be called at any time,
// the other methods one at a time.
type List struct {
	parts  []Part
	groups []*Group // of those that were started
}

// NewList returns a list of parts that do not run yet.
func NewList(parts ...Part) *List { return &List{parts: parts} }

// Prepare prepares all parts for a file. If one fails, those before it are undone. Else commit must be called: the first one starts
// each part before the next is committed.
func (l *List) Prepare(old, cfg *config.Config) (commit func(), err error) {
	var changes []Change
	for _, p := range l.parts {
		c, err := p.Prepare(old, cfg)
		if err != nil {
			undo(changes)
			return nil, err
		}
		changes = append(changes, c)
	}
	return func() { l.commit(changes) }, nil
}

func undo(changes []Change) {
	for _, c := range slices.Backward(changes) {
		if c.Undo != nil {
			c.Undo()
		}
	}
}

func (l *List) commit(changes []Change) {
	for i, c := range changes {
		first := i == len(l.groups)
		if first {
			l.groups = append(l.groups, newGroup())
		}
		if c.Commit != nil {
			c.Commit(l.groups[i])
		}
		if first {
			l.groups[i].Go(l.parts[i].Run)
		}
	}
}

// Mend mends all.
func (l *List) Mend() {
	for i, g := range l.groups {
		l.parts[i].Mend(g)
	}
}

// Leave has all say that the agent is about to stop, and returns after which time everybody must have heard it.
func (l *List) Leave(ctx context.Context) (heard time.Duration) {
	for _, p := range slices.Backward(l.parts) {
		heard = max(heard, p.Leave(ctx))
	}
	return heard
}

// Drain returns when all have drained.
func (l *List) Drain(ctx context.Context) {
	var wg sync.WaitGroup
	for _, p := range l.parts {
		wg.Go(func() { p.Drain(ctx) })
	}
	wg.Wait()
}

// End ends one part after the other, and waits for each.
func (l *List) End() {
	for _, g := range slices.Backward(l.groups) {
		g.end()
	}
}

// Show adds what all have to tell.
func (l *List) Show(info *status.Info, now time.Time) {
	for _, p := range l.parts {
		p.Show(info, now)
	}
}

// HandOver has all hand over. Resume takes that back.
func (l *List) HandOver(e *upgrade.Estate) (resume func()) {
	var changes []Change
	for _, p := range slices.Backward(l.parts) {
		changes = append(changes, Change{Undo: p.HandOver(e)})
	}
	return func() { undo(changes) }
}

// TakeOver has all take over.
func (l *List) TakeOver(e *upgrade.Estate) {
	for _, p := range l.parts {
		p.TakeOver(e)
	}
}

// Retire retires the parts that come after last, and ends those of them that do not stay.
func (l *List) Retire(ctx context.Context, last Part) {
	var wg sync.WaitGroup
	for i := slices.Index(l.parts, last) + 1; i < len(l.parts); i++ {
		wg.Go(func() {
			if !l.parts[i].Retire(ctx) {
				l.groups[i].end()
			}
		})
	}
	wg.Wait()
}
