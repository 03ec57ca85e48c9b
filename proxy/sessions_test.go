package proxy

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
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
	front    *Proxy
	servers  map[string]*http.Server
	addrs    map[string]string
	statuses sync.Map // of all responses, by server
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
		if r.URL.Path == "/crash" {
			panic(http.ErrAbortHandler)
		}
		maps.Copy(w.Header(), r.URL.Query())
		w.Header().Set("Got-Cookie", r.Header.Get("Cookie"))
		if status, err := strconv.Atoi(r.URL.Query().Get("Status")); err == nil {
			w.WriteHeader(status)
		} else if status, ok := s.statuses.Load(name); ok {
			w.WriteHeader(status.(int))
		}
		fmt.Fprint(w, name)
	}))
}

func (s *sessionLab) stop(name string) { _ = s.servers[name].Close() }

// browser keeps the cookies of all sites in example.com.
type browser struct {
	*lab
	jar  http.CookieJar
	host string
	last *http.Response
}

func newBrowser(l *lab) *browser {
	jar, _ := cookiejar.New(nil)
	return &browser{lab: l, jar: jar, host: "www.example.com"}
}

func (s *sessionLab) newBrowser() *browser { return newBrowser(s.lab) }

func (b *browser) url(path string) *url.URL {
	return &url.URL{Scheme: "http", Host: b.host, Path: path}
}

// store adds Set-Cookie values to the jar.
func (b *browser) store(lines ...string) {
	b.jar.SetCookies(b.url("/"), (&http.Response{Header: http.Header{"Set-Cookie": lines}}).Cookies())
}

func (b *browser) cookieHeader(path string) string {
	r := http.Request{Header: http.Header{}}
	for _, c := range b.jar.Cookies(b.url(path)) {
		r.AddCookie(c)
	}
	return r.Header.Get("Cookie")
}

// visit returns the name of the server that has responded. That server sets the given cookies.
func (b *browser) visit(path string, set ...string) string {
	return b.request("GET", path, url.Values{"Set-Cookie": set})
}

// request is like visit, with any method and response headers.
func (b *browser) request(method, path string, response url.Values) string {
	r := b.send(fmt.Sprintf("%s %s?%s HTTP/1.1\nHost: %s\nCookie: %s\nContent-Length: 0\n\n",
		method, path, response.Encode(), b.host, b.cookieHeader(path)))
	b.last = r.Response
	b.jar.SetCookies(b.url(path), r.Cookies())
	return r.body
}

func (b *browser) wantServers(path, want string) {
	b.t.Helper()
	if got := b.servers(path); got != want {
		b.t.Errorf("%s reaches %s, want %s; the cookies are %s", path, got, want, b.cookieHeader(path))
	}
}

// servers returns the servers that 20 requests reach, in alphabetical order.
func (b *browser) servers(path string) string {
	seen := map[string]bool{}
	for range 20 {
		seen[b.visit(path)] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(seen)), " ")
}

const (
	moodleSession = "MoodleSession=8fq2k4n6d0b1c7e9r3t5"
	allServers    = "w1 w2 w3"
)

func TestEveryChainOfAFarmFollowsItsSessions(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		if got := b.servers("/"); got != "w1 w2 w3" || b.cookieHeader("/") != "" {
			t.Fatalf("without a session, the client reaches %s and has %v", got, b.cookieHeader("/"))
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
		e := s.front.Explain(Question{Host: b.host, Target: "/thumbnails", Header: http.Header{"Cookie": {b.cookieHeader("/")}}})
		if got := fmt.Sprint(e); !strings.Contains(got, "holds the session; pinned by MoodleSession") {
			t.Errorf("explain does not mention the session: %s", got)
		}
	})
}

func TestSessionOfAnotherFarmPinsNobody(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		s.front.SetSite(&Settings{Routes: s.routes(
			route.Route{Path: "/", Farm: "web", Chain: s.chain("byRandom")}, route.Route{Path: "/api", Farm: "api", Chain: s.chain("byRandom")},
		)})
		b := s.newBrowser()
		b.visit("/api", "JSESSIONID=0A1B2C3D4E5F6A7B; Path=/")
		b.wantServers("/", allServers)
	})
}

func TestErrorPagePinsNoNewClient(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		b.request("GET", "/", url.Values{"Status": {"500"}, "Set-Cookie": {moodleSession}})
		b.wantServers("/", allServers)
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
		if got := pinned.servers("/"); got != "w1 w2 w3" || free.cookieHeader("/") != moodleSession {
			t.Errorf("a pinned client reaches %s, and a new one has %v", got, free.cookieHeader("/"))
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

func TestPinLastsAndReachesAsItsCookie(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		const visitor = "visitor=3f9a1c07be52d8e4a6b0c2d1; Path=/; Max-Age=31536000; HttpOnly"
		b := s.newBrowser()
		b.visit("/", visitor)
		b.wantServers("/", allServers)

		owner := b.visit("/shop/login", moodleSession+"; Max-Age=600; Domain=example.com")
		b.visit("/shop/compare", "list=9c1f04ab7e3d5208; Max-Age=60; Domain=example.com")
		s.pass(599 * time.Second)
		b.host = "cdn.example.com"
		b.wantServers("/shop/cart", owner)
		b.host = "www.example.com"
		b.wantServers("/blog", allServers)
		s.pass(3 * time.Second)
		b.wantServers("/shop/cart", allServers)

		b.visit("/", moodleSession)
		b.store("MoodleSession=; Max-Age=0") // by a script
		b.wantServers("/", allServers)

		b.visit("/", moodleSession)
		b.visit("/", "MoodleSession=deleted; Max-Age=0")
		if got := b.cookieHeader("/"); strings.Contains(got, "BACKHAND") {
			t.Errorf("after a logout, the client has %s", got)
		}
	})
}

func TestApplicationsInOneFarmKeepTheirOwnMembers(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		for range 8 {
			b := s.newBrowser()
			b.visit("/checkout/", "state=9c1f04ab7e3d5208")
			wiki := b.visit("/wiki/", "wiki_session=8fq2k4n6d0b1c7e9r3t5")
			shop := b.visit("/", "PHPSESSID=1")
			b.visit("/wiki/", "PHPSESSID=1; Path=/")
			b.wantServers("/wiki/", wiki)
			b.wantServers("/checkout/", shop)
			b.wantServers("/", shop)
		}
	})
}

// A login by another site's form comes without the cookies that have SameSite, and so without their
// pins.
func TestPinsForOnePlaceComeTogether(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		for range 8 {
			b, crossSite := s.newBrowser(), s.newBrowser()
			b.visit("/", "PHPSESSID=1")
			s.pass(time.Second)
			owner := crossSite.visit("/", moodleSession+"; Max-Age=100")
			b.store(crossSite.last.Header["Set-Cookie"]...)
			b.wantServers("/", owner)
			s.pass(200 * time.Second)
			b.wantServers("/", owner)
		}
	})
}

// Neither cookie has a session's name, and the login's host does not get the older one.
func TestNewerOfTwoPossibleSessionsDecides(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		for range 8 {
			b := s.newBrowser()
			b.visit("/", "list=9c1f04ab7e3d5208")
			s.pass(time.Second)
			b.host = "m.example.com"
			owner := b.visit("/", "i_like_gitea=8fq2k4n6d0b1c7e9; Domain=example.com")
			b.host = "www.example.com"
			b.wantServers("/", owner)
		}
	})
}

func TestSessionsOutlastANewNameOfTheCluster(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b, visitor := s.newBrowser(), s.newBrowser()
		owner := b.visit("/", moodleSession)
		visitor.visit("/", moodleSession)
		visitor.store("MoodleSession=; Max-Age=0", "list=9c1f04ab7e3d5208")
		site := s.webSite("byRandom")
		site.Cluster = "renamed"
		s.front.SetSite(site)
		b.wantServers("/", owner)
		b.visit("/", moodleSession)
		b.wantServers("/", owner)
		visitor.wantServers("/", allServers)
	})
}

func TestSessionWithoutAPinGetsOne(t *testing.T) {
	const fromPHP = "Thu, 19 Nov 1981 08:52:00 GMT"
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		for range 8 {
			known, other := s.newBrowser(), s.newBrowser()
			known.store("PHPSESSID=1")
			known.wantServers("/", known.visit("/"))
			other.store("_hjSession_1=9c1f04ab7e3d5208", "oc7x2k9q=8fq2k4n6d0b1c7e9r3t5")
			other.wantServers("/", allServers)
			other.wantServers("/", other.request("GET", "/", url.Values{"Expires": {fromPHP}}))

			// The guessed pin must not overrule a later one with the cookie's real attributes.
			known.store("PHPSESSID=; Max-Age=0", "PHPSESSID=1; Domain=example.com")
			known.visit("/", "PHPSESSID=; Max-Age=0; Domain=example.com")
			known.wantServers("/", known.visit("/", "PHPSESSID=2; Domain=example.com"))
		}
	})
}

func TestNoSharedCacheCanStoreAPin(t *testing.T) {
	const public = "public, max-age=60"
	for _, chain := range [][]string{{"byRandom"}, {"bySession", "byRandom", "addSession"}} {
		inSessionLab(t, func(t *testing.T, s *sessionLab) {
			s.front.SetSite(&Settings{Routes: s.routes(
				route.Route{Path: "/", Farm: "web", Chain: s.chain(chain...)},
				route.Route{Path: "/rule", ResponseFields: []route.Field{{Name: "Cache-Control", Value: public}}},
			)})
			want := func(b *browser, path string, response url.Values, isPinned bool) string {
				t.Helper()
				server := b.request("GET", path, response)
				hasPin := strings.Contains(fmt.Sprint(b.last.Header["Set-Cookie"]), "BACKHAND")
				if caching := b.last.Header.Get("Cache-Control"); hasPin != isPinned || (caching == public) == isPinned {
					t.Errorf("%v: %s?%v has %q and %q", chain, path, response, caching, b.last.Header["Set-Cookie"])
				}
				return server
			}
			cacheable := url.Values{"Cache-Control": {public}}
			b := s.newBrowser()
			want(b, "/", cacheable, false)
			b.store("PHPSESSID=1")
			want(b, "/", cacheable, false)
			want(b, "/rule/a.css", nil, false)
			owner := want(b, "/rule", nil, true)
			want(b, "/", cacheable, false)
			s.stop(owner)
			want(b, "/", cacheable, true)
			want(s.newBrowser(), "/", url.Values{"Cache-Control": {public}, "Set-Cookie": {moodleSession}}, true)
		})
	}
}

func TestPathThatGoesElsewhereMovesNothing(t *testing.T) {
	const laravel = "shop_session=eyJpdiI6"
	for _, tc := range []struct {
		name, login, elsewhere string
		moves                  bool
	}{
		{name: "no cookie", login: moodleSession, elsewhere: "a=1"},
		{name: "the same key", login: moodleSession, elsewhere: moodleSession + "; Max-Age=600"},
		{name: "a key that always changes", login: laravel + "AAAA1111", elsewhere: laravel + "BBBB2222"},
		{name: "another cookie", login: moodleSession, elsewhere: "list=9c1f04ab7e3d5208"},
		{name: "a new session", login: moodleSession, elsewhere: "MoodleSession=0b1c7e9r3t58fq2k4n6d", moves: true},
	} {
		inSessionLab(t, func(t *testing.T, s *sessionLab) {
			b := s.newBrowser()
			want := b.visit("/", tc.login)
			other := map[bool]string{true: "w2", false: "w1"}[want == "w1"]
			s.front.SetSite(&Settings{Routes: s.routes(
				route.Route{Path: "/", Farm: "web", Chain: s.chain("byRandom")},
				route.Route{Path: "/admin", Chain: s.chain("byHostname " + other)},
			)})
			b.visit("/admin/a.css", "MoodleSession=aaaa1111bbbb2222; Path=/")
			b.visit("/admin", tc.elsewhere)
			if tc.moves {
				want = other
			}
			if got := b.servers("/"); got != want {
				t.Errorf("%s: the session is on %s, want %s", tc.name, got, want)
			}
		})
	}
}

func TestSessionLeavesAMemberThatAllPathsExclude(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		other := map[bool]string{true: "w2", false: "w1"}[b.visit("/", moodleSession) == "w1"]
		s.front.SetSite(s.webSite("byHostname " + other))
		b.visit("/logout")
		s.front.SetSite(s.webSite("byRandom"))
		b.wantServers("/", other)
	})
}

func TestPinsFollowASessionToTheOtherSideOfASplit(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		split := func(web, api int) {
			s.front.SetSite(&Settings{Routes: s.routes(
				route.Route{Path: "/", Split: route.Split{"web": web, "api": api}, Chain: s.chain("byRandom")},
			)})
		}
		b := s.newBrowser()
		split(100, 0)
		owner := b.visit("/", moodleSession+"; Domain=example.com")
		split(1, 99)
		b.wantServers("/", owner)
		split(0, 100)
		owner = b.visit("/")
		split(99, 1)
		b.host = "m.example.com"
		b.wantServers("/", owner)
		split(100, 0)
		owner = b.visit("/")
		split(1, 99)
		b.wantServers("/", owner)
	})
}

// The farm api stands for another cluster in the same domain.
func TestNoOtherClusterReplacesAPin(t *testing.T) {
	for _, tc := range [][2]string{{"forum", "www.example.com"}, {"web", "forum.example.com"}} {
		inSessionLab(t, func(t *testing.T, s *sessionLab) {
			site := s.webSite("byRandom")
			site.Cluster = "web"
			s.front.SetSite(site)
			b := s.newBrowser()
			owner, shop := b.visit("/", "JSESSIONID=1; Domain=example.com"), s.staticServers
			s.staticServers = nil
			s.addPhysical("web", "a1", "http://"+s.addrs["a1"])
			s.setView("front", nil, nil)
			site.Cluster, b.host = tc[0], tc[1]
			s.front.SetSite(site)
			b.visit("/")
			if got := b.visit("/", "forum_sid=9c1f04ab7e3d5208; Domain=example.com"); got != "a1" {
				t.Fatalf("the forum is %s", got)
			}
			s.staticServers = shop
			s.setView("front", nil, nil)
			site.Cluster, b.host = "web", "www.example.com"
			s.front.SetSite(site)
			b.wantServers("/", owner)
		})
	}
}

// stickyOf returns the cookie with which release 2.0 pins a client to a server.
func (s *sessionLab) stickyOf(name string) string {
	members := s.front.cfg.Snapshot().Farm("web").Members
	i := slices.IndexFunc(members, func(m *node.Member) bool { return m.Name == name })
	return fmt.Sprintf("BACKHAND=m%016x", members[i].Hash)
}

func TestPinsOfThePreviousRelease(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		wantSticky := func(b *browser, server string) {
			t.Helper()
			if got := b.cookieHeader("/"); strings.Count(got, "BACKHAND=") != 1 || !strings.Contains(strings.ToLower(got), strings.ToLower(s.stickyOf(server))) {
				t.Errorf("the cookies %s do not lead the previous release to %s", got, server)
			}
		}
		const scope = "; Domain=example.com; Max-Age=86400"
		b := s.newBrowser()
		b.store(s.stickyOf("w1")+scope, "BACKHAND_SCOPE=.example.com"+scope)
		b.wantServers("/", allServers)
		b.store(moodleSession + scope)
		b.visit("/", "list=9c1f04ab7e3d5208; Max-Age=60; Domain=example.com")
		s.pass(time.Hour)
		b.wantServers("/", "w1")
		s.stop("w1")
		standIn := b.visit("/")
		s.start("w1")
		s.pass(time.Hour)
		b.wantServers("/", standIn)
		wantSticky(b, standIn)

		for range 8 {
			b := s.newBrowser()
			b.store(s.stickyOf("w1")+scope, "BACKHAND_SCOPE=.example.com"+scope) // its session has ended
			owner := b.visit("/", moodleSession)
			b.wantServers("/", owner)
			wantSticky(b, owner)
			b.store(s.stickyOf("w2")) // an old front moves the session
			b.wantServers("/", "w2")
			b.visit("/", moodleSession)
			b.wantServers("/", "w2")
			wantSticky(b, "w2")
		}

		// The pin that moves is not that of Django's session, which a member would then be denied.
		b = s.newBrowser()
		b.store(s.stickyOf("w2"), "sessionid=8fq2k4n6d0b1c7e9r3t5")
		s.stop("w2")
		b.visit("/")
		s.start("w2")
		if got := b.cookieHeader("/"); strings.Count(got, "|") > 0 {
			t.Errorf("Django's user has a pin: %s", got)
		}

		// A cache in front may pass only the cookies that it knows.
		b = s.newBrowser()
		owner := b.visit("/", moodleSession)
		b.store(b.last.Cookies()[1].Name + "=; Max-Age=0")
		b.wantServers("/", owner)
	})
}
