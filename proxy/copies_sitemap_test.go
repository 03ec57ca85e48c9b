package proxy

import (
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"backhand/proxy/route"
)

var exampleSitemap = []route.Sitemap{{Hosts: []string{"example.com"}, Path: "/sitemap.xml"}}

// withSitemap lists the targets, each of which may be followed by a space and its lastmod.
func withSitemap(app http.HandlerFunc, targets ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/sitemap.xml":
			http.Redirect(w, r, "/index.xml", http.StatusMovedPermanently)
		case "/index.xml":
			fmt.Fprint(w, "<sitemapindex><sitemap><loc>http://example.com/1.xml.gz</loc></sitemap>",
				"<sitemap><loc>http://example.com/index.xml</loc></sitemap></sitemapindex>")
		case "/1.xml.gz":
			w.Header().Set("Cache-Control", "no-store")
			z := gzip.NewWriter(w)
			defer z.Close()
			fmt.Fprint(z, "<urlset>")
			for _, text := range targets {
				target, modified, _ := strings.Cut(text, " ")
				modified = strings.Replace(modified, "now", time.Now().Format(time.RFC3339), 1)
				fmt.Fprintf(z, "<url><loc>http://example.com%s</loc><lastmod>%s</lastmod></url>", target, modified)
			}
			fmt.Fprint(z, "</urlset>")
		default:
			app(w, r)
		}
	}
}

func listPosts(n int) (targets []string) {
	for i := range n {
		targets = append(targets, fmt.Sprint("/post/", i))
	}
	return targets
}

// renewFor lets time pass as under an agent, and returns the number of fetches.
func (s *copiedSite) renewFor(d time.Duration) int32 {
	before := s.fetches.Load()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Second) {
		s.front.RenewCopies(exampleSitemap)
	}
	return s.fetches.Load() - before
}

func TestListedPagesAreRenewedWithoutVisitors(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(withSitemap(servePath, "/a 2020-01-01", "/b now", "/c.pdf"))
		s.nominate("/visited")
		const files, pages = 3, 3
		if n := s.renewFor(30*time.Hour - time.Minute); n != 30*files+3*pages || len(s.front.Findings()) > 0 {
			t.Errorf("%d fetches in 30 hours, and the findings %v", n, s.front.Findings())
		}
		s.wantReadable([]string{"/", "/a", "/b", "/visited"}, "/", "/a", "/b")
	})
}

func TestChangedSitemapHasItsPagesChecked(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(withSitemap(servePath, "/kept", "/deleted", "/unlisted", "/locked 2020-01-01"))
		s.renewFor(time.Minute)
		s.run(withSitemap(forTargets(failWith(404), "/deleted", "/locked"), "/kept", "/locked 2020-01-02"))
		s.renewFor(time.Hour)
		s.wantReadable([]string{"/kept", "/deleted", "/unlisted", "/locked"}, "/kept", "/unlisted")
	})
}

func TestOutageKeepsTheListedPagesAndAddsFewRequests(t *testing.T) {
	posts := listPosts(300)
	for name, app := range map[string]http.HandlerFunc{
		"errors": failWith(500), "an empty sitemap": withSitemap(failWith(500)), "a rate limit": withSitemap(failWith(429), posts...),
	} {
		inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
			s.run(withSitemap(servePath, posts...))
			s.renewFor(10 * time.Hour)
			s.run(app)
			if n := s.renewFor(2 * time.Hour); n > 400 || s.front.Copies().Held != len(posts)+1 {
				t.Errorf("with %s: %d fetches in two hours, and %+v", name, n, s.front.Copies())
			}
		})
	}
}

func TestBrokenSitemapIsAFinding(t *testing.T) {
	redirect := func(to string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, to+r.URL.RawQuery, http.StatusFound) }
	}
	for want, app := range map[string]http.HandlerFunc{
		"returns 404": failWith(404), "returns 500": failWith(500), "not a sitemap": servePath, "not arrived": hangForever,
		"other.test, which is no host": redirect("http://other.test/"), "more than 200 files": redirect("/sitemap.xml?x"),
	} {
		inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
			s.run(forTargets(app, "/sitemap.xml"))
			if strings.Contains(want, "files") {
				s.run(app)
			}
			s.renewFor(15 * time.Minute)
			if got := fmt.Sprint(s.front.sitemapFindings()); !strings.Contains(got, want) {
				t.Errorf("got %s, want %q", got, want)
			}
			s.run(withSitemap(servePath, "/a"))
			s.renewFor(30 * time.Minute)
			if got := s.front.sitemapFindings(); got != nil {
				t.Errorf("after the repair, got %v", got)
			}
		})
	}
}

func serveNoise(size int64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".jpg") {
			w.Header().Set("Content-Type", "image/jpeg")
		}
		w.Header().Set("Content-Length", fmt.Sprint(size))
		_, _ = io.CopyN(w, rand.Reader, size)
	}
}

func TestLargeSiteGetsWhatFits(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.front.memory.SetTotal(16 << 20)
		s.run(withSitemap(after(time.Second, serveNoise(10<<10)), listPosts(50_000)...))
		s.renewFor(time.Minute)
		s.visit("/post/100")
		s.renewFor(30 * time.Second)
		if got := s.explainCopy("/post/100"); !strings.Contains(got, " old") {
			t.Errorf("a visited page has not gone first: %s", got)
		}
		s.renewFor(90 * time.Minute)
		const files = 2 * 3
		if stats := s.front.Copies(); stats.Held < 50 || int(stats.Fetches) != stats.Held+files {
			t.Errorf("got %+v, want no fetch without a copy", stats)
		}
		if got := fmt.Sprint(s.front.sitemapFindings()); !strings.Contains(got, "memory for copies is too small") {
			t.Errorf("got the findings %s", got)
		}
	})
}

// The application redirects the spelling that its sitemap does not have.
func TestCopyIgnoresTheCaseOfEscapes(t *testing.T) {
	const listed, typed = "/%d0%bc", "/%D0%BC"
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.run(withSitemap(func(w http.ResponseWriter, r *http.Request) {
			if r.RequestURI == typed {
				http.Redirect(w, r, listed, http.StatusMovedPermanently)
			} else {
				servePath(w, r)
			}
		}, listed))
		s.renewFor(time.Minute)
		for _, target := range []string{listed, typed} {
			if got := s.explainCopy(target); !strings.Contains(got, " old") {
				t.Errorf("%s: %s", target, got)
			}
		}
	})
}

func TestImagesAreEvictedFirst(t *testing.T) {
	inCopiedSite(t, nil, func(t *testing.T, s *copiedSite) {
		s.front.memory.SetTotal(16 << 20)
		s.run(serveNoise(100 << 10))
		s.nominate("/first")
		s.nominate("/site.css", styleHeaders)
		for i := range 20 {
			s.nominate(fmt.Sprint("/", i, ".jpg"), "Sec-Fetch-Dest: image")
		}
		if stats := s.front.Copies(); int(stats.Fetches) != stats.Held || stats.Held < 8 {
			t.Errorf("got %+v, want no fetch without a copy", stats)
		}
		pages := append(s.nominateMany(6), "/first")
		s.wantReadable(pages, pages...)
		if !isCopy(s.visit("/site.css", styleHeaders)) {
			t.Error("the style sheet has been evicted")
		}
	})
}

func TestHangingSiteDelaysOnlyItsOwnFetches(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		rules := route.Rules{KeepCopies: time.Hour}
		l.addPhysical("wiki", "w", "http://"+localOriginAddr)
		s := startCopiedSite(l, l.siteWithRoutes(route.Route{Farm: "web", Rules: rules}, route.Route{Path: "/post", Farm: "wiki", Rules: rules}), startStaticServer)
		s.run(withSitemap(forTargets(hangForever, listPosts(5)...), append(listPosts(5), "/a")...))
		const files, pages = 3, 3 // with one post and /
		if n := s.renewFor(5 * time.Minute); n != files+pages {
			t.Errorf("%d fetches", n)
		}
		s.wantReadable([]string{"/a"}, "/a")
	})
}
