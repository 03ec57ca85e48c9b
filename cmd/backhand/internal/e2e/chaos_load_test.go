//go:build long && linux

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/gossip/gossiptest/lab"
)

// chaosKind is a kind of request.
type chaosKind struct {
	name, method, path string
	body               int  // request body size in bytes
	chunked            bool // the request has no Content-Length
	retryable          bool // idempotent and replayable, so it must not fail
}

var chaosKinds = []chaosKind{
	{"GET", "GET", "/small?100", 0, false, true},
	{"GET, chunked", "GET", "/chunks?5000", 0, false, true},
	{"HEAD", "HEAD", "/small?100", 0, false, true},
	{"PUT", "PUT", "/small?100", 2000, false, true},
	{"POST", "POST", "/small?100", 300, false, false},
	{"upload", "POST", "/small?100", 300 << 10, true, false},
	{"upload with a length", "POST", "/chunks?100", 200 << 10, false, false},
	{"download", "GET", "/long?1048576", 0, false, true},
	{"download, chunked", "GET", "/chunks?1048576", 0, false, true},
}

// chaosResult is the outcome of a request.
type chaosResult struct {
	at, end       time.Time
	kind          *chaosKind
	clientKind    string // the kind of client
	id            string
	status        int    // 0 if no response headers arrived
	err           error  // the failure; with a status, the body was cut off
	mismatch      string // set if the response is another request's, or is truncated but looks complete
	proxyResponse string // the front's own response, if any
}

func (r *chaosResult) target() string { return r.kind.path + "&" + r.id }

// chaosLoad sends all kinds of requests to the front.
type chaosLoad struct {
	host    *lab.Host
	addr    string
	clients *loadClients
	ids     atomic.Int64
	mu      sync.Mutex
	results []chaosResult
}

func startChaosLoad(t *testing.T, h *lab.Host, addr string) *chaosLoad {
	l := &chaosLoad{host: h, addr: addr, clients: newLoadClients(t)}
	for w := range 12 {
		l.startClient(w)
	}
	return l
}

// startClient starts a client that sends requests sequentially, 40 per second.
func (l *chaosLoad) startClient(worker int) {
	ask := &chaosClient{load: l, kind: "kept"}
	switch worker % 4 {
	case 1:
		ask.kind = "new"
	case 2:
		ask.kind, ask.h2 = "HTTP/2", &http.Transport{DialContext: l.host.Dial, Protocols: new(http.Protocols), DisableCompression: true}
		ask.h2.Protocols.SetUnencryptedHTTP2(true)
	}
	next := worker
	l.clients.start(25*time.Millisecond, func() bool {
		r := ask.do(&chaosKinds[next%len(chaosKinds)])
		r.end = time.Now()
		next++
		l.mu.Lock()
		defer l.mu.Unlock()
		l.results = append(l.results, r)
		return true
	}, func() {
		ask.close()
		if ask.h2 != nil {
			ask.h2.CloseIdleConnections()
		}
	})
}

// finish stops the load and returns all results.
func (l *chaosLoad) finish() []chaosResult {
	l.clients.stop()
	return l.results
}

// chaosClient sends requests on its own connections. It never retries, because that would hide
// requests that the front loses.
type chaosClient struct {
	load *chaosLoad
	kind string
	conn net.Conn // nil until the first request
	r    *bufio.Reader
	h2   *http.Transport // nil for HTTP/1
}

func (c *chaosClient) close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}

func (c *chaosClient) do(kind *chaosKind) chaosResult {
	r := chaosResult{at: time.Now(), kind: kind, clientKind: c.kind, id: fmt.Sprint("id", c.load.ids.Add(1))}
	body := chaosBody(r.id, kind.body)
	if kind.body == 0 {
		body = nil
	}
	req, err := http.NewRequest(kind.method, "http://"+c.load.addr+r.target(), nil)
	if err != nil {
		r.err = err
		return r
	}
	req.Header.Set("X-Id", r.id)
	if body != nil {
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}
	if kind.chunked {
		req.ContentLength = -1
	}
	res, err := c.send(req)
	if err != nil {
		r.err = err
		c.close()
		return r
	}
	defer res.Body.Close()
	r.status = res.StatusCode
	got, err := io.ReadAll(res.Body)
	r.err = err
	switch {
	case r.status != http.StatusOK:
		r.proxyResponse = strings.TrimSpace(string(got))
	default:
		r.mismatch = c.check(&r, res, body, got)
	}
	if c.kind == "new" || err != nil || res.Close {
		c.close()
	}
	return r
}

func (c *chaosClient) send(req *http.Request) (*http.Response, error) {
	if c.h2 != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		res, err := c.h2.RoundTrip(req.WithContext(ctx))
		if err != nil {
			cancel()
			return nil, err
		}
		context.AfterFunc(ctx, cancel)
		return res, nil
	}
	if c.conn == nil {
		conn, err := c.load.host.Dial(context.Background(), "tcp", c.load.addr)
		if err != nil {
			return nil, err
		}
		c.conn, c.r = conn, bufio.NewReader(conn)
	}
	_ = c.conn.SetDeadline(time.Now().Add(20 * time.Second))
	wrote := make(chan error, 1)
	go func() { wrote <- req.Write(c.conn) }()
	res, err := http.ReadResponse(c.r, req)
	if err != nil {
		c.close()
		return nil, errors.Join(err, <-wrote)
	}
	res.Body = &chaosReader{res.Body, wrote}
	return res, nil
}

// chaosReader wraps a response body. It reports the end of the body only after the client has
// finished sending the request.
type chaosReader struct {
	io.ReadCloser
	wrote chan error
}

func (b *chaosReader) Close() error { return errors.Join(b.ReadCloser.Close(), <-b.wrote) }

// check describes what is wrong with a member's response, if anything.
func (c *chaosClient) check(r *chaosResult, res *http.Response, sent, got []byte) string {
	if want := digest([]byte(r.kind.method), []byte(r.target()), sent); res.Header.Get("X-Request") != want {
		return fmt.Sprintf("the response is for another or a partial request: %v", res.Header)
	}
	if r.err != nil || r.kind.method == http.MethodHead {
		return "" // truncated, and the client can tell
	}
	sum := res.Header.Get("X-Content")
	if sum == "" {
		sum = res.Trailer.Get("X-Content")
	}
	if sum != digest(got) {
		return fmt.Sprintf("a body of %d bytes wrongly looks complete, or is for another request: trailers %v, it begins with %.60q", len(got), res.Trailer, got)
	}
	if !bytes.HasPrefix(got, []byte("this is for request "+r.id+"\n")) {
		return fmt.Sprintf("the body is for another request: it begins with %.60q", got)
	}
	return ""
}

// chaosTunnel is an upgraded connection that exchanges five lines per second.
type chaosTunnel struct {
	label string       // of the origin at the other end
	lines atomic.Int64 // lines echoed so far
	err   atomic.Pointer[error]
}

// openTunnels opens at least six upgraded connections. It continues until each member has one, or
// until twenty are open.
func (l *chaosLoad) openTunnels(t *testing.T, labels int) []*chaosTunnel {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	var all []*chaosTunnel
	for seen := map[string]bool{}; len(all) < 6 || (len(seen) < labels && len(all) < 20); {
		c, err := l.host.Dial(ctx, "tcp", l.addr)
		if err != nil {
			t.Fatal(err)
		}
		context.AfterFunc(ctx, func() { c.Close() })
		_, _ = fmt.Fprintf(c, "GET /talk HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		r := bufio.NewReader(c)
		res, err := http.ReadResponse(r, nil)
		if err != nil || res.StatusCode != http.StatusSwitchingProtocols {
			t.Fatalf("the upgrade failed: %+v, %v", res, err)
		}
		label, err := r.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		w := &chaosTunnel{label: strings.TrimSpace(label)}
		seen[w.label] = true
		all = append(all, w)
		wg.Go(func() { w.exchangeLines(ctx, c, r) })
	}
	return all
}

func (w *chaosTunnel) exchangeLines(ctx context.Context, c net.Conn, r *bufio.Reader) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		<-tick.C
		_ = c.SetDeadline(time.Now().Add(20 * time.Second))
		_, err := fmt.Fprintln(c, n)
		var line string
		if err == nil {
			line, err = r.ReadString('\n')
		}
		if err == nil && line != fmt.Sprintln(n) {
			err = fmt.Errorf("got %q, want %d", line, n)
		}
		if err != nil {
			w.err.Store(&err)
			return
		}
		w.lines.Add(1)
	}
}
