package proxy

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/hedging"
	"backhand/proxy/route"
)

var hedgeGets = flag.Int("hedge.gets", 600, "how many GETs each row of TestOneMemberOfElevenLags sends")

const (
	usualTime = 20 * time.Millisecond
	forEver   = time.Hour
	blackHole = 2 * forEver // new connections time out too
)

// pacedMember is a web server with a configurable response time. A request path such as /takes/3s
// overrides that time.
type pacedMember struct {
	delay, status, requests, cancelled atomic.Int64
}

func (m *pacedMember) configure(takes time.Duration, status int) {
	m.delay.Store(int64(takes))
	m.status.Store(int64(status))
	m.requests.Store(0)
}

func (m *pacedMember) handler(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		m.requests.Add(1)
		_, _ = io.Copy(io.Discard, r.Body)
		takes, err := time.ParseDuration(strings.TrimPrefix(r.URL.Path, "/takes/"))
		if err != nil {
			takes = time.Duration(m.delay.Load())
		}
		select {
		case <-time.After(takes):
		case <-r.Context().Done():
			m.cancelled.Add(1)
			return
		}
		if m.status.Load() == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(int(m.status.Load()))
		_, _ = io.WriteString(w, name)
	}
}

// startPacedFarm starts a front and n members named m0, m1 and so on. The members have agents if
// the parameter nodes is true, and are static servers otherwise.
func (l *lab) startPacedFarm(n int, nodes bool, s *Settings) []pacedMember {
	members := make([]pacedMember, n)
	l.addNode("front", frontAddr).Interval = time.Hour // heartbeats never expire
	for i := range members {
		name, addr := fmt.Sprint("m", i), fmt.Sprintf("10.0.1.%d:80", i)
		members[i].configure(usualTime, 200)
		l.serve(addr, members[i].handler(name))
		if nodes {
			l.addNode(name, agentAt(i), "web").Interval = time.Hour
			l.serveAgent(name, agentAt(i), &Settings{Origins: []*Origin{newTestOrigin("web", addr)}})
		} else {
			l.addPhysical("web", name, "http://"+addr)
		}
	}
	var seed atomic.Uint64
	var snap atomic.Pointer[node.Snapshot]
	front := l.serveAgent("front", frontAddr, s)
	front.cfg.Seed = func() uint64 { return seed.Add(1) }
	front.cfg.Snapshot = func() *node.Snapshot { // with a stale snapshot, chains would never forget a failure
		if last := snap.Load(); last == nil || time.Since(last.Taken) > 100*time.Millisecond {
			snap.Store(l.snapshot("front"))
		}
		return snap.Load()
	}
	return members
}

// sendAtRate sends n GETs at a fixed rate without waiting for responses, and returns their
// outcomes, fastest first.
func (l *lab) sendAtRate(n int, every time.Duration, target string) (all []*Outcome, hedges int) {
	before := l.outcomeCount()
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() { l.get(target) })
		time.Sleep(every)
	}
	wg.Wait()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	all = slices.SortedFunc(slices.Values(l.done[before:]), func(a, b *Outcome) int { return cmp.Compare(a.Took, b.Took) })
	for _, o := range all {
		if o.Hedge != "" {
			hedges++
		}
	}
	return all, hedges
}

// hedgedSite returns a site that sends all requests to the farm web, with hedging enabled.
func (l *lab) hedgedSite(steps ...string) *Settings {
	return &Settings{Routes: l.routes(route.Route{Farm: "web", Chain: l.chain(steps...), Hedge: true})}
}

// fillHedgeBudget sends fast requests until the front's hedging budget, which grows with each
// request, allows n hedged requests.
func (l *lab) fillHedgeBudget(n int) { l.sendAtRate(n*hedging.Cost, usualTime+time.Millisecond, "/") }

// Hedging must hide one slow member among eleven. The test uses the default balancing chain and
// sends 200 GETs per second, which normally take 20 ms each.
func TestOneMemberOfElevenLags(t *testing.T) {
	skipUnlessFullSuite(t)
	for _, tc := range []struct {
		name   string
		nodes  bool
		takes  time.Duration
		part   float64 // fraction of the GETs that must finish in time
		within time.Duration
	}{
		{"a physical that is stopped", false, forEver, 1, time.Second},
		{"a physical in a black hole", false, blackHole, 1, DefaultConnect + time.Second},
		{"a physical that takes 2 s", false, 2 * time.Second, 0.9999, time.Second},
		{"a physical that is ten times slower", false, 10 * usualTime, 0.96, 100 * time.Millisecond},
		{"a node whose origin is stopped", true, forEver, 1, time.Second},
	} {
		for _, off := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, hedge=%v", tc.name, !off), func(t *testing.T) {
				inLab(t, func(t *testing.T, l *lab) {
					l.reg = candidacy.Builtin()
					route := route.Route{Farm: "web", Chain: l.chain(candidacy.DefaultChain()...), Hedge: !off}
					members := l.startPacedFarm(11, tc.nodes, &Settings{Routes: l.routes(route)})
					if tc.takes == blackHole {
						l.sendAtRate(100, time.Millisecond, "/") // opens the connections
						l.net.SetBlackholed("10.0.1.0:80", true)
					}
					members[0].configure(tc.takes, 200)
					all, hedges := l.sendAtRate(*hedgeGets, 5*time.Millisecond, "/")
					took := all[int(math.Ceil(tc.part*float64(len(all))))-1].Took
					failed := len(slices.DeleteFunc(slices.Clone(all), func(o *Outcome) bool { return o.Status == 200 }))
					t.Logf("of %d GETs %d failed and %d were hedged; %v within %v", len(all), failed, hedges, tc.part, took)
					reached := int(members[0].requests.Load())
					t.Logf("%d reached the slow member", reached)
					switch {
					case reached > len(all)/100 && tc.takes != 10*usualTime, reached > len(all)/25: // a few requests reach it before it is known to be slow
						t.Error("the slow member keeps receiving requests")
					case off && hedges > 0, hedges > len(all)/hedging.Cost:
						t.Error("too many hedges")
					case !off && (failed > 0 || took >= tc.within):
						t.Error("hedging does not hide the slow member")
					}
				})
			})
		}
	}
}

func TestHedgeWinner(t *testing.T) {
	const ms, closes = time.Millisecond, 0
	type does struct {
		takes  time.Duration
		status int
	}
	for _, tc := range []struct {
		name          string
		first, second does
		want          string
	}{
		{"the copy wins", does{forEver, 200}, does{20 * ms, 200}, "200 m1 after 120ms, won, 2 attempts, failed 1 0, cancelled 1 0"},
		{"the copy's 304 wins", does{forEver, 200}, does{20 * ms, 304}, "304 m1 after 120ms, won, 2 attempts, failed 1 0, cancelled 1 0"},
		{"the copy's 404 waits", does{900 * ms, 200}, does{20 * ms, 404}, "200 m0 after 900ms, lost, 2 attempts, failed 0 0, cancelled 0 0"},
		{"the copy's 302 waits", does{900 * ms, 200}, does{20 * ms, 302}, "200 m0 after 900ms, lost, 2 attempts, failed 0 0, cancelled 0 0"},
		{"the copy's 404 replaces a 500", does{900 * ms, 500}, does{20 * ms, 404}, "404 m1 after 900ms, won, 2 attempts, failed 1 0, cancelled 0 0"},
		{"the original wins", does{110 * ms, 200}, does{forEver, 200}, "200 m0 after 110ms, lost, 2 attempts, failed 0 0, cancelled 0 1"},
		{"the second says 500", does{900 * ms, 200}, does{20 * ms, 500}, "200 m0 after 900ms, lost, 2 attempts, failed 0 1, cancelled 0 0"},
		{"the first says 500", does{110 * ms, 500}, does{300 * ms, 200}, "200 m1 after 400ms, won, 2 attempts, failed 1 0, cancelled 0 0"},
		{"both say 500 or more", does{110 * ms, 500}, does{20 * ms, 503}, "500 m0 after 120ms, lost, 2 attempts, failed 1 1, cancelled 0 0"},
		{"the first closes", does{110 * ms, closes}, does{300 * ms, 200}, "200 m1 after 400ms, won, 2 attempts, failed 1 0, cancelled 0 0"},
		{"both close", does{110 * ms, closes}, does{300 * ms, closes}, "200 m2 after 420ms, lost, 3 attempts, failed 1 1, cancelled 0 0"},
		{"neither answers", does{forEver, 200}, does{forEver, 200}, "504 m0 after 1m5.1s, lost, 2 attempts, failed 1 1, cancelled 1 1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLab(t, func(t *testing.T, l *lab) {
				m := l.startPacedFarm(3, false, l.hedgedSite("order m0 m1 m2"))
				l.fillHedgeBudget(2)
				m[0].configure(tc.first.takes, tc.first.status)
				m[1].configure(tc.second.takes, tc.second.status)
				r, o := l.get("/"), l.outcome()
				a, b := l.liveOf("web", "m0"), l.liveOf("web", "m1")
				got := fmt.Sprintf("%d %s after %v, %s, %d attempts, failed %d %d, cancelled %d %d", r.StatusCode, o.Member.Name, o.Took.Round(ms), o.Hedge,
					o.Attempts, a.Failed(), b.Failed(), m[0].cancelled.Load(), m[1].cancelled.Load())
				if got != tc.want || (r.StatusCode != 504 && r.StatusCode != 304 && r.body != o.Member.Name) || a.Outstanding() != 0 || b.Outstanding() != 0 {
					t.Errorf("got %s\nwant %s\nbody %q, %d and %d requests in flight", got, tc.want, r.body, a.Outstanding(), b.Outstanding())
				}
			})
		})
	}
}

// If both members respond at the same instant, the client gets one complete response and no counter
// leaks.
func TestHedgeAndFirstAttemptRespondTogether(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		m := l.startPacedFarm(2, false, l.hedgedSite("order m0 m1"))
		for range 10 {
			m[0].configure(usualTime, 200)
			l.fillHedgeBudget(1)
			m[0].configure(hedging.FirstCheckDelay+usualTime-50*time.Microsecond, 200) // the liveness check of an idle pipe takes 50 µs
			r, o := l.get("/"), l.outcome()
			if o.Hedge == "" || r.body != o.Member.Name || l.liveOf("web", "m0").Outstanding() != 0 || l.liveOf("web", "m1").Outstanding() != 0 {
				t.Fatalf("%q: %+v", r.body, o)
			}
		}
	})
}

func TestDisconnectEndsBothAttempts(t *testing.T) {
	for _, first := range []time.Duration{forEver, 200 * time.Millisecond} {
		inLab(t, func(t *testing.T, l *lab) {
			m := l.startPacedFarm(2, false, l.hedgedSite("order m0 m1"))
			l.fillHedgeBudget(1)
			m[0].configure(first, 500)
			m[1].configure(forEver, 200)
			c := l.conn(clientAddr, frontAddr)
			_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			time.Sleep(time.Second)
			_ = c.Close()
			time.Sleep(2 * time.Second)
			if o := l.outcome(); o.Hedge != hedgeLost || m[1].cancelled.Load() != 1 || l.liveOf("web", "m1").Failed() != 0 {
				t.Errorf("%+v", o)
			}
		})
	}
}

func TestWhichRequestsAreHedged(t *testing.T) {
	for _, tc := range []struct {
		name, step, request string
		tries               int
		want                bool
	}{
		{"a GET", "bySession", rawRequest("GET", "/"), 0, true},
		{"a HEAD", "bySession", rawRequest("HEAD", "/"), 0, true},
		{"hashed by path", "byHash path", rawRequest("GET", "/"), 0, true},
		{"no POST", "bySession", rawRequest("POST", "/"), 0, false},
		{"no DELETE", "bySession", rawRequest("DELETE", "/"), 0, false},
		{"GET with a body", "bySession", rawRequest("GET", "/", "Content-Length: 2") + "hi", 0, false},
		{"upgrade", "bySession", rawRequest("GET", "/", "Connection: upgrade", "Upgrade: websocket"), 0, false},
		{"sticky session", "bySession", rawRequest("GET", "/", "Cookie: PHPSESSID=0a000100"), 0, false},
		{"hashed by client", "byHash client", rawRequest("GET", "/"), 0, false},
		{"hashed by cookie", "byHash cookie:a", rawRequest("GET", "/", "Cookie: a=b"), 0, false},
		{"NTLM authentication", "bySession", rawRequest("GET", "/", "Authorization: NTLM abcd"), 0, false},
		{"routing cookie", "bySession", rawRequest("GET", "/", "Cookie: athena=STAY"), 0, false},
		{"only one try", "bySession", rawRequest("GET", "/"), 1, false},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.reg = candidacy.Builtin()
			s := l.hedgedSite(tc.step)
			s.Tries, s.Cookie = tc.tries, testCookie()
			stay, err := s.Cookie.Sign(Instruction{Do: Stay, Target: "m0", Expires: time.Now().Add(time.Minute)}, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			m := l.startPacedFarm(2, false, s)
			l.fillHedgeBudget(1)
			l.send(rawRequest(strings.Fields(tc.request)[0], "/")) // records a normal latency for this method too
			m[0].configure(5*time.Second, 200)
			m[1].configure(5*time.Second, 200)
			r := l.send(strings.Replace(tc.request, "STAY", stay, 1))
			if asked := m[0].requests.Load() + m[1].requests.Load(); r.StatusCode != 200 || (asked == 2) != tc.want {
				t.Errorf("%s: %d, and %d members were asked", tc.name, r.StatusCode, asked)
			}
		})
	}
}

func TestNoHedgeWhenTheWholeFarmIsSlow(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		m := l.startPacedFarm(5, false, l.hedgedSite("shuffle"))
		l.fillHedgeBudget(4)
		for i := range m {
			m[i].configure(2*time.Second, 200)
		}
		if _, hedges := l.sendAtRate(300, 10*time.Millisecond, "/"); hedges > 0 {
			t.Errorf("got %d hedges", hedges)
		}
	})
}

func TestSlowPageDoesNotMarkMemberSlow(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startPacedFarm(2, false, l.hedgedSite("order m0 m1"))
		l.fillHedgeBudget(4)
		go l.get("/takes/1s")
		if _, hedges := l.sendAtRate(120, 10*time.Millisecond, "/"); hedges > 0 {
			t.Errorf("got %d hedges at a member that still serves other requests, want 0", hedges)
		}
	})
}

func TestIdleMemberIsNotMistakenForStalled(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startPacedFarm(2, false, l.hedgedSite("order m0 m1"))
		// Simulate long polls: the first request is slow, and some later ones are fast.
		for _, path := range []string{"/takes/3s", "/takes/1ms", "/takes/2ms", "/takes/4s"} {
			l.fillHedgeBudget(1)
			_, hedges := l.sendAtRate(1, 0, path)
			if overdue := l.liveOf("web", "m0").Overdue(time.Now()); hedges+overdue > 0 {
				t.Errorf("%s: %d hedges, %d overdue", path, hedges, overdue)
			}
		}
	})
}

func TestPathTimeIsNotLearnedFromWinningCopy(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		m := l.startPacedFarm(2, false, l.hedgedSite("order m0 m1"))
		l.fillHedgeBudget(5)
		m[0].configure(400*time.Millisecond, 200) // m1 stays fast, as if m0 had filled a shared cache
		if _, hedges := l.sendAtRate(5, time.Second, "/"); hedges != 1 {
			t.Errorf("%d hedges, want only the first request to be hedged", hedges)
		}
	})
}

func TestLaggingMemberIsAvoidedUntilItRecovers(t *testing.T) {
	for _, method := range []string{"GET", "POST"} {
		inLab(t, func(t *testing.T, l *lab) {
			l.reg = candidacy.Builtin()
			m := l.startPacedFarm(3, false, l.webSite(candidacy.DefaultChain()...))
			share := func(takes time.Duration) int64 {
				m[0].configure(takes, 200)
				for i := range 300 {
					l.send(rawRequest(method, fmt.Sprint("/item/", i)))
				}
				return m[0].requests.Load()
			}
			before, during, after := share(usualTime), share(time.Second), share(usualTime)
			if before < 70 || during > 45 || after < 35 || l.liveOf("web", "m0").Failed() > 0 {
				t.Errorf("%s: the member received %d, %d and %d of 300", method, before, during, after)
			}
		})
	}
}

func TestHedgesStayWithinBudget(t *testing.T) {
	for pause, want := range map[time.Duration]int{0: 3, time.Minute: 0} {
		inLab(t, func(t *testing.T, l *lab) {
			m := l.startPacedFarm(2, false, l.hedgedSite("order m0 m1"))
			l.fillHedgeBudget(3)
			time.Sleep(pause)
			m[0].configure(5*time.Second, 200)
			if _, hedges := l.sendAtRate(20, 30*time.Millisecond, "/"); hedges != want {
				t.Errorf("%v after 150 answers: %d hedges, want %d", pause, hedges, want)
			}
		})
	}
}

func TestHedgeAtLocalOriginIsCountedOnce(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		var m pacedMember
		m.configure(usualTime, 200)
		l.serve(originAt(1), m.handler("p"))
		l.serve(originAt(0), respondWithName("own"))
		l.addPhysical("web", "p", "http://"+originAt(1))
		l.addNode("front", frontAddr, "web")
		s, own := l.hedgedSite("order p front"), newTestOrigin("web", originAt(0))
		s.Origins = []*Origin{own}
		l.serveAgent("front", frontAddr, s)
		l.fillHedgeBudget(1)
		m.configure(forEver, 200)
		r, o := l.get("/"), l.outcome()
		if n := own.Meter.Load(time.Now()).InFlight; r.body != "own" || !o.Self || o.Hedge != hedgeWon || n != 0 {
			t.Errorf("got %q with %v in flight at the origin: %+v", r.body, n, o)
		}
	})
}

func TestHedgePrefersBusyMemberToStalledOne(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		a := newThreeAgents(l)
		l.serveConns(deadAddr, neverRespond)
		a.front.SetSite(l.hedgedSite("order www1 www2 dead", "limit 1 8"))
		l.fillHedgeBudget(1)
		a.holdRequests(1, 2)
		a.holdRequests(2, 2)
		got, o := l.get("/"), l.outcome()
		if got.body != "www1 0" || o.Refusals != 2 || o.Hedge != hedgeWon || o.Took > time.Second {
			t.Errorf("%q after %v and %d refusals, hedge %q", got.body, o.Took, o.Refusals, o.Hedge)
		}
	})
}
