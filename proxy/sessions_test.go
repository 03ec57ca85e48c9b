package proxy

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/route"
)

// sessionLab has the farm web with the static servers w1 to w3, and the farm api with a1 and a2. A
// server responds with its name, and with the headers that the query asks for.
type sessionLab struct {
	*lab
	front   *Proxy
	servers map[string]*http.Server
	addrs   map[string]string
}

func inSessionLab(t *testing.T, test func(*testing.T, *sessionLab)) {
	t.Helper()
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		s := &sessionLab{lab: l, servers: map[string]*http.Server{}, addrs: map[string]string{}}
		for i, name := range []string{"w1", "w2", "w3", "a1", "a2"} {
			s.addrs[name] = fmt.Sprintf("10.0.1.%d:80", i+1)
			l.addPhysical(map[byte]string{'w': "web", 'a': "api"}[name[0]], name, "http://"+s.addrs[name])
			s.start(name)
		}
		s.front = l.serveAgent("front", frontAddr, l.webSite("byRandom"))
		var seed atomic.Uint64
		s.front.cfg.Seed = func() uint64 { return seed.Add(1) }
		test(t, s)
	})
}

func (s *sessionLab) start(name string) {
	s.servers[name] = s.serve(s.addrs[name], http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(w.Header(), r.URL.Query())
		fmt.Fprint(w, name)
	}))
}

// browser keeps cookies by name.
type browser struct {
	*lab
	cookies map[string]string
}

func (s *sessionLab) newBrowser() *browser { return &browser{s.lab, map[string]string{}} }

func (b *browser) cookieHeader() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(b.cookies)) {
		pairs = append(pairs, name+"="+b.cookies[name])
	}
	return strings.Join(pairs, "; ")
}

// visit returns the name of the server that has responded. That server sets the given cookies.
func (b *browser) visit(path string, set ...string) string {
	r := b.get(path+"?"+url.Values{"Set-Cookie": set}.Encode(), "Cookie: "+b.cookieHeader())
	for _, c := range r.Cookies() {
		b.cookies[c.Name] = c.Value
	}
	return r.body
}

// servers returns the servers that 20 requests reach, in alphabetical order.
func (b *browser) servers(path string) string {
	seen := map[string]bool{}
	for range 20 {
		seen[b.visit(path)] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(seen)), " ")
}

const moodleSession = "MoodleSession=8fq2k4n6d0b1c7e9r3t5"

func TestWhichCookiesPin(t *testing.T) {
	const id = "8fq2k4n6d0b1c7e9r3t5u2v4w6"
	for _, tc := range []struct {
		name, cookie, expires string
		pins                  bool
	}{
		{name: "PHP", cookie: "PHPSESSID=" + id, pins: true},
		{name: "Moodle", cookie: "MoodleSession=" + id, pins: true},
		{name: "Nextcloud", cookie: "oc7x2k9q1z4m=" + id + "; HttpOnly", pins: true},
		{name: "Java", cookie: "JSESSIONID=0A1B2C3D4E5F6A7B.node1", pins: true},
		{name: "Laravel", cookie: "shop_session=eyJpdiI6" + strings.Repeat("a", 300) + "; Max-Age=7200; HttpOnly", pins: true},
		{name: "Express", cookie: "shop=s%3A" + id + ".signature; HttpOnly", pins: true},
		{name: "a prefix", cookie: "__Host-shopsid=" + id + "; Secure; Path=/", pins: true},
		{name: "PHP under Django's name", cookie: "sessionid=" + id, expires: "Thu, 19 Nov 1981 08:52:00 GMT", pins: true},
		{name: "Django", cookie: "sessionid=" + id + "; Max-Age=1209600; HttpOnly"},
		{name: "Django's form token", cookie: "csrftoken=" + id},
		{name: "Rails", cookie: "_shop_session=" + id + "--" + id + "; HttpOnly"},
		{name: "WordPress", cookie: "wordpress_logged_in_" + id + "=ann%7C1700000000%7C" + id + "; HttpOnly"},
		{name: "WooCommerce", cookie: "wp_woocommerce_session_" + id + "=" + id},
		{name: "Flask", cookie: "session=eyJ1c2VyIjoxfQ.ZaBcDe." + id + "; HttpOnly"},
		{name: "a tracker", cookie: "visitor=" + id + "; Max-Age=31536000"},
		{name: "a preference", cookie: "language=de"},
		{name: "a flag", cookie: "has_session=1"},
		{name: "a logout", cookie: "MoodleSession=" + id + "; Max-Age=0"},
	} {
		inSessionLab(t, func(t *testing.T, s *sessionLab) {
			r := s.get("/?" + url.Values{"Set-Cookie": {tc.cookie}, "Expires": {tc.expires}}.Encode())
			isPin := func(c *http.Cookie) bool { return c.Name == "BACKHAND" }
			if got := slices.ContainsFunc(r.Cookies(), isPin); got != tc.pins {
				t.Errorf("%s: the response has %q, want a pin: %v", tc.name, r.Header["Set-Cookie"], tc.pins)
			}
		})
	}
}

func TestEveryChainOfAFarmFollowsItsSessions(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		if got := b.servers("/"); got != "w1 w2 w3" || len(b.cookies) > 0 {
			t.Fatalf("without a session, the client reaches %s and has %v", got, b.cookies)
		}
		owner := b.visit("/login", moodleSession)
		other := map[bool]string{true: "w2", false: "w1"}[owner == "w1"]
		s.reg.Add(candidacy.Spec{Name: "only", Make: func(a *candidacy.Args) candidacy.Step {
			name := a.Word("")
			return candidacy.Step{Run: func(_ *candidacy.Request, in []*node.Member) []*node.Member {
				return slices.DeleteFunc(in, func(m *node.Member) bool { return !strings.Contains(name, m.Name) })
			}}
		}})
		s.front.SetSite(&Settings{Routes: s.routes(
			route.Route{Path: "/", Farm: "web", Chain: s.chain("byRandom")},
			route.Route{Path: "/custom", Chain: s.chain("only " + other)},
			route.Route{Path: "/custom/any", Chain: s.chain("only w1,w2,w3", "byRandom")},
			route.Route{Path: "/thumbnails", Chain: s.chain("byAge", "byRandom", "byLogWindow", "byLoad")},
			route.Route{Path: "/own", Farm: "web", Chain: s.chain("auto")},
			route.Route{Path: "/named", Chain: s.chain("byHostname ^" + other + "$")},
			route.Route{Path: "/free", Sticky: new(false)},
			route.Route{Path: "/free/pinned", Sticky: new(true)},
			route.Route{Path: "/api", Farm: "api", Chain: s.chain("byRandom")},
		)})
		apiOwner := b.visit("/api", "JSESSIONID=0A1B2C3D4E5F6A7B")
		for _, tc := range [][2]string{
			{"/thumbnails", owner},
			{"/own", owner},
			{"/named", other},
			{"/free", "w1 w2 w3"},
			{"/free/pinned", owner},
			{"/custom", other},
			{"/custom/any", owner},
			{"/api", apiOwner},
			{"/", owner},
		} {
			if got := b.servers(tc[0]); got != tc[1] {
				t.Errorf("%s reaches %s, want %s", tc[0], got, tc[1])
			}
		}
		e := s.front.Explain(Question{Host: "example.com", Target: "/thumbnails", Header: http.Header{"Cookie": {b.cookieHeader()}}})
		if got := fmt.Sprint(e); !strings.Contains(got, "holds the session") {
			t.Errorf("explain does not mention the session: %s", got)
		}
	})
}

func TestFarmWithoutPinning(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		pinned, free := s.newBrowser(), s.newBrowser()
		pinned.visit("/", moodleSession)
		site := s.webSite("byRandom")
		site.UnpinnedFarms = map[string]bool{"web": true}
		s.front.SetSite(site)
		free.visit("/", moodleSession)
		if got := pinned.servers("/"); got != "w1 w2 w3" || len(free.cookies) != 1 {
			t.Errorf("a pinned client reaches %s, and a new one has %v", got, free.cookies)
		}
	})
}

func TestByHashRunsAsWritten(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		s.front.SetSite(&Settings{Routes: s.routes(
			route.Route{Path: "/", Farm: "web", Chain: s.chain("byRandom")}, route.Route{Path: "/cached", Chain: s.chain("byHash path")},
		)})
		want := s.newBrowser().visit("/cached")
		for range 10 {
			b := s.newBrowser()
			owner := b.visit("/", moodleSession)
			if got, after := b.servers("/cached"), b.servers("/"); got != want || after != owner {
				t.Errorf("a session on %s reaches %s instead of %s, and then %s", owner, got, want, after)
			}
		}
	})
}

func TestRequestsWaitForTheRestartOfTheirMember(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		owner := b.visit("/", moodleSession)
		_ = s.servers[owner].Close()
		begun := time.Now()
		if got := s.newBrowser().servers("/"); strings.Contains(got, owner) || time.Since(begun) > time.Second {
			t.Errorf("a client without a session reaches %s after %v", got, time.Since(begun))
		}
		time.AfterFunc(5*time.Second, func() { s.start(owner) })
		got := b.visit("/")
		if o := s.outcome(); got != owner || o.Hold != heldForSession || o.Held < 5*time.Second || o.Held > 6*time.Second {
			t.Errorf("a session on %s reaches %s after waiting for %v (%q)", owner, got, o.Held, o.Hold)
		}
	})
}

func TestStandInServesASessionUntilItsMemberReturns(t *testing.T) {
	for _, tc := range []struct {
		name    string
		absence time.Duration
		set     []string // by the stand-in
		moves   bool
	}{
		{name: "short absence", absence: time.Minute},
		{name: "the same session", absence: time.Minute, set: []string{moodleSession}},
		{name: "another cookie", absence: time.Minute, set: []string{"language=de"}},
		{name: "a new session", absence: time.Minute, set: []string{moodleSession + "x"}, moves: true},
		{name: "long absence", absence: node.LongAbsence, moves: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inSessionLab(t, func(t *testing.T, s *sessionLab) {
				b := s.newBrowser()
				owner := b.visit("/", moodleSession)
				_ = s.servers[owner].Close()
				begun := time.Now()
				standIn := b.servers("/")
				if took := time.Since(begun); len(standIn) != 2 || standIn == owner || took.Round(time.Second) != node.SessionWait {
					t.Fatalf("20 requests of a session on %s reach %s in %v", owner, standIn, took)
				}
				s.pass(tc.absence)
				if got := b.visit("/", tc.set...); got != standIn {
					t.Errorf("the stand-in was %s, and is now %s", standIn, got)
				}
				s.start(owner)
				s.pass(time.Minute)
				if got, want := b.servers("/"), map[bool]string{true: standIn, false: owner}[tc.moves]; got != want {
					t.Errorf("after the return of %s, the client reaches %s, want %s", owner, got, want)
				}
			})
		})
	}
}

// PHP accepts the client's ID for a new session, so a login on the stand-in sets no cookie.
func TestFormOnAStandInMovesAPHPSession(t *testing.T) {
	const browserAccept, fromPHP = "text/html,application/xhtml+xml", "Thu, 19 Nov 1981 08:52:00 GMT"
	for _, tc := range []struct {
		name, method, accept, expires string
		moves                         bool
	}{
		{"a login", "POST", browserAccept, fromPHP, true},
		{"a page", "GET", browserAccept, fromPHP, false},
		{"a script's heartbeat", "POST", "*/*", fromPHP, false},
		{"a form without a session", "POST", browserAccept, "0", false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inSessionLab(t, func(t *testing.T, s *sessionLab) {
				b := s.newBrowser()
				owner := b.visit("/", "PHPSESSID=8fq2k4n6d0b1c7e9r3t5")
				_ = s.servers[owner].Close()
				standIn := b.visit("/")
				r := s.send(rawRequest(tc.method, "/?Expires="+url.QueryEscape(tc.expires), "Accept: "+tc.accept, "Cookie: "+b.cookieHeader()))
				for _, c := range r.Cookies() {
					b.cookies[c.Name] = c.Value
				}
				s.start(owner)
				s.pass(time.Minute)
				if got, want := b.servers("/"), map[bool]string{true: standIn, false: owner}[tc.moves]; got != want {
					t.Errorf("after the return of %s, the client reaches %s, want %s", owner, got, want)
				}
			})
		})
	}
}

func TestNoRequestWaitsForADeadHost(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.reg = candidacy.Builtin()
		l.addNode("front", frontAddr)
		for i, name := range []string{"a", "b"} {
			l.addNode(name, fmt.Sprintf("10.0.0.%d:80", i+2), "web")
		}
		for i, name := range []string{"a", "b"} {
			origin := fmt.Sprint("127.0.0.1:808", i)
			l.serve(origin, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				maps.Copy(w.Header(), r.URL.Query())
				fmt.Fprint(w, name)
			}))
			l.serveAgent(name, fmt.Sprintf("10.0.0.%d:80", i+2), &Settings{Origins: []*Origin{newTestOrigin("web", origin)}})
		}
		front := l.serveAgent("front", frontAddr, l.webSite("byHostname ^a$"))
		b := &browser{l, map[string]string{}}
		b.visit("/", moodleSession)
		front.SetSite(l.webSite("auto"))
		l.net.SetBlackholed("10.0.0.2:80", true)
		dead := l.nodes[1]
		l.pass(10 * time.Second)
		l.nodes[1] = dead
		l.setView("front", nil, nil)
		begun := time.Now()
		if got := b.servers("/"); got != "b" || time.Since(begun) > time.Second {
			t.Errorf("a session on a dead host reaches %s in %v", got, time.Since(begun))
		}
	})
}
