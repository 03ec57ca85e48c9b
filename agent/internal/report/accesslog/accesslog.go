// Package accesslog implements the agent's access log, configured in [log].
package accesslog

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/gossip/pace"
	"backhand/proxy"
	"backhand/status"
)

// Log is the component that writes the access log, if one is configured.
type Log struct {
	component.Base
	log    *slog.Logger
	writer atomic.Pointer[writer] // nil if disabled
}

// New returns a Log that reports its own errors to log.
func New(log *slog.Logger) *Log { return &Log{log: log} }

// Fields returns the fields that the proxy must record for the log, or nil if there are none.
func Fields(cfg config.Log) *proxy.LogFields {
	if cfg.Access == "" || cfg.Format != config.LogJSON {
		return nil
	}
	return &proxy.LogFields{
		RequestHeaders: strings.Fields(cfg.RequestHeaders), ResponseHeaders: strings.Fields(cfg.ResponseHeaders),
	}
}

// Prepare opens a new log file if the settings have changed.
func (l *Log) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old != nil && old.Log == cfg.Log {
		// As in other servers, a reload reopens a rotated file.
		return component.Change{Commit: func(*component.Group) { l.Reopen() }}, nil
	}
	next := openWriter(cfg.Log, l.log)
	return component.Change{Undo: next.close, Commit: func(g *component.Group) {
		before := l.writer.Swap(next)
		g.Go(next.run)
		g.Go(func(ctx context.Context) {
			pace.Sleep(ctx, time.Second) // finishing requests may still use the old writer
			before.stop()
		})
	}}, nil
}

// Run waits until ctx is done and then flushes and stops the writer.
func (l *Log) Run(ctx context.Context) {
	<-ctx.Done()
	l.writer.Load().stop()
}

// Add queues the log line for a finished request. It does not retain o.
//
// A request that began before a reload enabled the JSON format may lack an ID. Add then sets one.
func (l *Log) Add(o *proxy.Outcome) {
	w := l.writer.Load()
	if w != nil && w.json != nil && o.ID == "" {
		o.ID = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	}
	w.Log(o)
}

// Reopen reopens the log file after it has been rotated.
func (l *Log) Reopen() { l.writer.Load().Reopen() }

// AddStatus reports the number of lost lines and the current write error.
func (l *Log) AddStatus(info *status.Info, _ time.Time) {
	w := l.writer.Load()
	if w == nil {
		return
	}
	if f := cmp.Or(w.stall.Load(), w.failure.Load()); f != nil {
		info.Findings = append(info.Findings, *f)
	}
	info.LogLost = w.Lost()
	if info.LogLost > 0 {
		info.Warnings = append(info.Warnings, fmt.Sprintf("%d lines could not be written to the "+
			"access log %s", info.LogLost, w.path))
	}
}
