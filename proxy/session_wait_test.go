package proxy

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/route"
)

func TestRequestsWaitForTheRestartOfTheirMember(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		owner := b.visit("/", moodleSession)
		s.stop(owner)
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

func TestSessionStaysOnTheStandInThatHasAnsweredAPage(t *testing.T) {
	for _, tc := range []struct {
		name, method, path string
		response           url.Values
		waits, moves       bool
	}{
		{name: "a link", method: "GET", path: "/shop/logout", waits: true, moves: true},
		{name: "a script", method: "POST", path: "/shop/login", waits: true, moves: true},
		{name: "an upload with a file's name", method: "POST", path: "/shop/a.png", waits: true, moves: true},
		{name: "an error", method: "GET", path: "/shop/", response: url.Values{"Status": {"500"}}, waits: true},
		{name: "a file", method: "GET", path: "/shop/a.css"},
		{name: "a file with a new session", method: "GET", path: "/shop/a.css", response: url.Values{"Set-Cookie": {"MoodleSession=aaaa1111"}}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inSessionLab(t, func(t *testing.T, s *sessionLab) {
				b := s.newBrowser()
				owner := b.visit("/shop/login", moodleSession+"; Max-Age=3600; Domain=example.com")
				s.stop(owner)
				begun := time.Now()
				standIn := b.request(tc.method, tc.path, tc.response)
				if took := time.Since(begun).Round(time.Second); standIn == owner || took != map[bool]time.Duration{true: node.SessionWait}[tc.waits] {
					t.Fatalf("a session on %s reaches %s in %v", owner, standIn, took)
				}
				s.start(owner)
				s.pass(59 * time.Minute)
				b.host = "cdn.example.com"
				b.wantServers("/shop/", map[bool]string{true: standIn, false: owner}[tc.moves])
				s.pass(2 * time.Minute)
				if got := b.cookieHeader("/shop/"); got != "" {
					t.Errorf("after the session's end, the client has %s", got)
				}
			})
		})
	}
}

// PHP keeps the ID on the stand-in, so the first member still has the login that the user ends
// there.
func TestMemberNeverGetsBackASessionThatHasLeftIt(t *testing.T) {
	const laravel = "shop_session=eyJpdiI6"
	for i := range 12 { // the stand-in depends on the key
		cookie := fmt.Sprint([]string{moodleSession, laravel + "AAAA"}[i%2], i)
		inSessionLab(t, func(t *testing.T, s *sessionLab) {
			b := s.newBrowser()
			name, _, _ := strings.Cut(cookie, "=")
			visited := []string{b.visit("/", cookie)}
			for move := 1; move <= 3; move++ {
				owner := visited[move-1]
				s.stop(owner)
				standIn := b.visit("/")
				s.start(owner)
				s.pass(time.Minute)
				s.newBrowser().servers("/") // shows that it works again
				s.pass(time.Second)
				b.visit("/")
				hasCookie := strings.Contains(b.last.Header.Get("Got-Cookie"), name)
				if isBack := slices.Contains(visited, standIn); isBack != (move == 3) || hasCookie == isBack {
					t.Fatalf("after %v, %s gets %q", visited, standIn, b.last.Header.Get("Got-Cookie"))
				}
				if found := fmt.Sprint(s.front.dispatchFindings(time.Now().Add(-time.Minute))); strings.Contains(found, "sessions ended") == hasCookie {
					t.Errorf("after %v, the findings are %s", visited, found)
				}
				visited = append(visited, b.visit("/", cookie))
			}
			b.wantServers("/", visited[3])
			if got := b.last.Header.Get("Got-Cookie"); !strings.Contains(got, name) {
				t.Errorf("after a new login, the member gets %q", got)
			}
		})
	}
}

func TestCookieBesideTheSessionIsNotHidden(t *testing.T) {
	const cart = "cart=9c1f04ab7e3d5208"
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		first := b.visit("/", moodleSession, cart)
		s.stop(first)
		b.visit("/")
		for name := range strings.FieldsSeq(allServers) {
			s.stop(name)
		}
		s.start(first)
		s.pass(time.Minute)
		got := b.visit("/")
		if cookies := b.last.Header.Get("Got-Cookie"); got != first || !strings.Contains(cookies, cart) || strings.Contains(cookies, moodleSession) {
			t.Errorf("a session that has left %s reaches %s with %q", first, got, cookies)
		}
	})
}

func TestCookieOfAnotherApplicationIsNotHidden(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		first := b.visit("/", "JSESSIONID=root")
		b.visit("/wiki/", "JSESSIONID=wiki")
		s.stop(first)
		b.visit("/")
		s.start(first)
		if got := b.visit("/wiki/"); got != first || !strings.Contains(b.last.Header.Get("Got-Cookie"), "JSESSIONID=wiki") {
			t.Errorf("a session on %s reaches %s with %q", first, got, b.last.Header.Get("Got-Cookie"))
		}
	})
}

func TestShortAbsenceReachesNoStandIn(t *testing.T) {
	for name, change := range map[string]func(*sessionLab, *Settings){
		"a total timeout": func(_ *sessionLab, site *Settings) { site.Total = 4 * time.Second },
		"a shutdown":      func(s *sessionLab, _ *Settings) { time.AfterFunc(time.Second, s.front.StopHolding) },
	} {
		inSessionLab(t, func(t *testing.T, s *sessionLab) {
			site := s.webSite("byRandom")
			change(s, site)
			s.front.SetSite(site)
			b := s.newBrowser()
			owner := b.visit("/", moodleSession)
			s.stop(owner)
			got := b.visit("/")
			if b.last.StatusCode < 500 {
				t.Errorf("with %s, a session on %s reaches %s", name, owner, got)
			}
			// Nothing has shown the server's return when it restarts again.
			s.pass(time.Hour)
			b.visit("/")
			s.start(owner)
			b.wantServers("/", owner)
		})
	}
}

func TestRetriedStatusMovesNoSession(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		s.front.SetSite(&Settings{Routes: s.routes(route.Route{Path: "/", Farm: "web", Chain: s.chain("byRandom"), RetryOn: []int{502}})})
		b := s.newBrowser()
		owner := b.visit("/", moodleSession)
		s.statuses.Store(owner, http.StatusBadGateway)
		begun := time.Now()
		if got := b.visit("/"); got != owner || time.Since(begun).Round(time.Second) != ownerLossPause {
			t.Errorf("a session on %s reaches %s in %v", owner, got, time.Since(begun))
		}
		time.AfterFunc(ownerLossPause/2, func() { s.statuses.Delete(owner) })
		if got := b.visit("/"); got != owner || b.last.StatusCode != http.StatusOK {
			t.Errorf("after a short fault, a session on %s gets %d from %s", owner, b.last.StatusCode, got)
		}
	})
}

// After a fault of all members, the one that returns first must not take the others' sessions.
func TestSessionTriesNoMemberWhileAllAreDown(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		owner := b.visit("/", moodleSession)
		s.stop(owner) // the others work again, which their checks have yet to show
		down := node.Standing{Down: true}
		for range 20 {
			s.setView("front", nil, map[string]node.Standing{"w1": down, "w2": down, "w3": down})
			begun := time.Now()
			got := b.visit("/")
			if b.last.StatusCode < 500 || time.Since(begun) > time.Second {
				t.Fatalf("a session on %s gets %d from %q after %v", owner, b.last.StatusCode, got, time.Since(begun))
			}
			time.Sleep(time.Second)
		}
	})
}

// A web server responds with 502 or 503 while its application restarts.
func TestRestartIsNoBrokenMember(t *testing.T) {
	for _, tc := range []struct {
		status int // 0 for refused connections
		length time.Duration
		moves  bool
	}{
		{0, 12 * time.Second, false},
		{502, 12 * time.Second, false},
		{503, 12 * time.Second, false},
		{502, 20 * time.Second, true},
		{500, 5 * time.Second, true},
	} {
		inSessionLab(t, func(t *testing.T, s *sessionLab) {
			b := s.newBrowser()
			owner := b.visit("/", moodleSession)
			for range 2 {
				if tc.status == 0 {
					s.stop(owner)
				} else {
					s.statuses.Store(owner, tc.status)
				}
				for i, end := 0, time.Now().Add(tc.length); time.Now().Before(end); i++ {
					page := fmt.Sprintf("/page%c", 'a'+i%26)
					s.newBrowser().servers(page)
					if tc.status != 0 {
						b.visit(page)
					}
					s.pass(500 * time.Millisecond)
				}
				s.statuses.Delete(owner)
				if tc.status == 0 {
					s.start(owner)
				}
				if got := b.servers("/"); (got != owner) != tc.moves {
					t.Errorf("after %d for %v, a session on %s reaches %s", tc.status, tc.length, owner, got)
				}
				s.pass(time.Second)
			}
		})
	}
}

func TestRecoveredMemberKeepsItsSessions(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		quiet := s.newBrowser()
		owner := quiet.visit("/", moodleSession)
		s.statuses.Store(owner, http.StatusInternalServerError)
		quiet.visit("/")
		for i := range 20 {
			s.newBrowser().servers(fmt.Sprintf("/page%c", 'a'+i))
			s.pass(200 * time.Millisecond)
		}
		s.statuses.Delete(owner)
		for i := 0; i < 100 && s.newBrowser().visit("/") != owner; i++ {
		}
		quiet.wantServers("/", owner)
	})
}

func TestWaitingRequestsLeaveAsFastAsTheyAreAnswered(t *testing.T) {
	for _, absence := range []time.Duration{10 * time.Second, time.Hour} {
		inSessionLab(t, func(t *testing.T, s *sessionLab) {
			b := s.newBrowser()
			owner := b.visit("/", moodleSession)
			var open, overflows atomic.Int32
			workers := make(chan struct{}, 4)
			for name := range strings.FieldsSeq(allServers) {
				s.stop(name)
				restart := time.AfterFunc(map[bool]time.Duration{true: absence}[name == owner], func() {
					s.serve(s.addrs[name], http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
						defer open.Add(-1)
						if open.Add(1) > 50 {
							overflows.Add(1)
						}
						workers <- struct{}{}
						time.Sleep(40 * time.Millisecond)
						<-workers
					}))
				})
				defer restart.Stop()
			}
			var all sync.WaitGroup
			for range 300 {
				time.Sleep(30 * time.Millisecond)
				all.Go(func() {
					req := newRequest(t, "POST", "/", nil)
					req.Header.Set("Cookie", b.cookieHeader("/"))
					if res, _ := fetch(s.transport(frontAddr, nil), req); res.StatusCode != http.StatusOK {
						t.Errorf("a request gets %d", res.StatusCode)
					}
				})
			}
			all.Wait()
			if overflows.Load() > 0 {
				t.Errorf("after an absence of %v, %d requests find over 50 others at the server", absence, overflows.Load())
			}
		})
	}
}

func TestFileAvoidsAnOwnerThatAcceptsNoConnection(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		owner := b.visit("/", moodleSession)
		s.front.SetSite(s.webSite("auto")) // byRandom may draw an unreachable member
		s.stop(owner)
		s.pass(time.Second)
		s.net.SetBlackholed(s.addrs[owner], true)
		var times []time.Duration
		for range 10 {
			begun := time.Now()
			if got := b.visit("/a.css"); got == owner || b.last.StatusCode != http.StatusOK {
				t.Fatalf("a file of a session on %s gets %q", owner, got)
			}
			times = append(times, time.Since(begun).Round(time.Second))
		}
		if slices.Max(times[2:]) > 0 { // the first ones discover it
			t.Errorf("the files take %v", times)
		}
	})
}

func TestKeyThatAlwaysChangesKeepsItsStandIn(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b, laravel := s.newBrowser(), "shop_session=eyJpdiI6"+strings.Repeat("A1", 100)
		s.stop(b.visit("/", laravel))
		failure := url.Values{"Status": {"500"}} // so that the pin stays
		first := b.request("GET", "/", failure)
		for i := range 12 {
			b.store(fmt.Sprint(laravel, i))
			if got := b.request("GET", "/", failure); got != first {
				t.Fatalf("the session reaches %s and %s", first, got)
			}
		}
	})
}

func TestPageThatCrashesItsServerIsRepeatedOnce(t *testing.T) {
	inSessionLab(t, func(t *testing.T, s *sessionLab) {
		b := s.newBrowser()
		owner, begun := b.visit("/", moodleSession), time.Now()
		b.visit("/crash")
		if took := time.Since(begun).Round(time.Second); b.last.StatusCode < 500 || took != ownerLossPause {
			t.Errorf("the page gets %d after %v", b.last.StatusCode, took)
		}
		b.wantServers("/", owner)
	})
}

func TestSessionsWaitForADeadHostOnce(t *testing.T) {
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
		b := newBrowser(l)
		b.visit("/", moodleSession)
		front.SetSite(l.webSite("auto"))
		l.net.SetBlackholed("10.0.0.2:80", true)
		dead := l.nodes[1]
		l.pass(10 * time.Second)
		l.nodes[1] = dead
		l.setView("front", nil, nil)
		begun := time.Now()
		if got := b.servers("/"); got != "b" || time.Since(begun).Round(time.Second) != node.SessionWait {
			t.Errorf("a session on a dead host reaches %s in %v", got, time.Since(begun))
		}
	})
}
