package component

import (
	"context"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/upgrade"
	"backhand/status"
)

// List holds an agent's components in start order; they stop in reverse. AddStatus may be called at
// any time; calls to the other methods must be serialized.
type List struct {
	components []Component
	groups     []*Group // one per started component
}

// NewList returns a List of components that have not been started.
func NewList(components ...Component) *List { return &List{components: components} }

// Prepare prepares every component for cfg. If one fails or panics, the earlier ones are undone.
// Otherwise the caller must call commit. The first commit starts each component before committing
// the next.
func (l *List) Prepare(old, cfg *config.Config) (commit func(), err error) {
	var changes []Change
	defer func() {
		if commit == nil {
			undo(changes)
		}
	}()
	for _, p := range l.components {
		c, err := p.Prepare(old, cfg)
		if err != nil {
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

// Repair calls Repair on every started component.
func (l *List) Repair() {
	for i, g := range l.groups {
		l.components[i].Repair(g)
	}
}

// Leave calls Leave on every component and returns the longest delay.
func (l *List) Leave(ctx context.Context) (delay time.Duration) {
	for _, p := range slices.Backward(l.components) {
		delay = max(delay, p.Leave(ctx))
	}
	return delay
}

// Drain drains all components concurrently and waits for them.
func (l *List) Drain(ctx context.Context) {
	var wg sync.WaitGroup
	for _, p := range l.components {
		wg.Go(func() { p.Drain(ctx) })
	}
	wg.Wait()
}

// Stop stops the components in reverse order, waiting for each.
func (l *List) Stop() {
	for _, g := range slices.Backward(l.groups) {
		g.stop()
	}
}

// AddStatus calls AddStatus on every component.
func (l *List) AddStatus(info *status.Info, now time.Time) {
	for _, p := range l.components {
		p.AddStatus(info, now)
	}
}

// HandOver calls HandOver on every component. Calling resume reverts it.
func (l *List) HandOver(e *upgrade.Handover) (resume func()) {
	var changes []Change
	for _, p := range slices.Backward(l.components) {
		changes = append(changes, Change{Undo: p.HandOver(e)})
	}
	return func() { undo(changes) }
}

// TakeOver calls TakeOver on every component.
func (l *List) TakeOver(e *upgrade.Handover) {
	for _, p := range l.components {
		p.TakeOver(e)
	}
}

// Retire retires the components after last, and stops those with no work to finish.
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
