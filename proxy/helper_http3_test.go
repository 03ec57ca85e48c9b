package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/qpack"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"github.com/quic-go/quic-go/quicvarint"

	"backhand/proxy/internal/certtest"
)

// memUDP is a UDP network in memory.
type memUDP struct {
	sockets sync.Map                             // netip.AddrPort to *memSocket
	drop    atomic.Pointer[func(memPacket) bool] // may be nil

	up, down atomic.Pointer[link] // to and from the front; nil: a delay of 1 ms
}

type memPacket struct {
	from netip.AddrPort
	data []byte
}

// memSocket is an in-memory net.PacketConn. It ignores deadlines, except for a read deadline that
// is already in the past.
type memSocket struct {
	net.PacketConn
	network *memUDP
	addr    atomic.Pointer[netip.AddrPort]
	in      chan memPacket
	expired chan struct{}
}

// The bind method returns a new socket at addr. It replaces any socket that is already bound to
// that address.
func (n *memUDP) bind(addr string) *memSocket {
	s := &memSocket{network: n, in: make(chan memPacket, 4096), expired: make(chan struct{}, 1)}
	s.moveTo(addr)
	return s
}

// moveTo changes the socket's address, as a NAT can.
func (s *memSocket) moveTo(addr string) {
	s.addr.Store(new(netip.MustParseAddrPort(addr)))
	s.network.sockets.Store(*s.addr.Load(), s)
}

func (s *memSocket) LocalAddr() net.Addr      { return net.UDPAddrFromAddrPort(*s.addr.Load()) }
func (s *memSocket) SetReadBuffer(int) error  { return nil }
func (s *memSocket) SetWriteBuffer(int) error { return nil }

func (s *memSocket) SetReadDeadline(t time.Time) error {
	if !t.IsZero() && len(s.expired) == 0 {
		s.expired <- struct{}{}
	}
	return nil
}

func (s *memSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case p := <-s.in:
		return copy(b, p.data), net.UDPAddrFromAddrPort(p.from), nil
	case <-s.expired:
		return 0, nil, os.ErrDeadlineExceeded
	}
}

func (s *memSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	p := memPacket{*s.addr.Load(), bytes.Clone(b)}
	if drop := s.network.drop.Load(); drop != nil && (*drop)(p) {
		return len(b), nil
	}
	if dest, ok := s.network.sockets.Load(to.(*net.UDPAddr).AddrPort()); ok {
		deliver := func() {
			select {
			case dest.(*memSocket).in <- p:
			default:
			}
		}
		k := s.network.up.Load()
		if p.from == netip.MustParseAddrPort(http3Addr) {
			k = s.network.down.Load()
		}
		if k != nil {
			k.sendPacket(len(b), deliver)
		} else {
			time.AfterFunc(time.Millisecond, deliver)
		}
	}
	return len(b), nil
}

const http3Addr = "10.0.0.1:443"

// http3Lab is a front that serves TLS and HTTP/3 at http3Addr.
type http3Lab struct {
	*lab
	udp       memUDP
	front     *Proxy
	server    *Server
	config    ServerConfig
	served    chan struct{} // closed when ServeHTTP3 has returned
	clientTLS *tls.Config
	nextPort  uint16
}

// inHTTP3 runs f with an HTTP/3 front whose only member is its local origin. If edit is not nil, it
// is called to change the site configuration.
func inHTTP3(t *testing.T, member http.HandlerFunc, edit func(*Settings), f func(t *testing.T, l *http3Lab)) {
	t.Helper()
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, member)
		site := &Settings{
			Origins: []*Origin{newTestOrigin("web", localOriginAddr)}, StatusPath: "/status/", Status: respondWithName("status"), ClientIdle: 10 * time.Second,
			Routes: l.streamingRoutes(),
		}
		if edit != nil {
			edit(site)
		}
		f(t, l.withHTTP3(l.serveAgent("front", frontAddr, site)))
	})
}

func (l *lab) withHTTP3(front *Proxy) *http3Lab {
	cert, _ := certtest.New(l.t)
	h := &http3Lab{
		lab: l, front: front, nextPort: 50000,
		config:    ServerConfig{TLS: &tls.Config{Certificates: []tls.Certificate{cert}}, HTTP3: true},
		clientTLS: &tls.Config{InsecureSkipVerify: true, ServerName: "example.com", NextProtos: []string{"h3"}},
	}
	h.server = l.listen(http3Addr, front, h.config)
	h.serveUDP()
	return h
}

func (l *http3Lab) serveUDP() {
	served, server, socket := make(chan struct{}), l.server, l.udp.bind(http3Addr)
	l.served = served
	go func() {
		defer close(served)
		if err := server.ServeHTTP3(socket, 3, [32]byte{1}); err != nil {
			l.t.Error(err)
		}
	}()
	l.t.Cleanup(func() {
		_ = server.Close()
		<-served
	})
	synctest.Wait()
}

// dialFrom opens a QUIC connection from a new port of the host.
func (l *http3Lab) dialFrom(ctx context.Context, host string, cfg *quic.Config) (*quic.Conn, *memSocket, error) {
	l.mu.Lock()
	l.nextPort++
	socket := l.udp.bind(netip.AddrPortFrom(netip.MustParseAddr(host), l.nextPort).String())
	l.mu.Unlock()
	tr := &quic.Transport{Conn: socket}
	l.t.Cleanup(func() { _ = tr.Close() })
	conn, err := tr.DialEarly(ctx, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(http3Addr)), l.clientTLS, cfg)
	return conn, socket, err
}

func (l *http3Lab) dial() *quic.Conn {
	l.t.Helper()
	conn, _, err := l.dialFrom(l.t.Context(), clientAddr, nil)
	if err != nil {
		l.t.Fatal(err)
	}
	return conn
}

// client returns an HTTP/3 client with one new connection.
func (l *http3Lab) client() *http3.ClientConn { return http3Client(l.dial()) }

func http3Client(conn *quic.Conn) *http3.ClientConn {
	return (&http3.Transport{DisableCompression: true}).NewClientConn(conn)
}

// request returns a request for example.com with an https URL.
func (l *http3Lab) request(method, target string, body io.Reader) *http.Request {
	req := newRequest(l.t, method, target, body)
	req.URL.Scheme = "https"
	return req
}

// lastOutcome waits for packets in transit to arrive, and returns the Outcome of the front's last
// request.
func (l *http3Lab) lastOutcome() *Outcome {
	time.Sleep(100 * time.Millisecond)
	return l.outcome()
}

func http3Frame(kind uint64, payload []byte) []byte {
	return append(quicvarint.Append(quicvarint.Append(nil, kind), uint64(len(payload))), payload...)
}

// http3Headers returns a HEADERS frame with the given names and values.
func http3Headers(fields ...string) []byte {
	var block bytes.Buffer
	encoder := qpack.NewEncoder(&block)
	for i := 0; i < len(fields); i += 2 {
		_ = encoder.WriteField(qpack.HeaderField{Name: fields[i], Value: fields[i+1]})
	}
	return http3Frame(1, block.Bytes())
}

func http3Request(method, path string, fields ...string) []byte {
	return http3Headers(append([]string{":method", method, ":scheme", "https", ":authority", "example.com", ":path", path}, fields...)...)
}

// sendFrames opens a stream and writes frames to it.
func (l *http3Lab) sendFrames(conn *quic.Conn, frames ...[]byte) *quic.Stream {
	l.t.Helper()
	str, err := conn.OpenStream()
	if err == nil {
		_, err = str.Write(bytes.Join(frames, nil))
	}
	if err != nil {
		l.t.Fatal(err)
	}
	return str
}

// readStatus returns the status of the response on a stream, or the text of an error.
func readStatus(str *quic.Stream) string {
	r := quicvarint.NewReader(str)
	_, _ = quicvarint.Read(r)
	n, err := quicvarint.Read(r)
	block := make([]byte, n)
	if err == nil {
		_, err = io.ReadFull(r, block)
	}
	if err != nil {
		return err.Error()
	}
	status, _ := qpack.NewDecoder().Decode(block)()
	return status.Value
}
