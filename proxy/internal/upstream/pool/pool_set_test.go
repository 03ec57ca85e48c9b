package pool

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestPoolFollowsLocalAddr(t *testing.T) {
	for _, row := range []struct {
		name string
		kind uint8
		want bool // the connection is used again
		from string
	}{
		{"agents check the source address", ToAgent, false, "10.0.0.1"},
		{"servers do not care", ToOrigin, true, "127.0.0.1"},
	} {
		t.Run(row.name, func(t *testing.T) {
			inPoolLab(t, func(t *testing.T, l *poolLab) {
				l.dest.Kind = row.kind
				held, idle := l.open(), l.fillPool(1)[0]
				if a := netip.MustParseAddrPort(held.Conn().LocalAddr().String()).Addr(); a != netip.MustParseAddr(row.from) {
					t.Errorf("dialled from %v, want %s", a, row.from)
				}
				l.setSourceAddr("10.0.0.9")
				if got := l.pool().TakeIdle(time.Now(), "") == idle; got != row.want {
					t.Errorf("the idle connection is used: %v, want %v", got, row.want)
				}
				held.Release(time.Now())
				if got := l.pool().TakeIdle(time.Now(), "") == held; got != row.want {
					t.Errorf("the one that came back is used: %v, want %v", got, row.want)
				}
			})
		})
	}
}

func TestPoolClosesIdle(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.fillPool(2)
		c := l.open()
		l.ps.CloseIdle()
		l.wantStats(1, 0, 0)
		if l.ps.timer.Stop() {
			t.Error("the timer was left running")
		}
		c.Release(time.Now())
		l.wantStats(1, 1, 0)
		time.Sleep(DefaultIdleTimeout)
		l.wantStats(0, 0, 0)
	})
}

func TestUnusedPoolIsRemoved(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		other := l.dest
		l.dest.Addr = "10.0.0.3:80"
		p := l.pool()
		l.dest = other
		held := l.open()
		if n := len(l.ps.Stats()); n != 2 {
			t.Fatalf("%d pools, want 2", n)
		}
		for range 5 { // a pool in use is kept
			time.Sleep(time.Minute)
			l.wantStats(1, 0, 0)
		}
		kept := l.pool()
		held.Drop()
		for range 30 {
			time.Sleep(10 * time.Second)
			if l.pool() != kept {
				t.Fatal("a pool in constant use was removed")
			}
		}
		synctest.Sleep(2*UnusedPoolTTL + time.Second)
		if s := l.ps.Stats(); len(s) != 0 {
			t.Errorf("%v is left", s)
		}
		if l.ps.timer.Stop() {
			t.Error("the timer was left running")
		}
		c, err := p.Open(t.Context(), ConnRequest{}, l.report)
		if err != nil {
			t.Fatal(err)
		}
		c.Release(time.Now())
		if p.TakeIdle(time.Now(), "") != nil {
			t.Error("a connection became idle where no sweep finds it")
		}
	})
}

func TestPoolsOfOneAddress(t *testing.T) {
	ps := NewSet(Config{})
	defer ps.CloseIdle()
	seen := map[*Pool]Destination{}
	for _, d := range []Destination{
		{Addr: "a:1"}, {Addr: "a:2"}, {Addr: "a:1", TLS: true}, {Addr: "a:1", Kind: ToAgent}, {Addr: "a:1", Farm: "web"},
	} {
		p := ps.PoolFor(d, &Options{}, time.Second)
		if other, ok := seen[p]; ok {
			t.Errorf("%v and %v share a pool", d, other)
		}
		seen[p] = d
		if ps.PoolFor(d, &Options{}, time.Second) != p {
			t.Errorf("%v got another pool the second time", d)
		}
	}
}

func TestPoolDoesNotAllocate(t *testing.T) {
	ps, d, r := benchPool(t)
	if n := testing.AllocsPerRun(100, func() {
		p := ps.PoolFor(d, r, time.Second)
		c := p.TakeIdle(time.Now(), "")
		if c.ClosedByPeer() {
			t.Fatal("an open connection is reported as closed")
		}
		c.Release(time.Now())
	}); n != 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}

// benchPool returns pools with one idle connection over loopback.
func benchPool(t testing.TB) (*Set, Destination, *Options) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	ps := NewSet(Config{})
	t.Cleanup(ps.CloseIdle)
	d, r := Destination{Addr: ln.Addr().String(), Kind: ToAgent}, &Options{Idle: time.Hour}
	p := ps.PoolFor(d, r, time.Second)
	c, err := p.Open(t.Context(), ConnRequest{}, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	c.Release(time.Now())
	return ps, d, r
}

func BenchmarkPool(b *testing.B) {
	ps, d, r := benchPool(b)
	b.Run("take and give", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			p := ps.PoolFor(d, r, time.Second)
			p.TakeIdle(time.Now(), "").Release(time.Now())
		}
	})
	b.Run("look", func(b *testing.B) {
		b.ReportAllocs()
		p := ps.PoolFor(d, r, time.Second)
		c := p.TakeIdle(time.Now(), "")
		for b.Loop() {
			c.ClosedByPeer()
		}
		c.Release(time.Now())
	})
}
