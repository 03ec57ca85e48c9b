package pool

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// poolStress runs many random requests against one pool and records their results. Times are whole
// milliseconds, so that many events coincide.
type poolStress struct {
	t       *testing.T
	seed    uint64
	ps      *Set
	dest    Destination
	options [2]*Options // options before and after a reload
	open    atomic.Int64

	mu        sync.Mutex
	all       []*stressResult
	violation string // the first violation
}

// stressResult records the times and the result of one request for a connection in a poolStress.
type stressResult struct {
	start, granted, end time.Time // granted is when it got a connection or a slot; zero if never
	cancelled           bool
	err                 error
}

type stressResultKey struct{}

const (
	stressQueueTimeout   = 40 * time.Millisecond
	stressConnectTimeout = 20 * time.Millisecond
)

func TestPoolAgainstModel(t *testing.T) {
	for seed := range uint64(150) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &poolStress{t: t, seed: seed, dest: Destination{Addr: "www:80", Kind: ToOrigin}}
				w.ps = NewSet(Config{Dial: w.dial})
				for i := range w.options {
					w.options[i] = &Options{
						Conns: 1 + int(seed%4), Queue: stressQueueTimeout, Idle: 30 * time.Millisecond, TLS: &tls.Config{},
					}
				}
				var wg sync.WaitGroup
				for i := range uint64(12) {
					rnd := rand.New(rand.NewPCG(seed, i))
					wg.Go(func() {
						for range 25 {
							w.request(rnd)
						}
					})
				}
				wg.Wait()
				w.check()
			})
		})
	}
}

func randomMillis(rnd *rand.Rand, n int) time.Duration {
	return time.Duration(rnd.IntN(n)) * time.Millisecond
}

// request gets a connection from the pool, uses it, and then either releases or drops it.
func (w *poolStress) request(rnd *rand.Rand) {
	time.Sleep(randomMillis(rnd, 30))
	r := &stressResult{start: time.Now()}
	w.mu.Lock()
	w.all = append(w.all, r)
	w.mu.Unlock()
	ctx, cancel := context.WithCancel(context.WithValue(w.t.Context(), stressResultKey{}, r))
	defer cancel()
	r.cancelled = rnd.IntN(4) == 0
	if r.cancelled {
		time.AfterFunc(randomMillis(rnd, 60), cancel)
	}
	var hdr []byte
	if rnd.IntN(8) == 0 {
		hdr = []byte("PROXY UNKNOWN\r\n")
	}
	p := w.ps.PoolFor(w.dest, w.options[min(1, rnd.IntN(20))], stressConnectTimeout)
	w.checkInvariants(p)
	c := p.TakeIdle(time.Now(), "")
	if c != nil && hdr != nil {
		c.Release(time.Now())
		c = nil
	}
	if c == nil {
		c, r.err = p.Open(ctx, ConnRequest{ProxyHeader: hdr}, func(error) {})
	}
	r.end = time.Now()
	w.checkInvariants(p)
	if c == nil {
		return
	}
	if hdr != nil && c.uses > 0 {
		w.recordViolation("a request with a PROXY header got a reused connection")
	}
	if r.granted.IsZero() {
		r.granted = r.end
	}
	time.Sleep(randomMillis(rnd, 15))
	if rnd.IntN(4) == 0 {
		c.Drop()
	} else {
		c.Release(time.Now())
	}
	if rnd.IntN(50) == 0 {
		w.ps.CloseIdle()
	}
	w.checkInvariants(p)
}

// dial is the pool's dial function. At random, it connects at once, connects after a delay, or
// fails.
func (w *poolStress) dial(ctx context.Context, _ netip.Addr, _ string) (net.Conn, error) {
	ctx.Value(stressResultKey{}).(*stressResult).granted = time.Now()
	if n := w.open.Add(1); n > int64(w.options[0].Conns) {
		w.recordViolation("%d connections open", n)
	}
	switch rand.IntN(8) {
	case 0:
		w.open.Add(-1)
		return nil, errors.New("refused")
	case 1:
		<-ctx.Done()
		w.open.Add(-1)
		return nil, ctx.Err()
	case 2, 3:
		time.Sleep(time.Duration(rand.IntN(10)) * time.Millisecond)
	}
	return &stressConn{w: w}, nil
}

type stressConn struct {
	net.Conn
	w    *poolStress
	once sync.Once
}

func (c *stressConn) Write(b []byte) (int, error) { return io.Discard.Write(b) }

func (c *stressConn) SetWriteDeadline(time.Time) error { return nil }

func (c *stressConn) Close() error {
	c.once.Do(func() { c.w.open.Add(-1) })
	return nil
}

func (w *poolStress) recordViolation(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
	}
}

// checkInvariants checks the pool's invariants.
func (w *poolStress) checkInvariants(p *Pool) {
	s, most := p.stats(), w.options[0].Conns
	if s.Open > most || s.Idle > s.Open || (s.Waiting > 0 && (s.Idle > 0 || s.Open < most)) {
		w.recordViolation("with a limit of %d connections: %+v", most, s)
	}
}

// check verifies the recorded result of every request.
func (w *poolStress) check() {
	if w.violation != "" {
		w.t.Error(w.violation)
	}
	for _, r := range w.all {
		took := r.end.Sub(r.start)
		_, dial := errors.AsType[*DialError](r.err)
		switch {
		case r.err == nil, dial && !r.granted.IsZero(), r.cancelled && r.err == context.Canceled:
		case r.err == ErrQueueFull && took == stressQueueTimeout && r.granted.IsZero():
		default:
			w.t.Errorf("a request got %v after %v", r.err, took)
		}
		if took > stressQueueTimeout+stressConnectTimeout {
			w.t.Errorf("a request was answered after %v: %v", took, r.err)
		}
	}
	for _, r := range w.all {
		w.checkFIFO(r)
	}
	w.ps.CloseIdle()
	if p := w.ps.Stats(); len(p) != 1 || p[0].Open != 0 || p[0].Waiting != 0 || w.open.Load() != 0 {
		w.t.Errorf("in the end %+v, and %d connections open", p, w.open.Load())
	}
}

// checkFIFO checks that no later request was served while the request r waited.
func (w *poolStress) checkFIFO(r *stressResult) {
	until := r.granted
	if until.IsZero() {
		until = r.end
	}
	for _, o := range w.all {
		if !o.granted.IsZero() && o.start.After(r.start) && o.granted.Before(until) {
			w.t.Errorf("a request from %v was served at %v, while an earlier one waited until %v",
				o.start.Sub(r.start), o.granted.Sub(r.start), until.Sub(r.start))
		}
	}
}
