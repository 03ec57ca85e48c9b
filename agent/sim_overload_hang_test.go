//go:build long

package agent

import (
	"fmt"
	"testing"
	"time"
)

// An API hangs for two minutes, and then works off every request that it has got. If its calls
// passed for long polls meanwhile, it would get them all, and never catch up.
//
//ci:slow
func TestBusyAPIRecoversFromAHang(t *testing.T) {
	const capacity = 8 // calls per second
	for _, c := range []struct {
		layout        siteLayout
		timeout, gaps time.Duration // of the clients, and between the calls beyond half the capacity
	}{
		{siteLayout{members: 1, identical: true, symmetric: true}, 10 * time.Second, 400 * time.Millisecond},
		{siteLayout{fronts: 2, members: 1}, 2 * time.Minute, 110 * time.Millisecond},
	} {
		t.Run(fmt.Sprint(c.layout.fronts, " fronts"), func(t *testing.T) {
			simulate(t, 1, func(cluster *simCluster) {
				s, path := cluster.startSite(c.layout), oneOf("/api/1?work=250ms")
				usual := s.startCrowd(crowd{20, 2 * time.Second / capacity, c.timeout, "*/*", path})
				time.Sleep(40 * time.Second)
				more := s.startCrowd(crowd{20, c.gaps, c.timeout, "*/*", path})
				time.Sleep(time.Minute)

				workers := s.members[0].app.workers
				for range cap(workers) {
					workers <- struct{}{}
				}
				time.Sleep(2 * time.Minute)
				for range cap(workers) {
					<-workers
				}

				time.Sleep(time.Minute)
				before := usual.served.Load() + more.served.Load()
				time.Sleep(time.Minute)
				if served := usual.served.Load() + more.served.Load() - before; served < 60*capacity*3/4 {
					s.errorf("%d calls were served in the second minute after the hang", served)
				}
			})
		})
	}
}
