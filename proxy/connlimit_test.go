package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// frontAndMember starts a front with the given site and one member agent for the origin at ownAddr.
func (l *lab) frontAndMember(front *Site, reach Reach) *Handler {
	l.addNode("front", frontAddr).Interval = time.Hour
	l.addNode("member", agentAt(0), "web").Interval = time.Hour
	own := origin("web", ownAddr)
	own.Reach = reach
	l.agent("member", agentAt(0), &Site{Origins: []*Origin{own}})
	return l.agent("front", frontAddr, front)
}

func TestOpenStreamsDoNotLockOutPages(t *testing.T) {
	streams := 1100
	if os.Getenv("BACKHAND_TEST") == "all" {
		streams = 10_000
	}
	for _, tc := range []struct {
		limit, streams int
		want           string
	}{{0, streams, "page"}, {10, 10, "serve.connections"}} {
		inLab(t, func(t *testing.T, l *lab) {
			l.rawMember(ownAddr, func(_ int, c net.Conn, r *bufio.Reader) {
				req, err := http.ReadRequest(r)
				if err != nil {
					return
				}
				_, _ = io.WriteString(c, map[string]string{
					"/":       "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\npage",
					"/ws":     "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
					"/events": "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n",
				}[req.URL.Path])
				_, _ = r.ReadByte()
			})
			l.frontAndMember(l.toWeb(), Reach{Conns: tc.limit})
			for i := range tc.streams {
				c := l.conn(clientAddr, frontAddr)
				write(t, c, []string{
					"GET /ws HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
					"GET /events HTTP/1.1\r\nHost: x\r\n\r\n",
				}[i%2])
				if res, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || res.StatusCode > 200 {
					t.Fatalf("stream %d: %+v, %v", i, res, err)
				}
			}
			if got := l.get("/"); !strings.Contains(got.body, tc.want) {
				t.Errorf("connections = %d: %d %q", tc.limit, got.StatusCode, got.body)
			}
		})
	}
}
