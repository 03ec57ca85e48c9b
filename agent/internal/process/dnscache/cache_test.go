package dnscache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/gossiptest/lab"
)

var (
	errTemporary = &net.DNSError{Err: "server misbehaving", IsTemporary: true}
	errNoName    = &net.DNSError{Err: "no such host", IsNotFound: true}
	errRefused   = errors.New("connection refused")
)

// fakeNetwork simulates a name server and the servers at the addresses that it returns.
type fakeNetwork struct {
	t   *testing.T
	log bytes.Buffer
	*Cache

	mu        sync.Mutex
	addrs     []string
	err       error
	dnsDelay  time.Duration // the name server's delay
	queries   int
	refuse    []string
	silent    []string
	dialDelay time.Duration // the time to connect
	dialled   []string
	open      int // connections
}

// newFakeNetwork returns a simulation whose name server returns the given addresses. It must be
// called in a synctest bubble.
func newFakeNetwork(t *testing.T, addrs ...string) *fakeNetwork {
	w := &fakeNetwork{t: t, addrs: addrs}
	w.Cache = New(w, slog.New(slog.NewTextHandler(w, nil)))
	return w
}

// Write receives the cache's log lines. Logging can be slow, so the cache must stay usable while it
// writes a line.
func (w *fakeNetwork) Write(line []byte) (int, error) {
	w.Failures()
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(line)
}

// change runs f, which modifies the simulation, after all background activity has settled.
func (w *fakeNetwork) change(f func()) {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// queryCount returns how many queries the name server has received.
func (w *fakeNetwork) queryCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queries
}

func (w *fakeNetwork) LookupNetIP(ctx context.Context, network, host string) (out []netip.Addr, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if network == "ip4" {
		w.queries++
	}
	if slow := w.dnsDelay; slow > 0 {
		w.mu.Unlock()
		select {
		case <-time.After(slow):
		case <-ctx.Done():
			err = errTemporary
		}
		w.mu.Lock()
	}
	if err != nil || w.err != nil {
		return nil, errors.Join(err, w.err)
	}
	for _, a := range w.addrs {
		out = append(out, netip.MustParseAddr(a))
	}
	return out, nil
}

// countedConn is a connection that is included in the count of open connections until it is
// closed.
type countedConn struct {
	net.Conn
	addr string
	w    *fakeNetwork
}

func (c *countedConn) Close() error {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	c.w.open--
	return nil
}

func (w *fakeNetwork) connect(ctx context.Context, addr string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	host := strings.TrimSuffix(addr, ":80")
	w.dialled = append(w.dialled, host)
	if slices.Contains(w.refuse, host) {
		return nil, errRefused
	}
	wait := w.dialDelay
	if slices.Contains(w.silent, host) {
		wait = time.Hour
	}
	w.mu.Unlock()
	select {
	case <-time.After(wait):
		w.mu.Lock()
		w.open++
		return &countedConn{addr: host, w: w}, nil
	case <-ctx.Done():
		w.mu.Lock()
		return nil, ctx.Err()
	}
}

// dial connects with a timeout of one second and returns the address or the error.
func (w *fakeNetwork) dial() string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
	defer cancel()
	conn, err := w.Dial(ctx, "app.test:80", w.connect)
	if err != nil {
		return err.Error()
	}
	_ = conn.Close()
	return conn.(*countedConn).addr
}

// wantDial opens a connection through the cache. It checks that the connection reaches addr
// within the given time.
func (w *fakeNetwork) wantDial(addr string, within time.Duration) {
	w.t.Helper()
	begun := time.Now()
	got := w.dial()
	if took := time.Since(begun); !strings.Contains(got, addr) || took > within {
		w.t.Errorf("after %v: %q, want %q within %v", took, got, addr, within)
	}
}

func withFakeNetwork(t *testing.T, f func(t *testing.T, w *fakeNetwork), addrs ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeNetwork(t, addrs...)
		f(t, w)
		w.Close()
		synctest.Wait()
		if w.open != 0 {
			t.Errorf("%d connections stay open", w.open)
		}
	})
}

func TestNameKeepsItsAddressesDuringDNSOutage(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.wantDial("10.0.0.1", 0)
		w.change(func() { w.err = errTemporary })
		for range 100 {
			time.Sleep(7 * time.Second)
			w.wantDial("10.0.0.1", fallbackDelay)
		}
		troubles := w.Failures()
		if len(troubles) != 1 || troubles[0].Host != "app.test" || len(troubles[0].Addrs) != 1 || !errors.Is(troubles[0].Err, errTemporary) {
			t.Errorf("troubles %+v", troubles)
		}
		if !w.Leads("app.test:80", netip.MustParseAddr("10.0.0.1")) {
			t.Error("connections to the last known address are no longer reused")
		}
		w.change(func() { w.err, w.addrs = nil, []string{"10.0.0.2"} })
		time.Sleep(retryDelay)
		w.wantDial("10.0.0.1", 0) // and starts a lookup in the background
		synctest.Wait()
		w.wantDial("10.0.0.2", 0)
		if troubles := w.Failures(); troubles != nil {
			t.Errorf("failures remain: %+v", troubles)
		}
		if n := strings.Count(w.log.String(), "\n"); n != 2 {
			t.Errorf("%d lines in the log, want one when it began and one when it ended:\n%s", n, &w.log)
		}
	}, "10.0.0.1")
}

func TestSlowNameServerDoesNotDelayConnections(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.wantDial("10.0.0.1", 0)
		w.change(func() { w.dnsDelay = 20 * time.Second })
		for range 50 {
			time.Sleep(11 * time.Second)
			w.wantDial("10.0.0.1", fallbackDelay)
			w.wantDial("10.0.0.1", 0)
		}
	}, "10.0.0.1")
}

func TestNonexistentNameLosesItsAddresses(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.wantDial("10.0.0.1", 0)
		time.Sleep(time.Minute)
		// The name server briefly says that the name does not exist, as it might just after
		// starting. The cache must keep the address.
		w.change(func() { w.err = errNoName })
		w.wantDial("10.0.0.1", 0)
		time.Sleep(2 * time.Second)
		w.change(func() { w.err = nil })
		w.wantDial("10.0.0.1", 0)
		time.Sleep(time.Minute)
		w.change(func() { w.err = errNoName })
		w.wantDial("10.0.0.1", 0)
		time.Sleep(notFoundGrace)
		w.wantDial("10.0.0.1", 0)
		synctest.Wait()
		w.wantDial("no such host", 0)
		if w.Leads("app.test:80", netip.MustParseAddr("10.0.0.1")) {
			t.Error("connections to the old address are still reused")
		}
		asked := w.queryCount()
		for range 100 {
			w.wantDial("no such host", 0)
		}
		if w.queryCount() != asked {
			t.Errorf("got %d more immediate queries, want 0", w.queryCount()-asked)
		}
		w.change(func() { w.err = nil })
		time.Sleep(retryDelay)
		w.wantDial("10.0.0.1", 0)
	}, "10.0.0.1")
}

func TestBusyNameIsRarelyLookedUp(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		for range 6_000 {
			w.wantDial("10.0.0.1", 0)
			time.Sleep(10 * time.Millisecond)
		}
		if w.queryCount() > 13 {
			t.Errorf("got %d queries in a minute, want at most 13", w.queryCount())
		}
	}, "10.0.0.1")
}

func TestMovedNameIsFollowed(t *testing.T) {
	for _, c := range []struct {
		name  string
		quiet time.Duration // time since the last use
		old   func(w *fakeNetwork)
		slow  time.Duration // the maximum time for the first connection afterwards
	}{
		{"long ago, and the old server is still there", time.Minute, func(*fakeNetwork) {}, 0},
		{"just now, and the old server refuses", 2 * time.Second, func(w *fakeNetwork) { w.refuse = []string{"10.0.0.1"} }, 0},
		{"just now, and the old host is gone", 2 * time.Second, func(w *fakeNetwork) { w.silent = []string{"10.0.0.1"} }, fallbackDelay},
	} {
		t.Run(c.name, func(t *testing.T) {
			withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
				w.wantDial("10.0.0.1", 0)
				time.Sleep(c.quiet)
				w.change(func() {
					w.addrs = []string{"10.0.0.2"}
					c.old(w)
				})
				w.wantDial("10.0.0.2", c.slow)
				w.wantDial("10.0.0.2", 0)
			}, "10.0.0.1")
		})
	}
}

func TestConnectionsAreNotReusedAfterNameMoves(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.wantDial("10.0.0.1", 0)
		old := netip.MustParseAddr("::ffff:10.0.0.1")
		for i := range 60 { // each response has a different subset of the addresses
			w.change(func() { w.addrs = []string{fmt.Sprintf("10.0.0.%d", 1+i%2)} })
			time.Sleep(time.Second)
			if !w.Leads("app.test:80", old) {
				t.Fatalf("connections are no longer reused after %d s", i)
			}
		}
		w.change(func() { w.addrs = []string{"10.0.0.2"} })
		used := 0
		for w.Leads("app.test:80", old) && used < 60 {
			time.Sleep(time.Second)
			used++
		}
		if used > 20 {
			t.Errorf("the old address was used for %d s after the move, want at most 20", used)
		}
	}, "10.0.0.1")
}

func TestUnresponsiveAddressesDoNotBlockDial(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.change(func() { w.refuse, w.silent = []string{"10.0.0.1"}, []string{"10.0.0.2"} })
		w.wantDial("10.0.0.3", fallbackDelay)
		for range 20 {
			w.wantDial("10.0.0.3", 0) // the cache remembers which address works
		}
		w.change(func() { w.refuse, w.silent = nil, nil })
		time.Sleep(failedAddrPenalty)
		w.change(func() { w.dialled = nil })
		for range 30 {
			w.dial()
		}
		for _, a := range w.addrs {
			if n := len(slices.DeleteFunc(slices.Clone(w.dialled), func(d string) bool { return d != a })); n != 10 {
				t.Errorf("%s got %d of 30 connections, want 10", a, n)
			}
		}
	}, "10.0.0.1", "10.0.0.2", "10.0.0.3")
}

func TestBothFamiliesAreTriedSoon(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.change(func() { w.silent = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"} })
		w.wantDial("fd00::1", fallbackDelay)
		w.wantDial("fd00::1", fallbackDelay)
	}, "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "fd00::1")
}

func TestDialErrors(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.change(func() { w.refuse = []string{"10.0.0.1"} })
		w.wantDial(errRefused.Error(), 0)
		w.change(func() { w.err = errTemporary })
		time.Sleep(time.Minute)
		w.wantDial(errRefused.Error(), fallbackDelay)
		w.wantDial(errRefused.Error(), 0)
		w.change(func() { w.refuse, w.silent = nil, w.refuse })
		w.wantDial(context.DeadlineExceeded.Error(), time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		if _, err := w.Dial(ctx, "app.test:80", w.connect); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled dial: got %v, want context.Canceled", err)
		}
	}, "10.0.0.1")
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.change(func() { w.dnsDelay = time.Minute })
		w.wantDial("timed out waiting for a name server", time.Second)
	})
}

func TestIPAddressesAreDialedWithoutLookup(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		conn, err := w.Dial(t.Context(), "10.0.0.9:80", w.connect)
		if err != nil || conn.Close() != nil || w.queryCount() != 0 || len(w.entries) != 0 {
			t.Errorf("got error %v and %d queries, want none", err, w.queryCount())
		}
	})
}

// Pinned names, which come from the configuration, must be resolved in the background even if no
// connection uses them.
func TestPinnedNamesStayResolved(t *testing.T) {
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		ctx, cancel := context.WithCancel(t.Context())
		w.Pin([]string{"app.test", "10.0.0.7", ""})
		done := make(chan struct{})
		go func() { w.Run(ctx); close(done) }()
		time.Sleep(time.Hour)
		if w.queryCount() < 100 || w.queryCount() > 130 {
			t.Errorf("got %d queries in an hour, want 100 to 130", w.queryCount())
		}
		w.change(func() { w.err = errTemporary })
		time.Sleep(time.Hour)
		if len(w.Failures()) != 1 {
			t.Error("no failure is reported for an idle pinned name")
		}
		w.wantDial("10.0.0.1", 0)
		w.Pin(nil)
		time.Sleep(time.Hour)
		if len(w.Failures()) != 0 {
			t.Error("a failure is reported for a name that was removed from the configuration")
		}
		cancel()
		<-done
		w.wantDial("10.0.0.1", 0)
	}, "10.0.0.1")
}

//ci:slow
func TestNamesAreBounded(t *testing.T) {
	lab.Long(t)
	withFakeNetwork(t, func(t *testing.T, w *fakeNetwork) {
		w.Pin([]string{"app.test"})
		for i := range 300 {
			w.addrs = append(w.addrs, fmt.Sprintf("10.0.%d.%d", 1+i/256, i%256))
		}
		for i := range maxNames + 100 {
			w.Leads(fmt.Sprintf("h%d.test:80", i), netip.Addr{})
			time.Sleep(time.Microsecond)
		}
		w.mu.Lock()
		if _, kept := w.entries["app.test"]; !kept || len(w.entries) > maxNames {
			t.Errorf("%d names are cached; the pinned name is among them: %v", len(w.entries), kept)
		}
		w.mu.Unlock()
		synctest.Wait()
		w.wantDial("10.0", 0)
		if len(w.entries["app.test"].addrs) != maxAddrsPerName {
			t.Errorf("%d addresses", len(w.entries["app.test"].addrs))
		}
	}, "10.0.0.1")
}

func (w *fakeNetwork) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	return "", nil, errNoName
}
