package pool

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/proxy/internal/certtest"
)

func TestOpenResolvesANameEachTime(t *testing.T) {
	var got []string
	ps := NewSet(Config{Dial: func(_ context.Context, _ netip.Addr, addr string) (net.Conn, error) {
		got = append(got, addr)
		c, _ := net.Pipe()
		return c, nil
	}})
	defer ps.CloseIdle()
	for range 3 {
		p := ps.PoolFor(Destination{Addr: "www.example.com:80", Kind: ToPhysical, Farm: "web"}, &Options{}, time.Second)
		c, err := p.Open(t.Context(), ConnRequest{}, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		c.Drop()
	}
	if want := slices.Repeat([]string{"www.example.com:80"}, 3); !slices.Equal(got, want) {
		t.Errorf("dialled %q, want %q", got, want)
	}
}

func TestOpenReportsDialResults(t *testing.T) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	noPort := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.EADDRNOTAVAIL)}
	for _, row := range []struct {
		name string
		err  error
		told []string
		own  bool
	}{
		{"success", nil, []string{"<nil>"}, false},
		{"connection refused", refused, []string{refused.Error()}, false},
		{"port exhaustion is not reported", noPort, nil, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			ps := NewSet(Config{Dial: func(context.Context, netip.Addr, string) (net.Conn, error) {
				c, _ := net.Pipe()
				return c, row.err
			}})
			defer ps.CloseIdle()
			p := ps.PoolFor(Destination{Addr: memberAddr, Kind: ToOrigin}, &Options{}, time.Second)
			var told []error
			c, err := p.Open(t.Context(), ConnRequest{}, func(err error) { told = append(told, err) })
			if d := cmp.Diff(row.told, errorTexts(told)); d != "" {
				t.Errorf("reported results (-want +got):\n%s", d)
			}
			de, failed := errors.AsType[*DialError](err)
			if failed != (row.err != nil) || (c == nil) != failed {
				t.Errorf("got %v, %v", c, err)
			}
			if failed && (de.Timeout() || LacksResources(de) != row.own) {
				t.Errorf("%v: a time-out: %v, for want of resources: %v", de, de.Timeout(), LacksResources(de))
			}
			if want := map[bool]int{true: 0, false: 1}[failed]; p.stats().Open != want {
				t.Errorf("%d are open, want %d", p.stats().Open, want)
			}
		})
	}
}

// lateContext is a context whose deadline has passed but whose timer has not fired.
type lateContext struct{ context.Context }

func (lateContext) Deadline() (time.Time, bool) { return time.Now().Add(-1), true }

func TestRequestDeadlineIsNotMemberFailure(t *testing.T) {
	ps := NewSet(Config{Dial: func(context.Context, netip.Addr, string) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	}})
	defer ps.CloseIdle()
	p := ps.PoolFor(Destination{Addr: memberAddr, Kind: ToOrigin}, &Options{}, time.Second)
	_, err := p.Open(lateContext{t.Context()}, ConnRequest{}, func(err error) { t.Errorf("unexpected dial result %v", err) })
	if err != context.DeadlineExceeded {
		t.Errorf("got %v, want the context's error", err)
	}
}

const memberHeader = "PROXY TCP4 192.0.2.7 10.0.0.2 50000 80\r\n"

func TestOpenSendsProxyHeaderFirst(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{ProxyProtocol: 1, Conns: 1}
		o := l.start(t.Context(), []byte(memberHeader))
		if o.result().done {
			t.Fatal("Open returned before the PROXY header was sent")
		}
		b := make([]byte, len(memberHeader))
		if _, err := io.ReadFull(l.peers[0], b); err != nil || string(b) != memberHeader {
			t.Fatalf("the member got %q, %v", b, err)
		}
		c := o.result().conn
		if c == nil {
			t.Fatalf("got %+v", o.result())
		}
		time.Sleep(2 * time.Second) // the header's deadline must not apply to later I/O
		go func() { _, _ = io.WriteString(c.Conn(), "x") }()
		if _, err := io.ReadFull(l.peers[0], b[:1]); err != nil {
			t.Error(err)
		}
		waits := l.start(t.Context(), []byte(memberHeader))
		c.Release(time.Now())
		l.wantStats(1, 0, 0) // the second request's connection
		l.wantClosed(true)
		if _, err := io.ReadFull(l.peers[1], b); err != nil || string(b) != memberHeader || waits.result().conn == nil {
			t.Errorf("the member got %q, %v; the second got %+v", b, err, waits.result())
		}
	})
}

// The connect timeout covers TCP, the PROXY header and TLS together.
func TestOpenTimesOut(t *testing.T) {
	for _, row := range []struct {
		name string
		tls  bool
		dark bool
		hdr  []byte
	}{
		{"if the member's host does not answer", false, true, nil},
		{"if the member does not take the PROXY header", false, false, []byte(memberHeader)},
		{"if the member does not speak TLS", true, false, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			inPoolLab(t, func(t *testing.T, l *poolLab) {
				l.dest.TLS, l.blackholed = row.tls, row.dark
				o := l.start(t.Context(), row.hdr)
				time.Sleep(time.Second)
				got := o.result()
				de, ok := errors.AsType[*DialError](got.err)
				if !ok || !de.Timeout() || got.took != time.Second || len(l.reported) != 0 {
					t.Errorf("got %+v, reported %v; want a timeout after 1 s and no report for a single timeout", got, l.reported)
				}
				l.wantStats(0, 0, 0)
				if !row.dark {
					l.wantClosed(true)
				}
			})
		})
		t.Run(row.name+", or the client goes", func(t *testing.T) {
			inPoolLab(t, func(t *testing.T, l *poolLab) {
				l.dest.TLS, l.blackholed = row.tls, row.dark
				ctx, cancel := context.WithCancel(t.Context())
				o := l.start(ctx, row.hdr)
				cancel()
				if got := o.result(); got.err != context.Canceled || len(l.reported) != 0 {
					t.Errorf("got %+v, reported %v; want context.Canceled and no report", got, l.reported)
				}
				l.wantStats(0, 0, 0)
			})
		})
	}
}

// tlsMember is a TLS server on loopback with a certificate for origin.test and 127.0.0.1. It writes
// one byte to each connection.
type tlsMember struct {
	addr   string
	roots  *x509.CertPool
	states chan tls.ConnectionState
	before string // the expected prefix of each connection
}

func newTLSMember(t *testing.T, before string) *tlsMember {
	t.Helper()
	cert, roots := certtest.New(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := &tlsMember{addr: ln.Addr().String(), roots: roots, states: make(chan tls.ConnectionState, 9), before: before}
	done := make(chan struct{})
	go func() {
		defer close(done)
		cfg := &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{"h2", "http/1.1"}}
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			m.serve(c, cfg)
		}
	}()
	t.Cleanup(func() { _ = ln.Close(); <-done })
	return m
}

func (m *tlsMember) serve(c net.Conn, cfg *tls.Config) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	b := make([]byte, len(m.before))
	if _, err := io.ReadFull(c, b); err != nil || string(b) != m.before {
		return
	}
	s := tls.Server(c, cfg)
	if s.Handshake() == nil {
		m.states <- s.ConnectionState()
		_, _ = s.Write([]byte("x"))
		_, _ = s.Read(make([]byte, 1)) // until the other end closes
	}
}

func TestOpenTLS(t *testing.T) {
	for _, row := range []struct {
		name   string
		host   string // in the member's address; "" is 127.0.0.1
		tls    *tls.Config
		before string
		want   string // substring of the error; empty for success
	}{
		{"by CA, for the address", "", &tls.Config{}, "", ""},
		{"by CA, for the name in the address", "origin.test", &tls.Config{}, "", ""},
		{"by CA, for a name that was given", "other.test", &tls.Config{ServerName: "origin.test"}, "", ""},
		{"behind a PROXY header", "origin.test", &tls.Config{}, memberHeader, ""},
		{"not for another name", "other.test", &tls.Config{}, "", "not other.test"},
		{"not by the system's roots", "origin.test", nil, "", "unknown authority"},
	} {
		t.Run(row.name, func(t *testing.T) {
			m := newTLSMember(t, row.before)
			if row.tls != nil {
				row.tls.RootCAs = m.roots
			}
			d := Destination{Addr: m.addr, TLS: true, Kind: ToOrigin}
			if row.host != "" {
				d.Addr = row.host + ":443"
			}
			var conn net.Conn
			dial := func(ctx context.Context, from netip.Addr, _ string) (_ net.Conn, err error) {
				conn, err = DialTCP(ctx, from, m.addr)
				return conn, err
			}
			ps := NewSet(Config{Dial: dial})
			defer ps.CloseIdle()
			p := ps.PoolFor(d, &Options{TLS: row.tls}, 10*time.Second)
			c, err := p.Open(t.Context(), ConnRequest{ProxyHeader: []byte(row.before)}, func(error) {})
			if row.want != "" {
				if err == nil || !strings.Contains(err.Error(), row.want) || !strings.Contains(err.Error(), d.Addr) {
					t.Fatalf("got %v, want %q with the address", err, row.want)
				}
				if err := conn.SetDeadline(time.Time{}); !errors.Is(err, net.ErrClosed) {
					t.Errorf("%v, want the connection to be closed", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			defer c.Drop()
			if s := <-m.states; s.NegotiatedProtocol != "http/1.1" || c.TCP() != nil {
				t.Errorf("protocol %q, want http/1.1, and no plain TCP", s.NegotiatedProtocol)
			}
			if row.tls.NextProtos != nil || row.tls.ClientSessionCache != nil {
				t.Error("the given configuration was changed")
			}
		})
	}
}

func TestOpenResumesTLS(t *testing.T) {
	m := newTLSMember(t, "")
	ps := NewSet(Config{})
	defer ps.CloseIdle()
	cfg := &tls.Config{RootCAs: m.roots}
	for n, resumed := range []bool{false, true} {
		// Changing the option Conns simulates a reload. The TLS settings stay the same, so the TLS
		// session must be resumed.
		p := ps.PoolFor(Destination{Addr: m.addr, TLS: true, Kind: ToOrigin}, &Options{TLS: cfg, Conns: 5 + n}, 10*time.Second)
		c, err := p.Open(t.Context(), ConnRequest{}, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c.Conn(), make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if s := <-m.states; s.DidResume != resumed {
			t.Errorf("connection %d resumed: %v, want %v", n, s.DidResume, resumed)
		}
		c.Drop()
	}
	p := ps.PoolFor(Destination{Addr: m.addr, TLS: true, Kind: ToOrigin}, &Options{TLS: &tls.Config{}}, 10*time.Second)
	if _, err := p.Open(t.Context(), ConnRequest{}, func(error) {}); err == nil {
		t.Error("a session was resumed by a configuration that does not trust the member")
	}
}

func TestPoolTLSChanges(t *testing.T) {
	inPoolLab(t, func(t *testing.T, l *poolLab) {
		l.options = &Options{TLS: &tls.Config{}}
		held := l.open()
		l.fillPool(1)
		p := l.setOptions(Options{TLS: &tls.Config{}})
		if p.TakeIdle(time.Now(), "") != nil {
			t.Error("got a connection made with the old configuration")
		}
		held.Release(time.Now())
		l.wantStats(0, 0, 0)
		synctest.Wait()
		l.wantClosed(true, true)
	})
}
