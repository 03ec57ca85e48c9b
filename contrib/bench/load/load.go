// Package load is an HTTP load generator for loopback on Linux. It shares a core with the origin,
// so it minimizes CPU time per request: one thread, one epoll instance, keep-alive connections.
//
// It runs a closed loop (each connection sends its next request after the previous response), runs
// an open loop (Poisson arrivals, independent of responses), or holds idle connections. In an open
// loop, latency counts from when a request was due, not from when a connection became free.
//
// The status and length of every response are checked. Body content is not, because the kernel
// discards it (MSG_TRUNC). TLS and HTTP/2 use a simpler implementation in tls.go.
package load

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"backhand/contrib/internal/stats"
)

// Spec describes the load to generate.
type Spec struct {
	Addr      netip.AddrPort // IPv4
	Path      string
	Length    int64         // expected length of each response body
	Conns     int           // connections, 1 to 50,000
	Duration  time.Duration // at most 10 minutes
	Close     bool          // use a new connection for each request
	PostBytes int           // request body size; 0 sends GET
	Rate      float64       // requests per second in an open loop; 0 runs a closed loop
	Idle      bool          // send one request per connection, 16 every 5 ms, then stay idle

	// Hosts spreads the connections evenly over so many consecutive addresses from Addr (TLS over
	// TCP only). 0 means 1.
	Hosts int

	TLS     bool
	Streams int  // HTTP/2 streams per connection; 0 uses HTTP/1.1 (TLS only)
	HTTP3   bool // the streams use HTTP/3
	Browser bool // send twelve headers instead of one (TLS only)

	// Site replaces Path, Length and Browser with the requests of site.go (HTTP/2 only). Requests
	// that are in flight after Duration are completed.
	Site       bool
	Compressed bool // the site's text may be shorter than the origin's
}

// Result is the outcome of a run. Latencies are in microseconds.
type Result struct {
	Requests int     `json:"requests"` // complete responses
	Secs     float64 `json:"secs"`
	Rate     float64 `json:"rate"`  // requests per second
	Bytes    int64   `json:"bytes"` // received, including headers
	P50      float64 `json:"p50"`
	P99      float64 `json:"p99"`
	P999     float64 `json:"p999"`
	Max      float64 `json:"max"`

	BodyBytes int64 `json:"body_bytes,omitempty"` // of complete responses (TLS only)

	Errors    int `json:"errors"` // connections refused, reset or closed early
	BadStatus int `json:"status"` // responses with a status other than 200
	BadLength int `json:"length"` // Content-Length missing, unexpected or exceeded
	Unsent    int `json:"unsent"` // open loop: requests due but never sent
	Open      int `json:"open"`   // connections open at the end
}

// Bad returns the number of failed requests and incorrect responses.
func (r Result) Bad() int { return r.Errors + r.BadStatus + r.BadLength }

// FailureSummary describes the failures, or returns "" if there were none.
func (r Result) FailureSummary() string {
	var parts []string
	for _, c := range []struct {
		n     int
		label string
	}{{r.Errors, "broken connections"}, {r.BadStatus, "non-200 responses"}, {r.BadLength, "wrong lengths"}} {
		if c.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", c.n, c.label))
		}
	}
	return strings.Join(parts, ", ")
}

func (s Spec) validate() error {
	switch {
	case !s.Addr.Addr().Is4():
		return fmt.Errorf("address %v: want an IPv4 address and a port", s.Addr)
	case s.Conns < 1 || s.Conns > 50_000:
		return fmt.Errorf("%d connections: want 1 to 50000", s.Conns)
	case s.Duration <= 0 || s.Duration > 10*time.Minute:
		return fmt.Errorf("%v of load: want more than 0 and at most 10m", s.Duration)
	case s.Rate < 0 || s.Rate*s.Duration.Seconds() > 1<<20:
		return errors.New("rate and duration give more than a million requests")
	case s.TLS && (s.Rate > 0 || s.PostBytes > 0):
		return errors.New("a rate and POST are not supported over TLS")
	case s.HTTP3 && (!s.TLS || s.Streams < 1 || s.oneRequestPerConn()):
		return errors.New("HTTP/3 needs TLS, streams and lasting connections")
	case s.Site && (!s.TLS || s.Streams < 1 || s.HTTP3 || s.oneRequestPerConn()):
		return errors.New("the site needs TLS, HTTP/2 and lasting connections")
	case s.Rate > 0 && s.Idle:
		return errors.New("a rate and idle connections are mutually exclusive")
	}
	return nil
}

// Request returns a browser-like HTTP/1.1 request.
func (s Spec) Request() []byte {
	method, headers := "GET", ""
	if s.PostBytes > 0 {
		method = "POST"
		headers = fmt.Sprintf("Content-Type: application/octet-stream\r\nContent-Length: %d\r\n", s.PostBytes)
	}
	if s.Close {
		headers += "Connection: close\r\n"
	}
	return fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: www.example.com\r\nUser-Agent: Mozilla/5.0 (X11; Linux x86_64) bench/1\r\n"+
		"Accept: text/html,application/xhtml+xml,*/*;q=0.8\r\nAccept-Language: en-US,en;q=0.5\r\n"+
		"Cookie: visitor=0123456789abcdef0123456789abcdef; theme=dark\r\n%s\r\n%s",
		method, s.Path, headers, strings.Repeat("x", s.PostBytes))
}

// Run generates the load for s.Duration. It locks an OS thread, and works best in its own process
// with garbage collection disabled (GOGC=off).
func Run(s Spec) (Result, error) {
	if err := s.validate(); err != nil {
		return Result{}, err
	}
	if s.TLS {
		return runTLS(s), nil
	}
	g, err := newGenerator(s)
	if err != nil {
		return Result{}, err
	}
	defer g.close()
	if err := g.run(); err != nil {
		return Result{}, err
	}
	return g.finalResult(), nil
}

func (g *generator) finalResult() Result {
	r := g.result
	r.Secs = float64(g.now()) / 1e9
	if g.spec.Rate > 0 {
		r.Secs = g.spec.Duration.Seconds() // late responses count toward the scheduled period
	}
	for i := range g.conns {
		if g.conns[i].state > connecting {
			r.Open++
		}
	}
	return r.withLatencies(r.Secs, g.latencies)
}

// withLatencies returns r with the rate and quantiles of the responses received in secs seconds.
func (r Result) withLatencies(secs float64, latencies []uint32) Result {
	r.Requests = len(latencies)
	r.Secs = secs
	r.Rate = float64(len(latencies)) / secs
	slices.Sort(latencies)
	r.P50 = quantile(latencies, .5)
	r.P99 = quantile(latencies, .99)
	r.P999 = quantile(latencies, .999)
	r.Max = quantile(latencies, 1)
	return r
}

// quantile returns the q-quantile in microseconds of sorted latencies given in latencyUnit.
func quantile(sorted []uint32, q float64) float64 {
	return float64(stats.Quantile(sorted, q)) * float64(latencyUnit) / float64(time.Microsecond)
}
