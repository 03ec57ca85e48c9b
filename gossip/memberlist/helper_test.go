package memberlist

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
)

// waitTimeout bounds the wait for an expected event. It expires only in a failing test.
const waitTimeout = 30 * time.Second

// stubConn is a net.Conn whose methods are unimplemented unless a test overrides them.
type stubConn struct{ net.Conn }

// logBuffer is a buffer that collects log output for a test to inspect.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *logBuffer) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// A node is a memberlist Transport under test, together with the messages that it has received.
type node struct {
	*Transport
	log *logBuffer

	mu       sync.Mutex
	received []string // "text from address"
	ended    chan struct{}
}

// A network is a range of loopback addresses that is reserved for one test.
type network struct {
	t    *testing.T
	base [4]byte
}

// newNetwork returns a network and marks the test as parallel, because the memberlist library is
// slow.
func newNetwork(t *testing.T) *network {
	t.Parallel()
	return newSerialNetwork(t)
}

// newSerialNetwork is like newNetwork but does not mark the test as parallel. Use it in tests that
// inspect all goroutines.
func newSerialNetwork(t *testing.T) *network {
	if testing.Short() {
		t.Skip("slow test with real sockets, skipped by -short")
	}
	id := lab.Port(t) // no other test has this number, even in another process
	return &network{t, [4]byte{127, byte(id >> 8), byte(id), 0}}
}

func (n *network) addr(host int) netip.Addr {
	a := n.base
	a[3] = byte(host)
	return netip.AddrFrom4(a)
}

func (n *network) seed(host int) []gossip.Peer {
	return []gossip.Peer{{Host: n.addr(host).String(), Port: DefaultPort}}
}

func (n *network) config(host int, join ...gossip.Peer) Config {
	return Config{
		Cluster: "test", Bind: netip.AddrPortFrom(n.addr(host), DefaultPort), Join: join,
		Accept: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
	}
}

// start opens a transport and receives from it until the test ends.
func (n *network) start(host int, join []gossip.Peer, with ...func(*Config)) *node {
	n.t.Helper()
	cfg := n.config(host, join...)
	out := &node{log: &logBuffer{}, ended: make(chan struct{})}
	cfg.Log = out.log.logger()
	for _, f := range with {
		f(&cfg)
	}
	var err error
	out.Transport, err = Open(cfg)
	if err != nil {
		n.t.Fatal(err)
	}
	go out.listen()
	n.t.Cleanup(func() {
		_ = out.Close()
		<-out.ended
		if n.t.Failed() {
			n.t.Logf("log of %v:\n%s", out, out.log)
		}
	})
	return out
}

func (n *node) listen() {
	defer close(n.ended)
	buf := make([]byte, 2048)
	for {
		size, from, err := n.Receive(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			panic(err)
		}
		n.mu.Lock()
		n.received = append(n.received, fmt.Sprintf("%s from %v", buf[:size], from))
		n.mu.Unlock()
	}
}

// hasReceived reports whether n has received the given text from the other node.
func (n *node) hasReceived(text string, from *node) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range n.received {
		if h == fmt.Sprintf("%s from %v", text, from.beatListenAddr()) {
			return true
		}
	}
	return false
}

// kill stops a node without notifying the others, like a power failure.
func (n *node) kill() {
	n.hasSuccessor.Store(true) // makes Close skip the leave message
	_ = n.Close()
	<-n.ended
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	eventuallyWithin(t, waitTimeout, what, holds)
}

func eventuallyWithin(t *testing.T, d time.Duration, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !holds() {
		select {
		case <-ctx.Done():
			t.Fatalf("timed out after %v waiting until %s", d, what)
		case <-tick.C:
		}
	}
}

// waitForMesh waits until each node sends its beats to all the other nodes.
func waitForMesh(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, fmt.Sprintf("%v has %d peers", n, len(nodes)-1), func() bool { return n.Fanout() == len(nodes)-1 })
	}
}

// checkDelivery sends a message from each node and waits until all others have received it.
func checkDelivery(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		text := fmt.Sprintf("%s%x", make([]byte, 16), rand.Uint64()) // without the flag of a note
		if err := n.Send([]byte(text)); err != nil {
			t.Fatalf("%v: %v", n, err)
		}
		for _, other := range nodes {
			if other != n {
				eventually(t, fmt.Sprintf("%v receives a message from %v", other, n), func() bool { return other.hasReceived(text, n) })
			}
		}
	}
}

// The key helper returns a deterministic encryption key with the given ID. Keys with the same ID
// but different salt arguments have different secrets.
func key(id uint8, salt byte) wire.Key {
	k := wire.Key{ID: id}
	for i := range k.Secret {
		k.Secret[i] = salt + byte(i)
	}
	return k
}

func receiveOnly(k wire.Key) wire.Key { k.ReceiveOnly = true; return k }

func newKeyring(t *testing.T, mode wire.Mode, keys ...wire.Key) *wire.Keyring {
	t.Helper()
	r, err := wire.NewKeyring("test", keys, mode)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func withKeys(r *wire.Keyring) func(*Config) { return func(c *Config) { c.Keys = r } }

// checkGoroutines waits until all goroutines of this package and the memberlist library have
// exited.
func checkGoroutines(t *testing.T) {
	t.Helper()
	buf := make([]byte, 1<<20)
	stacks := ""
	defer func() {
		if t.Failed() {
			t.Logf("%s", stacks)
		}
	}()
	eventually(t, "all goroutines have ended", func() bool {
		stacks = string(buf[:runtime.Stack(buf, true)])
		for g := range strings.SplitSeq(stacks, "\n\n") {
			ours := strings.Contains(g, "hashicorp/memberlist.") || strings.Contains(g, "(*Transport).") || strings.Contains(g, "(*link).")
			if ours && !strings.Contains(g, "testing.tRunner") {
				return false
			}
		}
		return true
	})
}

func TestMain(m *testing.M) { lab.MostlyWaiting(m) }
