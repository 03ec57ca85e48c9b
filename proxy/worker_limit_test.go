package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/internal/certtest"
	"backhand/proxy/route"
)

// workerSite describes the agents and farms through which requests reach a simulated web server.
type workerSite struct {
	fronts    int  // agents that have the server as a static member; 0 means 1
	twoAgents bool // the server is the origin of a second agent instead
	twoFarms  bool // it is a member of two farms
	reach     ConnSettings
	noProbes  bool // connections cannot be half-closed, so the pools cannot probe for a worker limit
}

// start runs the agents and the server. The returned function sends request number i, on which the
// server works for the duration d, and returns its latency.
func (w workerSite) start(l *lab, s *workerServer) (send func(i int, d time.Duration) time.Duration) {
	s.start(l)
	fronts, paths := []string{frontAddr}, []string{"/"}
	if w.twoAgents {
		l.startFrontAndMember(l.webSite(), w.reach)
	} else {
		url := "http://" + localOriginAddr
		if s.tls != nil {
			url = "https://" + localOriginAddr
		}
		l.addPhysical("web", "a", url)
		l.addPhysical("api", "a", url)
		site := &Settings{
			Routes:    l.routes(route.Route{Path: "/", Farm: "web", Chain: l.chain()}, route.Route{Path: "/api/", Farm: "api", Chain: l.chain()}),
			Physicals: map[string]ConnSettings{"web": w.reach, "api": w.reach},
		}
		l.serveAgent("front", frontAddr, site)
		for i := 1; i < w.fronts; i++ {
			fronts = append(fronts, agentAt(i))
			l.serveAgent(fmt.Sprint("front", i), agentAt(i), site)
		}
		if w.twoFarms {
			paths = append(paths, "/api/")
		}
	}
	for _, h := range l.handler {
		h.pools.Config.Dial = func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
			if addr != localOriginAddr {
				return l.net.Dial(ctx, from, addr)
			}
			c, err := s.dial(ctx, from, addr)
			if w.noProbes {
				c = struct{ net.Conn }{c}
			}
			return c, err
		}
	}
	return func(i int, d time.Duration) time.Duration {
		start := time.Now()
		res := l.sendTo(fronts[i%len(fronts)], clientAddr, rawRequest("GET", paths[i%len(paths)]+d.String()))
		if res.StatusCode != 204 {
			l.t.Errorf("request %d: status %d", i, res.StatusCode)
		}
		return time.Since(start)
	}
}

// randomLoad is a reproducible sequence of requests with exponentially distributed gaps.
type randomLoad struct {
	seed     uint64
	requests int
	gap      time.Duration
	duration func(*rand.Rand) time.Duration
}

func exponential(mean time.Duration) func(*rand.Rand) time.Duration {
	return func(r *rand.Rand) time.Duration {
		return time.Duration(r.ExpFloat64()*float64(mean)).Round(time.Microsecond) + time.Millisecond
	}
}

// run sends the requests to a new site, and returns their sorted latencies.
func (load randomLoad) run(t *testing.T, w workerSite, s *workerServer) []time.Duration {
	latencies := make([]time.Duration, load.requests)
	inLab(t, func(t *testing.T, l *lab) {
		send, r := w.start(l, s), rand.New(rand.NewPCG(load.seed, 1))
		var wg sync.WaitGroup
		for i := range latencies {
			time.Sleep(time.Duration(r.ExpFloat64() * float64(load.gap)))
			target, d := r.IntN(6), load.duration(r)
			wg.Go(func() { latencies[i] = send(target, d) })
		}
		wg.Wait()
	})
	slices.Sort(latencies)
	return latencies
}

// idealP90 returns the 90th percentile latency of an ideal server with the given number of workers,
// in which a free worker always takes the oldest request.
func (load randomLoad) idealP90(workers int) time.Duration {
	r, freeAt := rand.New(rand.NewPCG(load.seed, 1)), make([]time.Duration, workers)
	var now time.Duration
	var latencies []time.Duration
	for range load.requests {
		now += time.Duration(r.ExpFloat64() * float64(load.gap))
		_, d := r.IntN(6), load.duration(r)
		slices.Sort(freeAt)
		freeAt[0] = max(freeAt[0], now) + d
		latencies = append(latencies, freeAt[0]-now)
	}
	slices.Sort(latencies)
	return latencies[load.requests*9/10]
}

// sendBurst sends n requests almost at once, each needing the duration d at the server. It returns
// the time until the last one finished.
func sendBurst(send func(int, time.Duration) time.Duration, n int, d time.Duration) time.Duration {
	// A probe closes connections every 20 ms. A response at that very instant leaves it unclear what
	// has freed the worker, so the result would depend on the order of the goroutines.
	const offset = time.Microsecond
	start := time.Now()
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { send(i, d+offset) })
		time.Sleep(10 * time.Microsecond) // for a fixed order
	}
	wg.Wait()
	return time.Since(start)
}

func TestWorkerLimitKeepsLatencyLow(t *testing.T) {
	load := randomLoad{1, 250, time.Second / 24, exponential(100 * time.Millisecond)} // 60% load
	for name, site := range map[string]workerSite{
		"one agent":        {},
		"two agents":       {twoAgents: true},
		"two farms":        {twoFarms: true},
		"two fronts":       {fronts: 2},
		"connection limit": {reach: ConnSettings{Conns: 6, Queue: time.Minute}},
	} {
		t.Run(name, func(t *testing.T) {
			got := load.run(t, site, &workerServer{workers: 4, apache: site.fronts > 1})
			if p90, ideal := got[len(got)*9/10], load.idealP90(4); p90 > ideal*12/10 {
				t.Errorf("p90 is %v, want at most 1.2 times %v", p90, ideal)
			}
		})
	}
}

func TestWorkerLimitUnderBursts(t *testing.T) {
	cert := certtest.SelfSigned(t, "example.com")
	for name, secure := range map[string]bool{"http": false, "https": true} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				s, site := &workerServer{workers: 4}, workerSite{}
				if secure {
					s.tls = &tls.Config{Certificates: []tls.Certificate{cert}, SessionTicketsDisabled: true}
					site.reach.TLS = &tls.Config{InsecureSkipVerify: true}
				}
				send := site.start(l, s)
				for i, limit := range []time.Duration{1200 * time.Millisecond, 610 * time.Millisecond} {
					if took := sendBurst(send, 12, 200*time.Millisecond); took > limit {
						t.Errorf("burst %d took %v, want at most %v", i, took, limit)
					}
					time.Sleep(time.Second)
				}
				if n := s.lastRequests.Load(); n != 12 {
					t.Errorf("%d requests had Connection: close, want the second burst", n)
				}
			})
		})
	}
}

func TestBusyConnectionsDoNotStarveNewOnes(t *testing.T) {
	for _, workers := range []int{4, 40} {
		inLab(t, func(t *testing.T, l *lab) {
			s := &workerServer{workers: workers}
			send, clients := workerSite{}.start(l, s), workers+1
			var wg sync.WaitGroup
			for i := range clients {
				wg.Go(func() {
					for range 60 {
						if took := send(0, 10*time.Millisecond); took > 250*time.Millisecond {
							t.Errorf("%d workers: a request of client %d took %v", workers, i, took)
						}
					}
				})
				time.Sleep(10500 * time.Microsecond / time.Duration(clients))
			}
			// The agent may open one connection per client plus a few more, which is all that its
			// file descriptors allow.
			var maxOpen int64
			for range 600 {
				time.Sleep(time.Millisecond)
				maxOpen = max(maxOpen, s.open.Load())
			}
			wg.Wait()
			if maxOpen > int64(clients+12) {
				t.Errorf("%d clients caused %d open connections", clients, maxOpen)
			}
		})
	}
}

// The idle connections of one front occupy all of Apache's workers. That front must free a worker
// for a second front, although none of its own requests are waiting.
func TestFrontLeavesApacheWorkersToAnother(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		send := workerSite{fronts: 2}.start(l, &workerServer{workers: 4, apache: true})
		sendBurst(func(_ int, d time.Duration) time.Duration { return send(0, d) }, 4, 50*time.Millisecond)
		if took := send(1, 50*time.Millisecond); took > 300*time.Millisecond {
			t.Errorf("a request through the second front took %v", took)
		}
	})
}

// check runs a health check on which the server works for the duration d, and reports whether it
// passed within the time limit.
func (s *workerServer) check(l *lab, d, limit time.Duration) bool {
	c, _ := l.handler["front"].DialHealthCheck("tcp", localOriginAddr, func() (net.Conn, error) {
		return s.dial(l.t.Context(), netip.Addr{}, localOriginAddr)
	})
	defer c.Close()
	_ = c.SetReadDeadline(time.Now().Add(limit))
	_, _ = io.WriteString(c, "GET /"+d.String()+" HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
	_, err := c.Read(make([]byte, 1024))
	return err == nil
}

func TestIdleConnectionsDoNotStarveHealthChecks(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := &workerServer{workers: 4}
		sendBurst(workerSite{}.start(l, s), 4, 50*time.Millisecond)
		if !s.check(l, time.Millisecond, 200*time.Millisecond) {
			t.Error("the check timed out")
		}
	})
}

func TestStarvedHealthCheckEndsProbeBackoff(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := &workerServer{workers: 4}
		send := workerSite{}.start(l, s)
		for range 8 { // slow checks cause probes that find a free worker
			send(0, time.Millisecond)
			s.check(l, 900*time.Millisecond, time.Second)
		}
		sendBurst(send, 4, 10*time.Millisecond)
		for range 2 {
			if s.check(l, time.Millisecond, time.Second) {
				return
			}
		}
		t.Error("two checks in a row timed out")
	})
}

func TestPausesAreNoWorkerLimit(t *testing.T) {
	t.Run("server", func(t *testing.T) {
		inLab(t, func(t *testing.T, l *lab) {
			s := &workerServer{eventLoop: true}
			send := workerSite{}.start(l, s)
			for range 4 {
				send(0, time.Millisecond)
				go s.work(800*time.Millisecond, func() {})
				synctest.Wait()
				s.check(l, time.Millisecond, time.Second)
				time.Sleep(time.Second)
			}
			if n := s.lastRequests.Load(); n != 4 {
				t.Errorf("%d requests had Connection: close, want only the 4 checks", n)
			}
		})
	})
	t.Run("agent", func(t *testing.T) {
		inLab(t, func(t *testing.T, l *lab) {
			s := &workerServer{eventLoop: true}
			send := workerSite{}.start(l, s)
			resumeAt := time.Now().Add(100 * time.Millisecond) // during the probe
			l.handler["front"].pools.Config.Now = func() time.Time {
				if now := time.Now(); now.Before(resumeAt) {
					return now
				}
				return time.Now().Add(time.Second)
			}
			send(0, time.Millisecond)
			s.check(l, 160*time.Millisecond, time.Second)
			send(0, time.Millisecond)
			if n := s.conns.Load(); n != 2 {
				t.Errorf("%d connections, want one for the requests and one for the check", n)
			}
		})
	})
}

func TestKeepAliveResumesAfterWorkerLimit(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := &workerServer{workers: 2}
		send := workerSite{}.start(l, s)
		isOff := func() bool {
			before := s.lastRequests.Load()
			send(0, time.Millisecond)
			return s.lastRequests.Load() > before
		}
		for _, period := range []time.Duration{time.Minute, 4 * time.Minute} {
			sendBurst(send, 5, 100*time.Millisecond)
			time.Sleep(period - 2*time.Second)
			if !isOff() {
				t.Errorf("keep-alive resumed before %v", period)
			}
			time.Sleep(3 * time.Second)
			if isOff() {
				t.Errorf("keep-alive is still off after %v", period)
			}
		}
	})
}

func TestNoWorkerLimitCausesNoReconnects(t *testing.T) {
	const ms = time.Millisecond
	spread := func(r *rand.Rand) time.Duration { return ms << r.IntN(13) }
	longPolls := func(r *rand.Rand) time.Duration {
		if r.IntN(5) == 0 {
			return 25 * time.Second
		}
		return 20 * ms
	}
	for _, tc := range []struct {
		name      string
		server    func() *workerServer
		gap       time.Duration
		duration  func(*rand.Rand) time.Duration
		maxProbes int64
		maxExtra  int64 // connections
	}{
		{"fast", nil, 5 * ms, exponential(3 * ms), 0, 0},
		{"slow", nil, 100 * ms, exponential(time.Second), 4, 0},
		{"wide spread", nil, 100 * ms, spread, 4, 0},
		{"long polls", nil, 100 * ms, longPolls, 4, 0},
		{"Apache event", func() *workerServer { return &workerServer{apache: true} }, 50 * ms, exponential(100 * ms), 7, 0},
		{"tunnel", func() *workerServer { return &workerServer{acceptDelay: 300 * ms} }, 100 * ms, exponential(200 * ms), 4, 0},
		// Some of these servers look as if they had a worker limit. The pool has to close a few
		// connections to find out that they do not.
		{"blocked event loop", func() *workerServer { return &workerServer{eventLoop: true} }, 200 * ms, exponential(100 * ms), 6, 6},
		{"overloaded event loop", func() *workerServer { return &workerServer{eventLoop: true} }, 4 * ms, func(*rand.Rand) time.Duration { return 10 * ms }, 3, 0},
		{"probes ignored", func() *workerServer { return &workerServer{ignoresEOF: true} }, 100 * ms, exponential(300 * ms), 4, 12},
	} {
		t.Run(tc.name, func(t *testing.T) {
			with, without := &workerServer{}, &workerServer{}
			if tc.server != nil {
				with, without = tc.server(), tc.server()
			}
			load := randomLoad{1, 120, tc.gap, tc.duration}
			load.run(t, workerSite{}, with)
			load.run(t, workerSite{noProbes: true}, without)
			conns, want := with.conns.Load(), without.conns.Load()
			if conns > want+tc.maxExtra || with.probes.Load() > tc.maxProbes || with.lastRequests.Load() > 0 {
				t.Errorf("%d connections (%d without probing), %d probes, %d requests without keep-alive",
					conns, want, with.probes.Load(), with.lastRequests.Load())
			}
		})
	}
}

func TestNegativeIdleTurnsKeepAliveOff(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := &workerServer{}
		send := workerSite{reach: ConnSettings{Idle: -1}}.start(l, s)
		for i := range 3 {
			send(i, time.Millisecond)
		}
		if conns, last := s.conns.Load(), s.lastRequests.Load(); conns != 3 || last != 3 {
			t.Errorf("3 requests used %d connections, and %d had Connection: close", conns, last)
		}
	})
}

func TestKeepAliveOffWithOtherProtocols(t *testing.T) {
	t.Run("h2c", func(t *testing.T) {
		inLab(t, func(t *testing.T, l *lab) {
			srv := &http.Server{Handler: respondWithName("ok"), Protocols: new(http.Protocols)}
			srv.Protocols.SetUnencryptedHTTP2(true)
			ln := l.net.Listen(localOriginAddr)
			go func() { _ = srv.Serve(ln) }()
			t.Cleanup(func() { _ = srv.Close() })
			own := newTestOrigin("web", localOriginAddr)
			own.URL.Scheme, own.Conns.Idle = "h2c", -1
			l.serveAgent("front", frontAddr, &Settings{Origins: []*Origin{own}})
			if a, b := l.get("/").body, l.get("/").body; a+b != "okok" || l.net.DialCount(localOriginAddr) != 2 {
				t.Errorf("got %q and %q over %d connections, want 2", a, b, l.net.DialCount(localOriginAddr))
			}
		})
	})
	for name, tc := range map[string]struct {
		headers []string
		want    []string
	}{
		"WebSocket": {[]string{"Connection: upgrade", "Upgrade: websocket"}, []string{"upgrade"}},
		"NTLM":      {[]string{"Authorization: NTLM TlRMTVNTUAABAAAA"}, nil},
		"trailers":  {[]string{"Connection: TE", "TE: trailers"}, []string{"TE", "close"}},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				l.serve(localOriginAddr, http.HandlerFunc(echo))
				l.startFrontAndMember(l.webSite(), ConnSettings{Idle: -1})
				if got := echoedHeader(l.get("/", tc.headers...).body, "Connection"); !slices.Equal(got, tc.want) {
					t.Errorf("Connection is %q, want %q", got, tc.want)
				}
			})
		})
	}
}
