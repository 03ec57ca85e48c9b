package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"backhand/proxy/route"
)

func TestRefusedExpectAnnouncesClose(t *testing.T) {
	for _, tc := range []struct {
		path, framing, response string
		closes                  bool
	}{
		{"/", "Content-Length: 5", "412 X\r\nConnection: close", true},
		{"/", "Transfer-Encoding: chunked", "307 X", true},
		{"/", "Content-Length: 5", "200 X", true},
		{"/refused", "Content-Length: 5", "", true},
		{"/", "Content-Length: 5", "401 X\r\nWWW-Authenticate: NTLM", true},
		{"/", "Content-Length: 0", "412 X", false},
		{"/", "Content-Length: 5", "401 X\r\nWWW-Authenticate: NTLM challenge", false},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.streams = true
			l.addPhysical("web", "p", "http://127.0.0.1:8080")
			l.serveConns("127.0.0.1:8080", func(_ int, c net.Conn, r *bufio.Reader) {
				for _, status := range []string{tc.response, "200 OK"} {
					if req, err := http.ReadRequest(r); err == nil {
						_, _ = fmt.Fprintf(c, "HTTP/1.1 %s\r\nContent-Length: 0\r\n\r\n", status)
						_, _ = io.Copy(io.Discard, req.Body)
					}
				}
			})
			l.serveAgent("front", frontAddr, l.siteWithRoutes(route.Route{Farm: "web"}, route.Route{Path: "/refused", Answer: 403}))
			c := l.conn(clientAddr, frontAddr)
			write(t, c, "PUT "+tc.path+" HTTP/1.1\r\nHost: x\r\nAuthorization: NTLM hello\r\n"+
				"Expect: 100-continue\r\n"+tc.framing+"\r\n\r\n")
			res := l.read(c, "PUT")
			if res.Close != tc.closes {
				t.Fatalf("%+v: got Connection: close = %v", tc, res.Close)
			}
			if res.StatusCode == 401 && !res.Close {
				time.Sleep(300 * time.Millisecond) // a distant client
				write(t, c, "helloGET / HTTP/1.1\r\nHost: x\r\nAuthorization: NTLM ann\r\n\r\n")
				if res := l.read(c, "GET"); res.StatusCode != 200 {
					t.Errorf("the handshake lost its connection: %s", res.Status)
				}
			}
		})
	}
}
