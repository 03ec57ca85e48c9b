package proxy

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/route"
)

func randomBody(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// slowReader delivers at most 50 kB per second.
type slowReader struct{ io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p[:min(len(p), 50_000)])
	time.Sleep(time.Duration(n) * time.Second / 50_000)
	return n, err
}

// lateErrorConn delays write errors. In-memory connections cannot half-close, so without the delay
// the write error of a rejected upload would race with the response.
type lateErrorConn struct{ net.Conn }

func (c lateErrorConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		time.Sleep(time.Second)
	}
	return n, err
}

// bufferLab is a test cluster in which a buffering front forwards to a member's agent, which
// forwards to a web server.
type bufferLab struct {
	*lab
	client *http.Transport
	front  *Proxy
	busy   atomic.Int64 // for how long the web server worked on the last request
}

// inBufferLab runs the test with HTTP/1.1 and with HTTP/2, and checks that the buffers release all
// their disk space.
func inBufferLab(t *testing.T, site Settings, server http.HandlerFunc, test func(*testing.T, *bufferLab)) {
	for _, version := range []string{"h1", "h2"} {
		t.Run(version, func(t *testing.T) {
			dir := t.TempDir()
			inLab(t, func(t *testing.T, l *lab) {
				b, s := &bufferLab{lab: l, client: l.h2cClient()}, site
				if version == "h1" {
					dial := b.client.DialContext
					b.client.Protocols = nil
					b.client.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
						conn, err := dial(ctx, network, addr)
						return lateErrorConn{conn}, err
					}
				}
				b.client.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
				b.client.ExpectContinueTimeout = time.Hour
				l.serve(localOriginAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					start := time.Now()
					server(w, r)
					b.busy.Store(int64(time.Since(start)))
				}))
				s.BufferDir = dir + s.BufferDir
				s.Routes = l.routes(route.Route{Farm: "web", Chain: l.chain(), Buffer: route.BufferBoth},
					route.Route{Path: "/unbuffered", Buffer: route.BufferNone})
				b.front = l.startFrontAndMember(&s, ConnSettings{})
				test(t, b)
				time.Sleep(time.Minute)
				if files, _ := os.ReadDir(dir); len(files) > 0 || b.front.spool.Used() != 0 {
					t.Errorf("%d files and %d bytes are left", len(files), b.front.spool.Used())
				}
			})
		})
	}
}

func (b *bufferLab) workerWasHeld() bool {
	synctest.Wait()
	return time.Duration(b.busy.Load()) > time.Second
}

func TestRequestBuffering(t *testing.T) {
	const size, intact = 1_000_000, "1000000 true"
	body := randomBody(size)
	server := func(w http.ResponseWriter, r *http.Request) {
		got, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, r.ContentLength, bytes.Equal(got, body))
	}
	for name, tc := range map[string]struct {
		site          Settings
		length        int64
		want          string
		held, finding bool
	}{
		"with length":            {Settings{}, size, intact, false, false},
		"chunked":                {Settings{}, -1, intact, false, false},
		"body limit":             {Settings{BufferMax: size / 2}, size, intact, true, false},
		"body limit, chunked":    {Settings{BufferMax: size / 2}, -1, "proxy.buffer_max", false, false},
		"total limit":            {Settings{BufferTotal: size / 2}, size, intact, true, true},
		"total limit, chunked":   {Settings{BufferTotal: size / 2}, -1, "proxy.buffer_total", false, true},
		"no directory":           {Settings{BufferDir: "/missing"}, size, intact, true, true},
		"max_body still applies": {Settings{MaxBody: size / 2}, -1, "max_body", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			inBufferLab(t, tc.site, server, func(t *testing.T, b *bufferLab) {
				req := newRequest(t, "POST", "/", slowReader{bytes.NewReader(body)})
				req.ContentLength = tc.length
				req.Header.Set("Expect", "100-continue")
				_, got := fetch(b.client, req)
				held, findings := b.workerWasHeld(), b.front.Findings()
				if !strings.Contains(got, tc.want) || held != tc.held || (findings != nil) != tc.finding {
					t.Errorf("got %q, worker held: %v, findings: %v", got, held, findings)
				}
			})
		})
	}
}

// WSGI and FastCGI applications take a body without a length for an empty one.
func TestUploadOfUnknownLengthIsBufferedByDefault(t *testing.T) {
	body := randomBody(300_000)
	server := func(w http.ResponseWriter, r *http.Request) {
		got, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, r.ContentLength, bytes.Equal(got, body))
	}
	inBufferLab(t, Settings{BufferMax: 400_000}, server, func(t *testing.T, b *bufferLab) {
		s := b.front.site.Load().Settings
		s.Routes = b.routes(route.Route{Farm: "web", Chain: b.chain()},
			route.Route{Path: "/streamed", Buffer: route.BufferNone},
			route.Route{Path: "/response", Buffer: route.BufferResponse})
		b.front.SetSite(&s)
		for _, tc := range []struct {
			path, contentType string
			copies            int
			want              string
		}{
			{"/", "text/plain", 1, "300000 true"},
			{"/response", "text/plain", 1, "300000 true"},
			{"/streamed", "text/plain", 1, "-1 true"},
			{"/", "application/connect+proto", 1, "-1 true"},
			{"/", "text/plain", 2, "proxy.buffer_max"},
		} {
			req := newRequest(t, "POST", tc.path, slowReader{bytes.NewReader(bytes.Repeat(body, tc.copies))})
			req.Header.Set("Content-Type", tc.contentType)
			if _, got := fetch(b.client, req); !strings.Contains(got, tc.want) {
				t.Errorf("%+v: got %q", tc, got)
			}
		}
	})
}

func TestResponseBuffering(t *testing.T) {
	const size = 2_000_000
	body := randomBody(size)
	server := func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(w.Header(), r.URL.Query())
		_, _ = w.Write(body)
		if r.URL.Path == "/broken" {
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		}
		w.Header().Set(http.TrailerPrefix+"X-Sum", "7")
	}
	for name, tc := range map[string]struct {
		site   Settings
		target string
		held   bool
	}{
		"chunked":           {Settings{}, "/", false},
		"with length":       {Settings{}, "/?Content-Length=2000000", false},
		"broken":            {Settings{}, "/broken", false},
		"body limit":        {Settings{BufferMax: size / 4}, "/", true},
		"total limit":       {Settings{BufferTotal: size / 4}, "/", true},
		"no directory":      {Settings{BufferDir: "/missing"}, "/", true},
		"route opts out":    {Settings{}, "/unbuffered", true},
		"X-Accel-Buffering": {Settings{}, "/?X-Accel-Buffering=no", true},
		"event stream":      {Settings{}, "/?Content-Type=text/event-stream", true},
		"incremental":       {Settings{}, "/?Incremental=%3F1", true},
	} {
		t.Run(name, func(t *testing.T) {
			inBufferLab(t, tc.site, server, func(t *testing.T, b *bufferLab) {
				res, err := b.client.RoundTrip(newRequest(t, "GET", tc.target, nil))
				if err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(slowReader{res.Body})
				if !bytes.Equal(got, body) || (err != nil) != (name == "broken") || b.workerWasHeld() != tc.held {
					t.Errorf("%d bytes, %v, worker held: %v", len(got), err, b.workerWasHeld())
				}
				if tc.target == "/" && res.Trailer.Get("X-Sum") != "7" {
					t.Errorf("trailers: %v", res.Trailer)
				}
			})
		})
	}
}

func TestBufferedResponseIsNotDelayedAndCanBeCancelled(t *testing.T) {
	server := func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "first\n")
		w.(http.Flusher).Flush()
		time.Sleep(time.Second)
		_, _ = w.Write(make([]byte, 1<<20))
		<-r.Context().Done()
	}
	inBufferLab(t, Settings{}, server, func(t *testing.T, b *bufferLab) {
		start := time.Now()
		res, err := b.client.RoundTrip(newRequest(t, "GET", "/", nil))
		if err != nil {
			t.Fatal(err)
		}
		if line, _ := bufio.NewReader(res.Body).ReadString('\n'); line == "" || time.Since(start) >= time.Second {
			t.Errorf("got %q after %v", line, time.Since(start))
		}
		time.Sleep(2 * time.Second)
		_ = res.Body.Close()
		time.Sleep(3 * time.Second)
		if o := b.outcome(); o.Reason != "client" || b.busy.Load() == 0 || b.liveOf("web", "member").Failed() > 0 {
			t.Errorf("%+v", o)
		}
	})
}

func TestBufferedRequestIsRetriedWhole(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		body := randomBody(5 * maxReplayBytes)
		l.serve(originAt(0), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.CopyN(io.Discard, r.Body, 2*maxReplayBytes)
			panic(http.ErrAbortHandler)
		}))
		l.serveH2C(h2cAddr, http.HandlerFunc(echo))
		l.addPhysical("web", "a", "http://"+originAt(0))
		l.addPhysical("web", "b", "h2c://"+h2cAddr)
		route := route.Route{Farm: "web", Chain: l.chain("order a b"), Buffer: route.BufferRequest}
		l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route), BufferDir: t.TempDir()})
		text := fmt.Sprintf("%x", body)
		for method, retried := range map[string]bool{"PUT": true, "POST": false} {
			_, got := fetch(l.h2cClient(), newRequest(t, method, "/", strings.NewReader(text)))
			if strings.Contains(got, text) != retried {
				t.Errorf("%s: %.100q", method, got)
			}
		}
	})
}

func TestLateShortBodyGetsContentLength(t *testing.T) {
	// Firefox sends a TE header, and Java offers an upgrade to h2c. Neither header may cause the
	// request to be treated as a bidirectional stream, which is not buffered.
	for _, header := range []string{"A: b", "TE: trailers", "Connection: upgrade\r\nUpgrade: h2c"} {
		inLab(t, func(t *testing.T, l *lab) {
			l.serve(localOriginAddr, http.HandlerFunc(echo))
			l.startFrontAndMember(l.webSite(), ConnSettings{})
			c := l.conn(clientAddr, frontAddr)
			write(t, c, "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"+header+"\r\n\r\n")
			time.Sleep(200 * time.Millisecond)
			write(t, c, "5\r\nhello\r\n0\r\n\r\n")
			if got := l.read(c, "POST").body; !strings.Contains(got, "Content-Length: 5\n") {
				t.Errorf("with %q the origin received:\n%s", header, got)
			}
		})
	}
}
