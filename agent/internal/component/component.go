// Package component is the shape that all parts of an agent have, and what they share.
//
// A part is made once, and lives as long as its agent. A start and a reload do the same with it: all parts are prepared for the file,
// and then either all are committed or, if one of them has failed, all are undone.
package component

import (
	"context"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/upgrade"
	"backhand/status"
)

// Part is one subject of an agent. It embeds [Plain], and has only those methods of its own that it needs.
//
// All methods but Run and Show, and Commit and Undo, are called one at a time, so what only they touch needs no lock.
type Part interface {
	// Prepare makes and opens all that the file asks for and that can fail. old is the file in use, or nil at the start, when a part
	// should rather do without something, and mend it later, than fail. After an error nothing stays open.
	Prepare(old, cfg *config.Config) (Change, error)
	// Run is started after the first Commit. It may go on until the context ends.
	Run(ctx context.Context)
	// Mend is called every few seconds, to make up for what could not be done when it was due.
	Mend(g *Group)
	// Leave tells others that the agent is about to stop, and returns for how long it must go on until they have heard it.
	Leave(ctx context.Context) time.Duration
	// Drain takes no new work, and waits for what is under way, or until the context ends. All parts drain at the same time.
	Drain(ctx context.Context)
	// Show adds to what the map and the metrics tell. It is called at any time.
	Show(info *status.Info, now time.Time)

	// HandOver leaves to the process that an upgrade has started what the part has and knows, and lets go of what only one can
	// have. If that process fails, resume is called; it may be nil.
	HandOver(e *upgrade.Estate) (resume func())
	// TakeOver is called in that process, before the first Prepare. The estate is empty once all parts have started.
	TakeOver(e *upgrade.Estate)
	// Retire is called in place of Leave when that process serves, for all parts at the same time. It reports whether the part has
	// something to finish; else it is ended now.
	Retire(ctx context.Context) (stays bool)
}

// Change is what was prepared. One of the two is called; either may be nil.
type Change struct {
	// Commit goes on by the new file, and cannot fail. What it starts in the group is ended with the part.
	Commit func(g *Group)
	// Undo closes what Prepare has opened.
	Undo func()
}

// Plain is a part that does nothing.
type Plain struct{}

// Prepare implements [Part].
func (Plain) Prepare(_, _ *config.Config) (Change, error) { return Change{}, nil }

// Run implements [Part].
func (Plain) Run(context.Context) {}

// Mend implements [Part].
func (Plain) Mend(*Group) {}

// Leave implements [Part].
func (Plain) Leave(context.Context) time.Duration { return 0 }

// Drain implements [Part].
func (Plain) Drain(context.Context) {}

// Show implements [Part].
func (Plain) Show(*status.Info, time.Time) {}

// HandOver implements [Part].
func (Plain) HandOver(*upgrade.Estate) (resume func()) { return nil }

// TakeOver implements [Part].
func (Plain) TakeOver(*upgrade.Estate) {}

// Retire implements [Part].
func (Plain) Retire(context.Context) (stays bool) { return false }

// Loop returns a part that only runs.
func Loop(run func(context.Context)) Part { return &loop{run: run} }

type loop struct {
	Plain
	run func(context.Context)
}

func (l *loop) Run(ctx context.Context) { l.run(ctx) }
