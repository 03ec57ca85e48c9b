package eventlog

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"backhand/status"
)

// At most maxLogLines events of members, and as many of client errors, are logged per logWindow.
const (
	maxLogLines = 20
	logWindow   = 10 * time.Second
)

// outageStates are the states of events in which a farm's clients fail.
var outageStates = []string{"errors", "hanging", "denied", "handshake"}

// Logger logs events when they begin and end. It is safe for concurrent use.
type Logger struct {
	log *slog.Logger

	mu          sync.Mutex
	ongoing     map[uint64]bool // by ID
	windowStart time.Time
	// Client errors have their own limit, so that failing members cannot hide them.
	errorLines, otherLines int
	suppressed             int
}

// NewLogger returns a Logger that writes to log.
func NewLogger(log *slog.Logger) *Logger { return &Logger{log: log, ongoing: map[uint64]bool{}} }

// Record logs a new or changed event. If hasOwnLine is set, another part of the agent logs the
// event's current state, so Record only ends an event whose beginning it has logged.
func (l *Logger) Record(e status.Event, hasOwnLine bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	level, msg := slog.LevelInfo, "event"
	attrs := []slog.Attr{slog.Uint64("event", e.ID), slog.String("state", e.State)}
	for _, a := range [][2]string{{"farm", e.Farm}, {"member", e.Member}, {"why", e.Why}, {"by", e.Who}} {
		if a[1] != "" {
			attrs = append(attrs, slog.String(a[0], a[1]))
		}
	}
	switch wasOngoing := l.ongoing[e.ID]; {
	case wasOngoing && !e.Until.IsZero():
		delete(l.ongoing, e.ID)
		msg = "event ended"
		attrs = append(attrs, slog.String("lasted", e.Until.Sub(e.At).Truncate(time.Second).String()))
	case wasOngoing, hasOwnLine:
		return
	case e.Until.IsZero():
		l.ongoing[e.ID] = true
		msg = "event began"
		switch status.State(e.State) {
		case status.Draining, status.Leaving, status.Left, status.Off, "loaded":
		default:
			level = slog.LevelWarn
		}
	}
	l.advanceWindow(time.Now())
	lines := &l.otherLines
	if slices.Contains(outageStates, e.State) {
		lines = &l.errorLines
	}
	*lines++
	if *lines > maxLogLines {
		l.suppressed++
		return
	}
	l.log.LogAttrs(context.Background(), level, msg, attrs...)
}

// ReportSuppressed logs the number of suppressed lines once their period is over, or at once if
// this is the final call.
func (l *Logger) ReportSuppressed(final bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if final {
		l.windowStart = time.Time{}
	}
	l.advanceWindow(time.Now())
}

func (l *Logger) advanceWindow(now time.Time) {
	if now.Sub(l.windowStart) < logWindow {
		return
	}
	if l.suppressed > 0 {
		l.log.Warn("too many events to log; backhand events lists them", "suppressed", l.suppressed)
	}
	l.windowStart = now
	l.errorLines = 0
	l.otherLines = 0
	l.suppressed = 0
}
