package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

// A request that exceeds the response_head timeout gets a 504 and is not retried on another host,
// unless retry_on lists 504. It does not matter which agent times out first.
func TestARequestThatTakesTooLongRunsOnce(t *testing.T) {
	for _, row := range []struct {
		name         string
		front, nodes time.Duration // response_head timeouts of the front and of the members' agents
		retryOn      []int
		runs         int64
		took         time.Duration
	}{
		{"equal timeouts", time.Minute, time.Minute, nil, 1, time.Minute},
		{"the front's timeout is longer", 5 * time.Minute, time.Minute, nil, 1, time.Minute},
		{"the front's timeout is shorter", time.Minute, 5 * time.Minute, nil, 1, time.Minute},
		{"retry_on 504, the front times out", time.Minute, 5 * time.Minute, []int{504}, 2, 2 * time.Minute},
		{"retry_on 504, the member agent times out", 5 * time.Minute, time.Minute, []int{504}, 2, 2 * time.Minute},
	} {
		t.Run(row.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.addNode("front", frontAddr)
				var runs atomic.Int64
				for name, addr := range map[string]string{"www1": "10.0.0.2:80", "www2": "10.0.0.3:80"} {
					l.addNode(name, addr, "web").Interval = time.Hour // heartbeats never expire
					own := strings.Replace(addr, ":80", ":8080", 1)
					l.serve(own, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
						runs.Add(1)
						<-r.Context().Done()
					}))
				}
				for _, n := range l.nodes[1:] {
					l.serveAgent(n.Name, n.Addr.String(), &Settings{
						Origins: []*Origin{newTestOrigin("web", strings.Replace(n.Addr.String(), ":80", ":8080", 1))}, ResponseHead: row.nodes,
					})
				}
				s := l.webSite()
				s.ResponseHead = row.front
				s.Routes = l.routes(route.Route{Path: "/", Farm: "web", Chain: l.chain(), RetryOn: row.retryOn})
				l.serveAgent("front", frontAddr, s)
				start := time.Now()
				got := l.get("/")
				took := time.Since(start).Round(time.Second)
				if got.StatusCode != 504 || runs.Load() != row.runs || took != row.took {
					t.Errorf("%d after %v, run %d times; want 504 after %v, run %d times", got.StatusCode, took, runs.Load(), row.took, row.runs)
				}
				want := "The member of farm \"web\" did not respond in time (response_head).\n"
				if d := cmp.Diff(want, withoutRequestID(got.body)); d != "" {
					t.Errorf("the client received (-want +got):\n%s", d)
				}
			})
		})
	}
}

// After the local host was paused (suspended or migrated), heartbeats and responses may be waiting
// unread. The agent must not treat a node as dead, or time out a response that has arrived, because
// of its own pause.
func TestNoMemberIsBlamedAfterLocalStall(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	pools := pool.NewSet(pool.Config{})
	defer pools.CloseIdle()
	c, err := pools.PoolFor(pool.Destination{Addr: ln.Addr().String()}, &pool.Options{}, time.Minute).Open(t.Context(), pool.ConnRequest{}, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Drop()
	m, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	now := time.Now()
	n := &node.Node{Interval: time.Second, Heard: now.Add(-10 * time.Second)}
	x := &exchange{}
	x.h = &Proxy{cfg: Config{Now: time.Now, Node: func(node.ID) *node.Node { return n }}}
	x.timeouts.unwatch = func() {}
	x.at = attempt{x: x, conn: c, member: &node.Member{Node: n}, toAgent: true, awaitingHeaders: true}
	x.timeouts.nextCheck = now.Add(-5 * time.Second)
	if err := x.checkPeersAlive(now); err != nil || !x.timeouts.nextCheck.After(now) {
		t.Fatalf("right after the stall: got %v, next check at %v", err, x.timeouts.nextCheck)
	}
	for x.timeouts.nextCheck.Sub(now) <= n.Beats(x.maxMissedBeats()) {
		if err := x.checkPeersAlive(x.timeouts.nextCheck); err != nil {
			t.Fatalf("while its heartbeats may still be unread: %v", err)
		}
	}
	if err := x.checkPeersAlive(x.timeouts.nextCheck); failure.ReasonOf(err) != failure.MemberUnreachable {
		t.Errorf("after continued silence: got %v, want MemberUnreachable", err)
	}

	x.timeouts.nextCheck = time.Time{}
	x.timeouts.startPhase(now.Add(-5*time.Second), time.Second)
	if _, err := x.handleWakeup(c); !socket.TimedOut(err) {
		t.Errorf("without an answer: %v, want a time-out", err)
	}
	if _, err := io.WriteString(m, "answer"); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); c.Peek() == socket.PeekEmpty && time.Now().Before(end); {
		runtime.Gosched()
	}
	if _, err := x.handleWakeup(c); err != nil {
		t.Fatalf("with an answer: %v", err)
	}
	if err := x.readMember(c, time.Now()); err != nil || string(c.Data()) != "answer" {
		t.Errorf("reading it: %v", err)
	}
}

// The tests below cover bidirectional streams, in which the request and response bodies flow
// concurrently and either may pause.

// inStreamLab runs a test for each combination of client protocol, one or two agents, and server
// protocol. A client may pause for 10 s, and a response for 5 min.
func inStreamLab(t *testing.T, member http.HandlerFunc, f func(t *testing.T, l *lab, client *http.Transport)) {
	t.Helper()
	const physical, agentAddr = "10.0.0.20:8080", "10.0.0.2:80"
	for client, protocols := range map[string]*http.Protocols{"HTTP/1.1": onlyHTTP1, "HTTP/2": onlyH2C} {
		for _, scheme := range []string{"http", "h2c"} {
			for _, agents := range []int{1, 2} {
				t.Run(fmt.Sprintf("%s over %d to %s", client, agents, scheme), func(t *testing.T) {
					inLab(t, func(t *testing.T, l *lab) {
						l.streams = true
						full := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
							_ = http.NewResponseController(w).EnableFullDuplex()
							member(w, r)
						})
						if scheme == "h2c" {
							l.serveH2C(physical, full)
						} else {
							l.serve(physical, full)
						}
						times := func(s *Settings) *Settings {
							s.ClientIdle, s.ResponseHead, s.ResponseIdle = 10*time.Second, 30*time.Second, 5*time.Minute
							return s
						}
						if agents == 1 {
							l.addPhysical("web", "p", scheme+"://"+physical)
							l.serveAgent("front", frontAddr, times(l.webSite()))
						} else {
							l.addNode("front", frontAddr)
							l.addNode("www1", agentAddr, "web").Interval = time.Hour // this network has no heartbeats
							l.serveAgent("front", frontAddr, times(l.webSite("order www1")))
							o := newTestOrigin("web", physical)
							o.URL.Scheme = scheme
							l.serveAgent("www1", agentAddr, times(&Settings{Origins: []*Origin{o}}))
						}
						tr := &http.Transport{
							Protocols: protocols, DisableCompression: true,
							DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
								return l.net.Dial(ctx, netip.MustParseAddr(clientAddr), frontAddr)
							},
						}
						t.Cleanup(tr.CloseIdleConnections)
						f(t, l, tr)
					})
				})
			}
		}
	}
}

// writeAndFlush writes text to the response and flushes it.
func writeAndFlush(w http.ResponseWriter, text string) {
	_, _ = io.WriteString(w, text)
	_ = http.NewResponseController(w).Flush()
}

// pausingBody returns a request body that pauses after each part. It ends after the last
// part, or when ctx is done.
func pausingBody(ctx context.Context, pause time.Duration, parts ...string) io.Reader {
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		for _, p := range parts {
			if _, err := io.WriteString(w, p); err != nil {
				return
			}
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			}
		}
	}()
	return r
}

func TestStreamsMayPause(t *testing.T) {
	skipUnlessFullSuite(t)
	const long = 4 * time.Minute // longer than a client may pause in an ordinary body
	for _, tc := range []struct {
		what   string
		grpc   bool
		pause  time.Duration // the client's pause after each body byte
		body   string        // "": none
		member http.HandlerFunc
		want   string
	}{
		{"an event stream", false, 0, "", func(w http.ResponseWriter, _ *http.Request) {
			for _, event := range []string{"a", "b", "c"} {
				writeAndFlush(w, event)
				time.Sleep(long)
			}
		}, "abc"},
		{"a long poll", false, 0, "", func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(25 * time.Second)
			writeAndFlush(w, "news")
		}, "news"},
		{
			"an upload beside a response that has begun", false, 9 * time.Second, strings.Repeat("x", 80),
			func(w http.ResponseWriter, r *http.Request) {
				writeAndFlush(w, "got ")
				n, err := io.Copy(io.Discard, r.Body)
				fmt.Fprint(w, n, err)
			}, "got 80 <nil>",
		},
		{
			"a client that only sends, now and then", false, long, "abc",
			func(w http.ResponseWriter, r *http.Request) {
				writeAndFlush(w, "got ")
				b, err := io.ReadAll(r.Body)
				fmt.Fprintf(w, "%s %v", b, err)
			}, "got abc <nil>",
		},
		{
			"a client that stops sending but does not end its body", false, time.Hour, "a",
			func(w http.ResponseWriter, r *http.Request) {
				_, _ = r.Body.Read(make([]byte, 1))
				for range 5 {
					writeAndFlush(w, "x")
					time.Sleep(time.Minute)
				}
			}, "xxxxx",
		},
		{
			"a call of gRPC in which both ends pause before the first answer", true, long, "ab",
			func(w http.ResponseWriter, r *http.Request) {
				b, err := io.ReadAll(r.Body)
				fmt.Fprintf(w, "%s %v", b, err)
			}, "ab <nil>",
		},
		{
			"a subscription of gRPC: nothing is sent before there is an event", true, time.Hour, "a",
			func(w http.ResponseWriter, r *http.Request) {
				_, _ = r.Body.Read(make([]byte, 1))
				time.Sleep(long)
				writeAndFlush(w, "event")
			}, "event",
		},
	} {
		t.Run(tc.what, func(t *testing.T) {
			inStreamLab(t, tc.member, func(t *testing.T, l *lab, client *http.Transport) {
				method, body := "GET", io.Reader(nil)
				if tc.body != "" {
					method, body = "POST", pausingBody(t.Context(), tc.pause, strings.Split(tc.body, "")...)
				}
				req := newRequest(t, method, "/", body)
				if tc.grpc {
					req.Header.Set("Content-Type", "application/grpc+proto")
				}
				if res, got := fetch(client, req); res.StatusCode != 200 || got != tc.want {
					t.Errorf("got %d %q, want %q", res.StatusCode, got, tc.want)
				}
				if o := l.outcome(); o.Err != nil {
					t.Errorf("the outcome is %v", o.Err)
				}
			})
		})
	}
}

// A response must keep its Content-Length even if the request has "TE: trailers". Firefox sends
// that header with every HTTP/2 request, and needs the length to show a download's progress.
func TestLengthOfADownloadPasses(t *testing.T) {
	const size = 100_000
	member := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(size))
		_, _ = w.Write(make([]byte, size))
	}
	inStreamLab(t, member, func(t *testing.T, l *lab, client *http.Transport) {
		req := newRequest(t, "GET", "/", nil)
		req.Header = http.Header{"Te": {"trailers"}}
		if client.Protocols.HTTP1() {
			req.Header.Set("Connection", "TE")
		}
		if res, got := fetch(client, req); res.ContentLength != size || len(got) != size {
			t.Errorf("want %d bytes, got %d with Content-Length %d", size, len(got), res.ContentLength)
		}
		l.outcome()
	})
}
