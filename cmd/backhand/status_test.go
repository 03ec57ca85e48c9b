package main

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/status"
)

func TestWatchReportsHungAgentAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		var screen strings.Builder
		asked := 0
		err := newScreenViewer(&screen).watch(ctx, func(ctx context.Context) (status.View, error) {
			asked++
			if asked == 2 {
				<-ctx.Done()
			}
			return status.View{Verdict: status.Verdict{Text: "All well"}}, ctx.Err()
		})
		var heads []string
		for _, page := range strings.Split(screen.String(), "\x1b[2J")[1:] {
			heads = append(heads, page[:8])
		}
		if err != nil || !slices.Equal(slices.Compact(heads), []string{"All well", "No respo", "All well"}) {
			t.Errorf("%v, %q", err, heads)
		}
	})
}

func TestAnEventIsPrintedWhenItBeginsAndWhenItEnds(t *testing.T) {
	var out strings.Builder
	p, at := eventPrinter{w: &out, watch: true}, time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)
	for _, until := range []time.Time{{}, {}, at.Add(9 * time.Second), at.Add(9 * time.Second)} {
		if err := p.show(status.View{Now: at, Events: []status.Event{{ID: 1, At: at, Until: until, Member: "www1", State: "down"}}}); err != nil {
			t.Fatal(err)
		}
	}
	if want := "2026-11-01 12:00:00  www1 down (0 s so far)\n2026-11-01 12:00:00  www1 down (for 9 s)\n"; out.String() != want {
		t.Error(out.String())
	}
}
