//go:build long

package workloads

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// The flow type describes a group of simulated clients. The clients arrive as a Poisson process,
// and the service times of their requests are log-normally distributed.
type flow struct {
	kind       string // see modelServer.ServeHTTP
	rate, work float64
	from, to   float64 // seconds between which clients arrive
	sigma      float64 // of the logarithm of the work; 0: 0.55
	maxWork    float64 // 0: no limit
	hosts      int     // number of virtual hosts, of which a few are popular; 0: one

	// paths lists the request targets, separated by spaces. In each request, "*" is replaced by a
	// new word and "#" by a number. If paths is empty, static files use assetPaths, and other
	// requests use the flow's kind as their path.
	paths            string
	body             int    // bytes of a POST
	status           int    // status that a healthy server returns; 0 means 200
	client           string // the client's address; empty for a client outside the cluster
	unmeasured, even bool   // even: all requests take the same time

	together int     // further clients that arrive with each client
	more     int     // further requests that each client sends, one after the other
	think    float64 // mean pause before each further request
	wake     float64 // the first of these pauses does not begin before this time
}

const (
	assetPaths = "/assets/app.js /assets/style.css /favicon.ico /img/*.png /uploads/#/*.jpg"
	// untilEnd is the value of flow.more for clients that keep sending requests until the run ends.
	untilEnd = math.MaxInt
)

// modelClient is one client of a flow. It always uses the same front, and sends back the last
// cookie that it received.
type modelClient struct {
	flow
	run    *workloadRun
	rng    *rand.Rand
	front  int
	cookie string // a header line
}

func (c *modelClient) drawWork() float64 {
	if c.even {
		return c.work
	}
	sigma := cmp.Or(c.sigma, 0.55)
	return min(c.work*math.Exp(sigma*c.rng.NormFloat64()-sigma*sigma/2), cmp.Or(c.maxWork, math.Inf(1)))
}

func (c *modelClient) drawHost() string {
	if c.hosts == 0 {
		return "x"
	}
	return fmt.Sprintf("site%.0f.example", math.Pow(float64(c.hosts), c.rng.Float64()))
}

func (c *modelClient) drawPath() string {
	if c.paths == "" && c.kind != "static" {
		return "/" + c.kind
	}
	var path []byte
	for _, b := range []byte(drawOne(c.rng, strings.Fields(cmp.Or(c.paths, assetPaths))...)) {
		switch b {
		case '*':
			for range 4 + c.rng.IntN(9) {
				path = append(path, 'a'+byte(c.rng.IntN(26)))
			}
		case '#':
			path = strconv.AppendInt(path, 1+c.rng.Int64N(500), 10)
		default:
			path = append(path, b)
		}
	}
	return string(path)
}

func drawOne[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

// holdStream keeps a streaming request open until the run ends. After a failure, it waits before it
// reconnects, as browsers do.
func (c *modelClient) holdStream() {
	ctx, path, work := c.run.ctx, c.drawPath(), c.drawWork()
	for c.sendRequest(ctx, path, work, false) || sleepCtx(ctx, 0.1+c.rng.Float64()) {
	}
}

// visitSite sends the client's requests and records their results.
func (c *modelClient) visitSite() {
	w := c.run
	for sent := 0; ; sent++ {
		start := w.elapsed()
		measured := !c.unmeasured && start >= w.from
		ctx, cancel := context.WithTimeout(w.ctx, seconds(cmp.Or(w.timeout, 60)))
		ok := c.sendRequest(ctx, c.drawPath(), c.drawWork(), measured)
		if measured {
			w.recordRequest(start, ok, ctx.Err() != nil)
		}
		cancel()
		// Pause for at least 1 ms. Otherwise the loop would spin forever on responses that take no
		// simulated time.
		next := max(w.elapsed(), c.wake) + max(c.think*c.rng.ExpFloat64(), 0.001)
		if sent == c.more || next >= w.to {
			return
		}
		time.Sleep(seconds(next - w.elapsed()))
	}
}

// modelConn is a client's connection to a front. Clients share idle connections, which saves CPU
// time.
type modelConn struct {
	net.Conn
	reader *bufio.Reader
}

// writeHeaders writes request headers to an idle connection, or else to a new one.
func (c *modelClient) writeHeaders(ctx context.Context, headers []byte) (*modelConn, error) {
	for c.client == "" && len(c.run.idle[c.front]) > 0 {
		select {
		case conn := <-c.run.idle[c.front]:
			if _, err := conn.Write(headers); err == nil {
				return conn, nil
			}
		default:
		}
	}
	from := netip.MustParseAddr(cmp.Or(c.client, "192.0.2.7"))
	conn, err := c.run.net.Dial(ctx, from, c.run.frontAddrs[c.front])
	if err == nil {
		_, err = conn.Write(headers)
	}
	return &modelConn{conn, bufio.NewReaderSize(conn, 512)}, err
}

// sendRequest sends one request and reports whether the response was the right one.
func (c *modelClient) sendRequest(ctx context.Context, path string, work float64, measured bool) bool {
	const uploadParts, partSize = 10, 10_000
	method, extra, body := "GET", "", c.body
	switch c.kind {
	case "websocket":
		extra = "Connection: upgrade\r\nUpgrade: websocket\r\n"
	case "events":
		extra = "Accept: text/event-stream\r\n"
	case "tokens":
		method = "POST"
	case "upload", "post":
		body = uploadParts * partSize
	}
	if body > 0 {
		method, extra = "POST", fmt.Sprintf("Content-Length: %d\r\n", body)
	}
	if c.run.tuned {
		defer c.run.awaitConnection(ctx, c.front)()
		if ctx.Err() != nil {
			return false
		}
	}
	c.run.mu.Lock()
	c.run.sent[c.front]++
	c.run.mu.Unlock()
	conn, err := c.writeHeaders(ctx, fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: %s\r\nJob: %s %g %d %t %d\r\n%s%s\r\n",
		method, path, c.drawHost(), c.kind, work, c.status, measured, c.front, extra, c.cookie))
	if err != nil {
		return false
	}
	reusable, stop := false, context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer func() {
		if stop() && reusable {
			select {
			case c.run.idle[c.front] <- conn:
				return
			default:
			}
		}
		_ = conn.Close()
	}()
	if c.kind == "upload" {
		for i := 0; i < uploadParts && sleepCtx(ctx, 0.5); i++ {
			_, _ = conn.Write(make([]byte, partSize))
		}
	} else if body > 0 {
		// A pipe has no buffer, so an early response would block behind a synchronous write.
		go func() { _, _ = conn.Write(make([]byte, body)) }()
	}
	res, err := http.ReadResponse(conn.reader, nil)
	if err != nil {
		return false
	}
	if cookie, _, _ := strings.Cut(res.Header.Get("Set-Cookie"), ";"); cookie != "" {
		c.cookie = "Cookie: " + cookie + "\r\n"
	}
	if res.StatusCode == http.StatusSwitchingProtocols {
		_, _ = io.Copy(io.Discard, conn.reader)
	} else if c.kind == "download" {
		<-ctx.Done()
	}
	_, err = io.Copy(io.Discard, res.Body)
	ok := err == nil && res.StatusCode == cmp.Or(c.status, http.StatusOK) && res.Header.Get("Wrong") == ""
	reusable = ok && !res.Close && c.client == ""
	return ok
}
