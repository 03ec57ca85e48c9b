package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/proxy/route"
)

const userCookie = "Cookie: _ga=1; session=7"

// forUsers returns an application that serves its pages, except to clients with a cookie.
func forUsers(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Cookie") != "" {
			h(w, r)
		} else {
			servePath(w, r)
		}
	}
}

// forCopiedSites runs test in each layout with each feature.
func forCopiedSites(t *testing.T, test func(*testing.T, *copiedSite)) {
	for layout, start := range queueLayouts {
		for feature, edit := range copyFeatures {
			t.Run(layout+","+feature, func(t *testing.T) {
				inLab(t, func(t *testing.T, l *lab) {
					test(t, startCopiedSite(l, l.copyingSite(func(r *route.Route) { edit(l, r) }), start))
				})
			})
		}
	}
}

// nominateMany makes copies of the pages /0 to /n-1, and returns their paths.
func (s *copiedSite) nominateMany(n int) (paths []string) {
	for i := range n {
		paths = append(paths, fmt.Sprint("/", i))
		s.nominate(paths[i])
	}
	return paths
}

func TestOneClientsErrorGetsNoCopy(t *testing.T) {
	forCopiedSites(t, func(t *testing.T, s *copiedSite) {
		s.nominate("/cart")
		s.run(forUsers(failWith(500)))
		want := s.visit("/without-a-copy", readerHeaders, userCookie)
		began := time.Now()
		for range 20 { // more than the agent confirms
			if r := s.visit("/cart", readerHeaders, userCookie); r.StatusCode != 500 || len(r.body) != len(want.body) {
				t.Fatalf("got %d with %q, want the error %q", r.StatusCode, r.body, want.body)
			}
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the errors took %v", took)
		}
		time.Sleep(time.Minute)
		s.run(forUsers(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
		if r := s.visit("/cart", readerHeaders, userCookie); isCopy(r) || r.StatusCode < 500 {
			t.Errorf("a request that crashes its worker got %d with %q", r.StatusCode, r.body)
		}
	})
}

func TestOneBrokenPageIsNoOutageOfTheOthers(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		paths := s.nominateMany(10)
		s.nominate("/broken")
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/broken" {
				w.WriteHeader(http.StatusInternalServerError)
			} else {
				forUsers(failWith(500))(w, r)
			}
		})
		for range 10 {
			time.Sleep(2 * time.Second)
			if !isCopy(s.visit("/broken")) {
				t.Fatal("the broken page has no copy")
			}
			for _, path := range paths {
				if isCopy(s.visit(path, readerHeaders, userCookie)) {
					t.Fatalf("one client's error on %s got a copy", path)
				}
			}
		}
	})
}

func TestOutageAddsFewRequests(t *testing.T) {
	for pages, most := range map[int]int32{1: 5, 40: 15} {
		inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
			paths := s.nominateMany(pages)
			s.run(after(300*time.Millisecond, failWith(500)))
			before := s.fetches.Load()
			var readers sync.WaitGroup
			for i := range 400 {
				time.Sleep(50 * time.Millisecond)
				readers.Go(func() {
					if r := s.visit(paths[i%pages]); !isCopy(r) {
						t.Errorf("reader %d got %d", i, r.StatusCode)
					}
				})
			}
			readers.Wait()
			if n := s.fetches.Load() - before; n > most {
				t.Errorf("%d pages: %d anonymous requests in 20 s", pages, n)
			}
			s.run(forUsers(failWith(500)))
			s.visit(paths[0])
			if isCopy(s.visit(paths[0], readerHeaders, userCookie)) {
				t.Errorf("%d pages: a copy is sent after a reader has got the page again", pages)
			}
		})
	}
}

func TestUnansweredConfirmationEndsInACopy(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.nominate("/page")
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Cookie") == "" {
				hangForever(w, r)
			}
			w.WriteHeader(http.StatusInternalServerError)
		})
		began := time.Now()
		if r := s.visit("/page", readerHeaders, userCookie); !isCopy(r) || time.Since(began) > 5*time.Second {
			t.Errorf("got %d after %v", r.StatusCode, time.Since(began))
		}
	})
}

func TestUsersSlowPageArrivesFromOneWorker(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.nominateMany(2)
		worker := make(chan struct{}, 1)
		for _, wait := range []time.Duration{7 * time.Second, 25 * time.Second} {
			s.run(func(w http.ResponseWriter, r *http.Request) {
				worker <- struct{}{}
				defer func() { <-worker }()
				forUsers(after(wait, servePath))(w, r)
			})
			if r := s.visit("/0", readerHeaders, userCookie); r.StatusCode != 200 {
				t.Errorf("a page that takes %v got %d", wait, r.StatusCode)
			}
			time.Sleep(time.Minute)
			s.visit("/1")
		}
		s.run(hangForever)
		for _, most := range []time.Duration{31 * time.Second, 2 * time.Second} { // only the first waits
			began := time.Now()
			r := s.visit("/0", readerHeaders, userCookie)
			if took := time.Since(began); !strings.Contains(r.body, "text of /0.") || took > most {
				t.Errorf("in a hang, a user got %q after %v", r.body, took)
			}
		}
	})
}
