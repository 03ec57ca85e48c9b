package bans

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/cluster/replicated"
	"backhand/status"
)

func TestBanReporterSummarizesBursts(t *testing.T) {
	var log bytes.Buffer
	var events []status.Event
	r := newReporter(slog.New(slog.NewTextHandler(&log, nil)), func(e status.Event) { events = append(events, e) })
	now := time.Now()
	for i := range 10_000 {
		r.report([]replicated.Entry{{Key: fmt.Sprintf("198.18.%d.%d", i>>8, i&255), Value: banValuePrefix}}, now)
	}
	r.report(nil, now.Add(time.Hour))
	if n := strings.Count(log.String(), "\n"); n != 31 || !strings.Contains(log.String(), "banned=9970") {
		t.Errorf("the log has %d lines, want 31 with a summary", n)
	}
	if len(events) != 11 || !strings.HasPrefix(events[10].Why, "9990 added") {
		t.Errorf("got events %v, want 11 with a summary at the end", events)
	}
}
