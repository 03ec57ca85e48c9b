package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// halfClosing has connections whose one direction can be closed, as those of TCP are. Nobody at the other end is told.
type halfClosing struct{ net.Listener }

func (l halfClosing) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return halfClosable{c}, err
}

type halfClosable struct{ net.Conn }

func (halfClosable) CloseWrite() error { return nil }

// A body of which nobody wants the rest has one time in all, whether it is read so that the connection can be used on, or
// only so that the client can read its answer.
func TestUnwantedBody(t *testing.T) {
	for _, tc := range []struct {
		what  string
		send  func(c net.Conn) (sent int) // until the connection is closed
		took  time.Duration
		least int // bytes
	}{
		{"that pauses", func(c net.Conn) int { return 0 }, lingerIdle, 0},
		{"that trickles", func(c net.Conn) (sent int) {
			for ; ; sent++ {
				time.Sleep(time.Second / 2)
				if _, err := io.WriteString(c, "1\r\nx\r\n"); err != nil {
					return sent
				}
			}
		}, lingerTotal, 59},
		{"that does not end", func(c net.Conn) (sent int) {
			chunk := "10000\r\n" + strings.Repeat("x", 1<<16) + "\r\n"
			for ; ; sent += 1 << 16 {
				time.Sleep(50 * time.Millisecond)
				if _, err := io.WriteString(c, chunk); err != nil {
					return sent
				}
			}
		}, lingerTotal, 2 * maxSkip},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.rawMember(ownAddr, func(_ int, c net.Conn, r *bufio.Reader) {
					if _, err := http.ReadRequest(r); err == nil {
						_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
					}
				})
				h := l.agent("front", frontAddr, &Site{Origins: []*Origin{origin("web", ownAddr)}})
				const addr = "10.0.0.1:81"
				srv, ln := h.NewServer(ServerConfig{}), l.net.listen(addr)
				go func() { _ = srv.Serve(halfClosing{ln}) }()
				t.Cleanup(func() { _ = srv.Close() })
				c := l.conn(clientAddr, addr)
				write(t, c, "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n")
				r := bufio.NewReader(c)
				if res, err := http.ReadResponse(r, nil); err != nil || res.StatusCode != 200 {
					t.Fatalf("%+v, %v", res, err)
				}
				_, _ = io.ReadFull(r, make([]byte, 2))
				begun, sent := time.Now(), make(chan int, 1)
				go func() { sent <- tc.send(c) }()
				_, _ = r.ReadByte()
				if took := time.Since(begun); took != tc.took {
					t.Errorf("it may take %v, want %v", took, tc.took)
				}
				if n := <-sent; n < tc.least {
					t.Errorf("it may have %d bytes, want at least %d", n, tc.least)
				}
			})
		})
	}
}
