package proxy

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// A message that clients can trigger is logged at most logBurst times per logPeriod.
const (
	logBurst  = 10
	logPeriod = 10 * time.Second
)

// logLimiter rate-limits each log message separately. The zero value is ready to use.
type logLimiter struct {
	mu      sync.Mutex
	windows map[string]logWindow // by message
}

type logWindow struct {
	start time.Time
	count int
}

// allow reports whether msg may be logged now, and how often it was suppressed since the last time.
func (l *logLimiter) allow(msg string, now time.Time) (ok bool, suppressed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.windows == nil {
		l.windows = map[string]logWindow{}
	}
	w := l.windows[msg]
	if now.Sub(w.start) >= logPeriod {
		w, suppressed = logWindow{start: now}, max(w.count-logBurst, 0)
	}
	w.count++
	l.windows[msg] = w
	return w.count <= logBurst, suppressed
}

// logLimited logs an event that network input can trigger at any rate. msg must be a constant.
func (h *Handler) logLimited(level slog.Level, msg string, args ...any) {
	ctx := context.Background()
	if !h.cfg.Log.Enabled(ctx, level) {
		return
	}
	ok, suppressed := h.logs.allow(msg, h.cfg.Now())
	if suppressed > 0 {
		args = append(args, "suppressed", suppressed)
	}
	if ok {
		h.cfg.Log.Log(ctx, level, msg, args...)
	}
}
