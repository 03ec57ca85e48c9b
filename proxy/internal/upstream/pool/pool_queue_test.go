package pool

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/admit"
)

func TestPoolQueue(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 1, Queue: 2 * time.Second}
		held := l.open()
		first := l.start(t.Context(), nil)
		second := l.start(t.Context(), nil)
		third := l.start(t.Context(), nil)
		l.wantStats(1, 0, 3)
		time.Sleep(time.Second)
		held.Release(time.Now())
		if o := first.result(); o.conn != held || o.took != time.Second || second.result().done || third.result().done {
			t.Fatalf("want the first in the queue to have it after 1 s; got %+v, %+v, %+v", o, second.result(), third.result())
		}
		held.Drop()
		if o := second.result(); o.conn == held || o.conn == nil || third.result().done {
			t.Fatalf("want a new one for the second when it is dropped; got %+v, %+v", o, third.result())
		}
		time.Sleep(time.Second)
		if o := third.result(); !errors.Is(o.err, ErrQueueFull) || o.took != 2*time.Second {
			t.Fatalf("third request: want ErrQueueFull after 2 s, got %+v", o)
		}
		l.wantStats(1, 0, 0)
		if d := cmp.Diff([]string{"<nil>", "<nil>"}, errorTexts(l.reported)); d != "" {
			t.Errorf("reported dial results (-want +got):\n%s", d)
		}
	})
}

func errorTexts(errs []error) []string {
	var out []string
	for _, err := range errs {
		out = append(out, fmt.Sprint(err))
	}
	return out
}

func TestPoolQueueDefaults(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		for range 2000 { // there is no limit by default
			l.open()
		}
		l.options = &Options{Conns: 2000}
		late := l.start(t.Context(), nil)
		l.wantStats(2000, 0, 1)
		time.Sleep(time.Second)
		if o := late.result(); !errors.Is(o.err, ErrQueueFull) || o.took != time.Second {
			t.Errorf("got %+v, want to wait for 1 s", o)
		}
	})
}

func TestFailedDialPassesSlotToWaiter(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 1}
		l.blackholed = true
		p := l.ps.PoolFor(l.dest, l.options, 300*time.Millisecond)
		var got [3]error
		var wg sync.WaitGroup
		for i := range got {
			wg.Go(func() { _, got[i] = p.Open(t.Context(), ConnRequest{}, l.report) })
			synctest.Wait()
		}
		wg.Wait()
		for i, err := range got {
			if d, ok := errors.AsType[*DialError](err); !ok || !d.Timeout() {
				t.Errorf("%d: %v, want a dial that timed out", i, err)
			}
		}
		if len(l.reported) != 2 || l.reported[0] == nil {
			t.Errorf("reported %v, want only the second and third errors: the first may be a lost SYN", l.reported)
		}
		if s := p.stats(); s.Open != 0 || s.Waiting != 0 {
			t.Errorf("got %+v, want nothing open", s)
		}
	})
}

func TestPoolWaitCanceled(t *testing.T) {
	for _, row := range []struct {
		name string
		ctx  func(context.Context) (context.Context, context.CancelFunc)
		want error
	}{
		{"by cancel", func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(time.Second/2, cancel)
			return ctx, cancel
		}, context.Canceled},
		{"by its deadline", func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, time.Second/2)
		}, context.DeadlineExceeded},
	} {
		t.Run(row.name+" while it waits", func(t *testing.T) {
			inPoolLab(t, func(t *testing.T, l *poolLab) {
				l.options = &Options{Conns: 1}
				l.open()
				ctx, cancel := row.ctx(t.Context())
				defer cancel()
				o := l.start(ctx, nil)
				time.Sleep(time.Second / 2)
				if got := o.result(); got.err != row.want {
					t.Errorf("got %+v, want %v", got, row.want)
				}
				l.wantStats(1, 0, 0)
			})
		})
		t.Run(row.name+" while it dials", func(t *testing.T) {
			inPoolLab(t, func(t *testing.T, l *poolLab) {
				l.blackholed = true
				ctx, cancel := row.ctx(t.Context())
				defer cancel()
				o := l.start(ctx, nil)
				time.Sleep(time.Second / 2)
				if got := o.result(); got.err != row.want || len(l.reported) != 0 {
					t.Errorf("got %+v, reported %v; want %v and no report", got, l.reported, row.want)
				}
				l.wantStats(0, 0, 0)
			})
		})
	}
}

// If a waiter's context ends just as it is handed a connection, the connection must go to the next
// waiter or back to the pool.
func TestPoolCancelRacesWithHandoff(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 1, Queue: time.Hour}
		c := l.open()
		for i := range 200 {
			ctx, cancel := context.WithCancel(t.Context())
			first := l.start(ctx, nil)
			second := l.start(t.Context(), nil)
			if i%2 == 0 {
				go cancel()
				go c.Release(time.Now())
			} else {
				go c.Drop()
				go cancel()
			}
			if o := first.result(); o.conn != nil {
				o.conn.Release(time.Now())
			}
			o := second.result()
			if o.conn == nil {
				t.Fatalf("round %d: the second was forgotten: %+v, %+v", i, first.result(), o)
			}
			c = o.conn
			l.wantStats(1, 0, 0)
			cancel()
		}
	})
}

// A connection that arrives just as ctx ends returns to the pool.
func TestPoolReclaimsConnAfterCancel(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{Conns: 1}
		c, p := l.open(), l.pool()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		var late [2]int
		for i := range 100 { // select chooses at random
			w := &waiter{ready: make(chan *Conn, 1)}
			p.mu.Lock()
			place := p.waiters.Add(time.Now(), w, admit.QueueGroups{})
			p.serveWaiter(place, c)
			p.mu.Unlock()
			got, err := p.waitForSlot(ctx, w, place, time.Second)
			switch {
			case got == c && err == nil:
				late[0]++
			case got != nil || err != context.Canceled:
				t.Fatalf("got %v, %v", got, err)
			case i%2 == 0:
				late[1]++
				l.wantStats(1, 1, 0)
				if p.TakeIdle(time.Now(), "") != c {
					t.Fatal("the connection did not go back")
				}
			default:
				late[1]++
				if next := l.start(t.Context(), nil).result(); next.conn != c {
					t.Fatalf("the next got %+v", next)
				}
			}
			if c.closed || c.uses != 0 {
				t.Fatalf("the connection was closed, or counts as used: %+v", c)
			}
		}
		if late[0] == 0 || late[1] == 0 {
			t.Errorf("in time, too late: %v, want both", late)
		}
		for range 100 { // a connection that arrives with the queue timeout is accepted
			w := &waiter{ready: make(chan *Conn, 1)}
			p.mu.Lock()
			place := p.waiters.Add(time.Now(), w, admit.QueueGroups{})
			p.serveWaiter(place, c)
			p.mu.Unlock()
			if got, err := p.waitForSlot(t.Context(), w, place, 0); got != c || err != nil {
				t.Fatalf("got %v, %v", got, err)
			}
		}
	})
}
