package proxy

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

func TestHTTP2Expect(t *testing.T) {
	for _, tc := range []struct {
		what, first string // that the member says
		status      int
		unsent      int
		took        time.Duration
	}{
		{"the member asks for the body", "HTTP/1.1 100 Continue\r\n\r\n", 200, 0, 0},
		{"it refuses, and none is sent", "HTTP/1.1 413 No\r\nContent-Length: 0\r\n\r\n", 413, 5, 0},
		{"it says nothing, and we ask", "", 200, 0, waitForContinue},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.rawMember(ownAddr, func(_ int, c net.Conn, r *bufio.Reader) {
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
			l.agent("front", frontAddr, &Site{Origins: []*Origin{origin("web", ownAddr)}})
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

func TestHTTP2ConnectionOutlivesAReloadAndGetsItsTimes(t *testing.T) {
	inHTTP2(t, named(strings.Repeat("x", 1<<20)), func(t *testing.T, l *lab, tr *http.Transport) {
		tr.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
		fetch(tr, newRequest(t, "GET", "/", nil))
		h := l.handler["front"]
		h.SetSite(&Site{Origins: h.site.Load().Origins, Total: 3 * time.Second, KeepAlive: 5 * time.Second})
		res, err := tr.RoundTrip(newRequest(t, "GET", "/", nil)) // of which nothing is read
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		time.Sleep(9 * time.Second)
		if o := l.outcome(); o.Reason != "total" || o.Took != 3*time.Second || l.net.dialled(frontAddr) != 1 {
			t.Errorf("%q after %v, with %d connections", o.Reason, o.Took, l.net.dialled(frontAddr))
		}
		if fetch(tr, newRequest(t, "GET", "/", nil)); l.net.dialled(frontAddr) != 2 {
			t.Error("the idle connection has stayed")
		}
	})
}

func TestIdleHTTP2HasOneGoroutineAndEndsAtOnceOnShutdown(t *testing.T) {
	inStand(t, ServerConfig{}, func(t *testing.T, st *stand) {
		for range 10 {
			st.do(st.h2(), newRequest(t, "GET", "/", nil))
		}
		time.Sleep(3 * time.Second)
		synctest.Wait()
		stacks, n := make([]byte, 4<<20), 0
		for stack := range bytes.SplitSeq(stacks[:runtime.Stack(stacks, true)], []byte("\n\n")) {
			if bytes.Contains(stack, []byte("synctest bubble")) && bytes.Contains(stack, []byte("proxy/internal/h2.")) {
				n++
			}
		}
		begun := time.Now()
		if err := st.s.Shutdown(t.Context()); err != nil || time.Since(begun) > 200*time.Millisecond || n != 10 {
			t.Errorf("10 connections have %d goroutines; Shutdown takes %v: %v", n, time.Since(begun), err)
		}
	})
}

func TestHTTP2BodyMayGoOnForAWhileAfterResponse(t *testing.T) {
	for path, want := range map[string]time.Duration{"/status/": lingerIdle, "/no-route": lingerIdle} {
		inStand(t, ServerConfig{}, func(t *testing.T, st *stand) {
			st.asPage(func(http.ResponseWriter, *http.Request) {})
			c, begun := st.dial(clientAddr, ""), time.Now()
			c.frames(http2Hello, frame(headersFrame, endHeaders, 1, "\x83\x86\x01\x01a\x04"+string(rune(len(path)))+path))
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
