package gossip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeHost simulates a host whose interfaces change while transports are open.
type fakeHost struct {
	mu       sync.Mutex
	way      string
	wayErr   error // returned by Way
	openErr  error // returned by Open
	sendErr  error // returned by Send
	wayCalls int   // number of Way calls
	opened   []*chanTransport
}

func (h *fakeHost) set(change func(h *fakeHost)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change(h)
}

func (h *fakeHost) config() WatchConfig {
	return WatchConfig{
		Open: func() (Transport, error) {
			h.mu.Lock()
			defer h.mu.Unlock()
			if h.openErr != nil {
				return nil, h.openErr
			}
			if n := len(h.opened); n > 0 && !h.opened[n-1].isClosed() {
				return nil, errors.New("address already in use")
			}
			p := &chanTransport{host: h, in: make(chan string, 8), closed: make(chan struct{})}
			h.opened = append(h.opened, p)
			return p, nil
		},
		Way: func() (string, error) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.wayCalls++
			return h.way, h.wayErr
		},
	}
}

// lastTransport returns the most recently opened transport and the total number of transports
// that have been opened.
func (h *fakeHost) lastTransport() (*chanTransport, int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.opened[len(h.opened)-1], len(h.opened)
}

// chanTransport is a transport that receives what a test sends to its channel.
type chanTransport struct {
	host   *fakeHost
	in     chan string
	sent   []string
	closed chan struct{}
	once   sync.Once
}

func (p *chanTransport) isClosed() bool {
	select {
	case <-p.closed:
		return true
	default:
		return false
	}
}

func (p *chanTransport) Send(b []byte) error {
	p.host.mu.Lock()
	defer p.host.mu.Unlock()
	if p.isClosed() {
		return net.ErrClosed
	}
	if p.host.sendErr == nil {
		p.sent = append(p.sent, string(b))
	}
	return p.host.sendErr
}

func (p *chanTransport) Receive(b []byte) (int, netip.AddrPort, error) {
	select {
	case <-p.closed:
		return 0, netip.AddrPort{}, net.ErrClosed
	case text := <-p.in:
		if text == "error" {
			return 0, netip.AddrPort{}, errors.New("network is down")
		}
		return copy(b, text), netip.AddrPort{}, nil
	}
}

func (p *chanTransport) Close() error   { p.once.Do(func() { close(p.closed) }); return nil }
func (p *chanTransport) String() string { return "pipe" }

// A receiveLog records all datagrams and errors from a transport until it is closed.
type receiveLog struct {
	mu       sync.Mutex
	received []string
}

func listenTo(w *Watched) *receiveLog {
	e := &receiveLog{}
	go func() {
		b := make([]byte, 100)
		for {
			n, _, err := w.Receive(b)
			e.mu.Lock()
			if err != nil {
				e.received = append(e.received, err.Error())
			} else {
				e.received = append(e.received, string(b[:n]))
			}
			e.mu.Unlock()
			if errors.Is(err, net.ErrClosed) {
				return
			}
		}
	}()
	return e
}

func (e *receiveLog) mustHave(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	if got := fmt.Sprint(e.received); got != fmt.Sprint(want) {
		t.Errorf("received %v, want %v", got, want)
	}
	e.received = nil
}

func startWatch(t *testing.T, h *fakeHost) (*Watched, *receiveLog) {
	t.Helper()
	w, err := Watch(h.config())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	return w, listenTo(w)
}

// mustCheck makes w check its network path. It fails the test unless w reopens its transport as
// expected and returns the wanted error.
func mustCheck(t *testing.T, w *Watched, at time.Time, notified, reopened bool, wantErr error) {
	t.Helper()
	got, err := w.checkPath(at, notified)
	if got != reopened || !errors.Is(err, wantErr) || (err == nil) != (wantErr == nil) {
		t.Errorf("got reopened %v, error %v; want %v, %v", got, err, reopened, wantErr)
	}
}

func TestWatchedIsReopened(t *testing.T) {
	gone := errors.New("there is no interface")
	for _, tc := range []struct {
		name    string
		change  func(h *fakeHost) // changes the network
		wantErr error             // expected error after the change
		heal    func(h *fakeHost)
	}{
		{"address changes", func(h *fakeHost) { h.way = "eth0 (2) from 10.58.4.7" }, nil, nil},
		{"interface changes", func(h *fakeHost) { h.way = "eth1 (3) from 10.58.4.1" }, nil, nil},
		{"interface is replaced", func(h *fakeHost) { h.wayErr = gone }, gone, func(h *fakeHost) {
			h.wayErr, h.way = nil, "eth0 (9) from 10.58.4.1"
		}},
		{"interface goes down and up", func(h *fakeHost) { h.wayErr = gone }, gone, func(h *fakeHost) { h.wayErr = nil }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &fakeHost{way: "eth0 (2) from 10.58.4.1"}
				w, received := startWatch(t, h)
				now := time.Now()
				mustCheck(t, w, now, true, false, nil)
				h.opened[0].in <- "before"
				received.mustHave(t, "before")
				h.set(tc.change)
				if tc.heal != nil {
					mustCheck(t, w, now, true, false, tc.wantErr)
					mustCheck(t, w, now.Add(time.Minute), false, false, tc.wantErr)
					h.opened[0].in <- "meanwhile"
					received.mustHave(t, "meanwhile")
					h.set(tc.heal)
				}
				mustCheck(t, w, now.Add(2*time.Minute), true, true, nil)
				p, n := h.lastTransport()
				if n != 2 || !h.opened[0].isClosed() {
					t.Fatalf("got %d transports opened, first closed: %v; want 2, true", n, h.opened[0].isClosed())
				}
				p.in <- "after"
				received.mustHave(t, "after")
				if err := w.Send([]byte("to all")); err != nil || fmt.Sprint(p.sent) != "[to all]" {
					t.Errorf("sent %v, %v", p.sent, err)
				}
				mustCheck(t, w, now.Add(3*time.Minute), true, false, nil)
				_ = w.Close()
				received.mustHave(t, net.ErrClosed.Error())
			})
		})
	}
}

func TestWatchedThatCannotBeReopened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("too many open files")
		h := &fakeHost{way: "eth0"}
		w, received := startWatch(t, h)
		now := time.Now()
		h.set(func(h *fakeHost) { h.way, h.openErr = "eth1", broken })
		mustCheck(t, w, now, true, false, broken)
		if err := w.Send([]byte("x")); !errors.Is(err, broken) {
			t.Errorf("Send: %v, want %v", err, broken)
		}
		received.mustHave(t) // Receive blocks
		mustCheck(t, w, now.Add(900*time.Millisecond), false, false, broken)
		h.set(func(h *fakeHost) { h.openErr = nil })
		mustCheck(t, w, now.Add(time.Second), false, true, nil)
		p, _ := h.lastTransport()
		p.in <- "after"
		received.mustHave(t, "after")
		h.set(func(h *fakeHost) { h.way, h.openErr = "eth2", broken })
		mustCheck(t, w, now.Add(2*time.Second), true, false, broken)
		_ = w.Close()
		received.mustHave(t, net.ErrClosed.Error())
		if err := w.Send([]byte("x")); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Send after Close: got %v, want net.ErrClosed", err)
		}
		mustCheck(t, w, now.Add(time.Minute), true, false, net.ErrClosed)
	})
}

func TestWatchedReopensWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeHost{way: "eth0", sendErr: errors.New("operation not permitted")}
		w, _ := startWatch(t, h)
		began := time.Now()
		var at []int // seconds at which the transport was reopened
		for s := range 700 {
			now := began.Add(time.Duration(s) * time.Second)
			_ = w.Send([]byte("x"))
			if reopened, _ := w.checkPath(now, false); reopened {
				at = append(at, s)
			}
		}
		if fmt.Sprint(at) != "[2 7 17 37 77 157 317 617]" {
			t.Errorf("reopened at %v s, want [2 7 17 37 77 157 317 617]", at)
		}
		h.set(func(h *fakeHost) { h.sendErr = nil })
		_ = w.Send([]byte("x"))
		mustCheck(t, w, began.Add(time.Hour), false, false, nil)
		h.set(func(h *fakeHost) { h.sendErr = errors.New("again") })
		for range maxConsecutiveFailures {
			_ = w.Send([]byte("x"))
		}
		mustCheck(t, w, began.Add(time.Hour+time.Second), false, true, nil)
	})
}

func TestWatchedThatCannotReceiveIsReopened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeHost{way: "eth0"}
		w, received := startWatch(t, h)
		now := time.Now()
		for range maxConsecutiveFailures {
			h.opened[0].in <- "error"
		}
		received.mustHave(t, "network is down", "network is down", "network is down")
		mustCheck(t, w, now, false, true, nil)
		p, n := h.lastTransport()
		p.in <- "error"
		p.in <- "a beat"
		received.mustHave(t, "network is down", "a beat")
		mustCheck(t, w, now.Add(time.Hour), false, false, nil)
		if n != 2 {
			t.Errorf("got %d transports opened, want 2", n)
		}
		_ = p.Close() // closed unexpectedly
		synctest.Wait()
		mustCheck(t, w, now.Add(2*time.Hour), false, true, nil)
		p, _ = h.lastTransport()
		p.in <- "after"
		received.mustHave(t, "after")
	})
}

func TestPathIsCheckedOnNetlinkEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &fakeHost{way: "eth0"}
		w, _ := startWatch(t, h)
		began := time.Now()
		for i := range 400 { // 100 s
			_, _ = w.checkPath(began.Add(time.Duration(i)*networkCheckInterval), false)
		}
		if h.wayCalls != 1+20 {
			t.Errorf("got %d Way calls in 100 s without events, want 21", h.wayCalls)
		}
		for range 3 {
			_, _ = w.checkPath(began.Add(100*time.Second), true)
		}
		if h.wayCalls != 24 {
			t.Errorf("got %d Way calls, want 24", h.wayCalls)
		}
	})
}

func TestWatchRejects(t *testing.T) {
	broken := errors.New("port taken")
	if _, err := Watch((&fakeHost{way: "eth0", openErr: broken}).config()); !errors.Is(err, broken) {
		t.Errorf("got %v, want the Open error", err)
	}
	// Watch must succeed while the network is down, as long as the sockets can be opened.
	synctest.Test(t, func(t *testing.T) {
		down := errors.New("no carrier")
		h := &fakeHost{way: "eth0", wayErr: down}
		w, _ := startWatch(t, h)
		mustCheck(t, w, time.Now(), false, false, down)
		h.set(func(h *fakeHost) { h.wayErr = nil })
		mustCheck(t, w, time.Now(), true, true, nil)
	})
}

func TestWatchedUnderLoad(t *testing.T) {
	h := &fakeHost{way: "0"}
	w, err := Watch(h.config())
	if err != nil {
		t.Fatal(err)
	}
	var receivers, senders sync.WaitGroup
	receivers.Go(func() {
		b := make([]byte, 10)
		for {
			if _, _, err := w.Receive(b); errors.Is(err, net.ErrClosed) {
				return
			}
		}
	})
	stop := make(chan struct{})
	for range 2 {
		senders.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if err := w.Send([]byte("x")); err != nil {
					t.Errorf("Send during a reopen: %v", err)
					return
				}
				_, _ = w.Fanout(), w.String()
			}
		})
	}
	for i := range 500 {
		h.set(func(h *fakeHost) { h.way = fmt.Sprint(i + 1) })
		if reopened, err := w.checkPath(time.Now(), true); !reopened || err != nil {
			t.Errorf("change %d: got %v, %v; want true, nil", i, reopened, err)
		}
	}
	close(stop)
	senders.Wait()
	_ = w.Close()
	receivers.Wait()
}

func TestSocketConfigWay(t *testing.T) {
	dst := Destination{Addr: netip.MustParseAddrPort("239.255.221.20:4445"), TTL: 1}
	way, err := SocketConfig{Destination: dst, Source: netip.MustParseAddr("127.0.0.1")}.Way()
	if err != nil || way != "lo (1) from 127.0.0.1" {
		t.Errorf("Way() = %q, %v; want lo (1) from 127.0.0.1", way, err)
	}
	if _, err := (SocketConfig{Destination: dst, Interface: "nonesuch0"}).Way(); err == nil {
		t.Error("Way succeeded for a missing interface")
	}
}

func TestNetlinkMonitor(t *testing.T) {
	n := openNetlinkMonitor()
	defer n.close()
	for range 10 {
		if n.pollChanges() {
			continue // another process is changing interfaces
		}
		return
	}
	t.Error("pollChanges always reports a change")
}
