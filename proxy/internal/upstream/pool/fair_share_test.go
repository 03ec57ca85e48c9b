package pool

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/admit"
)

// testHolder is a request that holds a pooled connection. Its client either stalls from the start
// or never stalls.
type testHolder struct {
	conn    atomic.Pointer[Conn]
	stalls  bool
	since   time.Time
	evicted atomic.Bool
}

func (h *testHolder) StalledFor(now time.Time) time.Duration {
	if !h.stalls {
		return 0
	}
	return now.Sub(h.since)
}

func (h *testHolder) Evict() {
	h.evicted.Store(true)
	go h.conn.Load().Drop()
}

// request starts n requests for the given client. The requests do not release their connections.
func (l *poolLab) request(client uint64, n int, stalls bool) (all []*testHolder) {
	for range n {
		h, p := &testHolder{stalls: stalls}, l.pool()
		go func() {
			if c, err := p.Open(l.t.Context(), ConnRequest{Client: client}, l.report); err == nil {
				h.since = time.Now()
				h.conn.Store(c)
				c.Hold(client, "web", h)
			}
		}()
		synctest.Wait()
		all = append(all, h)
	}
	return all
}

func countHolders(all []*testHolder) (served, evicted int) {
	synctest.Wait()
	for _, h := range all {
		if h.conn.Load() != nil {
			served++
		}
		if h.evicted.Load() {
			evicted++
		}
	}
	return served, evicted
}

func TestKindsShareTheTimeAtTheServer(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 2, Queue: time.Minute}
		p, end := l.pool(), time.Now().Add(time.Minute)
		var served [2]atomic.Int32
		var wg sync.WaitGroup
		for i := range 16 {
			kind := i % 2
			w := ConnRequest{OnQueue: func() admit.QueueGroups { return admit.QueueGroups{Kind: uint32(kind)} }}
			wg.Go(func() {
				for time.Now().Before(end) {
					c, err := p.Open(t.Context(), w, func(error) {})
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep([]time.Duration{30 * time.Millisecond, 300 * time.Millisecond}[kind])
					served[kind].Add(1)
					c.Release(time.Now())
				}
			})
		}
		wg.Wait()
		if cheap, costly := served[0].Load(), served[1].Load(); cheap < 7*costly || cheap > 14*costly {
			t.Errorf("served %d cheap and %d costly requests, want about 10 to 1", cheap, costly)
		}
	})
}

func TestClientAboveItsShareGoesLast(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 8}
		hog := l.request(1, 12, false)
		others := slices.Concat(l.request(2, 1, false), l.request(3, 1, false))
		for i, next := range []*testHolder{others[0], others[1], hog[8], hog[9]} {
			if next.conn.Load() != nil {
				t.Fatalf("request %d was served early", i)
			}
			hog[i].conn.Load().Release(time.Now())
			synctest.Wait()
			if next.conn.Load() == nil {
				t.Fatalf("request %d was not served", i)
			}
		}
	})
}

func TestEviction(t *testing.T) {
	for _, tc := range []struct {
		name             string
		stalled, healthy int // requests of the first client, which holds all 8 connections
		after            time.Duration
		visitor          uint64
		visits, want     int
	}{
		{"one connection per visitor", 8, 0, stallTimeout, 2, 1, 1},
		{"only up to the visitor's share", 8, 0, stallTimeout, 2, 5, 2},
		{"not for the same client", 8, 0, time.Hour, 1, 1, 0},
		{"not after a short stall", 8, 0, time.Second, 2, 1, 0},
		{"not from a client that keeps up", 0, 8, time.Hour, 2, 1, 0},
		{"not for a few stalls behind one address", 2, 6, time.Hour, 2, 1, 0},
		{"only the stalls beyond the share", 3, 5, time.Hour, 2, 2, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inPoolLab(t, func(t *testing.T, l *poolLab) {
				l.options = &Options{Conns: 8}
				healthy, stalled := l.request(1, tc.healthy, false), l.request(1, tc.stalled, true)
				time.Sleep(tc.after)
				visits := l.request(tc.visitor, tc.visits, false)
				time.Sleep(2 * DefaultQueueTimeout)
				served, _ := countHolders(visits)
				_, evicted := countHolders(stalled)
				if _, cut := countHolders(healthy); served != tc.want || evicted != tc.want || cut != 0 {
					t.Errorf("%d visits served, %d stalled and %d healthy evicted; want %d", served, evicted, cut, tc.want)
				}
			})
		})
	}
}

func TestClientCannotRefillEvictedConnections(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 4}
		l.request(1, 4, true)
		time.Sleep(stallTimeout)
		for i := range 20 {
			visit := l.request(2, 1, false)
			l.request(1, 1, true) // queues behind the request of client 2
			time.Sleep(DefaultQueueTimeout * 3 / 4)
			if served, _ := countHolders(visit); served != 1 {
				t.Fatalf("visit %d was not served", i)
			}
			visit[0].conn.Load().Release(time.Now())
		}
	})
}

func TestHoldDoesNotAllocate(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 4}
		l.fillPool(1)
		p, h, client := l.pool(), new(testHolder), uint64(0)
		allocs := testing.AllocsPerRun(100, func() {
			client++
			c := p.TakeIdle(time.Now(), "")
			c.Hold(client, "web", h)
			c.Release(time.Now())
		})
		if allocs != 0 || len(p.shares.held)+len(p.shares.clients) != 0 {
			t.Errorf("%v allocations, and afterwards %+v", allocs, p.shares)
		}
	})
}

func TestReclaimRemote(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		stalled, p := l.request(1, 4, true), l.pool()
		if p.ReclaimRemote(2, "web", 4) {
			t.Error("reclaimed before the stall timeout")
		}
		time.Sleep(stallTimeout)
		if p.ReclaimRemote(1, "web", 4) || p.ReclaimRemote(2, "web", 16) || p.ReclaimRemote(2, "other", 4) {
			t.Error("reclaimed for the same client, within its share, or for another farm")
		}
		if !p.ReclaimRemote(2, "web", 4) {
			t.Error("not reclaimed")
		}
		for want := range 2 {
			if _, evicted := countHolders(stalled); evicted != want {
				t.Errorf("%d evicted, want %d", evicted, want)
			}
			time.Sleep(reclaimInterval)
		}
	})
}
