package healthcheck

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
)

func TestCheck(t *testing.T) {
	long := "/" + strings.Repeat("long", 50)
	hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for _, c := range []struct {
		name   string
		path   string // empty for a TCP check
		origin *fakeOrigin
		dial   func(context.Context, string, string) (net.Conn, error)
		good   func(int) bool
		why    string // empty if the check passes
	}{
		{name: "TCP connect succeeds", origin: &fakeOrigin{handler: neverRespond}},
		{name: "connection refused", origin: &fakeOrigin{err: errRefused}, why: "connect: connection refused"},
		{name: "connect timeout", dial: hang, why: "connect: no answer within 1s"},
		{name: "unknown host", origin: &fakeOrigin{err: &net.DNSError{Err: "no such host", Name: "origin.test"}}, why: "connect: no such host"},
		{name: "200", path: "/health", origin: &fakeOrigin{handler: respondWithStatus(200)}},
		{name: "399", path: "/health", origin: &fakeOrigin{handler: respondWithStatus(399)}},
		{name: "204 without a body", path: "/health", origin: &fakeOrigin{handler: respondWith("HTTP/1.1 204 No Content\r\n\r\n")}},
		{name: "HTTP/1.0 body until close", path: "/health", origin: &fakeOrigin{handler: respondWith("HTTP/1.0 200 OK\r\n\r\nhello")}},
		{
			name: "missing body", path: "/health",
			origin: &fakeOrigin{handler: respondWith("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n")},
		},
		{
			name: "100 and then 200", path: "/health",
			origin: &fakeOrigin{handler: respondWith("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")},
		},
		{name: "400", path: "/health", origin: &fakeOrigin{handler: respondWithStatus(400)}, why: "GET /health: 400"},
		{name: "503", path: "/health", origin: &fakeOrigin{handler: respondWithStatus(503)}, why: "GET /health: 503"},
		{
			name: "401 configured as healthy", path: "/health", good: func(s int) bool { return s == 401 },
			origin: &fakeOrigin{handler: respondWithStatus(401)},
		},
		{
			name: "200 not configured as healthy", path: "/health", good: func(s int) bool { return s == 401 },
			origin: &fakeOrigin{handler: respondWithStatus(200)}, why: "GET /health: 200",
		},
		{
			name: "101", path: "/health",
			origin: &fakeOrigin{handler: respondWith("HTTP/1.1 101 Switching\r\n\r\n")},
			why:    "GET /health: 101",
		},
		{
			name: "query is included in the reason", path: "/h?a=1",
			origin: &fakeOrigin{handler: respondWithStatus(500)},
			why:    "GET /h?a=1: 500",
		},
		{name: "refused", path: "/health", origin: &fakeOrigin{err: errRefused}, why: "connect: connection refused"},
		{name: "HTTP connect timeout", path: "/health", dial: hang, why: "connect: no answer within 1s"},
		{name: "silence", path: "/health", origin: &fakeOrigin{handler: neverRespond}, why: "GET /health: no answer within 1s"},
		{
			name: "endless 1xx responses", path: "/health", origin: &fakeOrigin{handler: respondWith(strings.Repeat("HTTP/1.1 102 X\r\n\r\n", 2000))},
			why: "GET /health: head longer than 16384 bytes",
		},
		{
			name: "responds and closes before the request is sent", path: "/health",
			dial: func(context.Context, string, string) (net.Conn, error) {
				return writeFailConn{response: strings.NewReader(overloadedResponse)}, nil
			},
			why: "GET /health: 503",
		},
		{
			name: "closed", path: "/health",
			origin: &fakeOrigin{handler: func(net.Conn) {}},
			why:    "GET /health: closed before the answer was whole",
		},
		{
			name: "truncated header", path: "/health",
			origin: &fakeOrigin{handler: respondWith("HTTP/1.1 200 OK\r\nX: y\r\n")},
			why:    "GET /health: closed before the answer was whole",
		},
		{
			name: "not HTTP", path: "/health", origin: &fakeOrigin{handler: respondWith("SSH-2.0-OpenSSH_9.2\r\n\r\n")},
			why: "GET /health: The first line has no valid HTTP version.",
		},
		{
			name: "irregular response that the proxy accepts", path: "/health",
			origin: &fakeOrigin{handler: respondWith("HTTP/1.1 200 OK\nContent-Length : 2, 2\n\nok")},
		},
		{
			name: "irregular response that the proxy rejects", path: "/health",
			origin: &fakeOrigin{handler: respondWith("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nok")},
			why:    "GET /health: Content-Length has more than one value.",
		},
		{
			name: "nonstandard status configured as healthy", path: "/health", good: func(s int) bool { return s == 999 },
			origin: &fakeOrigin{handler: respondWithStatus(999)},
		},
		{
			name: "oversized header", path: "/health",
			origin: &fakeOrigin{handler: respondWith("HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", maxHeaderBytes+8<<10) + "\r\n\r\n")},
			why:    `GET /health: head longer than 16384 bytes`,
		},
		{
			name: "long path is truncated to keep the reason", path: long, origin: &fakeOrigin{handler: neverRespond},
			why: "GET /longlonglonglonglonglonglonglonglon...: no answer within 1s",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dial := c.dial
				if c.origin != nil {
					dial = c.origin.Dial
				}
				o := newOrigin(t, Config{Check: c.path, Good: c.good, Dial: dial})
				began := time.Now()
				o.Probe(t.Context())
				if took := time.Since(began); took > time.Second {
					t.Errorf("the probe took %v", took)
				}
				ready, why := o.Ready()
				if ready != (c.why == "") || why != c.why || len(why) > node.MaxWhy {
					t.Errorf("Ready() = %v, %q, want %q", ready, why, c.why)
				}
			})
		})
	}
}

// The wording of the reasons for a failed health check must not change, because agents of other
// versions parse it from beats.
func TestReasonsAreStableAcrossVersions(t *testing.T) {
	notTLS := func(c net.Conn) {
		go neverRespond(c)
		_, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\n\r\n")
		time.Sleep(time.Millisecond)
	}
	for _, c := range []struct {
		url, why string
		origin   *fakeOrigin
		noAnswer bool
	}{
		{"http://h", "connect: connection refused", &fakeOrigin{err: errRefused}, true},
		{"http://h", "GET /health: no answer within 1s", &fakeOrigin{handler: neverRespond}, true},
		{"http://h", "GET /health: 503", &fakeOrigin{handler: respondWithStatus(503)}, false},
		{"https://h", "connect: TLS: ", &fakeOrigin{handler: notTLS}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{URL: mustURL(t, c.url), Check: "/health", Dial: c.origin.Dial}
			o := newOrigin(t, cfg)
			o.Probe(t.Context())
			time.Sleep(time.Second) // let the fake origin finish
			_, why := o.Ready()
			if !strings.HasPrefix(why, c.why) || node.NoAnswer(why) != c.noAnswer {
				t.Errorf("reason %q with NoAnswer %v, want %q with %v",
					why, node.NoAnswer(why), c.why, c.noAnswer)
			}
		})
	}
}

func TestNotReadyBeforeTheFirstCheck(t *testing.T) {
	o := newOrigin(t, Config{Farm: "web"})
	if ready, why := o.Ready(); ready || why != "not checked yet" {
		t.Errorf("Ready() = %v, %q", ready, why)
	}
	if _, _, ok := o.Busy(); ok || o.StatusError() != nil {
		t.Error("Busy or StatusError has a result before the first probe")
	}
}

func TestCheckAndStatusShareTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := &fakeOrigin{handler: func(c net.Conn) {
			r, err := http.ReadRequest(bufio.NewReader(c))
			if err != nil {
				return
			}
			if r.URL.Path == "/health" {
				time.Sleep(900 * time.Millisecond)
				_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
				return
			}
			neverRespond(c)
		}}
		o := newOrigin(t, Config{Check: "/health", StatusURL: mustURL(t, "http://origin.test:8080/s"), Dial: web.Dial})
		began := time.Now()
		o.Probe(t.Context())
		if took := time.Since(began); took != time.Second {
			t.Errorf("the probe took %v, want 1s for both", took)
		}
		if ready, _ := o.Ready(); !ready || o.StatusError() == nil {
			t.Error("want the origin ready and a status error after a slow status page")
		}
	})
}

func FuzzFormatGetFailure(f *testing.F) {
	f.Add("/health", "503")
	f.Add("/?ä=ö", strings.Repeat("ü", 40))
	f.Add("/"+strings.Repeat("x?é", 99), "no answer within 1s")
	f.Fuzz(func(t *testing.T, path, reason string) {
		u, err := buildCheckURL(mustURL(t, "http://h"), path)
		if err != nil {
			return
		}
		why := new(Origin).formatGetFailure(u, reason)
		if len(why) > node.MaxWhy || strings.ToValidUTF8(why, "") != why {
			t.Errorf("formatGetFailure(%q, %q) = %q (%d bytes), want valid UTF-8 within MaxWhy", path, reason, why, len(why))
		}
		if u.Host != "h" {
			t.Errorf("check %q goes to the host %q", path, u.Host)
		}
	})
}

// TCP retransmits a lost SYN only after a second. That must not mark a healthy server as down.
func TestOneLostSYNDoesNotFailCheck(t *testing.T) {
	for _, path := range []string{"", "/health"} {
		synctest.Test(t, func(t *testing.T) {
			web, dials := &fakeOrigin{handler: respondWithStatus(200)}, 0
			o := newOrigin(t, Config{Check: path, Fall: 1, Rise: 1, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
				dials++
				if dials%2 == 1 {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return web.Dial(ctx, network, addr)
			}})
			for range 3 {
				o.Probe(t.Context())
				if dials%2 != 0 {
					t.Errorf("check %q: got %d dials, want two per probe", path, dials)
				}
				if ready, why := o.Ready(); !ready {
					t.Errorf("check %q: down, %q", path, why)
				}
			}
		})
	}
}
