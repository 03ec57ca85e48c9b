package proxy

import (
	"crypto/sha1"
	"encoding/base64"
	"net"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
)

// Package stream presents a WebSocket (RFC 8441, RFC 9220) as an HTTP/1.1 upgrade request.

const webSocketAccept = "Sec-WebSocket-Accept"

// isValidWebSocketAccept verifies the member's handshake (RFC 6455, section 4.1). The client
// cannot: the proxy chose the key, and the client accepts any 2xx.
func isValidWebSocketAccept(req *h1.Request, res *h1.Response) bool {
	key, _ := req.Lookup("Sec-WebSocket-Key")
	proof, _ := res.Lookup(webSocketAccept)
	sum := sha1.Sum([]byte(string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	return res.Status == 101 && string(proof) == base64.StdEncoding.EncodeToString(sum[:])
}

// tunnelStream is an HTTP/2 or HTTP/3 stream that carries a WebSocket.
type tunnelStream interface {
	Read(p []byte) (int, error)
	Write(p []byte) error
	Flush() error
	Finish(trailers []h1.Field) error
	SetReadDeadline(time.Time)
	SetWriteDeadline(time.Time)
	SetWriteObserver(socket.WriteObserver)
	MarkLongLived(idle time.Duration)
	cancel()
}

// connAddresses has the addresses of a TCP or QUIC connection.
type connAddresses interface {
	LocalAddr() net.Addr
	RemoteAddr() net.Addr
}

// newTunnelEnd turns a stream of conn into the client's end of a tunnel.
func newTunnelEnd(s tunnelStream, conn connAddresses, idle time.Duration) *socket.Stream {
	s.SetWriteObserver(nil)
	s.MarkLongLived(idle)
	end := &socket.Stream{MinReadBuffer: socket.DefaultBufferSize}
	end.Init(streamConn{conn, s})
	return end
}

// streamConn adapts a stream to net.Conn: the end of the stream acts as FIN, and a reset as RST.
type streamConn struct {
	connAddresses
	stream tunnelStream
}

func (c streamConn) Read(p []byte) (int, error) { return c.stream.Read(p) }

func (c streamConn) Write(p []byte) (int, error) {
	if err := c.stream.Write(p); err != nil {
		return 0, err
	}
	return len(p), c.stream.Flush()
}

func (c streamConn) CloseWrite() error { return c.stream.Finish(nil) }
func (c streamConn) Close() error      { c.stream.cancel(); return nil }

func (c streamConn) SetReadDeadline(t time.Time) error  { c.stream.SetReadDeadline(t); return nil }
func (c streamConn) SetWriteDeadline(t time.Time) error { c.stream.SetWriteDeadline(t); return nil }
func (c streamConn) SetDeadline(t time.Time) error {
	c.stream.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}
