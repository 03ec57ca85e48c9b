package proxy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/pool"
	"backhand/proxy/route"
)

var (
	stateOff  = node.Standing{Off: true}
	stateDown = node.Standing{Down: true}
	stateOut  = node.Standing{Out: true}
)

const fallbackAddr = "192.0.2.99:8090"

// serveFallback serves the fallback URLs. It responds with the request's target and host.
func serveFallback(w http.ResponseWriter, r *http.Request) {
	_, _ = fmt.Fprintf(w, "sorry %s at %s", r.RequestURI, r.Host)
}

// startFallbackFront starts a front for fallback tests. It has the farms web (members app1 and
// app2) and spare (member spare1). A server at fallbackAddr serves the fallback URLs.
func startFallbackFront(l *lab) *Proxy {
	l.addNode("front", frontAddr)
	for i, name := range []string{"app1", "app2", "spare1"} {
		addr := fmt.Sprintf("127.0.0.1:%d", 8081+i)
		l.serve(addr, respondWithName(name))
		l.addPhysical(map[bool]string{true: "web", false: "spare"}[i < 2], name, "http://"+addr)
	}
	l.serve(fallbackAddr, http.HandlerFunc(serveFallback))
	return l.serveAgent("front", frontAddr, l.webSite())
}

type fallbackCase struct {
	name    string
	farms   []node.FarmInfo
	states  map[string]node.Standing
	body    string // expected substring
	status  int
	farm    string // the farm that was finally used
	forward string
	empty   string
}

func (tc *fallbackCase) check(t *testing.T, l *lab) {
	t.Helper()
	l.setView("front", tc.farms, tc.states)
	got := l.get("/a?b=c")
	o := l.outcome()
	if got.StatusCode != tc.status || !strings.Contains(got.body, tc.body) {
		t.Errorf("%s: got %d %q, want %d %q", tc.name, got.StatusCode, got.body, tc.status, tc.body)
	}
	if o.Farm != tc.farm || o.Forward != tc.forward || o.Empty != tc.empty {
		t.Errorf("%s: the outcome has farm %q, forward %q and empty %q, want %q, %q and %q", tc.name, o.Farm, o.Forward, o.Empty,
			tc.farm, tc.forward, tc.empty)
	}
}

const awayURL, closedURL = "http://" + fallbackAddr + "/away.html", "http://" + fallbackAddr + "/closed.html?why=down"

// These constants are the response bodies that the two fallback URLs return.
const awayBody, closedBody = "sorry /away.html at " + fallbackAddr, "sorry /closed.html?why=down at " + fallbackAddr

func TestForwards(t *testing.T) {
	web := func(is node.Standing, off, down string) []node.FarmInfo {
		return []node.FarmInfo{farmInfo("web", is, off, down)}
	}
	both := map[string]node.Standing{"app1": stateOff, "app2": stateOff}
	const nobody = `No member of farm "web" is available.`
	inLab(t, func(t *testing.T, l *lab) {
		startFallbackFront(l)
		for _, tc := range []fallbackCase{
			{"a healthy farm", web(node.Standing{}, awayURL, closedURL), nil, "app1", 200, "web", "", ""},
			{"one member that is off", web(node.Standing{}, awayURL, closedURL), map[string]node.Standing{"app1": stateOff}, "app2", 200, "web", "", ""},
			{"a farm that is off, to another farm", web(stateOff, "spare", closedURL), nil, "spare1", 200, "spare", "spare", "forward"},
			{"a farm that is down, to another farm", web(stateDown, awayURL, "spare"), nil, "spare1", 200, "spare", "spare", "forward"},
			{"off, without a fallback for off", web(stateOff, "", closedURL), nil, nobody, 503, "web", "", "503"},
			{"down, without a fallback for down", web(stateDown, awayURL, ""), nil, nobody, 503, "web", "", "503"},
			{"no fallback", web(stateDown, "", ""), nil, nobody, 503, "web", "", "503"},
			{
				"members that are off or down", web(node.Standing{}, awayURL, closedURL),
				map[string]node.Standing{"app1": stateOff, "app2": stateDown},
				closedBody, 200, "web", closedURL, "forward",
			},
			{
				"members that are out", web(node.Standing{}, awayURL, closedURL),
				map[string]node.Standing{"app1": stateOut, "app2": stateOut},
				closedBody, 200, "web", closedURL, "forward",
			},
			{"members that are off", web(node.Standing{}, awayURL, closedURL), both, awayBody, 200, "web", awayURL, "forward"},
			{
				"fallback to a farm that is also off", append(web(stateDown, "", "spare"), farmInfo("spare", stateOff, awayURL, "")), nil,
				awayBody, 200, "spare", awayURL, "forward",
			},
			{
				"fallback to a down farm without a fallback", append(web(stateDown, "", "spare"), farmInfo("spare", stateDown, awayURL, "")), nil,
				`No member of farm "spare" is available`, 503, "spare", "spare", "503",
			},
			{
				"fallback cycle", append(web(stateOff, "spare", ""), farmInfo("spare", stateOff, "web", "")), nil,
				`No member of farm "spare" is available`, 503, "spare", "spare", "503",
			},
			{"fallback to itself", web(stateOff, "web", ""), nil, nobody, 503, "web", "", "503"},
			{
				"fallback to an unknown farm", web(stateOff, "nowhere", ""), nil,
				`No member of farm "nowhere" is available`, 503, "nowhere", "nowhere", "503",
			},
			{"fallback URL with an unsupported scheme", web(stateOff, "ftp://"+fallbackAddr+"/", ""), nil, nobody, 503, "web", "", "503"},
		} {
			tc.check(t, l)
		}
	})
}

// If a fallback farm has a fallback of its own, the front follows the chain for at most eight
// steps.
func TestChainedForwards(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startFallbackFront(l)
		row := func(n int) []node.FarmInfo { // a chain of n fallbacks that ends at the farm spare
			list := []node.FarmInfo{farmInfo("web", stateOff, "f1", "")}
			for i := 1; i < n-1; i++ {
				list = append(list, farmInfo(fmt.Sprint("f", i), stateOff, fmt.Sprint("f", i+1), ""))
			}
			return append(list, farmInfo(fmt.Sprint("f", n-1), stateOff, "spare", ""))
		}
		for _, tc := range []fallbackCase{
			{"eight in a row", row(8), nil, "spare1", 200, "spare", "spare", "forward"},
			{"nine in a row", row(9), nil, `No member of farm "f8" is available`, 503, "f8", "f8", "503"},
		} {
			tc.check(t, l)
		}
	})
}

// As in mod_athena, the complete fallback URL is used if the farm is disabled or all members are
// unhealthy.
func TestAthena12CompleteURLOfAFarmThatIsDisabledOrSick(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startFallbackFront(l)
		sick := map[string]node.Standing{"app1": stateDown, "app2": stateOut}
		for _, tc := range []fallbackCase{
			{"disabled", []node.FarmInfo{farmInfo("web", stateOff, awayURL, "")}, nil, awayBody, 200, "web", awayURL, "forward"},
			{"sick", []node.FarmInfo{farmInfo("web", node.Standing{}, "", closedURL)}, sick, closedBody, 200, "web", closedURL, "forward"},
			{"healthy again", []node.FarmInfo{farmInfo("web", node.Standing{}, awayURL, closedURL)}, nil, "app1", 200, "web", "", ""},
		} {
			tc.check(t, l)
		}
	})
}

// As in mod_athena, a disabled (off) farm and an unhealthy (down) farm can have different
// fallbacks.
func TestAthena13OffAndDownAreRedirectedDifferently(t *testing.T) {
	both := func(s node.Standing) map[string]node.Standing { return map[string]node.Standing{"app1": s, "app2": s} }
	with := func(s node.Standing) []node.FarmInfo { return []node.FarmInfo{farmInfo("web", s, awayURL, closedURL)} }
	inLab(t, func(t *testing.T, l *lab) {
		startFallbackFront(l)
		for _, tc := range []fallbackCase{
			{"the farm is off", with(stateOff), nil, awayBody, 200, "web", awayURL, "forward"},
			{"the farm is down", with(stateDown), nil, closedBody, 200, "web", closedURL, "forward"},
			{"all members are off", with(node.Standing{}), both(stateOff), awayBody, 200, "web", awayURL, "forward"},
			{"all members are down", with(node.Standing{}), both(stateDown), closedBody, 200, "web", closedURL, "forward"},
		} {
			tc.check(t, l)
		}
	})
}

// The when_empty setting must apply only if the farm has no fallback. The setting must never send
// requests to a farm that is out of service.
func TestForwardsGoBeforeWhenEmpty(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web", "spare")
		l.serve("127.0.0.1:8080", respondWithName("web's own"))
		l.serve("127.0.0.1:8081", respondWithName("spare's own"))
		l.serve(fallbackAddr, http.HandlerFunc(serveFallback))
		own := []*Origin{newTestOrigin("web", "127.0.0.1:8080"), newTestOrigin("spare", "127.0.0.1:8081")}
		site := func(empty string, steps ...string) *Settings {
			return &Settings{Origins: own, Routes: l.routes(route.Route{Farm: "web", Chain: l.chain(steps...), WhenEmpty: empty})}
		}
		h := l.serveAgent("front", frontAddr, site(""))
		for _, tc := range []struct {
			what  string
			empty string
			steps []string
			farms []node.FarmInfo
			body  string
			want  string // Outcome.Empty
		}{
			{"no candidates, with a fallback", "self", []string{"none"}, []node.FarmInfo{farmInfo("web", node.Standing{}, "", closedURL)}, closedBody, "forward"},
			{"no candidates, without a fallback", "self", []string{"none"}, nil, "web's own", "self"},
			{"any, with a fallback", "any", []string{"none"}, []node.FarmInfo{farmInfo("web", node.Standing{}, "", closedURL)}, closedBody, "forward"},
			{"a farm that is off", "self", []string{"withSelf"}, []node.FarmInfo{farmInfo("web", stateOff, "", "")}, `"web" is available`, "503"},
			{"a farm that is off, by default", "", []string{"withSelf"}, []node.FarmInfo{farmInfo("web", stateOff, "", "")}, `"web" is available`, "503"},
			{"a farm that is down, and any", "any", []string{"withSelf"}, []node.FarmInfo{farmInfo("web", stateDown, "", "")}, `"web" is available`, "none"},
			{"fallback farm uses the same chain", "", []string{"withSelf"}, []node.FarmInfo{farmInfo("web", stateDown, "", "spare")}, "spare's own", "forward"},
			{"no candidates in the fallback farm", "self", []string{"none"}, []node.FarmInfo{farmInfo("web", stateDown, "", "spare")}, "spare's own", "self"},
		} {
			l.setView("front", tc.farms, nil)
			h.SetSite(site(tc.empty, tc.steps...))
			got := l.get("/")
			if o := l.outcome(); !strings.Contains(got.body, tc.body) || o.Empty != tc.want {
				t.Errorf("%s: got %d %q, empty %q; want %q, %q", tc.what, got.StatusCode, got.body, o.Empty, tc.body, tc.want)
			}
		}
	})
}

// The fallback URL replaces path, query and host. The rest of the request is forwarded as usual.
func TestForwardToACompleteURL(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.serve(fallbackAddr, http.HandlerFunc(echo))
		s := &Settings{Routes: l.routes(route.Route{Path: "/public", To: "/app", Farm: "web", Chain: l.chain()})}
		h := l.serveAgent("front", frontAddr, s)
		const to = "http://" + fallbackAddr + "/a%20b//c/%2F?d=1;e=é f"
		l.setView("front", []node.FarmInfo{farmInfo("web", stateOff, to, "")}, nil)
		for range 2 {
			got := l.send(rawRequest("POST", "/public/x?y=z", "Content-Length: 5", "Cookie: a=b", "X-Forwarded-For: 1.2.3.4") + "hello")
			for _, want := range []string{"POST /a%20b//c/%2F?d=1;e=%C3%A9%20f\n", "\n\nhello\n", "Cookie: a=b\n"} {
				if !strings.Contains(got.body, want) {
					t.Errorf("the fallback server did not receive %q:\n%s", want, got.body)
				}
			}
			for name, want := range map[string]string{
				"Host": fallbackAddr, "X-Forwarded-For": clientAddr, "X-Forwarded-Host": "example.com", "X-Forwarded-Proto": "http",
				"Cdn-Loop": loopEntry("front"),
			} {
				if d := cmp.Diff([]string{want}, echoedHeader(got.body, name)); d != "" {
					t.Errorf("header %s at the fallback server (-want +got):\n%s", name, d)
				}
			}
			if strings.Contains(got.body, "Backhand-") {
				t.Errorf("the fallback server received an internal header:\n%s", got.body)
			}
		}
		o := l.outcome()
		if o.Attempts != 1 || o.Status != 200 || o.Member == nil || o.Member.Name != mustURL(to).String() || o.Err != nil {
			t.Errorf("outcome: %+v, member %+v", o, o.Member)
		}
		if n := l.net.DialCount(fallbackAddr); n != 1 {
			t.Errorf("two requests took %d connections, want 1", n)
		}
		if st := h.pools.Stats(); len(st) != 1 || st[0].Destination != (pool.Destination{Addr: fallbackAddr, Kind: pool.ToPhysical}) {
			t.Errorf("the connections are %+v", st)
		}
	})
}

func TestForwardURLResponseIsNotRewritten(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.serve(fallbackAddr, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["Set-Cookie"] = []string{"a=b; Domain=web; Path=/app/x"}
			w.Header().Set("Location", "/app/x")
			w.WriteHeader(307)
		}))
		l.reg = candidacy.Builtin()
		s := &Settings{Routes: l.routes(route.Route{Path: "/public", To: "/app", Farm: "web", Chain: l.chain("addSession")})}
		l.serveAgent("front", frontAddr, s)
		l.setView("front", []node.FarmInfo{farmInfo("web", stateOff, awayURL, "")}, nil)
		got := l.get("/public/x")
		if got.StatusCode != 307 || got.Header.Get("Location") != "/app/x" {
			t.Errorf("got %d, Location %q", got.StatusCode, got.Header.Get("Location"))
		}
		if d := cmp.Diff([]string{"a=b; Domain=web; Path=/app/x"}, got.Header["Set-Cookie"]); d != "" {
			t.Errorf("Set-Cookie (-want +got):\n%s", d)
		}
	})
}

// A farm's fallback must also be used if the attempts on the farm's members fail. Each fallback is
// tried only once.
func TestForwardsAfterFailures(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addPhysical("web", "dead1", "http://127.0.0.1:8081")
		l.addPhysical("spare", "dead2", "http://127.0.0.1:8082")
		l.serve(fallbackAddr, http.HandlerFunc(serveFallback))
		l.serveAgent("front", frontAddr, l.webSite())
		const nobodyThere = "http://192.0.2.98:8090/"
		for _, tc := range []struct {
			what     string
			farms    []node.FarmInfo
			status   int
			attempts int
			forward  string
			reason   string
		}{
			{"without a fallback", nil, 502, 1, "", "connect"},
			{"to a URL", []node.FarmInfo{farmInfo("web", node.Standing{}, "", closedURL)}, 200, 2, closedURL, ""},
			{"to a farm, then to its fallback", []node.FarmInfo{farmInfo("web", node.Standing{}, "", "spare"), farmInfo("spare", node.Standing{}, "", closedURL)}, 200, 3, closedURL, ""},
			{"to an unreachable URL", []node.FarmInfo{farmInfo("web", node.Standing{}, "", nobodyThere)}, 502, 2, nobodyThere, "connect"},
		} {
			l.setView("front", tc.farms, nil)
			got := l.get("/")
			o := l.outcome()
			if got.StatusCode != tc.status || o.Attempts != tc.attempts || o.Forward != tc.forward || o.Reason != tc.reason {
				t.Errorf("%s: got %d after %d attempts, forward %q, reason %q; want %d, %d, %q, %q", tc.what,
					got.StatusCode, o.Attempts, o.Forward, o.Reason, tc.status, tc.attempts, tc.forward, tc.reason)
			}
		}
	})
}

// A static server's own fallback is used only for requests whose session is bound to that server
// while it is unavailable.
func TestForwardOfAMember(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.addNode("front", frontAddr)
		for i, name := range []string{"app1", "app2", "spare1"} {
			addr := fmt.Sprintf("10.0.1.%d:80", i+1)
			l.serve(addr, respondWithName(name))
			l.addPhysical(map[bool]string{true: "web", false: "spare"}[i < 2], name, "http://"+addr)
		}
		l.serve(fallbackAddr, http.HandlerFunc(serveFallback))
		h := l.serveAgent("front", frontAddr, l.webSite("bySession SID"))
		const first, second = "SID=0a000101", "SID=0a000102"
		for _, tc := range []struct {
			what      string
			off, down string // fallbacks of app1
			standing  node.Standing
			cookie    string
			body      string
			forward   string
		}{
			{"its member is healthy", awayURL, closedURL, node.Standing{}, first, "app1", ""},
			{"its member is off", awayURL, closedURL, stateOff, first, awayBody, awayURL},
			{"its member is down", awayURL, closedURL, stateDown, first, closedBody, closedURL},
			{"its member is out", awayURL, closedURL, stateOut, first, closedBody, closedURL},
			{"its member is off, to another farm", "spare", "", stateOff, first, "spare1", "spare"},
			{"its member is off, without a fallback for off", "", closedURL, stateOff, first, "app2", ""},
			{"its member is off, to its own farm", "web", "", stateOff, first, "app2", ""},
			{"its member is off, to a farm without members", "nobody", "", stateOff, first, "app2", ""},
			{"its member is off, to an unreachable URL", "http://192.0.2.98/", "", stateOff, first, "app2", ""},
			{"another member's session", awayURL, closedURL, stateOff, second, "app2", ""},
			{"no session", awayURL, closedURL, stateOff, "a=b", "app2", ""},
		} {
			l.staticServers[0].Forwards = parseFallbacks(tc.off, tc.down)
			l.setView("front", nil, map[string]node.Standing{"app1": tc.standing})
			got := l.get("/", "Cookie: "+tc.cookie)
			if o := l.outcome(); got.body != tc.body || o.Forward != tc.forward {
				t.Errorf("%s: got %d %q, forward %q; want %q, %q", tc.what, got.StatusCode, got.body, o.Forward, tc.body, tc.forward)
			}
			if tc.forward != "" || strings.Contains(tc.off, "192.0.2.98") { // Explain cannot predict an unreachable URL
				continue
			}
			e := h.Explain(Question{Target: "/", Header: http.Header{"Cookie": {tc.cookie}}})
			if e.Chosen == nil || e.Chosen.Name != tc.body || len(e.Candidates)+len(e.Unfit) != 2 || len(e.Steps) != 1 || len(e.Forwards) != 0 {
				t.Errorf("%s: explained as %+v", tc.what, e)
			}
		}
	})
}

// The front follows all fallbacks itself and sends the final farm's name to the member's agent.
// That agent does not follow any further fallback.
func TestForwardToNodes(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "spare")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		l.farms = []node.FarmInfo{farmInfo("web", stateOff, "spare", "")}
		l.serveAgent("front", frontAddr, l.webSite())
		l.farms = []node.FarmInfo{farmInfo("spare", stateOff, awayURL, "")}
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("spare", "127.0.0.1:8080")}})
		got := l.get("/a")
		if got.StatusCode != 200 || !strings.HasPrefix(got.body, "GET /a\nHost: example.com\n") {
			t.Errorf("got %d:\n%s", got.StatusCode, got.body)
		}
		l.outcome()
		if o := l.last["www1"]; o == nil || !o.Hop || o.Farm != "spare" || o.Forward != "" {
			t.Errorf("the member's outcome: %+v", o)
		}
	})
}

func TestExplainForwards(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		h := startFallbackFront(l)
		type told struct {
			Forwards   []Forward
			Candidates string
			Unfit      string
			Chosen     string
			Action     string
			Answer     string
		}
		for _, tc := range []struct {
			what     string
			farms    []node.FarmInfo
			standing map[string]node.Standing
			want     told
		}{
			{"no fallback is needed", []node.FarmInfo{farmInfo("web", node.Standing{}, awayURL, closedURL)}, nil, told{Candidates: "app1 app2", Chosen: "app1"}},
			{
				"another farm",
				[]node.FarmInfo{farmInfo("web", node.Standing{Off: true, Why: "new disks\x1b"}, "spare", "")},
				nil,
				told{Forwards: []Forward{{"web", "it is off: new disks\ufffd", "spare"}}, Candidates: "spare1", Chosen: "spare1", Action: "forward"},
			},
			{
				"a URL",
				[]node.FarmInfo{farmInfo("web", node.Standing{}, "", closedURL)},
				map[string]node.Standing{"app1": stateDown, "app2": stateOff},
				told{
					Forwards: []Forward{{"web", "none of its members is eligible", closedURL}}, Unfit: "app1 (down) app2 (off)",
					Chosen: closedURL, Action: "forward",
				},
			},
			{
				"a fallback that is a dead end",
				[]node.FarmInfo{farmInfo("web", stateOff, "spare", ""), farmInfo("spare", stateDown, "", "")},
				nil,
				told{
					Forwards: []Forward{{"web", "it is off", "spare"}}, Unfit: "spare1 (the farm is down)", Action: "503",
					Answer: `No member of farm "spare" is available.`,
				},
			},
		} {
			l.setView("front", tc.farms, tc.standing)
			e := h.Explain(Question{Target: "/", Node: "spare1"})
			got := told{Forwards: e.Forwards, Action: e.Action, Answer: e.Answer}
			var names, unfit []string
			for _, m := range e.Candidates {
				names = append(names, m.Name)
			}
			for _, m := range e.Unfit {
				unfit = append(unfit, m.Name+" ("+m.Note+")")
			}
			got.Candidates, got.Unfit = strings.Join(names, " "), strings.Join(unfit, " ")
			if e.Chosen != nil {
				got.Chosen = e.Chosen.Name
			}
			if d := cmp.Diff(tc.want, got); d != "" {
				t.Errorf("%s (-want +got):\n%s", tc.what, d)
			}
			if asked := len(e.Traces) > 0; asked != (tc.farms[0].Forwards.Off.Farm == "spare") {
				t.Errorf("%s: got a trace for spare1: %v", tc.what, asked)
			}
		}
		if n := l.outcomeCount(); n != 0 {
			t.Errorf("got %d outcomes, want 0: Explain was counted as a request", n)
		}
	})
}

// Slow uploads and Expect: 100-continue work with a fallback URL as they do with a member.
func TestForwardWithRequestBody(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.serve(fallbackAddr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			n, err := io.Copy(io.Discard, r.Body)
			_, _ = fmt.Fprintln(w, n, err)
		}))
		l.serveAgent("front", frontAddr, l.webSite())
		l.setView("front", []node.FarmInfo{farmInfo("web", stateOff, awayURL, "")}, nil)
		const size = 300 << 10
		got := l.send(rawRequest("PUT", "/", fmt.Sprintf("Content-Length: %d", size)) + strings.Repeat("x", size))
		if got.StatusCode != 200 || got.body != fmt.Sprintln(size, nil) {
			t.Errorf("got %d %q", got.StatusCode, got.body)
		}
	})
}
