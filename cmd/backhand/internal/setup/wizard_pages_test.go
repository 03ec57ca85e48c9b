package setup

import (
	"compress/gzip"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"backhand/agent/healthcheck"
)

func formatSitemap(root, element string, paths ...string) string {
	text := `<?xml version="1.0" encoding="UTF-8"?><` + root + ` xmlns="http://www.sitemaps.org/schemas/sitemap/0.9">`
	for _, p := range paths {
		text += fmt.Sprintf("<%s><loc>\nhttps://site.invalid%s</loc></%[1]s>", element, p)
	}
	return text + "</" + root + ">"
}

func TestCheckPagesAreOfDifferentKinds(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/robots.txt":
			fmt.Fprint(w, "User-agent: *\r\nsitemap: https://site.invalid/index.xml\r\n")
		case "/index.xml":
			fmt.Fprint(w, formatSitemap("sitemapindex", "sitemap", "/index.xml", "/posts.xml", "/pages.xml.gz"))
		case "/posts.xml":
			fmt.Fprint(w, formatSitemap("urlset", "url", "/2025/a/", "/2026/b/", "/tag/é/", "/?p=1&amp;q=2", "/shop/a", "/more/a"))
		case "/pages.xml.gz":
			packed := gzip.NewWriter(w)
			fmt.Fprint(packed, formatSitemap("urlset", "url", "/", "/a.PDF", "/?a=${HOME}", "/about/", "/contact/", "/private/a"))
			packed.Close()
		case "/private/a":
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	origin, _ := url.Parse(server.URL)
	got := findCheckPages(t.Context(), healthcheck.Config{URL: origin})
	if want := []string{"/", "/2025/a/", "/about/", "/tag/%C3%A9/", "/?p=1&q=2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// WordPress responds with 501 if PHP lacks its XML extension.
func TestSetupAsksForPagesWithoutASitemap(t *testing.T) {
	for status, want := range map[int]string{
		http.StatusOK:             "(check_pages):\n  /\n  /hello/\n",
		http.StatusNotImplemented: "List one page of each kind in check_pages",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/wp-sitemap.xml" {
				w.WriteHeader(status)
				fmt.Fprint(w, formatSitemap("urlset", "url", "/hello/"))
			}
		}))
		t.Cleanup(server.Close)
		origin, _ := url.Parse(server.URL)
		var out strings.Builder
		w := &wizard{ctx: t.Context(), out: &out, origins: map[string]healthcheck.Config{}}
		w.chooseCheck(&w.config.Check, "web", healthcheck.Config{URL: origin}, nil)
		if !strings.Contains(out.String(), want) {
			t.Errorf("a sitemap with status %d: want %q in:\n%s", status, want, &out)
		}
	}
}

func TestRepeatedSetupReplacesDeadCheckPages(t *testing.T) {
	for sitemap, want := range map[string]string{
		formatSitemap("urlset", "url", "/about/", "/2026/b/"): "[/ /about/ /2026/b/]",
		"": "[/ /2025/a/ /about/]",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/sitemap.xml" {
				fmt.Fprint(w, sitemap)
			} else if !slices.Contains([]string{"/", "/about/", "/2026/b/"}, r.URL.Path) {
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(server.Close)
		const listed = "[[serve]]\ncheck_pages = ['/', '/2025/a/', '/about/']\n"
		h := newAmendedHost(t, strings.Replace(firstSiteFile(t, server.URL, "shop.test"), "[[serve]]\n", listed, 1))
		h.include(t, "# nothing\n")
		out, _ := h.run(siteOptions(server.URL, "shop.test"))
		cfg, err := h.load()
		if err != nil || fmt.Sprint(cfg.CheckPages["web"]) != want || !strings.Contains(out, " /2025/a/.") {
			t.Errorf("%v, want %s:\n%s\n%v", err, want, out, h.readFiles())
		}
	}
}
