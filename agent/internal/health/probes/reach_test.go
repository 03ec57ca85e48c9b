package probes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

func TestReachProbesFewMembersAndOnlyWhilePolled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		for i := range 50 {
			fmt.Fprintf(&text, "www%d\n", i)
		}
		members := candidacytest.Cluster(text.String()).Members
		var probes atomic.Int64
		var cut atomic.Bool
		r := NewReach(func() ([]*node.Member, bool) { return slices.Clone(members), false },
			func(ctx context.Context, _ *node.Member) error {
				probes.Add(1)
				if cut.Load() {
					<-ctx.Done()
				}
				return ctx.Err()
			})
		go r.Run(t.Context())
		poll := func(d time.Duration, want bool, maxProbes int64) {
			t.Helper()
			probes.Store(0)
			for range d / (100 * time.Millisecond) {
				r.Poll()
				time.Sleep(100 * time.Millisecond)
			}
			if got := r.Recent(); got != want || probes.Load() > maxProbes {
				t.Errorf("reached: %v after %d probes, want %v after at most %d", got, probes.Load(), want, maxProbes)
			}
		}
		time.Sleep(time.Minute)
		if r.Recent() || probes.Load() > 0 {
			t.Errorf("%d probes without a poll", probes.Load())
		}
		poll(100*time.Millisecond, true, reachBatch)
		poll(10*time.Second, true, 26)
		cut.Store(true)
		poll(time.Second, false, 3*reachBatch)
		poll(10*time.Second, false, 26*reachBatch)

		// A member that has recently answered a request counts as reachable although new
		// connections to it fail, as they do when it is overloaded.
		members[7].Live.AnsweredInTime(time.Now().Add(time.Second))
		poll(time.Second, true, reachBatch)
	})
}
