package proxy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/proxy/internal/copies"
	"backhand/proxy/route"
)

const robotHeaders = "Accept: */*\nUser-Agent: ExampleBot"

// withdrawals are the ways in which an application stops showing a page.
var withdrawals = map[string]http.HandlerFunc{
	"401": failWith(401), "403": failWith(403), "404": failWith(404),
	"redirect": func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/login", http.StatusFound) },
	"password form": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "private, No-Store")
		fmt.Fprint(w, "enter the password")
	},
}

func forRobots(h, others http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.UserAgent() == "ExampleBot" {
			h(w, r)
		} else {
			others(w, r)
		}
	}
}

// forTargets returns an application that serves its pages, except for these.
func forTargets(h http.HandlerFunc, targets ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if slices.Contains(targets, strings.TrimPrefix(r.RequestURI, "/app")) {
			h(w, r)
		} else {
			servePath(w, r)
		}
	}
}

// wantReadable begins an outage, in which exactly the wanted targets must have a copy.
func (s *copiedSite) wantReadable(targets []string, want ...string) {
	s.t.Helper()
	s.run(failWith(500))
	got := slices.DeleteFunc(slices.Clone(targets), func(target string) bool { return !isCopy(s.visit(target)) })
	if !slices.Equal(got, want) {
		s.t.Errorf("%q are readable, want %q", got, want)
	}
}

func forWithdrawals(t *testing.T, test func(*testing.T, *copiedSite, http.HandlerFunc)) {
	for name, refuse := range withdrawals {
		t.Run(name, func(t *testing.T) {
			inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) { test(t, s, refuse) })
		})
	}
}

func TestOneClientsRefusalErasesNothing(t *testing.T) {
	forWithdrawals(t, func(_ *testing.T, s *copiedSite, refuse http.HandlerFunc) {
		s.nominate("/")
		paths := append(s.nominateMany(5), "/")
		for _, app := range []http.HandlerFunc{servePath, failWith(500)} {
			s.run(forRobots(refuse, app))
			for _, path := range paths {
				s.visit(path, robotHeaders)
			}
			time.Sleep(2 * time.Minute)
			s.wantReadable(paths, paths...)
		}
	})
}

// The first 403 may be that of a lock. Once the agent's own request has failed, it is none.
func TestRobotInAnOutageErasesNothing(t *testing.T) {
	for _, app := range []http.HandlerFunc{failWith(500), hangForever} {
		inCopiedSite(t, nil, func(_ *testing.T, s *copiedSite) {
			paths := s.nominateMany(5)
			s.run(forRobots(failWith(403), app))
			for _, path := range paths {
				s.visit(path, robotHeaders)
				time.Sleep(time.Minute)
			}
			s.wantReadable(paths, paths[1:]...)
		})
	}
}

func TestBlockedClientWithholdsOnlyUntilOneDoubtIsSettled(t *testing.T) {
	inCopiedSite(t, nil, func(_ *testing.T, s *copiedSite) {
		paths := s.nominateMany(20)
		s.run(forRobots(failWith(403), after(time.Second, servePath)))
		for i, path := range paths {
			if i == 1 {
				s.visit(path, robotHeaders) // another client, which may have seen a lock
			}
			s.get(path, robotHeaders)
			time.Sleep(100 * time.Millisecond)
		}
		s.wantReadable(paths, slices.Concat(paths[:1], paths[2:])...)
	})
}

func TestDoubtedCopyIsWithheldUntilItIsSettled(t *testing.T) {
	forWithdrawals(t, func(t *testing.T, s *copiedSite, refuse http.HandlerFunc) {
		paths := s.nominateMany(3)
		s.run(forRobots(refuse, after(time.Second, servePath)))
		s.visit("/0", robotHeaders)
		s.visit("/1", robotHeaders) // waits for the pause after the first
		time.Sleep(2 * time.Second)
		for range 2 {
			s.wantReadable(paths, "/0", "/2")
			time.Sleep(2 * time.Minute)
		}
		if got := s.explainCopy("/1"); !strings.HasPrefix(got, "withheld") {
			t.Errorf("explain says %q", got)
		}
		s.run(servePath)
		s.nominate("/1")
		s.wantReadable(paths, paths...)
	})
}

// A tag's page shows the text of a post, and so may any other.
func TestWithdrawalReachesTheOtherPages(t *testing.T) {
	public, private := []string{"/", "/?p=12", "/team"}, []string{"/team/plans", "/team/plans/budget", "/tags/news"}
	all := slices.Concat(public, private)
	forWithdrawals(t, func(t *testing.T, s *copiedSite, refuse http.HandlerFunc) {
		for _, target := range all {
			s.nominate(target)
		}
		s.run(forTargets(refuse, private...))
		before := s.fetches.Load()
		for range 3 { // a page that stays refused doubts nothing again
			s.nominate(private[0])
			time.Sleep(2 * time.Minute)
		}
		if n := int(s.fetches.Load() - before); n > len(all)+1 { // the home page may come twice
			t.Errorf("%d anonymous requests", n)
		}
		s.wantReadable(all, public...)
	})
}

func TestOutageDuringAWithdrawalLeavesCopiesWithheld(t *testing.T) {
	all := []string{"/", "/post", "/tags/news"}
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		for _, target := range all {
			s.nominate(target)
		}
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/post") {
				http.NotFound(w, r)
			} else {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		s.nominate("/post")
		s.wantReadable(all)
		if held := s.front.Copies().Held; held != 0 {
			t.Errorf("%d copies are counted", held)
		}
	})
}

func TestLockedHomePageDiscardsAllCopies(t *testing.T) {
	forCopiedSites(t, func(t *testing.T, s *copiedSite) {
		s.nominate("/")
		paths := s.nominateMany(3)
		s.run(failWith(401))
		before := s.fetches.Load()
		s.visit("/1")
		time.Sleep(time.Second)
		if n, held := s.fetches.Load()-before, s.front.Copies().Held; n != 4 || held != 0 {
			t.Errorf("after %d anonymous requests, %d copies are held", n, held)
		}
		s.wantReadable(paths)
	})
}

func TestLockShowsWithoutACopyOfTheHomePage(t *testing.T) {
	for _, visited := range []string{"/", "/1"} {
		inCopiedSite(t, nil, func(_ *testing.T, s *copiedSite) {
			paths := s.nominateMany(5)
			s.wantReadable(paths, paths...) // a lock also counts in an outage
			s.run(failWith(403))
			s.visit(visited)
			time.Sleep(100 * time.Millisecond)
			s.wantReadable(paths)
		})
	}
}

// A web server without an index file forbids its home page.
func TestHomePageThatIsAlwaysForbiddenLocksNothing(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(forTargets(failWith(403), "/"))
		paths := s.nominateMany(5)
		before := s.fetches.Load()
		for range 10 {
			s.nominate("/")
		}
		if n := int(s.fetches.Load() - before); n > 1+len(paths) {
			t.Errorf("%d anonymous requests", n)
		}
		s.wantReadable(paths, paths...)
	})
}

func TestDoubtsTakeAFifthOfAWorker(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		paths := s.nominateMany(10)
		s.run(forRobots(failWith(403), after(200*time.Millisecond, servePath)))
		before := s.fetches.Load()
		for _, path := range slices.Repeat(paths, 20) {
			time.Sleep(100 * time.Millisecond)
			s.visit(path, robotHeaders)
		}
		if n := s.fetches.Load() - before; n > 20 {
			t.Errorf("%d anonymous requests of 0.2 s in 20 s", n)
		}
		time.Sleep(15 * time.Second)
		s.wantReadable(paths, paths...)
	})
}

func TestPageThatRedirectsItsUsersKeepsItsCopy(t *testing.T) {
	for _, name := range []string{"redirect", "password form"} {
		inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
			s.nominate("/")
			s.run(after(100*time.Millisecond, forUsers(withdrawals[name])))
			for range 100 {
				s.visit("/", readerHeaders, userCookie)
			}
			if n := s.fetches.Load(); n > 2 {
				t.Errorf("%s: %d anonymous requests", name, n)
			}
			s.wantReadable([]string{"/"}, "/")
		})
	}
}

func TestAgentFetchesOnlyWhatItCouldStore(t *testing.T) {
	for _, tc := range []struct {
		name, value, rule string
		fetches           int32
	}{
		{"Content-Disposition", `Attachment; filename="book.html"`, "", 0},
		{"Content-Disposition", "inline", "", 1},
		{"Content-Type", "application/pdf", "", 0},
		{"Cache-Control", "no-store", "", 0},
		{"CDN-Cache-Control", "no-store", "", 0},
		{"Cache-Control", "no-store", "private", 1},
		{"Cache-Control", "private", "no-store", 0},
	} {
		edit := func(r *route.Route) {
			if tc.rule != "" {
				r.ResponseFields = []route.Field{{Name: tc.name, Value: tc.rule}}
			}
		}
		inCopiedSite(t, edit, func(t *testing.T, s *copiedSite) {
			site := s.copyingSite(edit)
			site.NamedPages = map[string][]string{"web": {"/download"}}
			s.front.SetSite(site)
			s.run(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set(tc.name, tc.value)
				servePath(w, r)
			})
			s.nominate("/download", readerHeaders, userCookie)
			s.nominate("/download")
			if n := s.fetches.Load(); n != tc.fetches {
				t.Errorf("%+v: %d fetches", tc, n)
			}
		})
	}
}

func TestFetchHasItsAddressInTheClientHeader(t *testing.T) {
	for layout, start := range queueLayouts {
		for _, name := range []string{"CF-Connecting-IP", "X-Real-IP", "X-Forwarded-For", "Forwarded", "Client-IP"} {
			inLab(t, func(t *testing.T, l *lab) {
				site := l.copyingSite(nil)
				site.ClientHeader = name
				site.ClientIP = true
				s := startCopiedSite(l, site, start)
				var seen []string
				s.run(func(w http.ResponseWriter, r *http.Request) {
					if r.UserAgent() == copies.UserAgent {
						seen = r.Header.Values(name)
					}
					servePath(w, r)
				})
				s.nominate("/page")
				synctest.Wait()
				if len(seen) != 1 || !strings.Contains(seen[0], copies.AnonymousAddr.String()) {
					t.Errorf("%s: %s is %q", layout, name, seen)
				}
			})
		}
	}
}
