package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

// If a member's agent only announces the member and does not proxy, requests go directly to the
// member's web server. POSTs must not fail if that server closes its connection after each
// response.
func TestAnnouncedMemberWithoutKeepAliveLosesNoPost(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		const address, requests = "10.0.0.3:80", 10
		l.addNode("front", frontAddr)
		l.addNode("direct", address, "web").AnnounceOnly = true
		var served atomic.Int64
		l.serveConns(address, func(_ int, c net.Conn, r *bufio.Reader) {
			if _, err := http.ReadRequest(r); err == nil {
				served.Add(1)
				_, _ = io.WriteString(c, "HTTP/1.1 204 OK\r\n\r\n")
				_ = c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
				_, _ = http.ReadRequest(r)
			}
		})
		l.serveAgent("front", frontAddr, l.webSite())
		for range requests {
			l.send(rawRequest("POST", "/"))
		}
		if served.Load() != requests {
			t.Errorf("%d of %d requests were served", served.Load(), requests)
		}
	})
}
