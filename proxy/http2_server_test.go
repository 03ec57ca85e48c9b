package proxy

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/textproto"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/http2"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/stream"
)

// h2cClient returns a client that connects to the test server with unencrypted HTTP/2.
func (st *testServer) h2cClient() *http.Transport {
	tr := &http.Transport{
		Protocols: onlyH2C,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return st.net.Dial(ctx, netip.MustParseAddr(clientAddr), frontAddr)
		},
		DisableCompression: true,
	}
	st.t.Cleanup(tr.CloseIdleConnections)
	return tr
}

// handleExchanges makes the server pass HTTP/2 requests to f instead of proxying them.
func (st *testServer) handleExchanges(f func(f downstream, req *h1.Request)) {
	st.s.serveStream = func(x *exchange, fr downstream, _ *connInfo) { f(fr, &x.req) }
}

// handlePages installs h as the handler for all paths under /status/.
func (st *testServer) handlePages(h http.HandlerFunc) {
	st.site.Status = h
	st.h.SetSite(&st.site)
}

// parseTestResponse builds a parsed member response from the given status line and header lines.
func parseTestResponse(lines ...string) *h1.Response {
	var res h1.Response
	text := strings.Join(lines, "\r\n") + "\r\n\r\n"
	if _, err := h1.ParseResponse([]byte(text), nil, h1.MethodGet, &res); err != nil {
		panic(err)
	}
	return &res
}

// respondText sends a 200 response with the given text as its body.
func respondText(f downstream, text string) {
	_ = f.writeHeader(parseTestResponse("HTTP/1.1 200 OK", fmt.Sprintf("Content-Length: %d", len(text))), nil)
	_ = f.write([]byte(text))
	_ = f.finish(nil)
}

// do sends a request and reads the response.
func (st *testServer) do(tr *http.Transport, req *http.Request) (*http.Response, string) {
	st.t.Helper()
	res, err := tr.RoundTrip(req)
	if err != nil {
		st.t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		st.t.Fatal(err)
	}
	return res, string(b)
}

func newRequest(t *testing.T, method, target string, body io.Reader) *http.Request {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://example.com"+target, body)
	if err != nil {
		t.Fatal(err)
	}
	return req
}

func TestHTTP2Response(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handleExchanges(func(f downstream, _ *h1.Request) {
			_ = f.writeInterim(parseTestResponse("HTTP/1.1 100 Continue"))
			_ = f.writeInterim(parseTestResponse("HTTP/1.1 103 Early Hints", "Link: </a>", "Connection: X-Hop", "X-Hop: 1"))
			_ = f.writeHeader(parseTestResponse("HTTP/1.1 203 Odd", "Date: Mon, 01 Jan 2001 00:00:00 GMT", "X-A: 1", "x-a: 2", "Via: 1.1 member",
				"Connection: X-Hop", "X-Hop: 1", "Keep-Alive: 5", "Backhand-Load: 1", "Transfer-Encoding: chunked", "Trailer: X-Sum"), []byte("1.1 us"))
			_ = f.write([]byte("<html>"))
			_ = f.flush()
			_ = f.write([]byte("more"))
			if err := f.finish([]h1.Field{{Name: []byte("X-Sum"), Value: []byte("1")}, {Name: []byte("x-unannounced"), Value: []byte("2")}}); err != nil {
				t.Error(err)
			}
		})
		var hints []string
		req := newRequest(t, "GET", "/", nil)
		req = req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
			Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
				hints = append(hints, fmt.Sprint(code, h))
				return nil
			},
		}))
		res, body := st.do(st.h2cClient(), req)
		want := http.Header{
			"Date": {"Mon, 01 Jan 2001 00:00:00 GMT"}, "X-A": {"1", "2"}, "Via": {"1.1 member", "1.1 us"},
		}
		if diff := cmp.Diff(want, res.Header); diff != "" || res.StatusCode != 203 || body != "<html>more" {
			t.Errorf("got %d, %q, headers (-want +got):\n%s", res.StatusCode, body, diff)
		}
		if diff := cmp.Diff(http.Header{"X-Sum": {"1"}, "X-Unannounced": {"2"}}, res.Trailer); diff != "" {
			t.Errorf("trailers (-want +got):\n%s", diff)
		}
		if diff := cmp.Diff([]string{"103 map[Link:[</a>]]"}, hints); diff != "" {
			t.Errorf("interim responses (-want +got):\n%s", diff)
		}
	})
}

func TestHTTP2ResponseLengths(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handleExchanges(func(f downstream, req *h1.Request) {
			res := parseTestResponse("HTTP/1.1 200 OK", "Content-Length: 5")
			if req.MethodID == h1.MethodHead {
				res.Framing = h1.FramingNone
			}
			if string(req.Path) == "/304" {
				res = parseTestResponse("HTTP/1.1 304 Not Modified", "Content-Length: 5")
			}
			_ = f.writeHeader(res, nil)
			if req.MethodID == h1.MethodGet && string(req.Path) != "/304" {
				_ = f.write([]byte("hello"))
			}
			_ = f.finish(nil)
		})
		tr := st.h2cClient()
		for _, c := range []struct{ method, path, body string }{{"GET", "/", "hello"}, {"HEAD", "/", ""}, {"GET", "/304", ""}} {
			res, err := tr.RoundTrip(newRequest(t, c.method, c.path, nil))
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(res.Body) // net/http's client expects a body if a 304 has a length
			_ = res.Body.Close()
			if res.Header.Get("Content-Length") != "5" || string(body) != c.body {
				t.Errorf("%s %s: length %q, body %q", c.method, c.path, res.Header.Get("Content-Length"), body)
			}
		}
	})
}

func TestAbortIsSeenByTheClient(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handleExchanges(func(f downstream, _ *h1.Request) {
			_ = f.writeHeader(parseTestResponse("HTTP/1.1 200 OK", "Transfer-Encoding: chunked"), nil)
			_ = f.write([]byte("half"))
			_ = f.flush()
			f.abort()
		})
		res, err := st.h2cClient().RoundTrip(newRequest(t, "GET", "/", nil))
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if b, err := io.ReadAll(res.Body); string(b) != "half" || err == nil {
			t.Errorf("read %q, %v", b, err)
		}
		if st.s.Stats().Panics != 0 {
			t.Error("an abort was counted as a panic")
		}
	})
}

func TestWatchReportsDisconnect(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		gone, over := make(chan struct{}), make(chan struct{})
		st.handleExchanges(func(f downstream, _ *h1.Request) {
			defer close(over)
			stop := f.watchDisconnect(func() { t.Error("the disconnect callback ran after stop") })
			stop()
			stop()
			stop = f.watchDisconnect(func() { close(gone) })
			<-gone
			stop()
		})
		ctx, cancel := context.WithCancel(t.Context())
		tr := st.h2cClient()
		go func() {
			res, err := tr.RoundTrip(newRequest(t, "GET", "/", nil).WithContext(ctx))
			if err == nil {
				_ = res.Body.Close()
			}
		}()
		synctest.Wait()
		cancel()
		<-over
	})
}

func TestSlowReaderIsCutOff(t *testing.T) {
	for _, c := range []struct {
		name string
		read func(c net.Conn)
	}{
		{"no flow-control window", func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }},
		{"does not read its connection", func(net.Conn) {}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
				got := make(chan error, 1)
				st.handleExchanges(func(f downstream, _ *h1.Request) {
					err := f.writeHeader(parseTestResponse("HTTP/1.1 200 OK", "Transfer-Encoding: chunked"), nil)
					begun := time.Now()
					for err == nil {
						err = f.write(make([]byte, 64<<10))
					}
					if took := time.Since(begun); took < time.Minute || took > 76*time.Second {
						t.Errorf("cut off after %v", took)
					}
					got <- err
				})
				conn := st.dial(clientAddr, "")
				go c.read(conn)
				conn.sendFrames(http2ClientPreface, http2Frame(headersFrame, endStream|endHeaders, 1, getHeaders))
				if err := <-got; !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("writing ended with %v", err)
				}
			})
		})
	}
}

func TestExchangeThatPanicsIsLogged(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handleExchanges(func(downstream, *h1.Request) { panic("oops") })
		if res, err := st.h2cClient().RoundTrip(newRequest(t, "GET", "/", nil)); err == nil {
			_ = res.Body.Close()
			t.Error("got a response, want an error")
		}
		synctest.Wait()
		if n := st.s.Stats().Panics; n != 1 || !strings.Contains(st.log.String(), "oops") {
			t.Errorf("%d panics are counted; the log has:\n%s", n, st.log.String())
		}
	})
}

func TestShutdownOfHTTP2(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		begun, finish := make(chan struct{}), make(chan struct{})
		st.handleExchanges(func(f downstream, _ *h1.Request) {
			close(begun)
			<-finish
			respondText(f, "done")
		})
		idle := st.dial(clientAddr, "")
		go func() { _, _ = io.Copy(io.Discard, idle) }()
		idle.sendFrames(http2ClientPreface)
		answer := make(chan string, 1)
		tr := st.h2cClient()
		go func() {
			res, err := tr.RoundTrip(newRequest(t, "GET", "/", nil))
			if err != nil {
				answer <- err.Error()
				return
			}
			defer res.Body.Close()
			b, _ := io.ReadAll(res.Body)
			answer <- string(b)
		}()
		<-begun
		ended := make(chan error, 1)
		go func() { ended <- st.s.Shutdown(t.Context()) }()
		time.Sleep(5 * time.Second)
		if st.s.Stats().Open != 1 {
			t.Errorf("%d connections are open", st.s.Stats().Open)
		}
		close(finish)
		if got := <-answer; got != "done" {
			t.Errorf("got response %q, want done", got)
		}
		if err := <-ended; err != nil {
			t.Errorf("Shutdown: %v", err)
		}
		if st.s.Stats().Open != 0 {
			t.Error("Shutdown did not wait for the connection")
		}
	})
}

func TestLeavingSendsGoAway(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handleExchanges(func(f downstream, _ *h1.Request) { respondText(f, "hello") })
		tr := st.h2cClient()
		get := func() {
			t.Helper()
			if _, body := st.do(tr, newRequest(t, "GET", "/", nil)); body != "hello" {
				t.Errorf("got response %q, want hello", body)
			}
		}
		conns := func() uint64 { return st.s.Stats().Accepted }
		get()
		get()
		if conns() != 1 {
			t.Fatalf("%d connections for two requests", conns())
		}
		st.s.SetLeaving(true)
		synctest.Wait()
		get()
		synctest.Wait()
		get()
		if conns() != 3 {
			t.Errorf("while leaving, %d connections for two more requests", conns()-1)
		}
		time.Sleep(5 * time.Second)
		if n := st.s.Stats().Open; n != 0 {
			t.Errorf("%d connections are left", n)
		}
		st.s.SetLeaving(false)
		get()
		get()
		if conns() != 4 {
			t.Errorf("after all, %d connections for two more requests", conns()-3)
		}
	})
}

func TestIdleHTTP2EndsAfterKeepAlive(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handleExchanges(func(f downstream, _ *h1.Request) { respondText(f, "hello") })
		st.do(st.h2cClient(), newRequest(t, "GET", "/", nil))
		time.Sleep(59 * time.Second)
		if st.s.Stats().Open != 1 {
			t.Error("the connection ended too early")
		}
		time.Sleep(5 * time.Second)
		if st.s.Stats().Open != 0 {
			t.Error("the connection is open")
		}
	})
}

func TestHTTP2ProtocolErrorsAreCounted(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		c := st.dial(clientAddr, "")
		go func() { _, _ = io.Copy(io.Discard, c) }()
		c.sendFrames(http2ClientPreface, http2Frame(rstFrame, 0, 1, cancelCode)) // resets a stream that was never opened
		time.Sleep(2 * time.Second)
		if got := st.s.Stats(); got.BadHTTP2 == 0 || got.Open != 0 {
			t.Errorf("stats: %+v", got)
		}
	})
}

func TestRapidReset(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		release := make(chan struct{})
		var running, most atomic.Int64
		st.handleExchanges(func(downstream, *h1.Request) {
			most.Store(max(most.Load(), running.Add(1)))
			<-release // even if the stream is reset
			running.Add(-1)
		})
		c := st.dial(clientAddr, "")
		var last byte
		go func() { last = lastGoAway(c) }()
		c.sendFrames(http2ClientPreface)
		for id := uint32(1); id < 20_000; id += 2 {
			if !c.sendFrames(http2Frame(headersFrame, endStream|endHeaders, id, getHeaders), http2Frame(rstFrame, 0, id, cancelCode)) {
				break
			}
		}
		close(release)
		synctest.Sleep(5 * time.Second)
		if most.Load() > stream.DefaultMaxStreams || last != 0xb { // ENHANCE_YOUR_CALM
			t.Errorf("%d handlers ran at once; closed with code %#x", most.Load(), last)
		}
		if st.s.Stats().Open != 0 {
			t.Error("the connection is open")
		}
	})
}

func TestContinuationFlood(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		st.handleExchanges(func(downstream, *h1.Request) { t.Error("the flood was handled as a request") })
		c := st.dial(clientAddr, "")
		go func() { _, _ = io.Copy(io.Discard, c) }()
		c.sendFrames(http2ClientPreface, http2Frame(headersFrame, 0, 1, getHeaders))
		sent, field := 0, "\x00\x01x\x7f\x80\x07"+strings.Repeat("y", 1023) // a literal of 127+896 octets
		for sent < 100<<20 && c.sendFrames(http2Frame(continuationFrame, 0, 1, strings.Repeat(field, 8))) {
			sent += 8 * len(field)
		}
		time.Sleep(5 * time.Second)
		if sent > 1<<20 || st.s.Stats().Open != 0 {
			t.Errorf("the server accepted %d bytes; %d connections are open", sent, st.s.Stats().Open)
		}
	})
}

// HTTP/2 frame types, flags and an error code from RFC 9113. The constant getHeaders is an encoded
// GET / for example.com that does not use HPACK's dynamic table.
const (
	headersFrame, rstFrame, goAwayFrame, continuationFrame = 1, 3, 7, 9

	endStream, endHeaders = 1, 4

	cancelCode         = "\x00\x00\x00\x08"
	getHeaders         = "\x82\x86\x84\x01\x0bexample.com"
	http2ClientPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
)

// http2Frame encodes an HTTP/2 frame.
func http2Frame(kind, flags byte, stream uint32, payload string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(payload))<<8|uint32(kind))
	b = binary.BigEndian.AppendUint32(append(b, flags), stream)
	return string(b) + payload
}

// sendFrames sends raw HTTP/2 frames. It returns false if the write fails.
func (c *client) sendFrames(frames ...string) bool {
	_ = c.SetWriteDeadline(time.Now().Add(5 * time.Second))
	_, err := io.WriteString(c.Conn, strings.Join(frames, ""))
	return err == nil
}

// lastGoAway reads frames to the end, and returns the code of the last GOAWAY, or 0.
func lastGoAway(r io.Reader) (code byte) {
	var head [9]byte
	for {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return code
		}
		payload := make([]byte, binary.BigEndian.Uint32(append([]byte{0}, head[:3]...)))
		if _, err := io.ReadFull(r, payload); err != nil {
			return code
		}
		if head[3] == goAwayFrame {
			code = payload[7]
		}
	}
}

func TestHTTP2RequestConvertsToHTTP1(t *testing.T) {
	for _, c := range []struct {
		name string
		req  func(t *testing.T) *http.Request
		want []string // in any order
	}{
		{"GET", func(t *testing.T) *http.Request {
			r := newRequest(t, "GET", "/a%20b;c/?x=1&y", nil)
			r.Header = http.Header{"X-A": {"1", "2"}, "User-Agent": {"ua"}}
			return r
		}, []string{"GET /a%20b;c/?x=1&y HTTP/1.1", "Host: example.com", "X-A: 1", "X-A: 2", "User-Agent: ua"}},
		{"split cookies are joined", func(t *testing.T) *http.Request {
			r := newRequest(t, "GET", "/", nil)
			r.Header = http.Header{"Cookie": {"a=1; b=2", "c=3"}, "User-Agent": {"ua"}}
			return r
		}, []string{"GET / HTTP/1.1", "Host: example.com", "Cookie: a=1; b=2; c=3", "User-Agent: ua"}},
		{"a body of known length", func(t *testing.T) *http.Request {
			r := newRequest(t, "POST", "/", strings.NewReader("hello"))
			r.Header.Set("User-Agent", "ua")
			return r
		}, []string{"POST / HTTP/1.1", "Host: example.com", "Content-Length: 5", "User-Agent: ua"}},
		{"a body of unknown length with trailers, and TE", func(t *testing.T) *http.Request {
			r := newRequest(t, "POST", "/", io.NopCloser(strings.NewReader("hello")))
			r.Header = http.Header{"User-Agent": {"ua"}, "Te": {"trailers"}}
			r.Trailer = http.Header{"X-Sum": {"1"}}
			return r
		}, []string{"POST / HTTP/1.1", "Host: example.com", "Transfer-Encoding: chunked", "Te: trailers", "Trailer: X-Sum", "User-Agent: ua"}},
		{"OPTIONS of the whole server", func(t *testing.T) *http.Request {
			r := newRequest(t, "OPTIONS", "", nil)
			r.URL.Opaque, r.Header = "*", http.Header{"User-Agent": {"ua"}}
			return r
		}, []string{"OPTIONS * HTTP/1.1", "Host: example.com", "User-Agent: ua"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
				var got []string
				st.handleExchanges(func(f downstream, _ *h1.Request) {
					head, _ := f.(*h2Downstream).stream.HTTP1Headers()
					got = strings.Split(strings.TrimSuffix(string(head), "\r\n\r\n"), "\r\n")
					respondText(f, "")
				})
				st.do(st.h2cClient(), c.req(t))
				slices.Sort(got)
				slices.Sort(c.want)
				if diff := cmp.Diff(c.want, got); diff != "" {
					t.Errorf("the head (-want +got):\n%s", diff)
				}
			})
		})
	}
}

func TestHTTP2Expect(t *testing.T) {
	for _, tc := range []struct {
		what, first string // first is the member's first response
		status      int
		unsent      int
		took        time.Duration
	}{
		{"the member asks for the body", "HTTP/1.1 100 Continue\r\n\r\n", 200, 0, 0},
		{"the member rejects the body", "HTTP/1.1 413 No\r\nContent-Length: 0\r\n\r\n", 413, 5, 0},
		{"the member is silent, so the proxy sends 100", "", 200, 0, expectContinueTimeout},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serveConns(localOriginAddr, func(_ int, c net.Conn, r *bufio.Reader) {
				req, err := http.ReadRequest(r)
				if err != nil {
					return
				}
				if tc.first != "" {
					_, _ = io.WriteString(c, tc.first)
				}
				if b, _ := io.ReadAll(req.Body); string(b) == "hello" {
					_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
				}
			})
			l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{newTestOrigin("web", localOriginAddr)}})
			tr, body := l.transport(frontAddr, onlyH2C), strings.NewReader("hello")
			tr.ExpectContinueTimeout = time.Hour
			req := newRequest(t, "POST", "/", body)
			req.Header.Set("Expect", "100-continue")
			res, _ := fetch(tr, req)
			if took := l.outcome().Took; res.StatusCode != tc.status || body.Len() != tc.unsent || took != tc.took {
				t.Errorf("%s: %d after %v, with %d bytes unsent", tc.what, res.StatusCode, took, body.Len())
			}
		})
	}
}

func TestHTTP2ConnectionGetsNewTimeoutsOnReload(t *testing.T) {
	inHTTP2(t, respondWithName(strings.Repeat("x", 1<<20)), func(t *testing.T, l *lab, tr *http.Transport) {
		tr.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
		fetch(tr, newRequest(t, "GET", "/", nil))
		h := l.handler["front"]
		h.SetSite(&Settings{Origins: h.site.Load().Origins, Total: 3 * time.Second, KeepAlive: 5 * time.Second})
		res, err := tr.RoundTrip(newRequest(t, "GET", "/", nil)) // the body is never read
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		time.Sleep(9 * time.Second)
		if o := l.outcome(); o.Reason != "total" || o.Took != 3*time.Second || l.net.DialCount(frontAddr) != 1 {
			t.Errorf("%q after %v, with %d connections", o.Reason, o.Took, l.net.DialCount(frontAddr))
		}
		fetch(tr, newRequest(t, "GET", "/", nil))
		if l.net.DialCount(frontAddr) != 2 {
			t.Error("the idle connection stayed open")
		}
	})
}

func TestIdleHTTP2HasOneGoroutineAndEndsAtOnceOnShutdown(t *testing.T) {
	withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
		for range 10 {
			st.do(st.h2cClient(), newRequest(t, "GET", "/", nil))
		}
		synctest.Sleep(3 * time.Second)
		stacks, n := make([]byte, 4<<20), 0
		for stack := range bytes.SplitSeq(stacks[:runtime.Stack(stacks, true)], []byte("\n\n")) {
			if bytes.Contains(stack, []byte("synctest bubble")) && bytes.Contains(stack, []byte("proxy/internal/codec/h2.")) {
				n++
			}
		}
		begun := time.Now()
		if err := st.s.Shutdown(t.Context()); err != nil || time.Since(begun) > 200*time.Millisecond || n != 10 {
			t.Errorf("10 connections have %d goroutines; Shutdown takes %v: %v", n, time.Since(begun), err)
		}
	})
}

func TestHTTP2BodyMayContinueAfterResponse(t *testing.T) {
	for path, want := range map[string]time.Duration{"/status/": lingerIdleTimeout, "/no-route": lingerIdleTimeout} {
		withTestServer(t, ServerConfig{}, func(t *testing.T, st *testServer) {
			st.handlePages(func(http.ResponseWriter, *http.Request) {})
			c, begun := st.dial(clientAddr, ""), time.Now()
			c.sendFrames(http2ClientPreface, http2Frame(headersFrame, endHeaders, 1, "\x83\x86\x01\x01a\x04"+string(rune(len(path)))+path))
			for frames := http2.NewFramer(nil, c); ; {
				f, err := frames.ReadFrame()
				if err != nil {
					t.Fatal(err)
				}
				if reset, is := f.(*http2.RSTStreamFrame); is {
					if took := time.Since(begun); reset.ErrCode != http2.ErrCodeNo || took != want {
						t.Errorf("%s: %v after %v, want none after %v", path, reset.ErrCode, took, want)
					}
					return
				}
			}
		})
	}
}
