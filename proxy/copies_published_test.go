package proxy

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"backhand/proxy/route"
)

const imageHeaders = "Accept: image/*\nSec-Fetch-Dest: image"

func servePublishedSite(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/":
		http.Redirect(w, r, "/start/", http.StatusFound)
	case "/start/":
		fmt.Fprint(w, `<link rel="stylesheet" href="site.css?v=1&amp;x"><link rel="next" href="/next.css"><a href="/vote">Vote</a>`+
			`<img srcset="/a b.png 1x, //example.com/b,2.png 2x" src="/a%20c.png"><iframe src="/frame"></iframe>`)
	case "/start/site.css":
		fmt.Fprint(w, `@import "more.css"; p { background: url( '../c.png' ) }`)
	default:
		if strings.HasSuffix(r.URL.Path, ".png") {
			w.Header().Set("Content-Type", "image/png")
		}
		if control := r.FormValue("control"); control != "" {
			w.Header().Set("Cache-Control", control)
		}
		servePath(w, r)
	}
}

func TestOnlyPublishedURLsAreRequestedAgain(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		site := s.copyingSite(nil)
		site.NamedPages = map[string][]string{"web": {"/named"}}
		s.front.SetSite(site)
		s.isUnmarked.Store(true)
		s.run(servePublishedSite)
		cases := []struct {
			target, headers string
			isPublished     bool
		}{
			{"/", readerHeaders, true},
			{"/start/", readerHeaders, true},
			{"/named", readerHeaders, true},
			{"/start/site.css?v=1&x", styleHeaders, true},
			{"/start/more.css", styleHeaders, true},
			{"/a%20c.png", imageHeaders, true},
			{"/b,2.png", imageHeaders, true},
			{"/c.png", imageHeaders, true},
			{"/x?control=public", readerHeaders, true},
			{"/x?control=max-age=60", readerHeaders, true},
			{"/x?control=max-age=0", readerHeaders, false},
			{"/x?control=private,max-age=60", readerHeaders, false},
			{"/vote", readerHeaders, false},
			{"/frame", readerHeaders, false},
			{"/next.css", styleHeaders, false},
			{"/pixel.png", imageHeaders, false},
			{"/c.png", readerHeaders, false},
		}
		for _, c := range cases {
			before := s.fetches.Load()
			s.nominate(c.target, c.headers)
			if got := s.fetches.Load() > before; got != c.isPublished {
				t.Errorf("%s: the agent has requested it: %v", c.target, got)
			}
		}
		if got := s.explainCopy("/vote"); !strings.Contains(got, "not in the sitemap") {
			t.Errorf("explain says %q", got)
		}

		var saved bytes.Buffer
		if err := s.front.SaveCopies(&saved); err != nil {
			t.Fatal(err)
		}
		s.front.SetSite(s.copyingSite(func(r *route.Route) { r.KeepCopies = 0 }))
		s.front.SetSite(site)
		if err := s.front.RestoreCopies(&saved, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		s.front.Copies()
		s.run(failWith(500))
		for _, c := range cases {
			if got := isCopy(s.visit(c.target, c.headers)); got != c.isPublished {
				t.Errorf("%s: a copy is used after a restart: %v", c.target, got)
			}
		}
	})
}

func TestCopyOfACrowdIsNotKeptForAnOutage(t *testing.T) {
	inCrowdedSite(t, servePath, func(t *testing.T, s *copiedSite) {
		s.isUnmarked.Store(true)
		if countCopies(s.sendCrowd(20, 20*time.Second, readerHeaders)) == 0 {
			t.Fatal("the crowd has shared no response")
		}
		time.Sleep(10 * time.Second)
		s.run(failWith(500))
		before := s.fetches.Load()
		if r := s.visit("/story"); isCopy(r) || s.fetches.Load() > before {
			t.Errorf("after the crowd, the link gets %q, and the agent has sent %d requests", r.body, s.fetches.Load()-before)
		}
	})
}
