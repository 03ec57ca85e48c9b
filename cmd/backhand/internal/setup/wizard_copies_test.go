package setup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

func TestKeepCopiesIsAddedOnce(t *testing.T) {
	const head = "cluster = 'web'\ninclude = ['DIR/conf.d/*.toml']\n[[listen]]\naddress = ':80'\n[[farm]]\nname = 'web'\nmember = ['http://192.0.2.1']\n"
	const route = "[[route]]\npath = '/'\nfarm = 'web'\n"
	for name, tc := range map[string]struct {
		routes, included string
		lines            int // that set keep_copies afterwards
		output           string
	}{
		"setup's file":       {routes: route + hostConfig{}.CopiesSetting() + "\n[status]\n", lines: 1, output: "Changed"},
		"an older file":      {routes: route + "\n# about the status\n[status]", lines: 1, output: "Changed"},
		"two sites":          {routes: route + route + "host = 'a.test'", lines: 2, output: "Changed"},
		"a narrower route":   {routes: route + "[[route]]\npath = '/api'\nfarm = 'web'\nchain = ['byRandom']", lines: 1, output: "Changed"},
		"a replacing route":  {routes: route, included: route + "hold = '5s'\n", lines: 1, output: "Changed"},
		"an included route":  {included: route, output: "more.toml.\n"},
		"another value":      {routes: route + "keep_copies = '1h'\n", lines: 1, output: "keeps its keep_copies of 1h"},
		"no route for pages": {routes: "[[route]]\npath = '/api'\nfarm = 'web'\n", output: "nothing was changed"},
	} {
		h := newAmendedHost(t, head+tc.routes)
		h.include(t, tc.included)
		out, text := h.run(Options{KeepCopies: true})
		if strings.Count(text, "\nkeep_copies") != tc.lines || strings.Contains(text, "# keep_copies") || !strings.Contains(out, tc.output) {
			t.Errorf("%s: got\n%s\n%s", name, out, text)
		}
		if _, again := h.run(Options{KeepCopies: true}); again != text {
			t.Errorf("%s: a second run makes it\n%s", name, again)
		}
	}
}

func TestKeepCopiesFindsEachSitesSitemap(t *testing.T) {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/robots.txt":
			fmt.Fprintf(w, "Sitemap: https://%s/%[1]s.xml\n", r.Host)
		case "/" + r.Host + ".xml":
			fmt.Fprintf(w, "<urlset><url><loc>https://%s/a</loc></url></urlset>", r.Host)
		}
	}))
	defer origin.Close()
	released, err := os.ReadFile("testdata/setup-1.7.toml")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{firstSiteFile(t, origin.URL, "shop.test"), strings.Replace(string(released), DefaultOriginURL, origin.URL, 1)} {
		h := newAmendedHost(t, text)
		h.run(siteOptions(origin.URL, "blog.test"))
		h.run(Options{KeepCopies: true})
		out, _ := h.run(Options{Origin: origin.URL, Domains: []string{"wiki.test"}, KeepCopies: true})
		const want = "[{[shop.test] /robots.txt} {[blog.test] /robots.txt} {[wiki.test] /robots.txt}] []"
		if cfg, err := h.load(); err != nil || fmt.Sprint(cfg.Sitemaps, cfg.Warnings) != want {
			t.Errorf("%v:\n%s\n%v", err, out, h.readFiles())
		}
	}
}

func TestSetupReportsThePagesThatGetCopies(t *testing.T) {
	const site = "https://shop.test"
	list := func(urls ...string) string {
		return "<urlset><url><loc>" + strings.Join(urls, "</loc></url><url><loc>") + "</loc></url></urlset>"
	}
	many := make([]string, 20_000)
	for i := range many {
		many[i] = fmt.Sprint("/", i)
	}
	for name, tc := range map[string]struct {
		files         map[string]string // "> " begins a redirect
		sitemap, want string
	}{
		"two lines in robots.txt": {
			map[string]string{"/robots.txt": "Sitemap: /a.xml\nsitemap: " + site + "/b.txt", "/a.xml": list("/a"), "/b.txt": site + "/a\n" + site + "/b"},
			"/robots.txt", "robots.txt: 2\n",
		},
		"a redirect":     {map[string]string{"/sitemap.xml": "> /new.xml", "/new.xml": list("a")}, "/sitemap.xml", "sitemap.xml: 1\n"},
		"Astro's name":   {map[string]string{"/sitemap-index.xml": list("/a")}, "/sitemap-index.xml", "index.xml: 1\n"},
		"localhost":      {map[string]string{"/sitemap.xml": list("http://localhost:1313/a")}, "", "1 skipped, such as http://localhost:1313/a: they are on localhost"},
		"a private page": {map[string]string{"/sitemap.xml": list("/a", "/private/a", "/a.pdf")}, "/sitemap.xml", "private/a: they are behind an access rule"},
		"too many":       {map[string]string{"/sitemap.xml": list(many...)}, "/sitemap.xml", "they are beyond the memory"},
		"none":           {nil, "", "Found no sitemap"},
	} {
		origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			text, exists := tc.files[r.URL.Path]
			if to, isRedirect := strings.CutPrefix(text, "> "); isRedirect {
				http.Redirect(w, r, to, http.StatusMovedPermanently)
			} else if exists {
				fmt.Fprint(w, text)
			} else {
				http.NotFound(w, r)
			}
		}))
		h := newAmendedHost(t, firstSiteFile(t, origin.URL, "shop.test"))
		h.include(t, "[[route]]\npath = '/private'\nallow = ['192.0.2.0/24']\n")
		out, _ := h.run(Options{KeepCopies: true})
		origin.Close()
		if cfg, err := h.load(); err != nil || findSiteRoute(cfg, "shop.test").Sitemap != tc.sitemap || !strings.Contains(out, tc.want) {
			t.Errorf("%s: want %q and %q: %v:\n%s", name, tc.sitemap, tc.want, err, out)
		}
	}
}
