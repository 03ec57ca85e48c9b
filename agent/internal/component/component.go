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

// Component is one subject of an agent. It embeds [Base], and has only those methods of its own that it needs.
//
// All methods but Run and Show, and Commit and Undo, are called one at a time, so what only they touch needs no lock.
type Component interface {
	// Prepare makes and opens all that the file asks for and that can fail. old is the file in use, or nil at the start, when a part
	// should rather do without something, and mend it later, than fail. After an error nothing stays open.
	Prepare(old, cfg *config.Config) (Change, error)
	// Run is started after the first Commit. It may go on until the context ends.
	Run(ctx context.Context)
	// Repair is called every few seconds, to make up for what could not be done when it was due.
	Repair(g *Group)
	// Leave tells others that the agent is about to stop, and returns for how long it must go on until they have heard it.
	Leave(ctx context.Context) time.Duration
	// Drain takes no new work, and waits for what is under way, or until the context ends. All parts drain at the same time.
	Drain(ctx context.Context)
	// AddStatus adds to what the map and the metrics tell. It is called at any time.
	AddStatus(info *status.Info, now time.Time)

	// HandOver leaves to the process that an upgrade has started what the part has and knows, and lets go of what only one can
	// have. If that process fails, resume is called; it may be nil.
	HandOver(e *upgrade.Handover) (resume func())
	// TakeOver is called in that process, before the first Prepare. The estate is empty once all parts have started.
	TakeOver(e *upgrade.Handover)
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

// Base is a part that does nothing.
type Base struct{}

// Prepare implements [Component].
func (Base) Prepare(_, _ *config.Config) (Change, error) { return Change{}, nil }

// Run implements [Component].
func (Base) Run(context.Context) {}

// Repair implements [Component].
func (Base) Repair(*Group) {}

// Leave implements [Component].
func (Base) Leave(context.Context) time.Duration { return 0 }

// Drain implements [Component].
func (Base) Drain(context.Context) {}

// AddStatus implements [Component].
func (Base) AddStatus(*status.Info, time.Time) {}

// HandOver implements [Component].
func (Base) HandOver(*upgrade.Handover) (resume func()) { return nil }

// TakeOver implements [Component].
func (Base) TakeOver(*upgrade.Handover) {}

// Retire implements [Component].
func (Base) Retire(context.Context) (keepRunning bool) { return false }

// Loop returns a part that only runs.
func Loop(run func(context.Context)) Component { return &loop{run: run} }

type loop struct {
	Base
	run func(context.Context)
}

func (l *loop) Run(ctx context.Context) { l.run(ctx) }
