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
	components []Component
	groups     []*Group // of those that were started
}

// NewList returns a list of parts that do not run yet.
func NewList(components ...Component) *List { return &List{components: components} }

// Prepare prepares all parts for a file. If one fails, those before it are undone. Else commit must be called: the first one starts
// each part before the next is committed.
func (l *List) Prepare(old, cfg *config.Config) (commit func(), err error) {
	var changes []Change
	for _, p := range l.components {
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
			l.groups[i].Go(l.components[i].Run)
		}
	}
}

// Repair mends all.
func (l *List) Repair() {
	for i, g := range l.groups {
		l.components[i].Repair(g)
	}
}

// Leave has all say that the agent is about to stop, and returns after which time everybody must have heard it.
func (l *List) Leave(ctx context.Context) (delay time.Duration) {
	for _, p := range slices.Backward(l.components) {
		delay = max(delay, p.Leave(ctx))
	}
	return delay
}

// Drain returns when all have drained.
func (l *List) Drain(ctx context.Context) {
	var wg sync.WaitGroup
	for _, p := range l.components {
		wg.Go(func() { p.Drain(ctx) })
	}
	wg.Wait()
}

// Stop ends one part after the other, and waits for each.
func (l *List) Stop() {
	for _, g := range slices.Backward(l.groups) {
		g.stop()
	}
}

// AddStatus adds what all have to tell.
func (l *List) AddStatus(info *status.Info, now time.Time) {
	for _, p := range l.components {
		p.AddStatus(info, now)
	}
}

// HandOver has all hand over. Resume takes that back.
func (l *List) HandOver(e *upgrade.Handover) (resume func()) {
	var changes []Change
	for _, p := range slices.Backward(l.components) {
		changes = append(changes, Change{Undo: p.HandOver(e)})
	}
	return func() { undo(changes) }
}

// TakeOver has all take over.
func (l *List) TakeOver(e *upgrade.Handover) {
	for _, p := range l.components {
		p.TakeOver(e)
	}
}

// Retire retires the parts that come after last, and ends those of them that do not stay.
func (l *List) Retire(ctx context.Context, last Component) {
	var wg sync.WaitGroup
	for i := slices.Index(l.components, last) + 1; i < len(l.components); i++ {
		wg.Go(func() {
			if !l.components[i].Retire(ctx) {
				l.groups[i].stop()
			}
		})
	}
	wg.Wait()
}
