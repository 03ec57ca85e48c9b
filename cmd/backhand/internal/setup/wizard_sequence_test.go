package setup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/status"
)

// newRunningHost returns setup's file for a role. Its mock agent knows members of the farms web and
// wiki, and answers on the file's listener like a site with a session cookie and a sitemap.
func newRunningHost(t *testing.T, c hostConfig) *amendedHost {
	listener := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.SetCookie(w, &http.Cookie{Name: "wiki_session", Value: "0123456789abcdef0123"})
		if r.URL.Path == "/sitemap.xml" {
			fmt.Fprint(w, "/a\n/b\n")
		}
	}))
	t.Cleanup(listener.Close)
	c.Cluster, c.Farm, c.KeyFile, c.IncludeDir = "web", "web", "DIR/keys", "DIR/conf.d"
	c.Address, c.Subnet = netip.MustParseAddrPort(listener.Listener.Addr().String()), netip.MustParsePrefix("127.0.0.0/8")
	c.ACME = acmeConfig{Directory: "https://ca.test/dir", SecretFile: "DIR/secret"}
	h := newAmendedHost(t, c.TOML())
	h.view.AllFarms = []status.FarmFigures{{Name: "web", Members: 2}, {Name: "wiki", Members: 1}, {Name: "gone"}}
	return h
}

// issueCertificates lets the mock agent have all certificates that its file asks for.
func (h *amendedHost) issueCertificates(cfg *config.Config) {
	h.view.Certificates = []status.Certificate{{Names: cfg.ACME.Names, Until: time.Now().Add(time.Hour)}}
}

// visit returns what a client gets for a URL. It follows a redirect to HTTPS, which needs a
// certificate.
func (h *amendedHost) visit(t *testing.T, cfg *config.Config, scheme, host, path string) string {
	t.Helper()
	hasCertificate := slices.ContainsFunc(h.view.Certificates, func(c status.Certificate) bool { return slices.Contains(c.Names, host) })
	if scheme == "https" && !hasCertificate {
		return "no certificate"
	}
	e, err := agent.ExplainFile(cfg, agent.Question{Scheme: scheme, Host: host, Target: path, Client: netip.MustParseAddr("198.18.0.1")})
	switch {
	case err != nil:
		t.Fatal(err)
	case strings.HasPrefix(e.Redirect, "https://") && scheme == "http":
		return h.visit(t, cfg, "https", host, path)
	case e.Status != 0:
		return fmt.Sprint(e.Status)
	}
	return fmt.Sprint("farm ", e.Farm, e.Chain)
}

// After each command that succeeds, every URL that worked has the same farm, chain and access
// rules. The exception is a name that the command gives to another farm, or to its site with
// "www.". A refused command changes nothing.
func TestRandomCommandsKeepWorkingURLs(t *testing.T) {
	first, second := startApplication(t, "/"), startApplication(t, "/")
	const classic = "chain = ['byRandom', 'byLoad']\n"
	layouts := []hostConfig{
		{Balancer: true},
		{Balancer: true, KeepCopies: true},
		{Balancer: true, Domains: []string{"shop.test"}},
		{Balancer: true, Origin: first},
		{Balancer: true, Origin: first, Domains: []string{"shop.test"}},
		{Origin: first},
	}
	edits := []string{
		"[[route]]\nHOSTpath = '/'\nfarm = 'web'\n" + classic,
		"[[route]]\nHOSTpath = '/cart'\nfarm = 'web'\nchain = ['bySession', 'auto', 'addSession after=cart']\n",
		"[[route]]\nHOSTpath = '/render'\n" + classic,
		"[[route]]\npath = '/admin'\nallow = ['192.0.2.0/24']\n",
	}
	hosts, successes := []string{"shop.test", "www.shop.test", "wiki.test", "192.0.2.9"}, map[string]int{}
	for seed := range uint64(60) {
		random, layout := rand.New(rand.NewPCG(seed, 3)), layouts[seed%uint64(len(layouts))]
		h, included := newRunningHost(t, layout), "# the operator's\n"
		for _, edit := range edits {
			if layout.Balancer && random.IntN(3) > 0 {
				included += strings.Replace(edit, "HOST", strings.Repeat("host = 'shop.test'\n", len(layout.Domains)), 1)
			}
		}
		h.include(t, included)
		cfg, err := h.load()
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		h.issueCertificates(cfg)
		visitAll := func() map[[3]string]string {
			results := map[[3]string]string{}
			for _, scheme := range []string{"http", "https"} {
				for _, host := range hosts {
					for _, path := range []string{"/", "/cart", "/render/1", "/admin"} {
						results[[3]string{scheme, host, path}] = h.visit(t, cfg, scheme, host, path)
					}
				}
			}
			return results
		}
		for range 8 {
			var opt Options
			for _, choose := range []func(){
				func() { opt.Domains = [][]string{hosts[:1], hosts[:2], hosts[1:2], hosts[2:3]}[random.IntN(4)] },
				func() { opt.Farm, opt.HasFarm = []string{"web", "wiki", "gone"}[random.IntN(3)], true },
				func() { opt.Origin, opt.HasOrigin = []string{first, second}[random.IntN(2)], true },
				func() { opt.KeepCopies = true },
			} {
				if random.IntN(2) == 0 {
					choose()
				}
			}
			if random.IntN(8) == 0 {
				opt.Shared = []string{"127.0.0.100"}
			}
			before, files, old := visitAll(), h.readFiles(), cfg
			out, _ := h.run(opt)
			if !strings.HasSuffix(out, "<nil>") {
				if !maps.Equal(files, h.readFiles()) {
					t.Fatalf("seed %d: %+v is refused, but changes the files:\n%s", seed, opt, out)
				}
				continue
			}
			cfg, err = h.load()
			if err != nil || len(cfg.Access.Warnings) > len(old.Access.Warnings) {
				t.Fatalf("seed %d: %+v: %v, %+v\n%s", seed, opt, err, cfg, out)
			}
			for url, got := range visitAll() {
				had, worked := before[url], strings.HasPrefix(before[url], "farm ") || before[url] == "403"
				r, oldRoute := findSiteRoute(cfg, url[1]), findSiteRoute(old, "")
				isMoved := slices.Contains(opt.Domains, url[1]) && r != nil && oldRoute != nil && r.Farm != oldRoute.Farm &&
					(opt.HasOrigin || opt.HasFarm || len(r.Host) > 1) && had != "403"
				if worked && got != had && !isMoved {
					t.Fatalf("seed %d: after %+v, %v gets %q, and had %q:\n%s\n%v", seed, opt, url, got, had, out, h.readFiles())
				}
			}
			for _, s := range cfg.Sites {
				if s.Farm == "gone" && findServe(cfg, s.Farm) == nil {
					t.Fatalf("seed %d: %+v adds a site without members:\n%s", seed, opt, out)
				}
			}
			for _, effect := range []string{"keeps serving", "will be redirected", "session cookie", "get copies without", "Repeat this command"} {
				successes[effect] += strings.Count(out, effect)
			}
			if random.IntN(2) == 0 {
				h.issueCertificates(cfg)
			}
		}
	}
	if slices.Contains(slices.Collect(maps.Values(successes)), 0) {
		t.Errorf("some effects were never drawn: %v", successes)
	}
}

func TestFrontRedirectsOnlyWithItsCertificate(t *testing.T) {
	h, opt := newRunningHost(t, hostConfig{Balancer: true}), Options{Domains: []string{"shop.test"}}
	h.include(t, "# nothing\n")
	for i, want := range []string{"keeps serving shop.test", "has no certificate", "will be redirected", "already has"} {
		out, _ := h.run(opt)
		cfg, err := h.load()
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("command %d: want %q: %v\n%s", i, want, err, out)
		}
		e, _ := agent.ExplainFile(cfg, agent.Question{Scheme: "http", Host: "shop.test", Target: "/"})
		if (e.Redirect != "") != (i >= 2) {
			t.Errorf("after command %d, the redirect is %q", i, e.Redirect)
		}
		if i == 1 {
			h.issueCertificates(cfg)
		}
	}
}

func TestSiteWithAFileGetsHTTPSLater(t *testing.T) {
	h := newRunningHost(t, hostConfig{Balancer: true, Origin: startApplication(t, "/")})
	h.include(t, "# nothing\n")
	h.run(siteOptions(startApplication(t, "/"), "wiki.test"))
	out, _ := h.run(Options{Domains: []string{"wiki.test"}})
	if cfg, err := h.load(); err != nil || !slices.Equal(cfg.ACME.Names, []string{"wiki.test"}) {
		t.Errorf("%v:\n%s", err, out)
	}
}

func TestChangeOfAFrontIsCopiedOnlyToFronts(t *testing.T) {
	view := status.View{Rows: []status.Row{
		{Self: true, Address: "10.58.4.1:80"},
		{Address: "10.58.4.2:80"},
		{Address: "10.58.4.3:80", Farm: "web"},
		{Address: "10.58.4.4:80", Farm: "web", Physical: true},
	}}
	if alike, others := groupByRole(&view); fmt.Sprint(alike, others) != "[10.58.4.2] [10.58.4.3]" {
		t.Errorf("got %v and %v", alike, others)
	}
}
