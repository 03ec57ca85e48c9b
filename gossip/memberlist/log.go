package memberlist

import (
	"context"
	"log"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	known "backhand/gossip/node"
)

// What strangers can cause by a datagram must not fill the log: one line a time, and the next one says how many it stands for.
const (
	warnInterval    = 10 * time.Second
	maxLogLineBytes = 300 // bytes of what the library says
)

// throttledLogger is where the library speaks, and we of what anybody can cause.
type throttledLogger struct {
	log           *slog.Logger
	start         time.Time
	muted         atomic.Bool   // the transport was closed: what still ends in the library needs not be told
	nextWarnNanos atomic.Int64  // ns from start to when the next warning may pass
	suppressed    atomic.Uint64 // warnings since the last one
}

func newThrottledLogger(l *slog.Logger) *throttledLogger {
	return &throttledLogger{log: l, start: time.Now()}
}

// warn tells it, unless another warning was just told.
func (v *throttledLogger) warn(msg string, args ...any) {
	if v.muted.Load() {
		return
	}
	since := int64(time.Since(v.start))
	if next := v.nextWarnNanos.Load(); since < next || !v.nextWarnNanos.CompareAndSwap(next, since+int64(warnInterval)) {
		v.suppressed.Add(1)
		return
	}
	if suppressed := v.suppressed.Swap(0); suppressed > 0 {
		args = append(args, "other_warnings", suppressed)
	}
	v.log.Warn(msg, args...)
}

// stdLogger returns what the stdLogger logs by. It writes lines such as "[WARN] memberlist: Refuting a suspect message".
func (v *throttledLogger) stdLogger() *log.Logger { return log.New(v, "", 0) }

// Write implements [io.Writer] for a line of the library.
func (v *throttledLogger) Write(line []byte) (int, error) {
	if v.muted.Load() {
		return len(line), nil
	}
	level, text, found := strings.Cut(string(line[:min(len(line), maxLogLineBytes)]), " ")
	if !found || !strings.HasPrefix(level, "[") {
		level, text = "[WARN]", level+" "+text
	}
	text = sanitizeLogText(strings.TrimPrefix(text, "memberlist: "))
	if strings.HasPrefix(text, "Refuting an alive message") {
		level = "[INFO]" // that is how it goes on where it was: after each start
	}
	switch level {
	case "[DEBUG]", "[INFO]":
		if v.log.Enabled(context.Background(), slog.LevelDebug) {
			v.log.Debug("memberlist message", "text", text)
		}
	default:
		v.warn("memberlist warning", "text", text)
	}
	return len(line), nil
}

// sanitizeLogText returns a text in which nothing can steer a terminal: it may hold what somebody sent us.
func sanitizeLogText(s string) string {
	return known.Printable(strings.Join(strings.Fields(s), " "))
}
