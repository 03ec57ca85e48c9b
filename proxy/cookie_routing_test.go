package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

// signedCookie returns a signed routing cookie value with the given action and target, valid
// for an hour.
func signedCookie(do, target string) string { return cookieSignedBy(testCookie(), do, target) }

func cookieSignedBy(c *Cookie, do, target string) string {
	now := time.Now()
	v, err := c.Sign(Instruction{Do: do, Target: target, Expires: now.Add(time.Hour)}, now)
	if err != nil {
		panic(err)
	}
	return v
}

// cookieHeader returns a Cookie header that has a routing cookie for each value, surrounded
// by unrelated cookies.
func cookieHeader(values ...string) string {
	f := "Cookie: a=1"
	for _, v := range values {
		f += "; athena=" + v
	}
	return f + "; b=2"
}

// startCookieFarms starts a front with the farms web (app3, app2, app1, in order of preference) and
// gold (gold2, gold1), and a server at fallbackAddr.
func startCookieFarms(l *lab, change ...func(*Settings)) *Proxy {
	l.addNode("front", frontAddr)
	for i, name := range []string{"app1", "app2", "app3", "gold1", "gold2"} {
		addr := fmt.Sprintf("127.0.0.1:%d", 8081+i)
		l.serve(addr, respondWithName(name))
		farm := "web"
		if i > 2 {
			farm = "gold"
		}
		l.addPhysical(farm, name, "http://"+addr)
	}
	l.serve(fallbackAddr, http.HandlerFunc(serveFallback))
	s := l.webSite("order gold2 gold1 app3 app2 app1")
	s.Cookie = testCookie()
	for _, f := range change {
		f(s)
	}
	return l.serveAgent("front", frontAddr, s)
}

type cookieCase struct {
	name    string
	header  string // request header
	off     string // fallbacks of app1
	down    string
	farms   []node.FarmInfo
	states  map[string]node.Standing
	body    string // expected substring
	results []string
}

func (tc *cookieCase) check(t *testing.T, l *lab) {
	t.Helper()
	for i := range l.staticServers {
		l.staticServers[i].Forwards = node.Forwards{}
	}
	l.staticServers[0].Forwards = parseFallbacks(tc.off, tc.down)
	l.setView("front", tc.farms, tc.states)
	got := l.get("/a", tc.header)
	if o := l.outcome(); !strings.Contains(got.body, tc.body) || !cmp.Equal(tc.results, o.Cookies) {
		t.Errorf("%s: got %d %q, and the cookies were %q; want %q and %q", tc.name, got.StatusCode, got.body, o.Cookies, tc.body, tc.results)
	}
}

// app1State returns a map of member states in which the member app1 has the state s.
func app1State(s node.Standing) map[string]node.Standing { return map[string]node.Standing{"app1": s} }

const pinnedUnavailableText = `A cookie pins this request to a member of farm "web" that is unavailable.`

// As in mod_athena, a routing cookie can give three distinct instructions: always use a member, use
// a member while it is up, or move to a farm. Each must be signed with the secret key.
func TestAthena18StickyStickyWhileUpAndMoveToFarmAreDistinguishableAndNeedTheSecretKey(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startCookieFarms(l)
		forged := NewCookie("athena", []byte("somebody-elses-key"))
		for _, tc := range []cookieCase{
			{name: "no cookie", header: "Cookie: a=b", body: "app3"},
			{name: "sticky", header: cookieHeader(signedCookie(Stick, "app1")), body: "app1", results: []string{"stick"}},
			{name: "sticky while up", header: cookieHeader(signedCookie(Stay, "app1")), body: "app1", results: []string{"stay"}},
			{name: "another farm", header: cookieHeader(signedCookie(Move, "gold")), body: "gold2", results: []string{"farm"}},
			{
				name: "sticky, and the server is down", header: cookieHeader(signedCookie(Stick, "app1")), states: app1State(stateDown),
				body: pinnedUnavailableText, results: []string{"stick"},
			},
			{
				name: "sticky while up, and the server is down", header: cookieHeader(signedCookie(Stay, "app1")), states: app1State(stateDown),
				body: "app3", results: []string{"moved"},
			},
			{name: "sticky, by another key", header: cookieHeader(cookieSignedBy(forged, Stick, "app1")), body: "app3", results: []string{"unsigned"}},
			{name: "sticky while up, by another key", header: cookieHeader(cookieSignedBy(forged, Stay, "app1")), body: "app3", results: []string{"unsigned"}},
			{name: "another farm, by another key", header: cookieHeader(cookieSignedBy(forged, Move, "gold")), body: "app3", results: []string{"unsigned"}},
			{name: "not signed at all", header: cookieHeader("v1.stick.999999999.app1"), body: "app3", results: []string{"malformed"}},
		} {
			tc.check(t, l)
		}
	})
}

func TestCookiesThatNameAMember(t *testing.T) {
	isDrain := node.Standing{Drain: true}
	inLab(t, func(t *testing.T, l *lab) {
		startCookieFarms(l)
		stick, stay := cookieHeader(signedCookie(Stick, "app1")), cookieHeader(signedCookie(Stay, "app1"))
		for _, tc := range []cookieCase{
			{name: "stick, off, forward for off", header: stick, off: awayURL, down: closedURL, states: app1State(stateOff), body: awayBody, results: []string{"stick"}},
			{name: "stick, off, forward for down alone", header: stick, down: closedURL, states: app1State(stateOff), body: pinnedUnavailableText, results: []string{"stick"}},
			{name: "stick, down", header: stick, off: awayURL, down: closedURL, states: app1State(stateDown), body: closedBody, results: []string{"stick"}},
			{name: "stick, out", header: stick, off: awayURL, down: closedURL, states: app1State(stateOut), body: closedBody, results: []string{"stick"}},
			{name: "stick, out, no forward", header: stick, states: app1State(stateOut), body: pinnedUnavailableText, results: []string{"stick"}},
			{name: "stick, off, forward to a farm", header: stick, off: "gold", states: app1State(stateOff), body: "gold2", results: []string{"stick"}},
			{name: "stick, off, forward to its own farm", header: stick, off: "web", states: app1State(stateOff), body: pinnedUnavailableText, results: []string{"stick"}},
			{
				name: "stick, off, forward to a farm that takes nothing", header: stick, off: "gold", states: app1State(stateOff),
				farms: []node.FarmInfo{farmInfo("gold", stateOff, "", "")}, body: `No member of farm "gold"`, results: []string{"stick"},
			},
			{name: "stick, draining", header: stick, off: awayURL, down: closedURL, states: app1State(isDrain), body: "app1", results: []string{"stick"}},
			{name: "stay, draining", header: stay, states: app1State(isDrain), body: "app1", results: []string{"stay"}},
			{name: "no cookie, draining", header: "A: b", states: map[string]node.Standing{"app3": isDrain}, body: "app2"},
			{name: "stay, off: the fallback applies only to stick", header: stay, off: awayURL, states: app1State(stateOff), body: "app3", results: []string{"moved"}},
			{name: "stay, out", header: stay, down: closedURL, states: app1State(stateOut), body: "app3", results: []string{"moved"}},
			{name: "an unknown member", header: cookieHeader(signedCookie(Stick, "app9")), body: "app3", results: []string{"no_member"}},
			{name: "a name that looks like a pattern", header: cookieHeader(signedCookie(Stick, "app*")), body: "app3", results: []string{"no_member"}},
			{name: "a member of another farm", header: cookieHeader(signedCookie(Stay, "gold1")), body: "app3", results: []string{"no_member"}},
			{
				name: "stick, in a farm that is off", header: stick, farms: []node.FarmInfo{farmInfo("web", stateOff, awayURL, "")},
				body: awayBody, results: []string{"moved"},
			},
			{
				name: "stay, in a farm that is down and has no forward", header: stay, farms: []node.FarmInfo{farmInfo("web", stateDown, "", "")},
				body: `No member of farm "web" is available`, results: []string{"moved"},
			},
		} {
			tc.check(t, l)
		}
	})
}

func TestCookiesThatNameAFarm(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startCookieFarms(l, func(s *Settings) { s.Physicals = map[string]ConnSettings{"bronze": {}} })
		gold := signedCookie(Move, "gold")
		for _, tc := range []cookieCase{
			{name: "the farm of the route", header: cookieHeader(signedCookie(Move, "web")), body: "app3", results: []string{"farm"}},
			{
				name: "a configured farm without known members", header: cookieHeader(signedCookie(Move, "bronze")),
				body: `No member of farm "bronze" is available`, results: []string{"farm"},
			},
			{name: "an unknown farm", header: cookieHeader(signedCookie(Move, "silver")), body: "app3", results: []string{"no_farm"}},
			{
				name: "a farm that is off", header: cookieHeader(gold), farms: []node.FarmInfo{farmInfo("gold", stateOff, awayURL, "")},
				body: awayBody, results: []string{"farm"},
			},
			{
				name: "a farm that is down", header: cookieHeader(gold), farms: []node.FarmInfo{farmInfo("gold", stateDown, "", "web")},
				body: "app3", results: []string{"farm"},
			},
			{
				name: "a farm that is down, without a forward", header: cookieHeader(gold), farms: []node.FarmInfo{farmInfo("gold", stateDown, "", "")},
				body: `No member of farm "gold" is available`, results: []string{"farm"},
			},
			{name: "a farm, then one of its members", header: cookieHeader(gold, signedCookie(Stick, "gold1")), body: "gold1", results: []string{"farm", "stick"}},
			{name: "a member, then its farm", header: cookieHeader(signedCookie(Stay, "gold1"), gold), body: "gold1", results: []string{"stay", "farm"}},
			{name: "a farm and a member of another farm", header: cookieHeader(gold, signedCookie(Stick, "app1")), body: "gold2", results: []string{"farm", "no_member"}},
			{
				name: "an unknown farm and a member of the route's farm", header: cookieHeader(signedCookie(Move, "silver"), signedCookie(Stick, "app1")),
				body: "app1", results: []string{"no_farm", "stick"},
			},
		} {
			tc.check(t, l)
		}
	})
}

// If a request has several routing cookies, the first valid one is used. At most eight are
// examined.
func TestSeveralCookies(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startCookieFarms(l)
		bad, good := "v1.stick.1.app1", signedCookie(Stick, "app1")
		for _, tc := range []cookieCase{
			{name: "two members", header: cookieHeader(good, signedCookie(Stay, "app2")), body: "app1", results: []string{"stick", "repeated"}},
			{name: "two farms", header: cookieHeader(signedCookie(Move, "gold"), signedCookie(Move, "web")), body: "gold2", results: []string{"farm", "repeated"}},
			{name: "the second is valid", header: cookieHeader(bad, good), body: "app1", results: []string{"malformed", "stick"}},
			{name: "in two fields", header: cookieHeader(bad) + "\n" + cookieHeader(good), body: "app1", results: []string{"malformed", "stick"}},
			{name: "in quotes", header: cookieHeader(`"` + good + `"`), body: "app1", results: []string{"stick"}},
			{name: "with white space around it", header: "Cookie:   athena = " + good + "  ;c", body: "app1", results: []string{"stick"}},
			{name: "a name in another case", header: "Cookie: Athena=" + good, body: "app3"},
			{name: "no value", header: "Cookie: athena", body: "app3", results: []string{"malformed"}},
			{
				name: "the eighth", header: cookieHeader(append(repeat(bad, 7), good)...), body: "app1",
				results: append(repeat("malformed", 7), "stick"),
			},
			{
				name: "the ninth", header: cookieHeader(append(repeat(bad, 8), good, good)...), body: "app3",
				results: append(repeat("malformed", 8), "too_many"),
			},
		} {
			tc.check(t, l)
		}
		at := time.Now()
		early, err := testCookie().Sign(Instruction{Stick, "app1", at.Add(2 * time.Second)}, at)
		if err != nil {
			t.Fatal(err)
		}
		(&cookieCase{name: "not yet expired", header: cookieHeader(early), body: "app1", results: []string{"stick"}}).check(t, l)
		time.Sleep(2 * time.Second) // fake time
		(&cookieCase{name: "expired", header: cookieHeader(early), body: "app3", results: []string{"expired"}}).check(t, l)
	})
}

func repeat(s string, n int) (list []string) {
	for range n {
		list = append(list, s)
	}
	return list
}

// The routing cookie is ignored if the configuration has no [cookie] section, and in requests from
// other agents.
func TestRoutingCookieIsIgnoredIfNotConfigured(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startCookieFarms(l, func(s *Settings) { s.Cookie = nil })
		(&cookieCase{name: "no cookie is configured", header: cookieHeader(signedCookie(Stick, "app1")), body: "app3"}).check(t, l)
	})
}

// If the connection to the member named in a routing cookie fails, the cookie's action decides what
// happens. With "stick" the request fails, and with "stay" it is retried on other members.
func TestCookiesAndConnectionsThatFail(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startCookieFarms(l)
		l.addPhysical("web", "dead", "http://"+deadAddr)
		for _, tc := range []struct {
			what     string
			field    string
			wait     time.Duration
			status   int
			body     string
			attempts int
			results  []string
		}{
			{"stay", cookieHeader(signedCookie(Stay, "dead")), 0, 200, "app3", 2, []string{"moved"}},
			{"stay, a moment later", cookieHeader(signedCookie(Stay, "dead")), 0, 200, "app3", 1, []string{"moved"}},
			{"stick, a moment later", cookieHeader(signedCookie(Stick, "dead")), 0, 502, "Could not connect to a member of farm", 1, []string{"stick"}},
			{"stick", cookieHeader(signedCookie(Stick, "dead")), time.Hour / 2, 502, "Could not connect to a member of farm", 1, []string{"stick"}},
		} {
			time.Sleep(tc.wait) // fake time
			l.setView("front", nil, nil)
			got := l.get("/", tc.field)
			o := l.outcome()
			if got.StatusCode != tc.status || !strings.Contains(got.body, tc.body) || o.Attempts != tc.attempts || !cmp.Equal(tc.results, o.Cookies) {
				t.Errorf("%s: got %d %q after %d attempts, cookies %q; want %d %q, %d, %q", tc.what, got.StatusCode, got.body,
					o.Attempts, o.Cookies, tc.status, tc.body, tc.attempts, tc.results)
			}
		}
	})
}

// If a routing cookie restricts a request to one member, that member's response must reach the
// client even if its status is listed in retry_on.
func TestCookiesAndRetries(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		startCookieFarms(l, func(s *Settings) {
			s.Routes = l.routes(route.Route{Path: "/", Farm: "web", Chain: l.chain("order app3 app1"), RetryOn: []int{503}})
		})
		l.serve("127.0.0.1:8088", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "busy", http.StatusServiceUnavailable) }))
		l.addPhysical("web", "busy", "http://127.0.0.1:8088")
		l.setView("front", nil, nil)
		for _, tc := range []struct {
			do       string
			body     string
			attempts int
			result   string
		}{{Stay, "app3", 2, "moved"}, {Stick, "busy\n", 1, "stick"}} {
			got := l.get("/", cookieHeader(signedCookie(tc.do, "busy")))
			if o := l.outcome(); got.body != tc.body || o.Attempts != tc.attempts || !cmp.Equal([]string{tc.result}, o.Cookies) {
				t.Errorf("%s: got %d %q after %d attempts, cookies %q", tc.do, got.StatusCode, got.body, o.Attempts, o.Cookies)
			}
		}
	})
}

// A draining node still gets requests whose cookie names it. A node whose heartbeats are missing
// gets such requests only if the cookie's action is "stick".
func TestCookiesThatNameNodes(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		own := newTestOrigin("web", "127.0.0.1:8080")
		up := true
		own.Ready = func() (bool, string) { return up, "HTTP 500" }
		l.serve("127.0.0.1:8080", respondWithName("the front's own"))
		www1 := l.addNode("www1", "10.0.0.2:80", "web")
		l.serve("127.0.0.1:8081", respondWithName("www1's own"))
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8081")}})
		l.addPhysical("web", "app1", "http://127.0.0.1:8082")
		l.serve("127.0.0.1:8082", respondWithName("app1"))
		s := l.webSite("order app1")
		s.Cookie, s.Origins = testCookie(), []*Origin{own}
		l.serveAgent("front", frontAddr, s)
		for _, tc := range []struct {
			what, do, target string
			state            node.State
			silent           time.Duration
			down             bool // the local origin is down
			body             string
			result           string
		}{
			{"stick to another node", Stick, "www1", node.Up, 0, false, "www1's own", "stick"},
			{"stay with another node", Stay, "www1", node.Up, 0, false, "www1's own", "stay"},
			{"stick, draining", Stick, "www1", node.Draining, 0, false, "www1's own", "stick"},
			{"stay, draining", Stay, "www1", node.Draining, 0, false, "www1's own", "stay"},
			{"stick, leaving", Stick, "www1", node.Leaving, 0, false, pinnedUnavailableText, "stick"},
			{"stay, leaving", Stay, "www1", node.Leaving, 0, false, "app1", "moved"},
			{"stick, silent", Stick, "www1", node.Up, 10 * time.Second, false, "www1's own", "stick"},
			{"stay, silent", Stay, "www1", node.Up, 10 * time.Second, false, "app1", "moved"},
			{"stick to this node", Stick, "front", node.Up, 0, false, "the front's own", "stick"},
			{"stay with this node", Stay, "front", node.Up, 0, false, "the front's own", "stay"},
			{"stick to this node, whose origin is down", Stick, "front", node.Up, 0, true, pinnedUnavailableText, "stick"},
			{"stay with this node, whose origin is down", Stay, "front", node.Up, 0, true, "app1", "moved"},
		} {
			up = !tc.down
			www1.State, www1.Heard = tc.state, time.Now().Add(-tc.silent)
			l.nodes[0].Heard = time.Now()
			l.setView("front", nil, nil)
			got := l.get("/", cookieHeader(signedCookie(tc.do, tc.target)))
			if o := l.outcome(); !strings.Contains(got.body, tc.body) || !cmp.Equal([]string{tc.result}, o.Cookies) {
				t.Errorf("%s: got %d %q, cookies %q; want %q, %s", tc.what, got.StatusCode, got.body, o.Cookies, tc.body, tc.result)
			}
		}
	})
}

// For a request with a routing cookie, Explain must predict what happens to the real request.
func TestExplainCookies(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		h := startCookieFarms(l)
		type told struct {
			Orders []CookieEffect
			Bound  bool
			Chosen string
			Status int
			Answer string
			Steps  int
		}
		until := time.Now().Add(time.Hour)
		for _, tc := range []struct {
			what     string
			values   []string
			standing map[string]node.Standing
			want     told
		}{
			{"no cookie", nil, nil, told{Chosen: "app3", Steps: 1}},
			{"stick", []string{signedCookie(Stick, "app1")}, nil, told{
				Orders: []CookieEffect{{Stick, "app1", until, "stick", "the request goes to this member regardless of its state"}}, Bound: true, Chosen: "app1",
			}},
			{"stick, down", []string{signedCookie(Stick, "app1")}, app1State(stateDown), told{
				Orders: []CookieEffect{{Stick, "app1", until, "stick", "the request goes to this member regardless of its state"}}, Bound: true,
				Status: 503, Answer: pinnedUnavailableText,
			}},
			{"stay, down", []string{signedCookie(Stay, "app1")}, app1State(stateDown), told{
				Orders: []CookieEffect{{
					Stay, "app1", until, "moved",
					"the member or its farm is unavailable, so the request is balanced as if it had no cookie",
				}}, Chosen: "app3", Steps: 1,
			}},
			{"a farm, and garbage", []string{"x", signedCookie(Move, "gold")}, nil, told{
				Orders: []CookieEffect{
					{Result: "malformed", Why: "ignored: the format is not v1.DO.EXPIRES.TARGET.MAC"},
					{Move, "gold", until, "farm", "the request goes to this farm"},
				}, Chosen: "gold2", Steps: 1,
			}},
			{"a name with terminal control characters", []string{signedCookie(Stick, "a\x1b[m\u202e")}, nil, told{
				Orders: []CookieEffect{{Stick, "a\ufffd[m\ufffd", until, "no_member", "ignored: the farm has no member with that name"}},
				Chosen: "app3", Steps: 1,
			}},
		} {
			l.setView("front", nil, tc.standing)
			e := h.Explain(Question{Target: "/", Header: http.Header{"Cookie": {strings.TrimPrefix(cookieHeader(tc.values...), "Cookie: ")}}})
			got := told{Orders: e.Orders, Bound: e.Bound, Status: e.Status, Answer: e.Answer, Steps: len(e.Steps)}
			if e.Chosen != nil {
				got.Chosen = e.Chosen.Name
			}
			if d := cmp.Diff(tc.want, got); d != "" {
				t.Errorf("%s (-want +got):\n%s", tc.what, d)
			}
		}
		if l.outcomeCount() != 0 {
			t.Error("Explain was counted as a request")
		}
	})
}

// If two members have the name in a cookie, the available one is chosen. This happens when a host
// is reinstalled at another address while its old node is still listed.
func TestCookiePrefersAvailableMemberOfSameName(t *testing.T) {
	for _, tc := range []struct {
		what  string
		left  string // ID of the node that left, which sorts first or second
		do    string
		heard time.Duration // age of the remaining node's last heartbeat
	}{
		{"stick, and the first has left", "node-a", Stick, 0},
		{"stick, and the second has left", "node-b", Stick, 0},
		{"stay, and the first has left", "node-a", Stay, 0},
		{"stick, and the remaining node is silent", "node-a", Stick, time.Hour},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			l.addNode("front", frontAddr)
			want := ""
			for id, addr := range map[string]string{"node-a": "10.0.0.8:80", "node-b": "10.0.0.9:80"} {
				n := l.addNode(id, addr, "web")
				n.Name, n.AnnounceOnly = "www1", true
				if id == tc.left {
					n.State = node.Leaving
				} else {
					n.Heard, want = n.Heard.Add(-tc.heard), id
				}
				l.serve(addr, respondWithName(id))
			}
			l.serve("127.0.0.1:8081", respondWithName("app1"))
			l.addPhysical("web", "app1", "http://127.0.0.1:8081")
			s := l.webSite("order app1")
			s.Cookie = testCookie()
			l.serveAgent("front", frontAddr, s)
			if got := l.get("/", cookieHeader(signedCookie(tc.do, "www1"))); got.body != want {
				t.Errorf("%s: got %d %q, want %q", tc.what, got.StatusCode, got.body, want)
			}
		})
	}
}
