package main

import (
	"strings"
	"testing"
	"time"

	"backhand/status"
)

func TestParseSince(t *testing.T) {
	now := time.Date(2026, 11, 10, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"12h": "2026-11-10 00:00:00", "2d": "2026-11-08 12:00:00", "1d30m": "2026-11-09 11:30:00",
		"1.5d": "2026-11-09 00:00:00", "9:30": "2026-11-10 09:30:00", "14:30:05": "2026-11-09 14:30:05",
		"2026-11-01": "2026-11-01 00:00:00", "2026-11-01 14:30": "2026-11-01 14:30:00",
		"2026-11-01T14:30:00.5Z": "2026-11-01 15:30:00",
		"":                       "invalid", "12": "invalid", "-1h": "invalid", "1d5": "invalid", "01/02/2026": "invalid",
		"2026-11-11": "future",
	} {
		at, err := parseSince(text, now)
		got := at.In(now.Location()).Format(time.DateTime)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func FuzzParseSince(f *testing.F) {
	f.Add("1d12h")
	f.Add("2026-11-01T14:30:00+01:00")
	now := time.Date(2026, 11, 10, 12, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, text string) {
		if at, err := parseSince(text, now); err == nil && at.After(now) {
			t.Errorf("%q is %v", text, at)
		}
	})
}

func TestWatchRepeatsNoEventAfterAnUpgrade(t *testing.T) {
	var out strings.Builder
	p, at := eventPrinter{w: &out, watch: true}, time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)
	// Simulate three successive agent processes. The first two report the same event. The third has
	// no state_dir, so it reuses the ID for a new event.
	for i, eventAt := range []time.Time{at, at, at.Add(time.Hour)} {
		v := status.View{Events: []status.Event{{ID: 1, At: eventAt, Until: eventAt, State: "started"}}}
		v.Agent.Started = at.Add(time.Duration(i) * time.Minute)
		if err := p.show(v); err != nil {
			t.Fatal(err)
		}
	}
	if want := "2026-11-01 12:00:00  started\n2026-11-01 13:00:00  started\n"; out.String() != want {
		t.Error(out.String())
	}
}
