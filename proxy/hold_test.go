package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/route"
)

const (
	holdTime   = 10 * time.Second
	heldOrigin = "10.0.0.2:8000"
)

// holdFarm is a front whose route uses the hold setting, and a farm with one member. The member's
// web server at heldOrigin is initially stopped.
type holdFarm struct {
	*lab
	front *Proxy
	site  *Settings
	snap  atomic.Pointer[node.Snapshot]
}

// newHoldFarm starts the agents of a holdFarm. The parameter kind is one of memberKinds, "self" if
// the front itself is the member, or "default" if in addition the route names no farm.
func newHoldFarm(l *lab, kind string) *holdFarm {
	f := &holdFarm{lab: l, site: new(Settings)}
	route := route.Route{Farm: "web", Chain: l.chain("shuffle"), Hold: holdTime}
	switch kind {
	case "self", "default":
		l.addNode("front", frontAddr, "web")
		f.site.Origins = []*Origin{newTestOrigin("web", heldOrigin)}
		if kind == "default" {
			route.Farm, route.Chain = "", nil
		}
	case "static":
		l.addPhysical("web", "m", "http://"+heldOrigin)
	case "announce":
		l.addNode("m", heldOrigin, "web").AnnounceOnly = true
	case "agent":
		l.addNode("m", "10.0.0.2:80", "web")
		l.addNode("front", frontAddr)
		l.serveAgent("m", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", heldOrigin)}})
	}
	f.site.Routes = l.routes(route)
	f.front = l.serveAgent("front", frontAddr, f.site)
	f.publish()
	f.front.cfg.Snapshot = f.snap.Load
	return f
}

func (f *holdFarm) publish() { f.snap.Store(f.snapshot("front")) }

func (f *holdFarm) setDraining(draining bool) {
	if len(f.staticServers) > 0 {
		f.staticServers[0].Standing.Drain = draining
	} else {
		n := *f.nodes[0]
		n.State = node.Up
		if draining {
			n.State = node.Draining
		}
		f.nodes[0] = &n
	}
	f.publish()
}

// start sends a request in the background, and returns once the request has finished or is blocked.
func (f *holdFarm) start(request string) <-chan reply {
	done := make(chan reply, 1)
	go func() { done <- f.send(request) }()
	synctest.Wait()
	return done
}

func (f *holdFarm) wantHeld(n int) {
	f.t.Helper()
	synctest.Wait()
	if f.front.Held() != n {
		f.t.Errorf("%d requests are held, want %d", f.front.Held(), n)
	}
}

// countBody responds with the length of the request body.
func countBody(w http.ResponseWriter, r *http.Request) {
	n, _ := io.Copy(io.Discard, r.Body)
	fmt.Fprint(w, n)
}

func postOf(size int) string {
	return rawRequest("POST", "/", fmt.Sprint("Content-Length: ", size)) + strings.Repeat("x", size)
}

func TestHoldCoversRestart(t *testing.T) {
	for _, kind := range append([]string{"self", "default"}, memberKinds...) {
		for _, drains := range []bool{false, true} {
			for size, req := range map[int]string{0: rawRequest("GET", "/"), 10: postOf(10), 200_000: postOf(200_000)} {
				t.Run(fmt.Sprint(kind, " ", drains, " ", size), func(t *testing.T) {
					inLab(t, func(t *testing.T, l *lab) {
						f := newHoldFarm(l, kind)
						f.setDraining(drains)
						if drains {
							l.serve(heldOrigin, http.HandlerFunc(countBody))
						}
						done := f.start(req)
						time.Sleep(2950 * time.Millisecond)
						f.setDraining(false)
						if !drains {
							l.serve(heldOrigin, http.HandlerFunc(countBody))
						}
						res, o := <-done, l.outcome()
						if res.StatusCode != 200 || res.body != fmt.Sprint(size) || o.Hold != "released" ||
							o.Held < 2*time.Second || o.Held > 4*time.Second || o.Empty != "" {
							t.Errorf("got %d %q, outcome %+v", res.StatusCode, res.body, o)
						}
						if took := o.Member.Live.Latency(); took > time.Second {
							t.Errorf("the member's latency is %v", took)
						}
						f.wantHeld(0)
						if f.front.memory.Held.Used() != 0 {
							t.Error("memory is still reserved")
						}
					})
				})
			}
		}
	}
}

// If a member's agent refuses an upload after a delay, the front must still hold the request and
// send it again. By then, the front may have sent more of the body than its normal buffer for
// retries can keep.
func TestHoldCoversUploadThatIsRefusedLate(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		f := newHoldFarm(l, "agent")
		var requests atomic.Int64
		l.serve("10.0.0.2:80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) > 2 {
				countBody(w, r)
				return
			}
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(10 * time.Millisecond))
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set(hop.HeaderRefused, hop.RefusedOrigin)
			w.WriteHeader(http.StatusServiceUnavailable)
		}))
		if res := f.send(postOf(200_000)); res.body != "200000" {
			t.Errorf("got %d %q", res.StatusCode, res.body)
		}
	})
}

func TestHoldCoversWebSocketHandshake(t *testing.T) {
	for _, kind := range []string{"self", "agent"} {
		inLab(t, func(t *testing.T, l *lab) {
			f := newHoldFarm(l, kind)
			done := f.start(rawRequest("GET", "/", "Connection: upgrade", "Upgrade: websocket"))
			f.wantHeld(1)
			l.serve(heldOrigin, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				c, _, _ := http.NewResponseController(w).Hijack()
				defer c.Close()
				fmt.Fprint(c, "HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
			}))
			if res := <-done; res.StatusCode != 101 {
				t.Errorf("%s: status %d", kind, res.StatusCode)
			}
		})
	}
}

func TestHoldPrecedesFallbacks(t *testing.T) {
	for _, tt := range []struct {
		name   string
		farm   node.FarmInfo
		drains bool
		want   string
		held   time.Duration
	}{
		{"refuses", farmInfo("web", node.Standing{}, "", ""), false, "502", holdTime},
		{"drained", farmInfo("web", node.Standing{}, "", ""), true, "503", holdTime},
		{"forward_down", farmInfo("web", node.Standing{}, "", "spare"), false, "200", holdTime},
		{"forward_off", farmInfo("web", node.Standing{}, "spare", ""), true, "200", holdTime},
		{"farm is off", farmInfo("web", node.Standing{Off: true}, "spare", ""), false, "200", 0},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			f := newHoldFarm(l, "static")
			l.addPhysical("spare", "s", "http://10.0.0.3:80")
			l.serve("10.0.0.3:80", respondWithName("spare"))
			l.farms = []node.FarmInfo{tt.farm}
			f.setDraining(tt.drains)
			res, o := l.get("/"), l.outcome()
			if fmt.Sprint(res.StatusCode) != tt.want || o.Held != tt.held || (o.Hold == "expired") != (tt.held > 0) {
				t.Errorf("%s: status %d, %q after %v; want %s after %v", tt.name, res.StatusCode, o.Hold, o.Held, tt.want, tt.held)
			}
			if hasFinding := len(f.front.Findings()) > 0; hasFinding != (tt.held > 0) {
				t.Errorf("%s: findings %v", tt.name, f.front.Findings())
			}
			time.Sleep(time.Minute)
			if len(f.front.Findings()) > 0 {
				t.Errorf("%s: findings remain: %v", tt.name, f.front.Findings())
			}
		})
	}
}

func TestHoldIgnoresChainThatRejectsUsableMember(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		f := newHoldFarm(l, "static")
		f.front.SetSite(&Settings{Routes: l.routes(route.Route{Farm: "web", Chain: l.chain("none"), Hold: holdTime})})
		if res := l.get("/"); res.StatusCode != 503 || l.outcome().Hold != "" {
			t.Errorf("status %d, outcome %+v", res.StatusCode, l.outcome())
		}
	})
}

func TestHoldKeepsRetryRulesOfSentRequests(t *testing.T) {
	for _, kind := range []string{"self", "static", "agent"} {
		for req, want := range map[string][2]int64{postOf(10): {1, 1}, rawRequest("GET", "/"): {8, 11}} {
			inLab(t, func(t *testing.T, l *lab) {
				newHoldFarm(l, kind)
				var received atomic.Int64
				l.serve(heldOrigin, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					received.Add(1)
					panic(http.ErrAbortHandler)
				}))
				if res := l.send(req); res.StatusCode != 502 || received.Load() < want[0] || received.Load() > want[1] {
					t.Errorf("%s, %.4s: status %d after %d requests, want 502 after %d", kind, req, res.StatusCode, received.Load(), want)
				}
			})
		}
	}
}

func TestHoldReleasesGraduallyInOrder(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		f := newHoldFarm(l, "agent")
		const n = 30
		var replies []<-chan reply
		for i := range n {
			replies = append(replies, f.start(rawRequest("GET", fmt.Sprintf("/%02d", i))))
			time.Sleep(7 * time.Millisecond)
		}
		before := l.net.DialCount(heldOrigin)
		time.Sleep(time.Second)
		if l.net.DialCount(heldOrigin)-before > 11 {
			t.Errorf("%d probes in a second", l.net.DialCount(heldOrigin)-before)
		}
		f.wantHeld(n)
		if !strings.Contains(fmt.Sprint(f.front.Findings()), "(30 now)") {
			t.Errorf("findings: %v", f.front.Findings())
		}
		var mu sync.Mutex
		var paths []string
		times := map[time.Time]bool{}
		l.serve(heldOrigin, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			mu.Lock()
			paths, times[time.Now()] = append(paths, r.URL.Path), true
			mu.Unlock()
			time.Sleep(time.Second) // a slow response does not delay the others
		}))
		for _, done := range replies {
			if res := <-done; res.StatusCode != 200 {
				t.Errorf("status %d", res.StatusCode)
			}
		}
		if !slices.IsSorted(paths) || len(times) != n || l.outcome().Held > 2*time.Second {
			t.Errorf("%v at %d times, the last after %v", paths, len(times), l.outcome().Held)
		}
	})
}

func TestHoldEndsWhenClientLeaves(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		f := newHoldFarm(l, "static")
		for _, req := range []string{rawRequest("GET", "/"), postOf(10)} {
			c := l.conn(clientAddr, frontAddr)
			fmt.Fprint(c, strings.ReplaceAll(req, "\n", "\r\n"))
			f.wantHeld(1)
			_ = c.Close()
			time.Sleep(1250 * time.Millisecond)
			f.wantHeld(0)
			if l.outcome().Status != StatusClientGone || l.outcome().Hold != "canceled" {
				t.Errorf("outcome %+v", l.outcome())
			}
		}
	})
}

func TestHoldSeesReload(t *testing.T) {
	oncePerHour := route.Rate{Requests: 1, Per: time.Hour}
	for want, rules := range map[int]route.Rules{200: {Rate: oncePerHour}, 403: {Allow: []netip.Prefix{}}, 413: {MaxBody: 5}} {
		inLab(t, func(t *testing.T, l *lab) {
			f := newHoldFarm(l, "static")
			l.addPhysical("green", "g", "http://10.0.0.3:80")
			l.serve("10.0.0.3:80", http.HandlerFunc(countBody))
			f.publish()
			chain := l.chain("shuffle")
			f.front.SetSite(&Settings{Routes: l.routes(route.Route{Farm: "web", Chain: chain, Hold: holdTime, Rate: oncePerHour})})
			done := f.start(postOf(10))
			f.front.SetSite(&Settings{Routes: l.routes(route.Route{Farm: "green", Chain: chain, Rules: rules})})
			if res := <-done; res.StatusCode != want || (want == 200 && res.body != "10") || l.outcome().Held > time.Second {
				t.Errorf("got %d %q after %v, want %d", res.StatusCode, res.body, l.outcome().Held, want)
			}
		})
	}
}

func TestHoldAppliesNewBodyLimitToChunkedBody(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		f := newHoldFarm(l, "static")
		done := f.start(rawRequest("POST", "/", "Transfer-Encoding: chunked") + "a\n0123456789\n0\n\n")
		f.wantHeld(1)
		f.front.SetSite(&Settings{Routes: l.routes(route.Route{Farm: "web", Chain: l.chain("shuffle"), MaxBody: 5})})
		l.serve(heldOrigin, http.HandlerFunc(countBody))
		if res := <-done; res.StatusCode != 413 {
			t.Errorf("got %d %q, want 413", res.StatusCode, res.body)
		}
	})
}

func TestHoldIsBounded(t *testing.T) {
	for _, room := range []Room{{Conns: 6}, {Memory: 16 * 3 * (waitingRequestSize + 1000)}} {
		inLab(t, func(t *testing.T, l *lab) {
			f := newHoldFarm(l, "static")
			f.front.SetRoom(room)
			var replies []<-chan reply
			for range 3 {
				replies = append(replies, f.start(rawRequest("GET", "/")))
			}
			if res := l.get("/"); res.StatusCode != 502 || l.outcome().Hold != "full" {
				t.Errorf("%+v: status %d, outcome %+v", room, res.StatusCode, l.outcome())
			}
			f.wantHeld(3)
			f.front.StopHolding()
			for _, done := range replies {
				if res := <-done; res.StatusCode != 502 || l.outcome().Held != 0 {
					t.Errorf("%+v: status %d after %v", room, res.StatusCode, l.outcome().Held)
				}
			}
		})
	}
}

func TestHoldEndsWithTotalTimeout(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		f := newHoldFarm(l, "static")
		f.site.Total = 1050 * time.Millisecond
		f.front.SetSite(f.site)
		if res := l.get("/"); res.StatusCode != 504 || l.outcome().Held != f.site.Total {
			t.Errorf("status %d after %v", res.StatusCode, l.outcome().Held)
		}
	})
}

// The port is closed at first, then closes the connections that it accepts, and finally responds.
func TestHoldCountsOnlyAttemptsThatReachedServer(t *testing.T) {
	for _, kind := range append([]string{"self", "default"}, memberKinds...) {
		inLab(t, func(t *testing.T, l *lab) {
			done := newHoldFarm(l, kind).start(rawRequest("GET", "/"))
			time.Sleep(3 * time.Second)
			var received atomic.Int64
			l.serve(heldOrigin, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				if received.Add(1) < 4 {
					panic(http.ErrAbortHandler)
				}
			}))
			if res, o := <-done, l.outcome(); res.StatusCode != 200 || o.Attempts != 4 || o.Refusals != 0 {
				t.Errorf("%s: status %d after %d attempts and %d refusals, want 200, 4 and 0",
					kind, res.StatusCode, o.Attempts, o.Refusals)
			}
		})
	}
}
