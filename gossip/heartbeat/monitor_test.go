package heartbeat

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest"
	"backhand/gossip/node"
)

// fixture is a Monitor on an in-memory network, for use in a synctest bubble.
type fixture struct {
	*Monitor
	network *gossiptest.Network
	log     *logBuffer
	self    atomic.Pointer[Message] // the message that the Monitor announces
	changed atomic.Int64            // number of Changed calls
	stop    context.CancelFunc
	done    chan error
}

type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// startMonitor runs a Monitor at 10.58.4.1 that receives and announces on the same group.
func startMonitor(t *testing.T) *fixture {
	f := &fixture{network: gossiptest.NewNetwork(1), log: &logBuffer{}, done: make(chan error, 1)}
	f.self.Store(&Message{Ready: 3, Busy: 1})
	m, err := New(Config{
		Accept:  func(a netip.Addr) bool { return netip.MustParsePrefix("10.58.4.0/24").Contains(a) },
		Self:    func(time.Time) Message { return *f.self.Load() },
		Changed: func() { f.changed.Add(1) },
		Log:     slog.New(slog.NewTextHandler(f.log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	f.Monitor = m
	both := f.transport()
	f.Set(Service{Farm: "web", Port: 80}, Links{Listen: both, Send: both})
	ctx, cancel := context.WithCancel(t.Context())
	f.stop = cancel
	go func() { f.done <- f.Run(ctx) }()
	return f
}

func (f *fixture) transport() gossip.Transport {
	return f.network.Transport(netip.MustParseAddrPort("10.58.4.1:27999"))
}

// shutDown stops the Monitor and checks that Run returns nil.
func (f *fixture) shutDown(t *testing.T) {
	t.Helper()
	f.stop()
	if err := <-f.done; err != nil {
		t.Errorf("Run: %v", err)
	}
}

func (f *fixture) inject(from, text string) {
	f.network.Inject(netip.MustParseAddrPort(from+":40000"), []byte(text))
	synctest.Wait()
}

// peerNames returns the names of the other hosts that the Monitor has discovered.
func (f *fixture) peerNames() string {
	self := &node.Node{ID: node.NewID(), Addr: netip.MustParseAddrPort("10.58.4.1:80")}
	var out []string
	for _, n := range f.AppendNodes([]*node.Node{self}, time.Now(), nil)[1:] {
		out = append(out, n.Name)
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func TestMonitorSendsAndReceives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startMonitor(t)
		other := f.network.Transport(netip.MustParseAddrPort("10.58.4.9:27999"))
		defer other.Close()
		synctest.Wait() // wait until its own first announcement has looped back
		before := f.changed.Load()
		f.inject("10.58.4.2", "v=1&ready=75&busy=0")
		if got := f.peerNames(); got != "10.58.4.2" || f.changed.Load() != before+1 {
			t.Errorf("got hosts %q and %d Changed calls, want 10.58.4.2 and 1", got, f.changed.Load()-before)
		}
		if !f.Addrs()[addr("10.58.4.2")] || f.Addrs()[addr("10.58.4.3")] {
			t.Errorf("addresses: %v", f.Addrs())
		}

		time.Sleep(9500 * time.Millisecond) // between two ticks, so that it is certain which message each tick sends
		f.self.Store(&Message{})
		f.shutDown(t)
		sent := map[string]int{}
		buf := make([]byte, 2000)
		for {
			n, from, err := receiveNow(other, buf)
			if err != nil {
				break
			}
			if from.Addr() == addr("10.58.4.1") {
				sent[string(buf[:n])]++
			}
		}
		// Expect one announcement per second. The first one may be missing, because it can be sent
		// before the test starts to listen.
		if n := sent["v=1&ready=3&busy=1"]; n != 9 && n != 10 {
			t.Errorf("announced %d times in 9.5 s, want 9 or 10", n)
		}
		if sent["v=1&ready=0&busy=0"] != 1 || len(sent) != 2 {
			t.Errorf("announced %v, want one final message with ready=0", sent)
		}
	})
}

// A host without workers must stop sending heartbeats. Announcing ready=0 is not enough, because
// Apache still sends requests to such a host if it is the only one left.
func TestHostWithoutWorkersStopsAnnouncing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startMonitor(t)
		other := f.network.Transport(netip.MustParseAddrPort("10.58.4.9:27999"))
		heard := make(chan string, 100)
		go func() {
			defer close(heard)
			buf := make([]byte, 2000)
			for {
				n, _, err := other.Receive(buf)
				if err != nil {
					return
				}
				heard <- string(buf[:n])
			}
		}()
		announced := func() (all []string) {
			synctest.Wait()
			for range len(heard) {
				all = append(all, <-heard)
			}
			return all
		}
		time.Sleep(500 * time.Millisecond) // between two announcements
		announced()
		for _, row := range []struct {
			what string
			self Message
			want []string
		}{
			{"serving", Message{Ready: 4}, []string{"v=1&ready=4&busy=0", "v=1&ready=4&busy=0", "v=1&ready=4&busy=0"}},
			{"draining", Message{}, []string{"v=1&ready=0&busy=0", "v=1&ready=0&busy=0"}},
			{"still draining", Message{Port: 81}, nil},
			{"serving again", Message{Ready: 1, Busy: 2}, []string{"v=1&ready=1&busy=2", "v=1&ready=1&busy=2", "v=1&ready=1&busy=2"}},
			{"origin down", Message{}, []string{"v=1&ready=0&busy=0", "v=1&ready=0&busy=0"}},
		} {
			f.self.Store(&row.self)
			time.Sleep(3 * time.Second)
			if got := announced(); !slices.Equal(got, row.want) {
				t.Errorf("%s: %q, want %q", row.what, got, row.want)
			}
		}
		f.shutDown(t)
		if got := announced(); got != nil {
			t.Errorf("announced %q at shutdown, want nothing", got)
		}
		_ = other.Close()
		for range heard { // wait for the reader to exit
		}
	})
}

// receiveNow returns a datagram that has already arrived. If there is none, it closes the transport
// and returns the resulting error.
func receiveNow(t gossip.Transport, b []byte) (n int, from netip.AddrPort, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		n, from, err = t.Receive(b)
	}()
	synctest.Wait()
	select {
	case <-done:
	default:
		_ = t.Close()
		<-done
	}
	return n, from, err
}

func TestDroppedDatagrams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startMonitor(t)
		for range 3 {
			f.inject("192.0.2.1", "v=1&ready=75&busy=0")
			f.inject("10.58.4.2", "v=1&ready=75")
			f.inject("10.58.4.2", "v=1&ready=75&busy=0&x="+strings.Repeat("x", 3000))
		}
		if got := f.peerNames(); got != "" {
			t.Errorf("got hosts %q, want none", got)
		}
		if got := f.Dropped(); got != [Reasons]uint64{DropCIDR: 3, DropMalformed: 6} {
			t.Errorf("got drops %v, want 3 cidr and 6 malformed", got)
		}
		for _, line := range []string{"outside gossip.accept", "not Apache heartbeats"} {
			if n := strings.Count(f.log.String(), line); n != 1 {
				t.Errorf("logged %d times, want once: %s", n, line)
			}
		}
		time.Sleep(dropLogInterval)
		f.inject("192.0.2.1", "v=1&ready=75&busy=0")
		if n := strings.Count(f.log.String(), "outside gossip.accept"); n != 2 {
			t.Errorf("after the log interval: logged %d times, want 2", n)
		}
		f.shutDown(t)
	})
}

func TestHostsOverLimitAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startMonitor(t)
		for port := 1; port <= maxHostsPerAddr+3; port++ {
			f.inject("10.58.4.2", string(Message{Ready: 1, Port: uint16(port)}.Append(nil)))
		}
		if got := f.Dropped()[DropFull]; got != 3 {
			t.Errorf("got %d drops, want 3", got)
		}
		if n := strings.Count(f.log.String(), "too many hosts"); n != 1 {
			t.Errorf("logged %d times, want once", n)
		}
		f.shutDown(t)
	})
}

func TestSetReplacesLinksWhileRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startMonitor(t)
		f.inject("10.58.4.2", "v=1&ready=1&busy=0")
		first := f.Links().Listen

		second := f.transport()
		f.Set(Service{Farm: "web", Port: 80}, Links{Listen: second, Send: f.transport()})
		synctest.Wait()
		if err := first.Send(nil); err == nil {
			t.Error("the replaced link is still open")
		}
		f.inject("10.58.4.3", "v=1&ready=1&busy=0")
		if got := f.peerNames(); got != "10.58.4.2 10.58.4.3" {
			t.Errorf("got hosts %q, want the old one and the new one", got)
		}

		f.Set(Service{Farm: "web", Port: 80}, Links{Send: f.Links().Send})
		f.inject("10.58.4.4", "v=1&ready=1&busy=0") // arrives on the send-only link
		if got := f.peerNames(); got != "" {
			t.Errorf("got hosts %q without a Listen link, want none", got)
		}
		f.Set(Service{}, Links{})
		f.shutDown(t)

		late := f.transport()
		f.Set(Service{}, Links{Listen: late})
		if err := late.Send(nil); err == nil {
			t.Error("a link set after Run returned is still open")
		}
	})
}

// failingTransport is a transport that can simulate a network outage.
type failingTransport struct {
	gossip.Transport
	mu   sync.Mutex
	down bool
}

func (d *failingTransport) setDown(down bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.down = down
}

func (d *failingTransport) err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return errors.New("network is unreachable")
	}
	return nil
}

func (d *failingTransport) Send(b []byte) error {
	if err := d.err(); err != nil {
		return err
	}
	return d.Transport.Send(b)
}

func (d *failingTransport) Receive(b []byte) (int, netip.AddrPort, error) {
	if err := d.err(); err != nil {
		return 0, netip.AddrPort{}, err
	}
	return d.Transport.Receive(b)
}

func TestTemporaryNetworkOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startMonitor(t)
		d := &failingTransport{Transport: f.transport(), down: true}
		f.Set(Service{Farm: "web", Port: 80}, Links{Listen: d, Send: d})
		time.Sleep(10 * time.Second)
		d.setDown(false)
		time.Sleep(3 * time.Second)
		f.inject("10.58.4.2", "v=1&ready=1&busy=0")
		if got := f.peerNames(); got != "10.58.4.2" {
			t.Errorf("after the outage: got hosts %q, want 10.58.4.2", got)
		}
		for _, line := range []string{"cannot send Apache heartbeats", "sending Apache heartbeats again"} {
			if n := strings.Count(f.log.String(), line); n != 1 {
				t.Errorf("logged %d times, want once: %s", n, line)
			}
		}
		d.setDown(true)
		f.shutDown(t)
	})
}

func TestRunsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startMonitor(t)
		synctest.Wait()
		if err := f.Run(t.Context()); err == nil {
			t.Error("a second Run succeeded, want an error")
		}
		f.shutDown(t)
	})
	if _, err := New(Config{}); err == nil {
		t.Error("New succeeded with an empty Config, want an error")
	}
}
