package healthcheck

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// readinessLog records each time that an origin changes between ready and not ready, measured
// from the start of the test.
type readinessLog struct {
	mu    sync.Mutex
	o     *Origin
	began time.Time
	seen  []string
}

func (f *readinessLog) changed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	ready, why := f.o.Ready()
	f.seen = append(f.seen, strings.TrimSpace(fmt.Sprintf("%v ready=%v %s", time.Since(f.began), ready, why)))
}

func (f *readinessLog) check(t *testing.T, want ...string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if d := cmp.Diff(want, f.seen); d != "" {
		t.Errorf("state changes (-want +got):\n%s", d)
	}
}

func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := &fakeOrigin{err: errRefused}
		o := newOrigin(t, Config{Check: "/health", Dial: web.Dial})
		f := &readinessLog{o: o, began: time.Now()}
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { o.Run(ctx, time.Second, f.changed) })

		at := func(d time.Duration) { // sleep until d after the start
			synctest.Sleep(time.Until(f.began.Add(d)))
		}
		at(1500 * time.Millisecond) // a check every 0.2 s
		f.check(t)
		web.set(nil, respondWithStatus(200))
		at(3500 * time.Millisecond)
		f.check(t, "1.6s ready=true")
		web.set(nil, respondWithStatus(503)) // checks at 4 s and 5 s
		at(5500 * time.Millisecond)
		f.check(t, "1.6s ready=true", "5s ready=false GET /health: 503")
		web.set(errRefused, nil) // check at 6 s: still down, with a different reason
		at(6500 * time.Millisecond)
		f.check(t, "1.6s ready=true", "5s ready=false GET /health: 503")
		if _, why := o.Ready(); why != "connect: connection refused" {
			t.Errorf("got reason %q, want connection refused", why)
		}
		web.set(nil, respondWithStatus(200)) // checks at 6.6 s and 6.8 s, because an unreachable origin is checked more often
		at(8500 * time.Millisecond)
		f.check(t, "1.6s ready=true", "5s ready=false GET /health: 503", "6.8s ready=true")
		stop()
		wg.Wait()
		o.NoteConnectFailure() // must not call changed after Run has returned
		f.check(t, "1.6s ready=true", "5s ready=false GET /health: 503", "6.8s ready=true")
	})
}

func TestConnectFailureMarksOriginDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := &fakeOrigin{handler: neverRespond}
		o := newOrigin(t, Config{Dial: web.Dial})
		f := &readinessLog{o: o, began: time.Now()}
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { o.Run(ctx, time.Second, f.changed) })
		time.Sleep(2500 * time.Millisecond)
		o.NoteConnectFailure()
		synctest.Wait() // this triggers a successful check, which the failures below cancel out
		var requests sync.WaitGroup
		for range 10 {
			requests.Go(o.NoteConnectFailure)
		}
		requests.Wait()
		down := "2.5s ready=false connect: not accepting connections"
		f.check(t, "0s ready=true", down)
		synctest.Sleep(2 * time.Second)
		f.check(t, "0s ready=true", down, "2.9s ready=true")
		stop()
		wg.Wait()
	})
}

func TestProbesNeverOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var under, most, probes int
		web := &fakeOrigin{handler: neverRespond}
		o := newOrigin(t, Config{Check: "/", Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := web.Dial(ctx, network, addr)
			probes++
			under++
			most = max(most, under)
			return closeHookConn{conn, func() { under-- }}, err
		}})
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
		defer stop()
		o.Run(ctx, 300*time.Millisecond, nil)
		if most != 1 || probes < 9 || probes > 11 {
			t.Errorf("%d probes at once, %d in 10 s, want 1 and about 10, since each takes 1 s", most, probes)
		}
	})
}

func TestRunEnforcesMinProbeInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := &fakeOrigin{handler: neverRespond}
		o := newOrigin(t, Config{Dial: web.Dial})
		ctx, stop := context.WithTimeout(t.Context(), 950*time.Millisecond)
		defer stop()
		o.Run(ctx, 0, nil)
		if n := web.takeDialCount(); n != 10 {
			t.Errorf("%d probes in 950 ms with the interval 0, want 10", n)
		}
	})
}

func TestCanceledCheckDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := &fakeOrigin{handler: respondWithStatus(200)}
		o := newOrigin(t, Config{Check: "/", Fall: 1, Dial: web.Dial})
		o.Probe(t.Context())
		web.set(nil, neverRespond)
		ctx, stop := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer stop()
		o.Probe(ctx)
		if ready, why := o.Ready(); !ready {
			t.Errorf("a canceled check marked the origin down: %q", why)
		}
		o.Probe(t.Context())
		if ready, why := o.Ready(); ready || why != "GET /: no answer within 1s" {
			t.Errorf("Ready() = %v, %q, want down after a whole check", ready, why)
		}
	})
}
