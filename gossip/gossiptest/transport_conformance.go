package gossiptest

import (
	"bytes"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/wire"
)

// receiveTimeout limits the wait for an expected datagram. It expires only in a failing test.
const receiveTimeout = 10 * time.Second

// TestTransport tests the [gossip.Transport] contract. Each call to open must return a new
// transport with source address want that can reach the other open ones.
func TestTransport(t *testing.T, want netip.Addr, open func(t *testing.T) gossip.Transport) {
	t.Run("peer receives datagram with source address", func(t *testing.T) {
		a, b := openWithCleanup(t, open), openWithCleanup(t, open)
		testDelivery(t, want, a, b)
	})
	t.Run("both directions", func(t *testing.T) { testBothDirections(t, open) })
	t.Run("oversized datagram is truncated", func(t *testing.T) { testTruncation(t, open) })
	t.Run("Send keeps no reference", func(t *testing.T) { testSendCopiesBuffer(t, open) })
	t.Run("Close wakes Receive", func(t *testing.T) { testCloseUnblocksReceive(t, open) })
	t.Run("after Close", func(t *testing.T) { testUseAfterClose(t, open) })
	t.Run("concurrent Send and Close", func(t *testing.T) { testConcurrentSendAndClose(t, open) })
}

// TestGroup is like [TestTransport] for a transport that, like multicast, also delivers to the
// sender: all open transports, on one host or several, receive the same datagrams.
func TestGroup(t *testing.T, want netip.Addr, open func(t *testing.T) gossip.Transport) {
	TestTransport(t, want, open)
	t.Run("sender and peer both receive datagram", func(t *testing.T) {
		a, b := openWithCleanup(t, open), openWithCleanup(t, open)
		testDelivery(t, want, a, a, b)
	})
}

// testDelivery sends datagrams of several sizes from one transport and checks that they arrive.
func testDelivery(t *testing.T, want netip.Addr, from gossip.Transport, to ...gossip.Transport) {
	t.Helper()
	for _, size := range []int{1, 300, wire.MaxDatagram} {
		sent := randomBytes(size)
		if err := from.Send(sent); err != nil {
			t.Fatal(err)
		}
		for _, tr := range to {
			got, source := awaitDatagram(t, tr, sent, make([]byte, 2048))
			if got != size || source.Addr() != want || source.Port() == 0 {
				t.Errorf("%d bytes from %v, want %d from %v", got, source, size, want)
			}
		}
	}
}

func testBothDirections(t *testing.T, open func(*testing.T) gossip.Transport) {
	a, b := openWithCleanup(t, open), openWithCleanup(t, open)
	for _, pair := range [][2]gossip.Transport{{a, b}, {b, a}} {
		sent := randomBytes(64)
		if err := pair[0].Send(sent); err != nil {
			t.Fatal(err)
		}
		awaitDatagram(t, pair[1], sent, make([]byte, 2048))
	}
}

func testTruncation(t *testing.T, open func(*testing.T) gossip.Transport) {
	a, b := openWithCleanup(t, open), openWithCleanup(t, open)
	sent := randomBytes(1000)
	if err := a.Send(sent); err != nil {
		t.Fatal(err)
	}
	if got, _ := awaitDatagram(t, b, sent[:100], make([]byte, 100)); got != 100 {
		t.Errorf("%d bytes into a buffer of 100", got)
	}
}

func testSendCopiesBuffer(t *testing.T, open func(*testing.T) gossip.Transport) {
	a, b := openWithCleanup(t, open), openWithCleanup(t, open)
	sent := randomBytes(100)
	buf := bytes.Clone(sent)
	if err := a.Send(buf); err != nil {
		t.Fatal(err)
	}
	clear(buf)
	awaitDatagram(t, b, sent, make([]byte, 2048))
}

func testCloseUnblocksReceive(t *testing.T, open func(*testing.T) gossip.Transport) {
	a := openWithCleanup(t, open)
	done := make(chan error)
	go func() {
		for {
			if _, _, err := a.Receive(make([]byte, 2048)); err != nil {
				done <- err
				return
			}
		}
	}()
	if err := a.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
	select {
	case err := <-done:
		if !errors.Is(err, net.ErrClosed) {
			t.Errorf("Receive: %v, want net.ErrClosed", err)
		}
	case <-time.After(receiveTimeout):
		t.Error("Receive is still blocked after Close")
	}
}

func testUseAfterClose(t *testing.T, open func(*testing.T) gossip.Transport) {
	a := openWithCleanup(t, open)
	for range 2 {
		if err := a.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	}
	if err := a.Send([]byte("late")); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Send: %v, want net.ErrClosed", err)
	}
	if _, _, err := a.Receive(make([]byte, 2048)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Receive: %v, want net.ErrClosed", err)
	}
	if a.String() == "" {
		t.Error("String returned an empty name")
	}
}

func testConcurrentSendAndClose(t *testing.T, open func(*testing.T) gossip.Transport) {
	a := openWithCleanup(t, open)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 20 {
				if err := a.Send([]byte("x")); err != nil && !errors.Is(err, net.ErrClosed) {
					t.Error(err)
				}
			}
		})
	}
	for range 2 {
		wg.Go(func() { _ = a.Close() })
	}
	wg.Wait()
}

func openWithCleanup(t *testing.T, open func(*testing.T) gossip.Transport) gossip.Transport {
	t.Helper()
	tr := open(t)
	t.Cleanup(func() { _ = tr.Close() })
	return tr
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // documented never to fail
	return b
}

// awaitDatagram waits for the datagram want, skipping those from other users of the group.
func awaitDatagram(t *testing.T, tr gossip.Transport, want, buf []byte) (int, netip.AddrPort) {
	t.Helper()
	type result struct {
		n    int
		from netip.AddrPort
		err  error
	}
	done := make(chan result, 1)
	go func() {
		for {
			n, from, err := tr.Receive(buf)
			if err != nil || bytes.Equal(buf[:n], want) {
				done <- result{n, from, err}
				return
			}
		}
	}()
	select {
	case r := <-done:
		if r.err != nil {
			t.Fatalf("Receive: %v", r.err)
		}
		return r.n, r.from
	case <-time.After(receiveTimeout):
		t.Fatalf("a datagram of %d bytes did not arrive", len(want))
	}
	panic("not reached")
}
