package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/route"
)

func TestWhenEmpty(t *testing.T) {
	for _, tc := range []struct {
		what, whenEmpty string
		serves, up      bool // this host serves the farm; its health check passes
		others          int
		want            string
		action          string
	}{
		{"default, healthy local origin", "", true, true, 1, "own", "self"},
		{"default, unhealthy local origin", "", true, false, 1, "503", "503"},
		{"default, no local origin", "", false, false, 1, "503", "503"},
		{"self", "self", true, true, 1, "own", "self"},
		{"self, unhealthy local origin", "self", true, false, 1, "own", "self"},
		{"self, no local origin", "self", false, false, 1, "503", "503"},
		{"any", "any", false, false, 1, "p0", "any"},
		{"any, alone", "any", true, true, 0, "own", "any"},
		{"any, no members", "any", false, false, 0, "503", "none"},
		{"503, healthy local origin", "503", true, true, 1, "503", "503"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			s := &Settings{Routes: l.routes(route.Route{Farm: "web", Chain: l.chain("none"), WhenEmpty: tc.whenEmpty})}
			if tc.serves {
				l.addNode("front", frontAddr, "web")
				l.serve("127.0.0.1:8080", respondWithName("own"))
				o := newTestOrigin("web", "127.0.0.1:8080")
				o.Ready = func() (bool, string) { return tc.up, "" }
				s.Origins = []*Origin{o}
			}
			for i := range tc.others {
				name := fmt.Sprint("p", i)
				addr := fmt.Sprintf("127.0.0.1:%d", 8081+i)
				l.addPhysical("web", name, "http://"+addr)
				l.serve(addr, respondWithName(name))
			}
			h := l.serveAgent("front", frontAddr, s)
			e := h.Explain(Question{Target: "/"})
			got := l.get("/")
			if (tc.want == "503" && got.StatusCode != 503) || (tc.want != "503" && got.body != tc.want) {
				t.Errorf("%s: got %d %q, want %s", tc.what, got.StatusCode, got.body, tc.want)
			}
			if empty := l.outcome().Empty; empty != tc.action {
				t.Errorf("%s: got Outcome.Empty %q, want %s", tc.what, empty, tc.action)
			}
			if e.Action != tc.action {
				t.Errorf("%s: explained as %q; want %s", tc.what, e.Action, tc.action)
			}
		})
	}
}

// With when_empty = "any", requests are spread over the reachable members.
func TestWhenEmptyAnySpreadsRequests(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for i := range 4 {
			l.addPhysical("web", fmt.Sprint("p", i), fmt.Sprintf("http://127.0.0.1:%d", 8081+i))
		}
		s := &Settings{Routes: l.routes(route.Route{Farm: "web", Chain: l.chain("none"), WhenEmpty: "any"})}
		h := l.serveAgent("front", frontAddr, s)
		l.liveOf("web", "p2").ConnectFailed(time.Now())
		got := map[string]int{}
		for seed := range uint64(300) {
			got[h.Explain(Question{Target: "/", Seed: new(seed + 1)}).Chosen.Name]++
		}
		if len(got) != 3 || got["p2"] != 0 || min(got["p0"], got["p1"], got["p3"]) < 70 {
			t.Errorf("got distribution %v of 300 requests, want about 100 for each member but p2", got)
		}
	})
}

func TestExplainMatchesRealDecision(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.addNode("drains", "10.0.0.9:80", "web").State = node.Draining
		for i := range 8 {
			addr := fmt.Sprintf("127.0.0.1:%d", 8081+i)
			l.addPhysical("web", fmt.Sprint("p", i), "http://"+addr)
			l.serve(addr, respondWithName(fmt.Sprint("p", i)))
		}
		l.liveOf("web", "p0").ConnectFailed(time.Now())
		s := l.webSite("order p1 p2 p3 p4 p5 p6", "shuffle", "cookie who")
		own := newTestOrigin("web", "127.0.0.1:8080")
		own.Ready = func() (bool, string) { return false, "HTTP 500" }
		s.Origins = []*Origin{own}
		h := l.serveAgent("front", frontAddr, s)
		seed := uint64(0)
		h.cfg.Seed = func() uint64 { return seed }
		seen := map[string]bool{}
		for seed = range 40 {
			e := h.Explain(Question{Host: "example.com", Target: "/"})
			got := l.get("/").body
			if e.Chosen == nil || e.Chosen.Name != got {
				t.Fatalf("seed %d: explained %+v, chosen %s", seed, e.Chosen, got)
			}
			seen[got] = true
		}
		if len(seen) < 4 {
			t.Errorf("40 seeds chose only %v", seen)
		}
		l.nodes[1].Name = "dr\u009b\u202eains\n\xff\u00e9"
		snap := l.snapshot("front")
		h.cfg.Snapshot = func() *node.Snapshot { return snap }
		e := h.Explain(Question{Host: "EXAMPLE.com:80", Target: "/a?b", Header: http.Header{"Cookie": {"x=y; who=p4"}}})
		names := func(list []candidacy.Mark) string {
			s := ""
			for _, m := range list {
				s += m.Name + " "
			}
			return s
		}
		last := e.Steps[2]
		if e.Chosen.Name != "p4" || names(last.Kept) != "p4 " || len(last.Dropped) != 5 || last.Dropped[0].Note != "I am "+last.Dropped[0].Name {
			t.Errorf("the last step is %+v, chosen %+v", last, e.Chosen)
		}
		if names(e.Candidates) != "p1 p2 p3 p4 p5 p6 p7 p0 " || names(e.PutLast) != "p0 " || e.Host != "example.com" || e.Path != "/a" {
			t.Errorf("candidates %s, put last %s, host %s, path %s", names(e.Candidates), names(e.PutLast), e.Host, e.Path)
		}
		if e.Unfit[1].Name != "dr\ufffd\ufffdains\ufffd\ufffd\u00e9" {
			t.Errorf("unprintable name is shown as %q", e.Unfit[1].Name)
		}
		if len(e.Unfit) != 2 || e.Unfit[0].Note != "origin down: HTTP 500" || e.Unfit[1].Note != "draining" {
			t.Errorf("unfit: %+v", e.Unfit)
		}
		s.StatusPath, s.Status = "/backhand/", respondWithName("status")
		h.SetSite(s)
		for target, want := range map[string]int{"/backhand/x": 200, "/backhand": 200, "//backhand/": 200, "/x/../backhand/": 400, "/a/../b": 0, "x": 400, "/a#b": 400} {
			if e := h.Explain(Question{Target: target}); e.Status != want || (want != 0) != (e.Answer != "") {
				t.Errorf("%q is explained as %d %q, want %d", target, e.Status, e.Answer, want)
			}
		}
		if n := l.outcomeCount(); n != 40 {
			t.Errorf("got %d outcomes, want 40: Explain was counted as a request", n)
		}
	})
}

func TestExplainLocalResponses(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8081")
		own := newTestOrigin("api", "127.0.0.1:8080")
		h := l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(
			route.Route{Path: "/go", Farm: "web", Chain: l.chain("redirect www.example")},
			route.Route{Path: "/api", Farm: "api", Chain: l.chain()},
			route.Route{Path: "/none", Farm: "web", Chain: l.chain("none")},
		), Origins: []*Origin{own}})
		for _, tc := range []struct {
			what, target string
			want         Explanation
		}{
			{"a redirect", "/go/x?y", Explanation{Status: 302, Redirect: "http://www.example/go/x?y", Chosen: &candidacy.Mark{Name: "p", Address: "127.0.0.1:8081"}}},
			{"local origin that is not a member yet", "/api", Explanation{Action: "self", Chosen: &candidacy.Mark{Name: "own origin", Address: "127.0.0.1:8080", Self: true}}},
			{"no route", "/else", Explanation{Chosen: &candidacy.Mark{Name: "own origin", Address: "127.0.0.1:8080", Self: true}}},
			{"nobody", "/none", Explanation{Status: 503, Action: "503", Answer: `No member of farm "web" is available.`}},
		} {
			got := h.Explain(Question{Target: tc.target})
			got = Explanation{Status: got.Status, Answer: got.Answer, Action: got.Action, Chosen: got.Chosen, Redirect: got.Redirect}
			if d := cmp.Diff(tc.want, got); d != "" {
				t.Errorf("%s (-want +got):\n%s", tc.what, d)
			}
		}
	})
}

func TestChoosingAllocatesNothing(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		for i := range 16 {
			l.addPhysical("web", fmt.Sprint("p", i), fmt.Sprintf("http://127.0.0.1:%d", 8081+i))
		}
		rs := l.routes(route.Route{Farm: "web", Chain: l.chain("shuffle")})
		h := l.serveAgent("front", frontAddr, &Settings{Routes: rs})
		snap, st, now := l.snapshot("front"), h.site.Load(), time.Now()
		sc := h.getScratch()
		sc.req.Method, sc.req.Host, sc.req.Path, sc.req.Client = "GET", "example.com", "/", netip.IPv4Unspecified()
		d := new(decision)
		if n := testing.AllocsPerRun(100, func() {
			st.choose(d, rs.all[0], snap, now, sc, runChainCached)
			if d.isEmpty() {
				t.Error("no member was chosen")
			}
		}); n != 0 {
			t.Errorf("a decision allocates %v times", n)
		}
		h.putScratch(sc)
	})
}

const checkFailed = "connect: no answer within 1s"

// If all members are down because their health checks time out, the members must still get
// requests, since the checks may be wrong. If the members really are down, the client gets the
// usual error.
func TestLastResortMembers(t *testing.T) {
	down := node.Standing{Down: true, NoAnswer: true, Why: checkFailed}
	withdrawn := node.Standing{Down: true, Why: "GET /health: 503"}
	for _, tc := range []struct {
		what      string
		p, q      node.Standing
		listens   bool // whether q accepts connections
		whenEmpty string
		forward   string
		status    int
		body      string
		empty     string
	}{
		{"both down, one actually works", down, down, true, "", "", 200, "q", "down"},
		{"both down, neither works", down, down, false, "", "", 503, "", "503"},
		{"when_empty takes precedence", down, down, true, "503", "", 503, "", "503"},
		{"a fallback takes precedence", down, down, true, "", "reserve", 200, "r", "forward"},
		{"one failed its check with a response", down, withdrawn, true, "", "", 503, "", "503"},
		{"both failed their checks with a response", withdrawn, withdrawn, true, "", "", 503, "", "503"},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addPhysical("web", "p", "http://127.0.0.1:8080") // refuses connections
			l.addPhysical("web", "q", "http://127.0.0.1:8081")
			l.addPhysical("reserve", "r", "http://127.0.0.1:8082")
			l.serve("127.0.0.1:8082", respondWithName("r"))
			if tc.listens {
				l.serve("127.0.0.1:8081", respondWithName("q"))
			}
			l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(route.Route{Path: "/", Farm: "web", Chain: l.chain(), WhenEmpty: tc.whenEmpty})})
			l.setView("front", []node.FarmInfo{farmInfo("web", node.Standing{}, "", tc.forward)}, map[string]node.Standing{"p": tc.p, "q": tc.q})
			for range 5 {
				got, o := l.send(sizedRequest("POST", 3)), l.outcome()
				if got.StatusCode != tc.status || (tc.body != "" && got.body != tc.body) || o.Empty != tc.empty {
					t.Errorf("%s: got %d %q, empty %q; want %d %q, %q", tc.what, got.StatusCode, got.body, o.Empty, tc.status, tc.body, tc.empty)
				}
			}
		})
	}
}

// While all members are down, an unreachable member gets only one request at a time. As soon as one
// request succeeds, that restriction ends.
func TestOneRequestAtATimeWhileAllMembersAreDown(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addPhysical("web", "p", "http://127.0.0.1:8080")
		l.serveAgent("front", frontAddr, l.webSite())
		l.setView("front", nil, map[string]node.Standing{"p": {Down: true, NoAnswer: true, Why: checkFailed}})
		l.net.SetBlackholed("127.0.0.1:8080", true)
		many := func() (ok int) {
			var wg sync.WaitGroup
			var mu sync.Mutex
			for range 20 {
				wg.Go(func() {
					if got := l.get("/"); got.StatusCode == 200 {
						mu.Lock()
						ok++
						mu.Unlock()
					}
				})
				synctest.Wait() // decisions take no lock, so parallel ones may all find the member idle
			}
			wg.Wait()
			return ok
		}
		many()
		before := l.net.DialCount("127.0.0.1:8080")
		many()
		if n := l.net.DialCount("127.0.0.1:8080") - before; n > 2 { // a last-resort dial has a longer timeout
			t.Errorf("20 requests at once dialled %d times", n)
		}
		l.net.SetBlackholed("127.0.0.1:8080", false)
		l.serve("127.0.0.1:8080", respondWithName("p"))
		if got := l.get("/"); got.StatusCode != 200 {
			t.Errorf("after recovery: got %d %q, want 200", got.StatusCode, got.body)
		}
		if ok := many(); ok != 20 {
			t.Errorf("after recovery: %d of 20 requests succeeded", ok)
		}
	})
}

// If health checks time out for every member of a farm, a member's agent still tries its origin as
// a last resort. An agent of an older version refuses the request instead.
func TestLastResortOverAHop(t *testing.T) {
	for _, tc := range []struct {
		what, why string
		another   bool // www1 sees another healthy member in the farm
		released  bool // www1 runs an older agent, which refuses hops while its origin is down
		status    int
	}{
		{"the health check timed out", checkFailed, false, false, 200},
		{"the health check got an error response", "GET /health: 503", false, false, 503},
		{"the front has yet to learn of a healthy member", checkFailed, true, false, 200},
		{"an older agent", checkFailed, false, true, 503},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			www1 := l.addNode("www1", "10.0.0.2:80", "web")
			www1.Services[0].Ready, www1.Services[0].Why = false, tc.why
			l.serve("127.0.0.1:8080", respondWithName("www1"))
			l.serveAgent("front", frontAddr, l.webSite())
			if tc.another {
				l.addNode("www2", "10.0.0.3:80", "web")
			}
			own := newTestOrigin("web", "127.0.0.1:8080")
			own.Ready = func() (bool, string) { return false, tc.why }
			if tc.released {
				l.serveConns("10.0.0.2:80", func(_ int, c net.Conn, r *bufio.Reader) {
					for {
						if _, err := http.ReadRequest(r); err != nil {
							return
						}
						_, _ = io.WriteString(c, "HTTP/1.1 503 X\r\nBackhand-Refused: origin\r\nContent-Length: 0\r\n\r\n")
					}
				})
			} else {
				l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{own}})
			}

			if got := l.get("/"); got.StatusCode != tc.status {
				t.Errorf("%s: %d %q (%v)", tc.what, got.StatusCode, got.body, l.outcome().Err)
			}
			if tc.another {
				if got := l.sendTo("10.0.0.2:80", "10.0.0.1", rawRequest("GET", "/", hopFrom("front"))); got.Header.Get(hop.HeaderRefused) != hop.RefusedOrigin {
					t.Errorf("%s, direct hop: got %d %q, want a refusal", tc.what, got.StatusCode, got.body)
				}
			}
		})
	}
}

// A member that fails quickly looks idle, but must not attract all traffic. Its errors therefore
// count as requests in flight, both in the front's byError step and in the load that its agent
// reports.
func TestFastFailuresDrawFewRequests(t *testing.T) {
	skipUnlessFullSuite(t)
	for _, tc := range []struct {
		what        string
		nodes       bool
		chain       []string
		least, most float64 // bounds for the fraction of failed requests
	}{
		{"static servers, without byError", false, []string{"byTraffic"}, 0.3, 1},
		{"physicals", false, []string{"byError 5s", "byTraffic"}, 0.001, 0.03},
		{"nodes, whose agents count the errors", true, []string{"byTraffic"}, 0.001, 0.03},
		{"nodes, with the default chain", true, candidacy.DefaultChain(), 0.001, 0.03},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.reg = candidacy.Builtin()
			l.addNode("front", frontAddr)
			names := []string{"good1", "good2", "good3", "bad"}
			for i, name := range names {
				if tc.nodes {
					l.addNode(name, agentAt(i), "web")
				} else {
					l.addPhysical("web", name, "http://"+originAt(i))
				}
			}
			for i, name := range names {
				l.serve(originAt(i), worksOrFails(name != "bad"))
				if tc.nodes {
					l.serveAgent(name, agentAt(i), &Settings{Origins: []*Origin{newTestOrigin("web", originAt(i))}})
				}
			}
			l.serveAgent("front", frontAddr, l.webSite(tc.chain...))
			asked, failed := l.runLoad(8, 5*time.Second)
			if part := failed / asked; part < tc.least || part > tc.most {
				t.Errorf("%s: %v of %v requests fail, want %v to %v of them", tc.what, failed, asked, tc.least, tc.most)
			}
		})
	}
}

// worksOrFails returns a handler that succeeds after 50 ms if the parameter works is true, and
// otherwise fails after 1 ms.
func worksOrFails(works bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if works {
			time.Sleep(50 * time.Millisecond)
			return
		}
		time.Sleep(time.Millisecond)
		w.WriteHeader(500)
	}
}

func agentAt(i int) string  { return fmt.Sprintf("10.0.0.%d:80", 2+i) }
func originAt(i int) string { return fmt.Sprintf("127.0.0.1:%d", 8080+i) }

// runLoad runs the given number of clients for the given duration. Each client sends GETs
// to the front, with short pauses. It returns the numbers of all requests and of failed requests.
func (l *lab) runLoad(clients int, during time.Duration) (asked, failed float64) {
	var all, bad atomic.Int64
	var wg sync.WaitGroup
	until := time.Now().Add(during)
	for range clients {
		wg.Go(func() {
			for time.Now().Before(until) {
				all.Add(1)
				if l.get("/").StatusCode >= 500 {
					bad.Add(1)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	wg.Wait()
	return float64(all.Load()), float64(bad.Load())
}

// A redirect to a member uses the member's scheme and port, not the client's. Explain must predict
// the same redirect.
func TestRedirectsToMembers(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.addNode("front", frontAddr)
		l.addNode("www1.example", "10.0.0.2:80", "web")
		l.addNode("www2.example", "10.0.0.3:443", "web").TLS = true
		l.addNode("www3.example", "[2001:db8::3]:8443", "web").TLS = true
		l.addNode("www4.example", "10.0.0.5:443", "web")
		l.addPhysical("web", "app1.example", "https://app1.intern:8443")
		l.addPhysical("web", "app2.example", "https://10.0.0.7")
		l.addPhysical("web", "app3.example", "h2c://[2001:db8::8]")
		h := l.serveAgent("front", frontAddr, &Settings{})
		for _, tc := range []struct{ member, byIP, byName string }{
			{"www1", "http://10.0.0.2", "http://www1.example"},
			{"www2", "https://10.0.0.3", "https://www2.example"},
			{"www3", "https://[2001:db8::3]:8443", "https://www3.example:8443"},
			{"www4", "http://10.0.0.5:443", "http://www4.example:443"},
			{"app1", "https://app1.intern:8443", "https://app1.example:8443"},
			{"app2", "https://10.0.0.7", "https://app2.example"},
			{"app3", "http://[2001:db8::8]", "http://app3.example"},
		} {
			for step, want := range map[string]string{"HTTPRedirectToIP": tc.byIP, "HTTPRedirectToName": tc.byName} {
				s := l.webSite("byHostname "+tc.member, step)
				s.Trusted = []netip.Prefix{netip.MustParsePrefix(clientAddr + "/32")}
				h.SetSite(s)
				for _, proto := range []string{"http", "https"} {
					fields := http.Header{"X-Forwarded-For": {"192.0.2.77"}, "X-Forwarded-Proto": {proto}}
					got := l.get("/x?y", "X-Forwarded-For: 192.0.2.77", "X-Forwarded-Proto: "+proto)
					if to := got.Header.Get("Location"); got.StatusCode != 302 || to != want+"/x?y" {
						t.Errorf("%s, %s: a client by %s is sent to %q (%d), want %s/x?y", tc.member, step, proto, to, got.StatusCode, want)
					}
					if e := h.Explain(Question{Host: "example.com", Target: "/x?y", Header: fields}); e.Redirect != want+"/x?y" {
						t.Errorf("%s, %s: it is explained as %q, want %s/x?y", tc.member, step, e.Redirect, want)
					}
				}
			}
		}
	})
}
