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

// poolWalk runs many random requests against one pool and records their results. Times are whole
// milliseconds, so that many events coincide.
type poolWalk struct {
	t     *testing.T
	seed  uint64
	ps    *Set
	dest  Destination
	reach [2]*Options // options before and after a reload
	open  atomic.Int64

	mu   sync.Mutex
	all  []*walked
	over string // the first violation
}

// The walked type records the times and the result of one request for a connection in a poolWalk.
type walked struct {
	start, granted, end time.Time // granted is when it got a connection or a slot; zero if never
	cancelled           bool
	err                 error
}

type walkedKey struct{}

const (
	walkQueue   = 40 * time.Millisecond
	walkConnect = 20 * time.Millisecond
)

func TestPoolAgainstModel(t *testing.T) {
	for seed := range uint64(150) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &poolWalk{t: t, seed: seed, dest: Destination{Addr: "www:80", Kind: ToOrigin}}
				w.ps = NewSet(Config{Dial: w.dial})
				for i := range w.reach {
					w.reach[i] = &Options{
						Conns: 1 + int(seed%4), Queue: walkQueue, Idle: 30 * time.Millisecond, TLS: &tls.Config{},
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

func ms(rnd *rand.Rand, n int) time.Duration { return time.Duration(rnd.IntN(n)) * time.Millisecond }

// request gets a connection from the pool, uses it, and then either releases or drops it.
func (w *poolWalk) request(rnd *rand.Rand) {
	time.Sleep(ms(rnd, 30))
	r := &walked{start: time.Now()}
	w.mu.Lock()
	w.all = append(w.all, r)
	w.mu.Unlock()
	ctx, cancel := context.WithCancel(context.WithValue(w.t.Context(), walkedKey{}, r))
	defer cancel()
	if r.cancelled = rnd.IntN(4) == 0; r.cancelled {
		time.AfterFunc(ms(rnd, 60), cancel)
	}
	var hdr []byte
	if rnd.IntN(8) == 0 {
		hdr = []byte("PROXY UNKNOWN\r\n")
	}
	p := w.ps.PoolFor(w.dest, w.reach[min(1, rnd.IntN(20))], walkConnect)
	w.look(p)
	c := p.TakeIdle(time.Now(), "")
	if c != nil && hdr != nil {
		c.Release(time.Now())
		c = nil
	}
	if c == nil {
		c, r.err = p.Open(ctx, ConnRequest{ProxyHeader: hdr}, func(error) {})
	}
	r.end = time.Now()
	w.look(p)
	if c == nil {
		return
	}
	if hdr != nil && c.uses > 0 {
		w.wrong("a request with a PROXY header got a reused connection")
	}
	if r.granted.IsZero() {
		r.granted = r.end
	}
	time.Sleep(ms(rnd, 15))
	if rnd.IntN(4) == 0 {
		c.Drop()
	} else {
		c.Release(time.Now())
	}
	if rnd.IntN(50) == 0 {
		w.ps.CloseIdle()
	}
	w.look(p)
}

// dial is the pool's dial function. At random, it connects at once, connects after a delay, or
// fails.
func (w *poolWalk) dial(ctx context.Context, _ netip.Addr, _ string) (net.Conn, error) {
	ctx.Value(walkedKey{}).(*walked).granted = time.Now()
	if n := w.open.Add(1); n > int64(w.reach[0].Conns) {
		w.wrong("%d connections open", n)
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
	return &walkConn{w: w}, nil
}

type walkConn struct {
	net.Conn
	w    *poolWalk
	once sync.Once
}

func (c *walkConn) Write(b []byte) (int, error) { return io.Discard.Write(b) }

func (c *walkConn) SetWriteDeadline(time.Time) error { return nil }

func (c *walkConn) Close() error {
	c.once.Do(func() { c.w.open.Add(-1) })
	return nil
}

func (w *poolWalk) wrong(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.over == "" {
		w.over = fmt.Sprintf(format, args...)
	}
}

// The look method checks the pool's invariants.
func (w *poolWalk) look(p *Pool) {
	s, most := p.stats(), w.reach[0].Conns
	if s.Open > most || s.Idle > s.Open || s.Waiting > 0 && (s.Idle > 0 || s.Open < most) {
		w.wrong("with a limit of %d connections: %+v", most, s)
	}
}

// check verifies the recorded result of every request.
func (w *poolWalk) check() {
	if w.over != "" {
		w.t.Error(w.over)
	}
	for _, r := range w.all {
		took := r.end.Sub(r.start)
		_, dial := errors.AsType[*DialError](r.err)
		switch {
		case r.err == nil, dial && !r.granted.IsZero(), r.cancelled && r.err == context.Canceled:
		case r.err == ErrQueueFull && took == walkQueue && r.granted.IsZero():
		default:
			w.t.Errorf("a request got %v after %v", r.err, took)
		}
		if took > walkQueue+walkConnect {
			w.t.Errorf("a request was answered after %v: %v", took, r.err)
		}
	}
	for _, r := range w.all {
		w.checkTurn(r)
	}
	w.ps.CloseIdle()
	if p := w.ps.Stats(); len(p) != 1 || p[0].Open != 0 || p[0].Waiting != 0 || w.open.Load() != 0 {
		w.t.Errorf("in the end %+v, and %d connections open", p, w.open.Load())
	}
}

// checkTurn checks that no later request was served while the request r waited.
func (w *poolWalk) checkTurn(r *walked) {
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
