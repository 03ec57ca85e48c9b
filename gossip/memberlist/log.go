package memberlist

import (
	"context"
	"log"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"backhand/gossip/pace"
	"backhand/gossip/text/human"
)

// Untrusted datagrams can trigger warnings, so only one warning is logged per warnInterval. The
// next one reports how many were suppressed.
const (
	warnInterval    = 10 * time.Second
	maxLogLineBytes = 300 // longer lines from the library are truncated
)

// throttledLogger rate-limits the library's warnings and ours that remote hosts can trigger.
type throttledLogger struct {
	log      *slog.Logger
	muted    atomic.Bool // set on Close, to discard the library's shutdown messages
	throttle pace.Throttle
}

func newThrottledLogger(l *slog.Logger) *throttledLogger {
	return &throttledLogger{log: l}
}

// warn logs a warning unless one was logged within warnInterval.
func (v *throttledLogger) warn(msg string, args ...any) {
	if v.muted.Load() {
		return
	}
	ok, suppressed := v.throttle.Allow(time.Now(), 1, warnInterval)
	if !ok {
		return
	}
	if suppressed > 0 {
		args = append(args, "other_warnings", suppressed)
	}
	v.log.Warn(msg, args...)
}

// stdLogger returns a logger for the library, whose lines look like "[WARN] memberlist: text".
func (v *throttledLogger) stdLogger() *log.Logger { return log.New(v, "", 0) }

// Write implements [io.Writer]. Each call passes one log line from the library.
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
		level = "[INFO]" // expected whenever a node restarts at the same address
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

// sanitizeLogText collapses whitespace in untrusted text and replaces unprintable characters.
func sanitizeLogText(s string) string {
	return human.Printable(strings.Join(strings.Fields(s), " "))
}
