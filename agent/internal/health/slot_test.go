package health

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/pace"
)

// Each request takes the given time, and the next follows as soon as the slot allows.
func TestSlotSpacesRequestsThatHang(t *testing.T) {
	const timeout, never = 10 * time.Second, 99 * time.Hour
	for name, tc := range map[string]struct {
		takes  time.Duration
		status int
		nudge  func(*slot) // every second
		want   string      // the seconds at which they begin
	}{
		"in time":                 {9 * time.Second, 200, nil, "[0 9 18 27 36]"},
		"a quick 504":             {9 * time.Second, http.StatusGatewayTimeout, nil, "[0 9 18 27 36]"},
		"late":                    {15 * time.Second, 200, nil, "[0 15 45 75 105]"},
		"never":                   {never, 0, nil, "[0 600 1200 2400 4800]"},
		"the web server gives up": {time.Minute, http.StatusGatewayTimeout, nil, "[0 600 1200 2400 4800]"},
		"the wait has a cost":     {never, 0, func(s *slot) { s.giveUp(shortHold) }, "[0 60 120 180 240]"},
		"its site is served":      {never, 0, func(s *slot) { s.noteServed("www.a.test") }, "[0 60 300 900 1800]"},
		"another site is served":  {never, 0, func(s *slot) { s.noteServed("b.test") }, "[0 600 1200 2400 4800]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, began := &slot{ctx: t.Context()}, time.Now()
			var got []int
			for len(got) < 5 && time.Since(began) < 2*time.Hour {
				_, isOwn := s.start(Page{Host: "a.test"}, timeout, func(ctx context.Context) int {
					pace.Sleep(ctx, tc.takes)
					return tc.status
				})
				if isOwn {
					got = append(got, int(time.Since(began).Seconds()))
				}
				time.Sleep(time.Second)
				if tc.nudge != nil {
					tc.nudge(s)
				}
				synctest.Wait()
			}
			if fmt.Sprint(got) != tc.want {
				t.Errorf("%s: got %v, want %s", name, got, tc.want)
			}
		})
	}
}
