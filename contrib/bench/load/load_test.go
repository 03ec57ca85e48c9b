package load

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// serve starts a server that calls the answer function with each request and its sequence number,
// and writes the returned text as the response. If the text is empty, the server closes the
// connection instead.
func serve(t *testing.T, answer func(*http.Request, int) string) netip.AddrPort {
	t.Helper()
	ln, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	var nth atomic.Int64
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go serveConn(c, func(r *http.Request) string { return answer(r, int(nth.Add(1))) })
		}
	}()
	return netip.MustParseAddrPort(ln.Addr().String())
}

func serveConn(c net.Conn, answer func(*http.Request) string) {
	defer c.Close()
	for in := bufio.NewReader(c); ; {
		req, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		if _, err := io.Copy(io.Discard, req.Body); err != nil {
			return
		}
		text := answer(req)
		if _, err := io.WriteString(c, text); err != nil || text == "" || req.Close {
			return
		}
	}
}

func okResponse(n int) string {
	return fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", n, strings.Repeat("x", n))
}

func run(t *testing.T, s Spec) Result {
	t.Helper()
	r, err := Run(s)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// runUntil returns the first run that has n responses or any failure. Each run is longer than the
// previous one, because a busy machine may complete nothing in a short run.
func runUntil(t *testing.T, s Spec, n int) (r Result) {
	t.Helper()
	for s.Duration = 100 * time.Millisecond; s.Duration < time.Minute; s.Duration *= 3 {
		r = run(t, s)
		if r.Requests >= n || r.Bad() > 0 {
			return r
		}
	}
	t.Fatalf("got %+v, want at least %d responses", r, n)
	return r
}

func TestGoodResponses(t *testing.T) {
	var posted, closing atomic.Int64
	response := okResponse(700_000)
	addr := serve(t, func(r *http.Request, _ int) string {
		posted.Add(r.ContentLength)
		if r.Close {
			closing.Add(1)
		}
		return response
	})
	spec := Spec{Addr: addr, Path: "/x", Length: 700_000, Conns: 4}
	t.Run("keep-alive", func(t *testing.T) {
		r := runUntil(t, spec, 8)
		if r.Bad() > 0 || r.Open != 4 {
			t.Errorf("got %+v, want only good responses and 4 open connections", r)
		}
		if r.P50 <= 0 || r.P50 > r.P99 || r.P99 > r.P999 || r.P999 > r.Max {
			t.Errorf("latency percentiles are not in order: %+v", r)
		}
		if least := int64(r.Requests) * 700_000; r.Bytes < least {
			t.Errorf("got %d bytes, want at least %d", r.Bytes, least)
		}
	})
	t.Run("connection per request", func(t *testing.T) {
		s := spec
		s.Close = true
		if r := runUntil(t, s, 8); r.Bad() > 0 || int(closing.Load()) < r.Requests {
			t.Errorf("got %+v and %d requests with Connection: close, want it on all", r, closing.Load())
		}
	})
	t.Run("post", func(t *testing.T) {
		s := spec
		s.PostBytes = 300_000
		if r := runUntil(t, s, 8); r.Bad() > 0 || posted.Load() < int64(r.Requests)*300_000 {
			t.Errorf("got %+v and %d body bytes, want 300000 per request", r, posted.Load())
		}
	})
	t.Run("idle", func(t *testing.T) {
		small := serve(t, func(*http.Request, int) string { return okResponse(2) })
		s := Spec{Addr: small, Path: "/", Length: 2, Conns: 20, Idle: true}
		if r := runUntil(t, s, 20); r.Requests != 20 || r.Open != 20 || r.Bad() > 0 {
			t.Errorf("got %+v, want 20 good responses and 20 open connections", r)
		}
	})
}

func TestBadResponsesAreCounted(t *testing.T) {
	none := func(Result) int { return 0 }
	for _, row := range []struct {
		name   string
		answer string
		count  func(Result) int // must be positive and at least the number of requests
		others func(Result) int
	}{
		{
			"wrong status", "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 2\r\n\r\nno", func(r Result) int { return r.BadStatus },
			func(r Result) int { return r.Errors + r.BadLength },
		},
		{"too short", okResponse(1), func(r Result) int { return r.BadLength }, func(r Result) int { return r.Errors + r.BadStatus }},
		{"longer than Content-Length", okResponse(2) + "x", func(r Result) int { return r.BadLength }, func(r Result) int { return r.BadStatus }},
		{
			"chunked", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
			func(r Result) int { return r.BadLength }, none,
		},
		{"connection closed", "", func(r Result) int { return r.Errors }, func(r Result) int { return r.BadLength + r.BadStatus }},
		{"unterminated header", "HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", maxHeaderSize), func(r Result) int { return r.BadLength }, none},
	} {
		t.Run(row.name, func(t *testing.T) {
			addr := serve(t, func(*http.Request, int) string { return row.answer })
			r := runUntil(t, Spec{Addr: addr, Path: "/", Length: 2, Conns: 2}, 1)
			if n := row.count(r); n == 0 || n < r.Requests {
				t.Errorf("got count %d, want every request counted: %+v", n, r)
			}
			if n := row.others(r); n > 0 {
				t.Errorf("%d responses were counted in the wrong category: %+v", n, r)
			}
			if r.FailureSummary() == "" {
				t.Error("FailureSummary is empty")
			}
		})
	}
}

func TestOneBadResponseAmongMany(t *testing.T) {
	addr := serve(t, func(_ *http.Request, nth int) string {
		if nth == 10 {
			return "HTTP/1.1 500 No\r\nContent-Length: 2\r\n\r\nno"
		}
		return okResponse(2)
	})
	// An open loop waits for its responses, so the tenth cannot be in flight at the end.
	s := Spec{Addr: addr, Path: "/", Length: 2, Conns: 2, Rate: 500, Duration: 100 * time.Millisecond}
	if r := run(t, s); r.Requests < 10 || r.Bad() != 1 {
		t.Errorf("got %+v, want at least 10 requests and exactly 1 bad response", r)
	}
}

func TestConnectionRefused(t *testing.T) {
	ln, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close() // so that no other test gets the port
	addr := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), ln.Addr().(*net.TCPAddr).AddrPort().Port())
	if r := runUntil(t, Spec{Addr: addr, Path: "/", Conns: 2}, 1); r.Errors == 0 || r.Requests > 0 {
		t.Errorf("got %+v, want only errors", r)
	}
}

// Latency must be measured from the time at which a request was scheduled to be sent. If the server
// stalls, the stall then adds to the latency of every request that was due in the meantime.
func TestOpenLoopLatencyCountsFromScheduledTime(t *testing.T) {
	const pause = 100 * time.Millisecond
	addr := serve(t, func(_ *http.Request, nth int) string {
		if nth == 1 {
			time.Sleep(pause)
		}
		return okResponse(2)
	})
	r := run(t, Spec{Addr: addr, Path: "/", Length: 2, Conns: 1, Rate: 1000, Duration: 2 * pause})
	if r.Bad() > 0 || r.Unsent > 0 {
		t.Fatalf("got %+v, want all requests sent and no bad responses", r)
	}
	// About half of the requests were scheduled during the server's pause, so the pause must show
	// in the median latency as well as in the maximum.
	if r.P50 < 1000 || r.Max < float64(pause.Microseconds()) {
		t.Errorf("got p50 %v us, max %v us; want the pause to affect more than the first request", r.P50, r.Max)
	}
}

func TestScheduleIsPoisson(t *testing.T) {
	s := newSchedule(2000, int64(10*time.Second))
	due := s.appendDue(int64(time.Minute), nil)
	if n := float64(len(due)); math.Abs(n-20_000) > 5*math.Sqrt(20_000) {
		t.Errorf("got %v requests in 10 s, want about 20000", n)
	}
	over := 0
	for i := 1; i < len(due); i++ {
		if due[i] < due[i-1] {
			t.Fatal("scheduled times are not in order")
		}
		if due[i]-due[i-1] > int64(500*time.Microsecond) {
			over++
		}
	}
	if share := float64(over) / float64(len(due)); math.Abs(share-1/math.E) > .02 {
		t.Errorf("%.3f of the gaps exceed the mean, want 1/e", share)
	}
	if _, some := s.next(); some {
		t.Error("there is a request after the end")
	}
}

func TestQuantile(t *testing.T) {
	for _, row := range []struct {
		sorted []uint32
		q      float64
		want   float64
	}{
		{nil, .5, 0},
		{[]uint32{10}, .99, 1},
		{[]uint32{10, 20, 30, 40}, .5, 3},
		{[]uint32{10, 20, 30, 40}, 1, 4},
	} {
		if got := quantile(row.sorted, row.q); got != row.want {
			t.Errorf("quantile(%v, %v) = %v, want %v", row.sorted, row.q, got, row.want)
		}
	}
}

func TestSpecIsChecked(t *testing.T) {
	fine := Spec{Addr: netip.MustParseAddrPort("127.0.0.1:80"), Conns: 1, Duration: time.Second}
	if err := fine.validate(); err != nil {
		t.Error(err)
	}
	for name, change := range map[string]func(*Spec){
		"IPv6":                       func(s *Spec) { s.Addr = netip.MustParseAddrPort("[::1]:80") },
		"no connection":              func(s *Spec) { s.Conns = 0 },
		"zero duration":              func(s *Spec) { s.Duration = 0 },
		"too many requests":          func(s *Spec) { s.Rate = 1e7 },
		"rate with idle connections": func(s *Spec) { s.Rate, s.Idle = 1, true },
	} {
		s := fine
		change(&s)
		if s.validate() == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}
