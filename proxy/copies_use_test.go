package proxy

import (
	"bytes"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/proxy/route"
)

var copyOffices = []netip.Prefix{netip.MustParsePrefix("20.0.0.0/15")}

func serveWiki(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Vary", "Sec-Fetch-Site, X-Forwarded-Proto, Cookie")
	switch r.URL.Path {
	case "/":
		http.Redirect(w, r, "/wiki/Main", http.StatusMovedPermanently)
		return
	case "/load.php":
		w.Header().Set("Content-Type", "text/css")
	}
	servePath(w, r)
}

func TestRedirectingHomePageLeadsToItsCopy(t *testing.T) {
	for _, style := range []string{"Accept: text/css\nReferer: http://example.com/", "Accept: text/css\nSec-Fetch-Dest: empty"} {
		inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
			s.run(serveWiki)
			s.nominate("/")
			s.wantReadable([]string{"/"})
			s.run(serveWiki)
			s.nominate("/wiki/Main")
			s.nominate("/load.php", style)
			s.run(failWith(500))
			if r := s.visit("/"); r.StatusCode != 503 || r.Header.Get("Refresh") != "0; url=http://example.com/wiki/Main" {
				t.Errorf("got %d with %v", r.StatusCode, r.Header)
			}
			if !isCopy(s.visit("/wiki/Main", readerHeaders, "Sec-Fetch-Site: same-origin")) || !isCopy(s.visit("/load.php", style)) {
				t.Errorf("with %q, the page or its style has no copy", style)
			}
			if isCopy(s.visit("/", "Accept: */*")) || !strings.Contains(s.explainCopy("/"), "leads to") {
				t.Errorf("a monitor gets a copy, or explain says %q", s.explainCopy("/"))
			}
		})
	}
}

func TestPageCacheHidesNoHangFromTheOnlyReader(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(withSitemap(forTargets(after(200*time.Millisecond, servePath), "/a", "/b"), "/a", "/b"))
		s.renewFor(time.Minute)
		s.run(forTargets(hangForever, "/a", "/b"))
		s.visit("/")
		began := time.Now()
		if r := s.visit("/a"); !isCopy(r) || time.Since(began) > 5*time.Second {
			t.Errorf("got %d after %v", r.StatusCode, time.Since(began))
		}
	})
}

func TestRestoredCopiesObeyTheirAgeAndTheRoutes(t *testing.T) {
	for name, tc := range map[string]struct {
		edit  func(*route.Route)
		pause time.Duration
		cut   int // bytes from the end of the file
		want  int
	}{
		"unchanged":      {pause: time.Hour, want: 2},
		"too old":        {pause: 25 * time.Hour},
		"a shorter time": {pause: time.Hour, edit: func(r *route.Route) { r.KeepCopies = time.Minute }},
		"an allowlist":   {edit: func(r *route.Route) { r.Allow = copyOffices }},
		"a rewrite":      {edit: func(r *route.Route) { r.To = "/new/" }},
		"a cut file":     {cut: 1, want: 1},
	} {
		inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
			s.run(serveWiki)
			for _, target := range []string{"/a", "/", "/wiki/Main"} {
				s.nominate(target)
			}
			var file bytes.Buffer
			if err := s.front.SaveCopies(&file); err != nil {
				t.Fatal(err)
			}
			file.Truncate(file.Len() - tc.cut)
			s.front.SetSite(s.copyingSite(func(r *route.Route) { r.KeepCopies = 0 }))
			time.Sleep(tc.pause)
			s.front.SetSite(s.copyingSite(tc.edit))
			if err := s.front.RestoreCopies(&file, nil); (err != nil) != (tc.cut > 0) || s.front.Copies().Held != tc.want {
				t.Errorf("%s: got %v and %+v", name, err, s.front.Copies())
			}
			if tc.want > 0 {
				s.wantReadable([]string{"/", "/wiki/Main"}, "/", "/wiki/Main")
			}
		})
	}
}

func TestSitemapsPagesArriveLikeVisitors(t *testing.T) {
	plain, secured := Listener{Name: "80", Port: 80}, Listener{Name: "443", Port: 443, TLS: true}
	tunnel := []Listener{{Name: "80", Port: 80, NoClients: true}, {Name: "8880", Port: 8880}}
	for want, s := range map[string]*Settings{
		"80 http":    {Listeners: []Listener{{Name: "81", Port: 81}, plain}},
		"443 https":  {Listeners: []Listener{plain, {Name: "8443", Port: 8443, TLS: true}, secured}},
		"8880 https": {Listeners: tunnel, Trusted: copyOffices, ClientHeader: "CF-Connecting-IP"},
	} {
		l, scheme := newSite(s).findVisitorsListener("http", "")
		explained := newSite(s).listenerForQuestion(&Question{Scheme: scheme, Host: "example.com"})
		if got := l.Name + " " + scheme; got != want || explained.Name != l.Name {
			t.Errorf("got %s, and %s for explain; want %s", got, explained.Name, want)
		}
	}
}

func TestStylesThatAnOutageEmptiesReplaceNoCopy(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(serveWiki)
		s.nominate("/wiki/Main")
		s.nominate("/load.php", styleHeaders)
		time.Sleep(7 * time.Hour)
		s.run(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/load.php" {
				w.WriteHeader(http.StatusInternalServerError)
			}
			w.Header().Set("Content-Type", "text/css")
			fmt.Fprint(w, "/* no database */")
		})
		s.get("/wiki/Main", readerHeaders)
		s.visit("/load.php", styleHeaders)
		time.Sleep(time.Minute)
		s.run(failWith(500))
		if r := s.get("/load.php", styleHeaders); r.body != "text of /load.php." {
			t.Errorf("the copy is %q", r.body)
		}
	})
}
