//go:build long

package conformance

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	coder "github.com/coder/websocket"
	gorilla "github.com/gorilla/websocket"

	"backhand/proxy"
)

// startHTTPServer runs a net/http server with the handler h until the test ends, and returns its
// URL.
func startHTTPServer(t *testing.T, h http.Handler) *url.URL {
	t.Helper()
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return &url.URL{Scheme: "http", Host: srv.Listener.Addr().String()}
}

// wssClients has a function for each WebSocket library that connects over TLS (wss).
var wssClients = map[string]func(t *testing.T, front string, cfg *tls.Config) wsConn{
	"coder": func(t *testing.T, front string, cfg *tls.Config) wsConn {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), wsTimeout)
		t.Cleanup(cancel)
		tr := &http.Transport{TLSClientConfig: cfg}
		t.Cleanup(tr.CloseIdleConnections)
		c, _, err := coder.Dial(ctx, "wss://"+front+"/chat", &coder.DialOptions{HTTPClient: &http.Client{Transport: tr}})
		if err != nil {
			t.Fatal(err)
		}
		c.SetReadLimit(maxWSMessage)
		t.Cleanup(func() { _ = c.CloseNow() })
		return &coderConn{ctx, c}
	},
	"gorilla": func(t *testing.T, front string, cfg *tls.Config) wsConn {
		t.Helper()
		d := gorilla.Dialer{TLSClientConfig: cfg, HandshakeTimeout: stepTimeout}
		c, _, err := d.Dial("wss://"+front+"/chat", nil)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.SetReadDeadline(time.Now().Add(wsTimeout))
		t.Cleanup(func() { _ = c.Close() })
		return &gorillaConn{c}
	},
}

// Fragmented messages and the closing handshake pass through one or two agents, with and without
// TLS.
func TestWebSocketTopologies(t *testing.T) {
	for way, start := range topologies {
		for server, handler := range wsServers {
			t.Run(way+", "+server, func(t *testing.T) {
				t.Parallel()
				at := startHTTPServer(t, handler(t))
				front := start(t, at, proxy.ServerConfig{})
				for client, dial := range wsClients {
					t.Run(client, func(t *testing.T) { echoAndClose(t, dial(t, front)) })
				}
				cfg, trust := testTLS(t)
				front = start(t, at, proxy.ServerConfig{TLS: cfg})
				for client, dial := range wssClients {
					t.Run(client+" over TLS", func(t *testing.T) { echoAndClose(t, dial(t, front, trust)) })
				}
			})
		}
	}
}

func echoAndClose(t *testing.T, c wsConn) {
	t.Helper()
	for _, size := range []int{0, 5, 70_000, 1 << 20} {
		for _, fragments := range []int{1, 7} {
			message := strings.Repeat("abcdefg", size/7+1)[:size]
			if err := c.writeMessage(true, []byte(message), fragments); err != nil {
				t.Fatal(err)
			}
			if text, got, err := c.readMessage(); err != nil || !text || string(got) != message {
				t.Fatalf("of %d bytes in %d fragments %d came back, %v", size, fragments, len(got), err)
			}
		}
	}
	checkCloseHandshake(t, c)
}

// Data that a client or server sends in the same write as its handshake must arrive. Data sent just
// before a half-close must arrive too.
func TestBytesAfterTheHandshake(t *testing.T) {
	for way, start := range topologies {
		for _, secure := range []bool{false, true} {
			name := way
			if secure {
				name += ", TLS"
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				at := startHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					c, brw, err := http.NewResponseController(w).Hijack()
					if err != nil {
						t.Error(err)
						return
					}
					defer c.Close()
					_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\nfrom the server;")
					b, _ := io.ReadAll(brw)
					_, _ = io.WriteString(c, "heard "+string(b))
				}))
				cfg, trust := testTLS(t)
				if !secure {
					cfg = nil
				}
				nc, err := net.Dial("tcp", start(t, at, proxy.ServerConfig{TLS: cfg}))
				if err != nil {
					t.Fatal(err)
				}
				if secure {
					nc = tls.Client(nc, trust)
				}
				defer nc.Close()
				_ = nc.SetDeadline(time.Now().Add(stepTimeout))
				_, _ = io.WriteString(nc, "GET /chat HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nfrom the client;")
				r := bufio.NewReader(nc)
				res, err := http.ReadResponse(r, nil)
				if err != nil || res.StatusCode != 101 {
					t.Fatalf("got %+v, %v", res, err)
				}
				if s, err := r.ReadString(';'); s != "from the server;" {
					t.Errorf("after the 101: got %q, %v", s, err)
				}
				_, _ = io.WriteString(nc, "more")
				if err := nc.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
					t.Error(err)
				}
				if b, err := io.ReadAll(r); string(b) != "heard from the client;more" {
					t.Errorf("at the end: got %q, %v", b, err)
				}
			})
		}
	}
}
