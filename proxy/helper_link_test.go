package proxy

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"
)

// linkProfile describes the simulated network between the clients and the front.
type linkProfile struct {
	roundTrip      time.Duration
	bytesPerSecond int
	loss           float64 // of packets
}

// link is one direction of such a network.
type link struct {
	linkProfile
	mu     sync.Mutex
	random *rand.Rand
	idleAt time.Time // when the queue will be empty
}

func newLink(p linkProfile) *link { return &link{linkProfile: p, random: rand.New(rand.NewPCG(1, 2))} }

// enqueue returns when n bytes will have left the queue, and whether they are then lost. k.mu must
// be held.
func (k *link) enqueue(n int) (sent time.Time, isLost bool) {
	queued := max(time.Until(k.idleAt), 0)
	k.idleAt = time.Now().Add(queued + time.Duration(n)*time.Second/time.Duration(k.bytesPerSecond))
	return k.idleAt, k.random.Float64() < k.loss*float64(1+n/1500)
}

// sendPacket calls deliver when a packet arrives. The queue holds the data of two round trips.
func (k *link) sendPacket(size int, deliver func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Until(k.idleAt) > 2*k.roundTrip {
		return
	}
	if sent, isLost := k.enqueue(size); !isLost {
		time.AfterFunc(time.Until(sent)+k.roundTrip/2, deliver)
	}
}

// relay carries one direction of an ideal TCP connection: it has no slow start, and a loss only
// delays the data by a round trip.
func (k *link) relay(dst, src net.Conn) {
	type segment struct {
		data    []byte
		arrival time.Time
	}
	segments := make(chan segment, 512)
	defer close(segments)
	go func() {
		defer dst.Close()
		for s := range segments {
			time.Sleep(time.Until(s.arrival))
			_, _ = dst.Write(s.data)
		}
	}()
	for buf := make([]byte, 17<<10); ; {
		n, err := src.Read(buf)
		if err != nil {
			return
		}
		k.mu.Lock()
		sent, isLost := k.enqueue(n)
		k.mu.Unlock()
		delay := k.roundTrip / 2
		if isLost {
			delay += k.roundTrip
		}
		segments <- segment{append([]byte(nil), buf[:n]...), sent.Add(delay)}
		time.Sleep(time.Until(sent))
	}
}

// setLink puts a simulated network between the front and its clients.
func (l *http3Lab) setLink(p linkProfile) {
	l.udp.up.Store(newLink(p))
	l.udp.down.Store(newLink(p))
}

// clientOverLink returns a client with the given major HTTP version. It needs setLink.
func (l *http3Lab) clientOverLink(version int) http.RoundTripper {
	if version == 3 {
		return l.client()
	}
	tr := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}
	tr.Protocols.SetHTTP1(version == 1)
	tr.Protocols.SetUnencryptedHTTP2(version == 2)
	tr.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 512 << 10} // as in quic-go
	tr.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		server, err := l.net.Dial(ctx, netip.MustParseAddr(clientAddr), frontAddr)
		if err != nil {
			return nil, err
		}
		return l.udp.up.Load().connect(server, l.udp.down.Load()), nil
	}
	l.t.Cleanup(tr.CloseIdleConnections)
	return cleartextTransport{tr}
}

// connect returns a connection that reaches server over k, and hears from it over back.
func (k *link) connect(server net.Conn, back *link) net.Conn {
	client, near := net.Pipe()
	// The send buffer: net/http holds a mutex while it writes, which would stop the bubble's clock.
	conn := &bufferedLinkConn{Conn: client, queue: make(chan []byte, 4096), closed: make(chan struct{})}
	go conn.forward()
	go k.relay(server, near)
	go back.relay(near, server)
	return conn
}

type bufferedLinkConn struct {
	net.Conn
	queue  chan []byte
	closed chan struct{}
	once   sync.Once
}

func (c *bufferedLinkConn) Write(p []byte) (int, error) {
	select {
	case c.queue <- append([]byte(nil), p...):
		return len(p), nil
	case <-c.closed:
		return 0, net.ErrClosed
	}
}

func (c *bufferedLinkConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func (c *bufferedLinkConn) forward() {
	for {
		select {
		case p := <-c.queue:
			_, _ = c.Conn.Write(p)
		case <-c.closed:
			return
		}
	}
}

// cleartextTransport sends https requests without TLS.
type cleartextTransport struct{ *http.Transport }

func (tr cleartextTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	req.URL.Scheme = "http"
	return tr.Transport.RoundTrip(req)
}
