//go:build long

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"

	"backhand/gossip/gossiptest/lab"
	"backhand/status"
)

// clientFrom returns a client with the given source address. If http2 is true, it uses HTTP/2
// without TLS.
func clientFrom(t *testing.T, source string, http2 bool) *http.Client {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	tr := &http.Transport{DialContext: dialer.DialContext, Protocols: new(http.Protocols)}
	tr.Protocols.SetHTTP1(!http2)
	tr.Protocols.SetUnencryptedHTTP2(http2)
	tr.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

// limitReceiveBuffer keeps the kernel from growing the receive buffers of a client from
// [clientFrom]. A large buffer reopens its window so rarely that a slow reader looks stalled.
func limitReceiveBuffer(client *http.Client) {
	tr := client.Transport.(*http.Transport)
	dial := tr.DialContext
	tr.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return c, c.(*net.TCPConn).SetReadBuffer(128 << 10)
	}
}

// unicastGossip returns the [gossip] settings with which the given hosts exchange beats by unicast.
// They are meant to be appended to the result of [hopping].
func unicastGossip(hosts ...*installation) string {
	var peers []string
	for _, h := range hosts {
		peers = append(peers, fmt.Sprintf(`"%s:14447"`, netip.MustParseAddrPort(h.addr).Addr()))
	}
	return fmt.Sprintf("listen = \"{host}:14447\"\npeers = [%s]\n", strings.Join(peers, ", "))
}

// serveEndless is an origin whose downloads, event streams and WebSockets never end. It counts the
// requests that it is serving in active.
func serveEndless(active *atomic.Int64) http.HandlerFunc {
	block := make([]byte, 64<<10)
	return func(w http.ResponseWriter, r *http.Request) {
		active.Add(1)
		defer active.Add(-1)
		_, _ = io.Copy(io.Discard, r.Body)
		switch _, kind, _ := strings.Cut(r.URL.Path[1:], "/"); kind {
		case "download":
			w.Header().Set("Content-Length", fmt.Sprint(1<<40))
			for err := error(nil); err == nil; {
				_, err = w.Write(block)
			}
		case "events":
			w.Header().Set("Content-Type", "text/event-stream")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		case "socket":
			if c, err := websocket.Accept(w, r, nil); err == nil {
				_, _, _ = c.Read(context.Background())
				_ = c.CloseNow()
			}
		}
	}
}

// holdRequestOpen keeps one request open until ctx ends.
func holdRequestOpen(ctx context.Context, client *http.Client, url, behavior string) {
	if behavior == "socket" {
		if c, _, err := websocket.Dial(ctx, url+behavior, &websocket.DialOptions{HTTPClient: client}); err == nil {
			_, _, _ = c.Read(ctx)
			_ = c.CloseNow()
		}
		return
	}
	pace, kind, _ := strings.Cut(behavior, " ")
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url+kind, nil)
	if kind == "upload" {
		body, w := io.Pipe()
		go func() {
			defer w.CloseWithError(context.Canceled)
			for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
				if pace == "slow" {
					_, _ = w.Write(make([]byte, 1<<10))
				}
			}
		}()
		req.Method, req.ContentLength = http.MethodPost, 1<<30
		req.Body = io.NopCloser(io.MultiReader(bytes.NewReader(make([]byte, 8<<10)), body))
	}
	res, err := client.Do(req)
	if err != nil {
		return
	}
	defer res.Body.Close()
	for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
		if pace == "slow" {
			_, _ = io.CopyN(io.Discard, res.Body, 16<<10)
		}
	}
}

// One client address uses all the connections that a member allows. Its stalled requests must give
// way to other clients, but requests that are only slow or idle must not be cut off.
func TestFairShareOfMemberConnections(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	const conns = 4
	front, member := install(t, "front", ""), install(t, "www1", "")
	type scenario struct {
		name, path, behavior string
		http2                bool
		entry                *installation
		active               *atomic.Int64
	}
	var scenarios []scenario
	var routes, farms string
	for _, entry := range []*installation{member, front} {
		for _, behavior := range []string{"stalled download", "stalled upload", "slow download", "slow upload", "idle events", "socket"} {
			for _, http2 := range []bool{false, true} {
				if http2 && behavior == "socket" {
					continue // the client library does not support this
				}
				farm, active := fmt.Sprint("f", len(scenarios)), new(atomic.Int64)
				origin := httptest.NewServer(serveEndless(active))
				t.Cleanup(origin.Close)
				t.Cleanup(origin.CloseClientConnections)
				if entry == member { // a beat has space for only a few farms
					farms += fmt.Sprintf("[[farm]]\nname = %q\nmember = [{ name = \"a\", url = %q }]\nconnections = %d\n", farm, origin.URL, conns)
					farms += fmt.Sprintf("[[route]]\npath = \"/%s/\"\nfarm = %[1]q\n", farm)
				} else {
					farms += fmt.Sprintf("[[serve]]\nfarm = %q\norigin = %q\nconnections = %d\n", farm, origin.URL, conns)
					routes += fmt.Sprintf("[[route]]\npath = \"/%s/\"\nfarm = %[1]q\n", farm)
				}
				name := fmt.Sprintf("%s, HTTP/2 %v, via %s", behavior, http2, entry.name)
				scenarios = append(scenarios, scenario{name, "/" + farm + "/", behavior, http2, entry, active})
			}
		}
	}
	gossip := signedHopConfig(t, "1s") + unicastGossip(front, member)
	front.writeConfig(routes + gossip)
	member.writeConfig(farms + gossip)
	front.start("")
	member.start("")
	front.waitForPeers(status.Up, member)
	member.waitForPeers(status.Up, front)

	var all sync.WaitGroup
	for _, s := range scenarios {
		all.Go(func() { // they mostly wait
			t.Run(s.name, func(t *testing.T) {
				url, hog, visitor := s.entry.url+s.path, clientFrom(t, "127.0.0.1", s.http2), clientFrom(t, "127.0.0.2", false)
				limitReceiveBuffer(hog)
				visit := func() error { _, err := bodyOK(visitor.Get(url + "page")); return err }
				lab.Eventually(t, 30*time.Second, visit)
				for range conns {
					go holdRequestOpen(t.Context(), hog, url, s.behavior)
				}
				lab.Eventually(t, 30*time.Second, func() error {
					if n := s.active.Load(); n != conns {
						return fmt.Errorf("one address has %d of %d connections", n, conns)
					}
					return nil
				})
				if strings.HasPrefix(s.behavior, "stalled") {
					lab.Eventually(t, time.Minute, visit)
					return
				}
				for range 7 { // each waits for a second, so the last ones come after the stall timeout
					if err := visit(); err == nil || s.active.Load() != conns {
						t.Fatalf("a well-behaved request was cut: %d remain", s.active.Load())
					}
				}
			})
		})
	}
	all.Wait()
	for _, h := range []*installation{front, member} {
		if !strings.Contains(h.get(h.url+"/backhand/metrics"), `kind="stalled"} 1`) {
			t.Errorf("%s reports no finding for the requests that it aborted", h.name)
		}
		for line := range strings.Lines(h.get(h.url + "/backhand/metrics")) {
			if strings.HasPrefix(line, "backhand_member_failures_total") && !strings.HasSuffix(line, " 0\n") {
				t.Errorf("%s blames a member for its client: %s", h.name, line)
			}
		}
	}
}
