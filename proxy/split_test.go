package proxy

import (
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/route"
)

// splitLab is a front with one route that splits traffic between farms. The farms a, b and
// c each have one member, named after its farm.
type splitLab struct {
	*lab
	front    *Proxy
	servers  map[string]*http.Server
	override atomic.Pointer[SplitOverride]
}

func inSplitLab(t *testing.T, r route.Route, chain []string, test func(*testing.T, *splitLab)) {
	inLab(t, func(t *testing.T, l *lab) {
		s := &splitLab{lab: l, servers: map[string]*http.Server{}}
		for i, farm := range []string{"a", "b", "c"} {
			addr := fmt.Sprintf("10.0.1.%d:80", i+1)
			l.addPhysical(farm, farm, "http://"+addr)
			s.servers[farm] = l.serve(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/fail/"+farm {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
				fmt.Fprint(w, farm)
			}))
		}
		l.reg = candidacy.Builtin()
		r.Chain = l.chain(chain...)
		s.front = l.serveAgent("front", frontAddr, &Settings{
			Routes:  l.routes(r, route.Route{Path: "/own", Chain: l.chain("byRandom")}),
			Trusted: []netip.Prefix{netip.MustParsePrefix(clientAddr + "/32")}, Cookie: NewCookie("R", []byte("key")),
			SplitOverride: func(string) *SplitOverride { return s.override.Load() },
		})
		test(t, s)
	})
}

func (s *splitLab) setShares(shares route.Split) { s.override.Store(&SplitOverride{shares, "ann@lb"}) }

func (s *splitLab) explain(client netip.Addr) Explanation {
	return s.front.Explain(Question{Host: "example.com", Target: "/", Client: client})
}

// assignments returns the farm that the split assigns to each of 1,000 clients with
// consecutive addresses, and the number of clients per farm.
func (s *splitLab) assignments() (farms []string, counts map[string]int) {
	counts = map[string]int{}
	for client := netip.MustParseAddr("198.51.0.0"); len(farms) < 1000; client = client.Next() {
		farm := s.explain(client).Farm
		farms = append(farms, farm)
		counts[farm]++
	}
	return farms, counts
}

// clientOf returns a forwarding header with the address of a client that the split assigns to the
// given farm.
func (s *splitLab) clientOf(farm string) string {
	farms, _ := s.assignments()
	i := slices.Index(farms, farm)
	return fmt.Sprintf("X-Forwarded-For: 198.51.%d.%d", i/256, i%256)
}

func (s *splitLab) wantFarm(want, target string, headers ...string) reply {
	s.t.Helper()
	got := s.get(target, headers...)
	if o := s.outcome(); got.body != want || o.Farm != want {
		s.t.Errorf("%s with %q: status %d from %q, counted for %q, want farm %s",
			target, headers, got.StatusCode, got.body, o.Farm, want)
	}
	return got
}

var plainChain = []string{"byRandom"}

func TestRaisingShareMovesClientsInOneDirection(t *testing.T) {
	inSplitLab(t, route.Route{Split: route.Split{"a": 50, "b": 50, "c": 0}}, plainChain, func(t *testing.T, s *splitLab) {
		before, _ := s.assignments()
		for _, percent := range []int{0, 6, 20, 50, 100} {
			shares := route.Split{"a": (100 - percent) / 2, "b": (100 - percent) / 2, "c": percent}
			s.setShares(shares)
			after, counts := s.assignments()
			for farm, want := range shares {
				if got := counts[farm]; got < 10*want-40 || got > 10*want+40 || (want == 0 && got > 0) {
					t.Errorf("%v: %s has %d of 1,000 clients", shares, farm, got)
				}
			}
			for i := range after {
				if after[i] != before[i] && after[i] != "c" {
					t.Fatalf("%v: a client moved from %s to %s", shares, before[i], after[i])
				}
			}
			before = after
		}
	})
}

// The assignment of clients to farms must never change, because fronts of different
// versions have to agree on it.
func TestSplitAssignmentIsStable(t *testing.T) {
	inSplitLab(t, route.Route{Split: route.Split{"a": 50, "b": 50}}, plainChain, func(t *testing.T, s *splitLab) {
		farms, _ := s.assignments()
		got := strings.Join(farms[:16], "") + " "
		for i := range 16 {
			side := s.explain(netip.MustParseAddr(fmt.Sprintf("2001:db8:0:%x::1", i))).Farm
			if other := s.explain(netip.MustParseAddr(fmt.Sprintf("2001:db8:0:%x:1:2:3:4", i))).Farm; other != side {
				t.Errorf("two addresses of one /64 reach %s and %s", side, other)
			}
			if mapped := s.explain(netip.MustParseAddr(fmt.Sprint("::ffff:198.51.0.", i))).Farm; mapped != farms[i] {
				t.Errorf("an IPv4 address reaches %s, but %s if it is mapped", farms[i], mapped)
			}
			got += side
		}
		if want := "babbbaaaaaabbaaa abaaabbabababaab"; got != want {
			t.Errorf("the sides are %s, want %s", got, want)
		}
	})
}

func TestSplitUsesClientBehindProxy(t *testing.T) {
	inSplitLab(t, route.Route{Split: route.Split{"a": 50, "b": 50}}, plainChain, func(t *testing.T, s *splitLab) {
		for _, farm := range []string{"a", "b"} {
			client := s.clientOf(farm)
			s.wantFarm(farm, "/", client)
			s.wantFarm(farm, "/own", client) // a route with its own chain
		}
	})
}

func TestOverrideChoosesOnlyAmongFarmsOfFile(t *testing.T) {
	inSplitLab(t, route.Route{Split: route.Split{"a": 100, "b": 0}}, plainChain, func(t *testing.T, s *splitLab) {
		s.setShares(route.Split{"b": 99, "c": 1})
		s.wantFarm("a", "/")
		s.setShares(route.Split{"b": 100, "c": 0})
		s.wantFarm("b", "/")
		rules := s.explain(netip.MustParseAddr(clientAddr)).Rules
		if len(rules) != 1 || !strings.Contains(rules[0].Value, "set by ann@lb") {
			t.Errorf("explain shows %v", rules)
		}
	})
}

func TestEmptySideYieldsItsShare(t *testing.T) {
	for name, empty := range map[string]func(*splitLab){
		"down": func(s *splitLab) { s.setView("front", nil, map[string]node.Standing{"b": {Down: true}}) },
		"farm off": func(s *splitLab) {
			s.setView("front", []node.FarmInfo{farmInfo("b", node.Standing{Off: true}, "c", "")}, nil)
		},
		"refusing": func(s *splitLab) { _ = s.servers["b"].Close(); s.front.pools.CloseIdle() },
	} {
		t.Run(name, func(t *testing.T) {
			inSplitLab(t, route.Route{Split: route.Split{"a": 50, "b": 50, "c": 0}}, plainChain, func(t *testing.T, s *splitLab) {
				time.Sleep(time.Second) // lets the servers start
				client := s.clientOf("b")
				empty(s)
				s.wantFarm("a", "/", client)
				s.wantFarm("a", "/", client)
				if s.outcome().Attempts != 1 {
					t.Errorf("the second request took %d attempts", s.outcome().Attempts)
				}
				// A farm with a share of 0% gets requests only if another farm names it as its
				// fallback.
				s.setShares(route.Split{"b": 100})
				if got := s.get("/", client); (name == "farm off" && got.body != "c") || (name != "farm off" && got.StatusCode < 500) {
					t.Errorf("without another share: status %d from %q", got.StatusCode, got.body)
				}
			})
		})
	}
}

func TestRefusedRequestDoesNotMoveToSideWithoutShare(t *testing.T) {
	inSplitLab(t, route.Route{Split: route.Split{"a": 100, "b": 0}}, plainChain, func(t *testing.T, s *splitLab) {
		time.Sleep(time.Second) // lets the servers start
		_ = s.servers["a"].Close()
		if got := s.get("/"); got.StatusCode != 502 {
			t.Errorf("got %d %q, want 502", got.StatusCode, got.body)
		}
	})
}

func TestSideDoesNotHideErrorsOfAnother(t *testing.T) {
	r := route.Route{Split: route.Split{"a": 50, "b": 50}, RetryOn: []int{503}}
	inSplitLab(t, r, plainChain, func(t *testing.T, s *splitLab) { s.wantFarm("b", "/fail/b", s.clientOf("b")) })
}

func TestSessionStaysOnItsSideUntilShareIsZero(t *testing.T) {
	chain := []string{"bySession", "byRandom", "addSession"}
	inSplitLab(t, route.Route{Split: route.Split{"a": 50, "b": 50}}, chain, func(t *testing.T, s *splitLab) {
		clients := map[string]string{"a": s.clientOf("a"), "b": s.clientOf("b")}
		for own, other := range map[string]string{"a": "b", "b": "a"} {
			s.override.Store(nil)
			session, _, _ := strings.Cut(s.wantFarm(own, "/", clients[own]).Header.Get("Set-Cookie"), ";")
			routing, err := NewCookie("R", []byte("key")).Sign(Instruction{Stay, own, time.Now().Add(time.Hour)}, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			for _, cookie := range []string{"Cookie: " + session, "Cookie: R=" + routing} {
				s.setShares(route.Split{own: 1, other: 99})
				s.wantFarm(own, "/", clients[other], cookie)
				s.setShares(route.Split{other: 100})
				s.wantFarm(other, "/", clients[own], cookie)
			}
		}
	})
}

func TestAccessAnalysisCoversEveryFarmOfSplit(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for _, farm := range []string{"a", "b"} {
			chain, shares := l.chain(), route.Split{"a": 100, "b": 0}
			closed := route.Rules{Allow: []netip.Prefix{}}
			for name, routes := range map[string][]route.Route{
				"rewrite into a split":  {{Path: "/admin", Split: shares, Rules: closed}, {Path: "/x", Farm: farm, To: "/"}},
				"rewrite from a split":  {{Path: "/admin", Farm: farm, Rules: closed}, {Path: "/x", Split: shares, To: "/"}},
				"split on another host": {{Host: []string{"x.test"}, Farm: farm, Rules: closed}, {Split: shares}},
			} {
				routes[0].Chain, routes[1].Chain = chain, chain
				site := &Settings{Routes: l.routes(routes...), Listeners: []Listener{{Port: 80}}}
				if site.AccessDigests()[farm] == 0 || len(site.AccessDigests()) != 2 {
					t.Errorf("%s, farm %s: digests %v", name, farm, site.AccessDigests())
				}
				if routes[1].To == "" {
					if len(site.Bypasses()) == 0 {
						t.Errorf("%s, farm %s: no bypass is reported", name, farm)
					}
					continue
				}
				h := New(Config{Snapshot: func() *node.Snapshot { return l.snapshot("front") }}, site)
				if e := h.Explain(Question{Host: "x.test", Target: "/x/admin", Client: netip.MustParseAddr(clientAddr)}); e.Status != 403 || site.Bypasses() != nil {
					t.Errorf("%s, farm %s, inheriting: status %d, bypasses %v", name, farm, e.Status, site.Bypasses())
				}
			}
		}
	})
}

func TestAmbiguousPathNeedsSameFarmsAsSplit(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		chain := l.chain()
		l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(
			route.Route{Split: route.Split{"a": 50, "b": 50}, Chain: chain}, route.Route{Path: "/app", Farm: "a", Chain: chain})})
		if got := l.get("/app%2Fx"); got.StatusCode != http.StatusBadRequest {
			t.Errorf("status %d, want 400", got.StatusCode)
		}
	})
}

func FuzzParseSplit(f *testing.F) {
	for _, text := range []string{"web=95 canary=5%", "a=100 a=0", "a=-1 b=101", "=100", "a=5", "a", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		s, err := route.ParseSplit(text)
		if err != nil {
			return
		}
		if again, err := route.ParseSplit(s.String()); err != nil || !maps.Equal(s, again) || !s.Allows(s) {
			t.Errorf("%q is parsed as %v, and that as %v, %v", text, s, again, err)
		}
	})
}

// A member's agent returns the request both if its origin is down and if the request crashed it.
func TestSplitKeepsReceivedRequestInItsFarm(t *testing.T) {
	for _, kind := range memberKinds {
		for crashes, want := range map[bool]int{false: 200, true: 502} {
			t.Run(fmt.Sprint(kind, " ", crashes), func(t *testing.T) {
				inLab(t, func(t *testing.T, l *lab) {
					f := newHoldFarm(l, kind)
					l.addPhysical("spare", "s", "http://10.0.0.3:80")
					l.serve("10.0.0.3:80", respondWithName("spare"))
					f.publish()
					route := route.Route{Split: route.Split{"web": 99, "spare": 1}, Chain: l.chain("shuffle")}
					f.front.SetSite(&Settings{Routes: l.routes(route)})
					if crashes {
						l.publishPort(heldOrigin)
					}
					if res := l.get("/"); res.StatusCode != want || l.net.DialCount(heldOrigin) != 1 {
						t.Errorf("got %d %q after %d dials, want %d after 1", res.StatusCode, res.body,
							l.net.DialCount(heldOrigin), want)
					}
				})
			})
		}
	}
}
