package socket

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"
)

// writeCountingConn wraps a connection to count its writes. The wrapper also hides the file
// descriptor.
type writeCountingConn struct {
	net.Conn
	n int
}

func (c *writeCountingConn) Write(p []byte) (int, error) { c.n++; return c.Conn.Write(p) }

// newTLSPair returns both ends of a TLS connection over loopback, with the first byte already
// read.
func newTLSPair(t *testing.T, client *tls.Config, wrap func(net.Conn) net.Conn) (*NonblockingWriter, *tls.Conn) {
	t.Helper()
	s := httptest.NewTLSServer(nil) // for its certificate
	s.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	far, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	near, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	client.InsecureSkipVerify = true
	theirs, early := tls.Client(far, client), make([]byte, 1)
	go func() { _ = theirs.Handshake() }()
	_, _ = near.Read(early)
	ours := tls.Server(NewTLSTransport(wrap(near), early, netip.AddrPort{}, netip.AddrPort{}), s.TLS)
	if err := ours.Handshake(); err != nil {
		t.Fatal(err)
	}
	return NewNonblockingWriter(ours), theirs
}

func TestSendNeverBlocksOrLosesData(t *testing.T) {
	for what, client := range map[string]*tls.Config{
		"TLS 1.3":             {},
		"the largest records": {MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA}},
	} {
		w, theirs := newTLSPair(t, client, func(nc net.Conn) net.Conn { return nc })
		var sent []byte
		random := rand.NewChaCha8([32]byte{})
		for all, size := true, 1; all; size = min(3*size, 300<<10) { // writes until the socket buffer is full, since the peer is not reading yet
			p := make([]byte, size)
			_, err := random.Read(p)
			if err == nil {
				all, err = w.Send(p)
			}
			sent = append(sent, p...)
			if err != nil || len(sent) > 1<<28 {
				t.Fatalf("%s: after %d bytes: %v", what, len(sent), err)
			}
		}
		if w.Delivered() {
			t.Errorf("%s: Delivered is true before the peer has read", what)
		}
		if _, err := w.transport.Write(make([]byte, 2*maxTLSReplyBytes)); err != errTLSReplyOverflow {
			t.Errorf("%s: TLS replies are buffered without limit: %v", what, err)
		}
		go func() {
			_ = w.Drain(time.Minute)
			w.CloseWrite()
		}()
		if got, err := io.ReadAll(theirs); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("%s: sent %d bytes, received %d, %v", what, len(sent), len(got), err)
		}
	}
}

func TestTLSRecordsAreCoalesced(t *testing.T) {
	var writes writeCountingConn
	w, theirs := newTLSPair(t, &tls.Config{}, func(nc net.Conn) net.Conn { writes.Conn = nc; return &writes })
	go func() { _, _ = io.Copy(io.Discard, theirs) }()
	var s Stream
	s.Init(w.conn)
	writes.n = 0
	if err := s.Write(time.Minute, []byte("head"), make([]byte, 50<<10), []byte("end")); err != nil || writes.n != 1 {
		t.Errorf("%d writes, %v", writes.n, err)
	}
}

// gatedConn is a connection whose next Write can be paused. If gate is set, Write receives
// from it twice: once to signal that it has started, and once to wait for permission to continue.
type gatedConn struct {
	net.Conn
	gate chan struct{}
}

func (g *gatedConn) Write(p []byte) (int, error) {
	if gate := g.gate; gate != nil {
		g.gate = nil
		<-gate
		<-gate
	}
	return g.Conn.Write(p)
}

// Send must not block if a client triggers TLS-level replies and does not read them. The caller of
// Send may have other clients to serve.
func TestSendDoesNotBlockOnTLSReplies(t *testing.T) {
	var g gatedConn
	w, theirs := newTLSPair(t, &tls.Config{}, func(nc net.Conn) net.Conn { g.Conn = nc; return &g })
	gate := make(chan struct{})
	g.gate = gate
	go func() { _, _ = io.WriteString(w.conn, "stuck, ") }()
	gate <- struct{}{}
	late := time.AfterFunc(20*time.Second, func() { close(gate) })
	if all, err := w.Send([]byte("sent")); !late.Stop() || all || err != nil {
		t.Fatalf("Send blocked, or returned %v, %v", all, err)
	}
	close(gate)
	if err := w.Drain(time.Minute); err != nil {
		t.Fatal(err)
	}
	w.CloseWrite()
	if got, err := io.ReadAll(theirs); string(got) != "stuck, sent" {
		t.Errorf("got %q, %v", got, err)
	}
}
