package proxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestClientBehindAnotherProxy(t *testing.T) {
	const cdn, client = "198.51.100.1", "203.0.113.9"
	const behindTLS, proxied = "10.0.0.1:81", "10.0.0.1:82"
	sslTLV := func(flags byte) string {
		const v2 = "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x14" // PROXY, TCP over IPv4, 20 bytes
		return v2 + string([]byte{192, 0, 2, 7, 10, 0, 0, 1, 0x9c, 0x40, 0, 80, 0x20, 0, 5, flags, 0, 0, 0, 1})
	}
	spoofed := "X-Forwarded-For: 10.9.9.9\r\nCF-Connecting-IP: " + client
	for _, tc := range []struct{ name, from, to, preamble, header, want string }{
		{"wss", cdn, frontAddr, "", "X-Forwarded-Proto: WSS", "[https] [" + cdn + "] []"},
		{"untrusted wss", clientAddr, frontAddr, "", "X-Forwarded-Proto: wss", "[http] [192.0.2.7] []"},
		{"behind_tls", clientAddr, behindTLS, "", "X-Forwarded-Proto: http", "[https] [192.0.2.7] []"},
		{"PROXY with TLS", cdn, proxied, sslTLV(1), "A: b", "[https] [192.0.2.7] []"},
		{"PROXY without TLS", cdn, proxied, sslTLV(0), "A: b", "[http] [192.0.2.7] []"},
		{"client header", cdn, frontAddr, "", spoofed, "[http] [203.0.113.9, 198.51.100.1] [203.0.113.9]"},
		{"untrusted client header", clientAddr, frontAddr, "", spoofed, "[http] [192.0.2.7] []"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, http.HandlerFunc(echo))
			s := l.webSite()
			s.Trusted, s.ClientHeader = []netip.Prefix{netip.MustParsePrefix(cdn + "/32")}, "CF-Connecting-IP"
			s.Listeners = []Listener{{Name: "tls", BehindTLS: true}}
			h := l.startFrontAndMember(s, ConnSettings{})
			l.listen(behindTLS, h, ServerConfig{Name: "tls"})
			l.listen(proxied, h, ServerConfig{ProxyFrom: netip.Addr.IsValid})
			c := l.conn(tc.from, tc.to)
			write(t, c, tc.preamble+"GET / HTTP/1.1\r\nHost: x\r\n"+tc.header+"\r\n\r\n")
			seen := l.read(c, "GET").body
			got := fmt.Sprint(echoedHeader(seen, "X-Forwarded-Proto"), echoedHeader(seen, "X-Forwarded-For"),
				echoedHeader(seen, "Cf-Connecting-Ip"))
			if got != tc.want {
				t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
			}
		})
	}
}

func TestStatusPageChecksClientHeader(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		proxies := []netip.Prefix{netip.MustParsePrefix(clientAddr + "/32")}
		l.serveAgent("front", frontAddr, &Settings{
			StatusPath: "/backhand/", Status: respondWithName("page"), StatusAllow: proxies,
			Trusted: proxies, ClientHeader: "X-Client",
		})
		direct, outside := l.get("/backhand/"), l.get("/backhand/", "X-Client: 203.0.113.9")
		if direct.StatusCode != 200 || outside.StatusCode != 403 {
			t.Errorf("the proxy gets %d, its client %d", direct.StatusCode, outside.StatusCode)
		}
	})
}

func TestStatusPageNeedsTheProxyToBeAllowedToo(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serveAgent("front", frontAddr, &Settings{
			StatusPath: "/backhand/", Status: respondWithName("page"), StatusAllow: networks("203.0.113.0/24"),
			Trusted: networks(clientAddr + "/32"), ClientHeader: "X-Client",
		})
		if got := l.get("/backhand/", "X-Client: 203.0.113.9").StatusCode; got != 403 {
			t.Errorf("an allowed client behind a proxy that is not allowed got %d, want 403", got)
		}
	})
}

func TestDisconnectCancelsLastRequest(t *testing.T) {
	for _, version := range []string{"HTTP/1.0", "HTTP/1.1\r\nConnection: close"} {
		for _, path := range []string{"/slow", "/events"} {
			inLab(t, func(t *testing.T, l *lab) {
				cancelled := make(chan struct{})
				l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if strings.HasPrefix(r.URL.Path, "/events") {
						w.(http.Flusher).Flush()
					}
					<-r.Context().Done()
					close(cancelled)
				}))
				l.startFrontAndMember(l.webSite(), ConnSettings{})
				c := l.conn(clientAddr, frontAddr)
				write(t, c, "GET "+path+" "+version+"\r\nHost: x\r\n\r\n")
				go func() { _, _ = io.Copy(io.Discard, c) }()
				time.Sleep(time.Second)
				_ = c.Close()
				select {
				case <-cancelled:
				case <-time.After(3 * halfCloseGrace):
					t.Errorf("%s %q is still running", path, version)
				}
			})
		}
	}
}

// halfClosedConn is a connection whose client has sent a request and then closed its sending side.
type halfClosedConn struct {
	net.Conn
	request io.Reader
}

func (c halfClosedConn) Read(p []byte) (int, error) { return c.request.Read(p) }

func TestHalfClosedClientReceivesFlowingResponse(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			for range 10 {
				time.Sleep(halfCloseGrace / 2)
				_, _ = io.WriteString(w, "x")
				w.(http.Flusher).Flush()
			}
		}))
		l.startFrontAndMember(l.webSite(), ConnSettings{})
		client, server := net.Pipe()
		l.net.Deliver(frontAddr, halfClosedConn{server, strings.NewReader("GET / HTTP/1.0\r\n\r\n")})
		if got := l.read(client, "GET").body; len(got) != 10 {
			t.Errorf("got %q", got)
		}
	})
}
