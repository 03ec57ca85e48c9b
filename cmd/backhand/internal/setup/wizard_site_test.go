package setup

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/proxy"
	"backhand/status"
)

// startApplication returns the URL of a server that has only the given pages.
func startApplication(t *testing.T, pages ...string) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !slices.Contains(pages, r.URL.Path) {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func siteOptions(origin string, names ...string) Options {
	return Options{Origin: origin, HasOrigin: true, Domains: names}
}

// findOrigin returns the origin that gets a URL, or the agent's status.
func findOrigin(t *testing.T, cfg *config.Config, url string) string {
	t.Helper()
	host, path, _ := strings.Cut(url, "/")
	q := proxy.Question{Method: "GET", Host: host, Target: "/" + path, Client: netip.MustParseAddr("198.18.0.1")}
	e, err := agent.ExplainFile(cfg, q)
	if err != nil {
		t.Fatal(err)
	}
	if e.Status != 0 {
		return fmt.Sprint(e.Status)
	}
	return findServe(cfg, e.Farm).Origin.String()
}

func (h *amendedHost) readFiles() map[string]string {
	text, _ := os.ReadFile(h.file)
	return readOriginal(h.file, string(text)).contents
}

func firstSiteFile(t *testing.T, origin string, names ...string) string {
	return hostConfig{
		Cluster: "web", Farm: "web", Address: netip.MustParseAddrPort(ownHost + ":80"), AddressListed: true, Balancer: true,
		Origin: origin, KeyFile: "DIR/keys", IncludeDir: "DIR/conf.d", Hosts: mustParseHosts(t, ownHost), Domains: names,
		ACME: acmeConfig{Directory: "https://ca.test/dir", SecretFile: "DIR/secret"},
	}.TOML()
}

func TestRefusedSiteChangesNothing(t *testing.T) {
	first, second := startApplication(t, "/"), startApplication(t, "/")
	for want, opt := range map[string]Options{
		"nothing listens":       siteOptions("http://127.0.0.1:1", "wiki.test"),
		"blog.test would move":  siteOptions(second, "shop.test"),
		"points to this agent":  siteOptions("80", "wiki.test"),
		"add --origin":          {Domains: []string{"wiki.test"}},
		"differs from --email":  {Domains: []string{"wiki.test"}, Origin: second, Email: "ops@example.com"},
		"has the farm web":      {Domains: []string{"wiki.test"}, Origin: second, Farm: "web", HasFarm: true},
		"from another origin":   {Origin: second, HasOrigin: true, Farm: "web", HasFarm: true},
		"the file was restored": siteOptions(second, "wiki.test"),
		`+host = ["wiki.test"]`: {Domains: []string{"wiki.test"}, Origin: second, DryRun: true},
	} {
		h := newAmendedHost(t, firstSiteFile(t, first, "blog.test", "shop.test"))
		h.reloadErr = errors.New("refused")
		before := h.readFiles()
		if out, _ := h.run(opt); !strings.Contains(out, want) || !maps.Equal(before, h.readFiles()) {
			t.Errorf("got %q, want %q and the same files", out, want)
		}
	}
}

func TestSiteChangesKeepTheOtherRules(t *testing.T) {
	first, second := startApplication(t, "/"), startApplication(t, "/")
	for name, tc := range map[string]struct {
		file, url, want string
		opt             Options
	}{
		"a new name gets the site's rules": {
			file: firstSiteFile(t, first, "shop.test") + "[[route]]\nhost = 'shop.test'\npath = '/admin'\nallow = ['192.0.2.1']\n",
			opt:  siteOptions(first, "www.shop.test"), url: "www.shop.test/admin", want: "403",
		},
		"a host without routes or include keeps its first site": {
			file: "cluster = 'web'\n[node]\naddress = '127.0.0.1:80'\n[[listen]]\naddress = ':80'\n[[serve]]\nfarm = 'web'\norigin = '" + first + "'\n",
			opt:  siteOptions(second, "wiki.test"), url: "shop.test/", want: first,
		},
	} {
		h := newAmendedHost(t, tc.file)
		h.include(t, "# nothing\n")
		out, _ := h.run(tc.opt)
		cfg, err := h.load()
		if err != nil || !strings.HasSuffix(out, "<nil>") || findOrigin(t, cfg, tc.url) != tc.want {
			t.Errorf("%s: %v:\n%s\n%v", name, err, out, h.readFiles())
		}
	}
}

func TestNewSiteIsCopiedOnlyIfThereAreOtherHosts(t *testing.T) {
	file := "cluster = 'web'\n[node]\naddress = '127.0.0.1:80'\n[gossip]\nsend = ['239.255.221.20:4445,0']\naccept = ['10.58.4.0/24']\n" +
		"[[listen]]\naddress = ':80'\n[[serve]]\nfarm = 'web'\norigin = '" + startApplication(t, "/") + "'\n[[route]]\nfarm = 'web'\npath = '/'\n"
	rows := []status.Row{{Address: "127.0.0.1:80", Farm: "web", Self: true}, {Address: "10.58.4.2:80", Farm: "web"}}
	for others := range 2 {
		h := newAmendedHost(t, file)
		h.view.Rows = rows[:1+others]
		out, _ := h.run(siteOptions(startApplication(t, "/"), "wiki.test"))
		if !strings.HasSuffix(out, "<nil>") || strings.Contains(out, "Repeat this command") != (others > 0) {
			t.Errorf("with %d other hosts:\n%s", others, out)
		}
	}
}

func TestMovedWebServerKeepsItsUnlistableNames(t *testing.T) {
	for name, want := range map[string]bool{
		"_": false, "localhost": false, "Example.com": false, `~^\w+\.example\.com$`: true, ".example.com": true,
		"192.0.2.1": true, "intranet": true, "mail.*": true,
	} {
		if isUnlistable(name) != want {
			t.Errorf("%q: want %t", name, want)
		}
	}
	file := hostConfig{
		Cluster: "web", Farm: "web", Address: netip.MustParseAddrPort("192.0.2.1:80"), Balancer: true, ServesOtherNames: true,
		Hosts: mustParseHosts(t, "192.0.2.1"), KeyFile: "/keys",
		Origin: DefaultOriginURL, Domains: []string{"shop.test"}, ACME: acmeConfig{Directory: letsEncryptURL, SecretFile: "/acme.secret"},
	}
	if cfg, err := parseOnHost(t, file.TOML(), "192.0.2.1/32"); err != nil || findOrigin(t, cfg, "intranet/") != DefaultOriginURL {
		t.Errorf("%v:\n%s", err, file.TOML())
	}
}

func TestHomePageMayRedirectToAnotherPage(t *testing.T) {
	for isEndless, want := range map[bool]string{false: "check = \"/index.php?title=Main\"", true: "would never end"} {
		origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if isEndless || r.URL.Path != "/index.php" {
				http.Redirect(w, r, "https://"+r.Host+"/index.php?title=Main", http.StatusMovedPermanently)
			}
		}))
		defer origin.Close()
		h := newAmendedHost(t, firstSiteFile(t, DefaultOriginURL, "shop.test"))
		out, _ := h.run(siteOptions(origin.URL, "wiki.test"))
		if got := fmt.Sprint(out, h.readFiles()); !strings.Contains(got, want) || strings.Contains(got, "check_interval") == isEndless {
			t.Errorf("want %q:\n%s", want, got)
		}
	}
}

func TestApplyCommandNamesOnlyTheNewFronts(t *testing.T) {
	host := func(text string) config.Host {
		h, _ := config.ParseHost(text)
		return h
	}
	old := &config.Config{Hosts: []config.Host{host("192.0.2.1"), host("192.0.2.2")}}
	w := &wizard{parsed: &config.Config{Hosts: append(old.Hosts, host("10.0.0.3+192.0.2.3"))}}
	w.opt.AddPeers, w.opt.ConfigPath = []string{"10.0.0.3+192.0.2.3"}, "/my files/backhand/b.toml"
	if got, want := w.formatApplyCommand(old, true), "backhand apply --config '/my files/backhand/b.toml' 192.0.2.3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
