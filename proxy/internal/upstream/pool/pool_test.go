package pool

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// poolLab has a pool set and a member at memberAddr, connected by pipes in a synctest bubble.
type poolLab struct {
	t          *testing.T
	blackholed bool // dials time out
	ps         *Set
	options    *Options
	dest       Destination
	from       atomic.Pointer[netip.Addr] // the local address from which the pools dial

	mu       sync.Mutex
	peers    []net.Conn // the member's ends of the connections, in dial order
	reported []error
}

const memberAddr = "10.0.0.2:80"

func inPoolLab(t *testing.T, f func(t *testing.T, l *poolLab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &poolLab{
			t: t, options: &Options{},
			dest: Destination{Addr: memberAddr, Kind: ToOrigin, Farm: "web"},
		}
		l.setSourceAddr("10.0.0.1")
		l.ps = NewSet(Config{Dial: l.dial, LocalAddr: func() netip.Addr { return *l.from.Load() }})
		f(t, l)
	})
}

func (l *poolLab) dial(ctx context.Context, from netip.Addr, _ string) (net.Conn, error) {
	if l.blackholed {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	near, far := net.Pipe()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.peers = append(l.peers, far)
	if !from.IsValid() {
		from = netip.MustParseAddr("127.0.0.1")
	}
	return sourceAddrConn{near, from}, nil
}

type sourceAddrConn struct {
	net.Conn
	from netip.Addr
}

func (c sourceAddrConn) LocalAddr() net.Addr { return &net.TCPAddr{IP: c.from.AsSlice()} }

func (l *poolLab) setSourceAddr(addr string) {
	a := netip.MustParseAddr(addr)
	l.from.Store(&a)
}

// The pool method looks up the member's pool in the same way as the proxy does for each request.
func (l *poolLab) pool() *Pool { return l.ps.PoolFor(l.dest, l.options, time.Second) }

// setOptions applies new options, as a reload does.
func (l *poolLab) setOptions(r Options) *Pool {
	l.options = &r
	return l.pool()
}

func (l *poolLab) report(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reported = append(l.reported, err)
}

func (l *poolLab) open() *Conn {
	l.t.Helper()
	c, err := l.pool().Open(l.t.Context(), ConnRequest{}, l.report)
	if err != nil {
		l.t.Fatal(err)
	}
	return c
}

// fillPool opens n connections, and then releases them to the pool in order.
func (l *poolLab) fillPool(n int) []*Conn {
	l.t.Helper()
	var list []*Conn
	for range n {
		list = append(list, l.open())
	}
	for _, c := range list {
		c.Release(time.Now())
	}
	return list
}

// pendingOpen is a call of Open in progress.
type pendingOpen struct{ end atomic.Pointer[openResult] }

type openResult struct {
	conn *Conn
	err  error
	took time.Duration
	done bool
}

func (l *poolLab) start(ctx context.Context, hdr []byte) *pendingOpen {
	o, p, begin := &pendingOpen{}, l.pool(), time.Now()
	go func() {
		c, err := p.Open(ctx, ConnRequest{ProxyHeader: hdr}, l.report)
		o.end.Store(&openResult{c, err, time.Since(begin), true})
	}()
	synctest.Wait()
	return o
}

// result waits until all goroutines block, and returns the result of the Open call, which
// may still be unfinished.
func (o *pendingOpen) result() openResult {
	synctest.Wait()
	if e := o.end.Load(); e != nil {
		return *e
	}
	return openResult{}
}

// wantStats waits until all goroutines block and checks the pool's counters.
func (l *poolLab) wantStats(open, idle, waiting int) {
	l.t.Helper()
	synctest.Wait()
	want := Stats{Destination: l.dest, Open: open, Idle: idle, Waiting: waiting}
	got := Stats{Destination: l.dest} // the pool may have been removed
	if s := l.ps.Stats(); len(s) > 0 {
		got = s[0]
	}
	if d := cmp.Diff(want, got, cmp.AllowUnexported(Stats{}, Destination{})); d != "" {
		l.t.Errorf("numbers of the pool (-want +got):\n%s", d)
	}
}

// isClosed reports whether the member's nth connection has been closed.
func (l *poolLab) isClosed(n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.peers[n].SetReadDeadline(time.Now().Add(1))
	_, err := l.peers[n].Read(make([]byte, 1))
	ne, ok := errors.AsType[net.Error](err)
	return !ok || !ne.Timeout()
}

func (l *poolLab) wantClosed(want ...bool) {
	l.t.Helper()
	synctest.Wait()
	var got []bool
	for n := range want {
		got = append(got, l.isClosed(n))
	}
	if !slices.Equal(got, want) {
		l.t.Errorf("connections closed: %v, want %v", got, want)
	}
}

func TestPoolReturnsNewestIdleConn(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		if c := l.pool().TakeIdle(time.Now(), ""); c != nil {
			t.Fatal("an empty pool gave a connection")
		}
		list := l.fillPool(3)
		l.wantStats(3, 3, 0)
		for i := 2; i >= 0; i-- {
			if c := l.pool().TakeIdle(time.Now(), ""); c != list[i] || c.uses != 1 {
				t.Fatalf("want connection %d, used once", i)
			}
		}
		l.wantStats(3, 0, 0)
		list[0].Release(time.Now())
		if c := l.pool().TakeIdle(time.Now(), ""); c.uses != 2 {
			t.Errorf("uses: %d, want 2", c.uses)
		}
		for _, c := range list {
			c.Drop()
			c.Drop() // the second Drop has no effect
		}
		l.wantStats(0, 0, 0)
		l.wantClosed(true, true, true)
	})
}

func TestPoolIdleLimit(t *testing.T) {
	for _, row := range []struct {
		name  string
		kind  uint8
		reach Options
		limit time.Duration
	}{
		{"of an origin: 4 s", ToOrigin, Options{}, 4 * time.Second},
		{"of a static server: 4 s", ToPhysical, Options{}, 4 * time.Second},
		{"of an agent: 30 s", ToAgent, Options{}, 30 * time.Second},
		{"as set", ToAgent, Options{Idle: time.Minute}, time.Minute},
	} {
		t.Run(row.name, func(t *testing.T) {
			inPoolLab(t, func(t *testing.T, l *poolLab) {
				l.dest.Kind, l.options = row.kind, &row.reach
				list := l.fillPool(2)
				time.Sleep(row.limit - time.Second)
				if c := l.pool().TakeIdle(time.Now(), ""); c != list[1] {
					t.Fatal("an idle connection expired too early")
				}
				list[1].Release(time.Now())
				time.Sleep(time.Second + minSweepInterval)
				l.wantStats(1, 1, 0) // only the first connection has expired
				l.wantClosed(true, false)
				time.Sleep(row.limit)
				l.wantStats(0, 0, 0)
				l.wantClosed(true, true)
			})
		})
	}
}

func TestPoolSkipsExpiredConnBeforeSweep(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.fillPool(2)
		l.ps.timer.Stop()
		time.Sleep(5 * time.Second)
		if c := l.pool().TakeIdle(time.Now(), ""); c != nil {
			t.Error("a connection was given that had been idle for 5 s")
		}
		l.wantStats(0, 0, 0)
		l.wantClosed(true, true)
	})
}

func TestPoolReloadsItsLimits(t *testing.T) {
	t.Run("a higher limit lets queued requests dial", func(t *testing.T) {
		inPoolLab(t, func(t *testing.T, l *poolLab) {
			l.options = &Options{Conns: 1}
			l.open()
			a, b := l.start(t.Context(), nil), l.start(t.Context(), nil)
			l.setOptions(Options{Conns: 2})
			l.wantStats(2, 0, 1)
			if !a.result().done || b.result().done {
				t.Errorf("got %+v, %+v, want the first to be served", a.result(), b.result())
			}
			time.Sleep(time.Second)
		})
	})
	t.Run("a lower limit closes connections as they return", func(t *testing.T) {
		inPoolLab(t, func(t *testing.T, l *poolLab) {
			c := l.open()
			l.fillPool(2)
			l.setOptions(Options{Conns: 2})
			l.wantStats(2, 1, 0)
			l.wantClosed(false, true, false)
			p := l.setOptions(Options{Conns: 1})
			l.wantStats(1, 0, 0)
			c.Release(time.Now())
			l.wantStats(1, 1, 0)
			p.TakeIdle(time.Now(), "")
			l.setOptions(Options{Conns: 2})
			c = l.open()
			l.setOptions(Options{Conns: 1})
			c.Release(time.Now())
			l.wantStats(1, 0, 0)
		})
	})
	t.Run("equal options change nothing", func(t *testing.T) {
		inPoolLab(t, func(t *testing.T, l *poolLab) {
			list := l.fillPool(2)
			if c := l.setOptions(Options{}).TakeIdle(time.Now(), ""); c != list[1] {
				t.Error("idle connections were closed")
			}
		})
	})
	t.Run("a shorter idle limit holds at once", func(t *testing.T) {
		inPoolLab(t, func(t *testing.T, l *poolLab) {
			l.fillPool(1)
			time.Sleep(2 * time.Second)
			if c := l.setOptions(Options{Idle: time.Second}).TakeIdle(time.Now(), ""); c != nil {
				t.Error("got a connection that was idle for too long")
			}
			l.wantStats(0, 0, 0)
		})
	})
}

func TestPoolReloadsDialSettings(t *testing.T) {
	t.Run("enabling PROXY headers retires existing connections", func(t *testing.T) {
		inPoolLab(t, func(t *testing.T, l *poolLab) {
			c := l.open()
			l.fillPool(1)
			l.setOptions(Options{ProxyProtocol: 2})
			l.wantStats(1, 0, 0)
			c.Release(time.Now())
			l.wantStats(0, 0, 0)
			l.wantClosed(true, true)
		})
	})
	t.Run("disabling PROXY headers retires existing connections", func(t *testing.T) {
		inPoolLab(t, func(t *testing.T, l *poolLab) {
			l.setOptions(Options{ProxyProtocol: 1})
			o := l.start(t.Context(), []byte("x"))
			_, _ = l.peers[0].Read(make([]byte, 1))
			l.setOptions(Options{})
			o.result().conn.Release(time.Now())
			l.wantStats(0, 0, 0)
			l.wantClosed(true)
		})
	})
	t.Run("a new connect timeout", func(t *testing.T) {
		inPoolLab(t, func(t *testing.T, l *poolLab) {
			l.fillPool(1)
			l.blackholed = true
			l.pool().TakeIdle(time.Now(), "")
			p := l.ps.PoolFor(l.dest, l.options, 3*time.Second)
			begin := time.Now()
			_, err := p.Open(t.Context(), ConnRequest{}, l.report)
			if took := time.Since(begin); err == nil || took != 3*time.Second {
				t.Errorf("%v after %v, want an error after 3 s", err, took)
			}
		})
	})
}

// A member's connection limit is shared by all TLS server names. At the limit, the connection that
// has been idle longest is closed to make room.
func TestPoolMatchesConnsByServerName(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 2}
		open := func(name string) *Conn {
			c, err := l.pool().Open(t.Context(), ConnRequest{ServerName: name}, l.report)
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		a, b := open("a"), open("b")
		a.Release(time.Now())
		b.Release(time.Now())
		if l.pool().TakeIdle(time.Now(), "c") != nil || l.pool().TakeIdle(time.Now(), "") != nil {
			t.Error("a connection was given to another name")
		}
		if l.pool().TakeIdle(time.Now(), "a") != a {
			t.Error("the connection of a name was not found behind another one")
		}
		a.Release(time.Now())
		c := open("c")
		l.wantStats(2, 1, 0)
		l.wantClosed(false, true, false)
		waits := make(chan *Conn, 1)
		l.pool().TakeIdle(time.Now(), "a")
		go func() { waits <- open("d") }()
		synctest.Wait()
		l.wantStats(2, 0, 1)
		c.Release(time.Now())
		if d := <-waits; d == c || d.serverName != "d" {
			t.Errorf("the request waiting for name d got %q", d.serverName)
		}
		l.wantStats(2, 0, 0)
	})
}
