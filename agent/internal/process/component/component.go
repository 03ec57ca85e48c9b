// Package component defines the lifecycle of an agent's components, and helpers that they share.
//
// A component is created once and lives as long as its agent. Startup and reload use the same two
// phases: every component is prepared for the configuration, and then all are committed or, if one
// failed, all are undone.
package component

import (
	"context"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/upgrade"
	"backhand/status"
)

// Component is one subsystem of an agent. Implementations embed [Base] and override the methods
// that they need.
//
// Calls to all methods except Run and AddStatus, and to Commit and Undo, are serialized, so state
// that only they use needs no lock.
type Component interface {
	// Prepare does the work for cfg that can fail. old is the current configuration, or nil at
	// startup, when a component should prefer running degraded and repairing later to failing. On
	// error nothing is left open.
	Prepare(old, cfg *config.Config) (Change, error)
	// Run is started after the first Commit and may run until ctx is done.
	Run(ctx context.Context)
	// Repair is called every few seconds to retry work that has failed.
	Repair(g *Group)
	// Leave announces the shutdown and returns how long to keep serving until others notice.
	Leave(ctx context.Context) time.Duration
	// Drain stops accepting work and waits until current work finishes or ctx is done. All
	// components drain concurrently.
	Drain(ctx context.Context)
	// AddStatus adds to the data for the status page and metrics. It may be called at any time.
	AddStatus(info *status.Info, now time.Time)

	// HandOver adds the component's state and sockets to e for the new process of an upgrade, and
	// releases exclusive resources. If that process fails, resume is called unless it is nil.
	HandOver(e *upgrade.Handover) (resume func())
	// TakeOver is called in the new process before the first Prepare. e is cleared once all
	// components have started.
	TakeOver(e *upgrade.Handover)
	// Retire replaces Leave once the new process is serving, and is called concurrently for all
	// components. It reports whether the component has work to finish; if not, it is stopped.
	Retire(ctx context.Context) (stays bool)
}

// Change is the result of Prepare. Exactly one of its functions is called; either may be nil.
type Change struct {
	// Commit applies the configuration and cannot fail. Goroutines in g stop with the component.
	Commit func(g *Group)
	// Undo closes what Prepare opened.
	Undo func()
}

// Base is a [Component] whose methods do nothing.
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

// Loop returns a component that only calls run.
func Loop(run func(context.Context)) Component { return &loop{run: run} }

type loop struct {
	Base
	run func(context.Context)
}

func (l *loop) Run(ctx context.Context) { l.run(ctx) }
