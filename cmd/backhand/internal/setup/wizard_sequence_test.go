package setup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/proxy"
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

func TestFrontRedirectsOnlyWithItsCertificate(t *testing.T) {
	h, opt := newRunningHost(t, hostConfig{Balancer: true}), Options{Domains: []string{"shop.test"}}
	h.include(t, "# nothing\n")
	for i, want := range []string{"keeps serving shop.test", "has no certificate", "will be redirected", "already has"} {
		out, _ := h.run(opt)
		cfg, err := h.load()
		if err != nil || !strings.Contains(out, want) || (i < 3 && strings.Contains(out, "already has")) {
			t.Fatalf("command %d: want %q: %v\n%s", i, want, err, out)
		}
		e, _ := agent.ExplainFile(cfg, proxy.Question{Scheme: "http", Host: "shop.test", Target: "/"})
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
