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

	"backhand/gossip/sampler"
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
	got := findCheckPages(t.Context(), sampler.OriginConfig{URL: origin})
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
		w := &wizard{ctx: t.Context(), out: &out, origins: map[string]sampler.OriginConfig{}}
		w.chooseCheck(&w.config.Check, "web", sampler.OriginConfig{URL: origin}, nil)
		if !strings.Contains(out.String(), want) {
			t.Errorf("a sitemap with status %d: want %q in:\n%s", status, want, &out)
		}
	}
}

func TestSitemapThatIsTooLongForTheSample(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "<urlset>", strings.Repeat("<url><loc>/a</loc></url><url><loc>/b?c=$</loc></url>", maxSampledBytes/50))
		fmt.Fprint(w, "<url><loc>/late</loc></url></urlset>")
	}))
	defer server.Close()
	origin, _ := url.Parse(server.URL)
	if got := sampleSitemaps(t.Context(), sampler.OriginConfig{URL: origin}); fmt.Sprint(got) != "[[/a]]" {
		t.Errorf("got %q", got)
	}
}
