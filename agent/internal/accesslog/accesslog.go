// Package accesslog is the part of an agent that writes a line for each request: [log] in the file.
package accesslog

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/proxy"
	"backhand/status"
)

// Log is the access log that the file names, if any.
type Log struct {
	component.Base
	log    *slog.Logger
	writer atomic.Pointer[writer] // nil: there is none
}

// New returns one that says to log what goes wrong with it.
func New(log *slog.Logger) *Log { return &Log{log: log} }

// Prepare opens another file if that is asked for.
func (l *Log) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old != nil && old.Log == cfg.Log {
		// Whoever has moved the file may tell by a reload, as other servers are told.
		return component.Change{Commit: func(*component.Group) { l.Reopen() }}, nil
	}
	next := openWriter(cfg.Log, l.log)
	return component.Change{Undo: next.close, Commit: func(g *component.Group) {
		before := l.writer.Swap(next)
		g.Go(next.run)
		g.Go(func(ctx context.Context) {
			component.Sleep(ctx, time.Second) // requests that end just now may have it in hand
			before.stop()
		})
	}}, nil
}

// Run has what is queued written at the end.
func (l *Log) Run(ctx context.Context) {
	<-ctx.Done()
	l.writer.Load().stop()
}

// Add queues the line of a request that has ended. It keeps nothing of o.
func (l *Log) Add(o *proxy.Outcome) { l.writer.Load().Log(o) }

// Reopen goes on in a new file of the same name: logrotate has moved the old one.
func (l *Log) Reopen() { l.writer.Load().Reopen() }

// Show tells of lines that were lost, and why they still are.
func (l *Log) AddStatus(info *status.Info, _ time.Time) {
	w := l.writer.Load()
	if w == nil {
		return
	}
	if f := w.failure.Load(); f != nil {
		info.Findings = append(info.Findings, *f)
	}
	if info.LogLost = w.Lost(); info.LogLost > 0 {
		info.Warnings = append(info.Warnings, fmt.Sprintf("%d lines could not be written to the "+
			"access log %s", info.LogLost, w.path))
	}
}
