//go:build long

package conformance

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/admit"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/errorpage"
	"backhand/proxy/route"
)

// The site under test and the other site differ by their loopback addresses.
const siteIP, otherSiteIP = "127.0.0.2", "127.0.0.1"

// browserTimeout allows for a browser that starts on a busy machine.
const browserTimeout = 3 * time.Minute

// A link from another site must stay one, or the page would defeat CSRF protection.
func TestReloadPageInBrowsers(t *testing.T) {
	lab.Need(t, "firefox", "chromium")
	for _, browser := range []string{"firefox", "chromium"} {
		t.Run(browser, func(t *testing.T) {
			b := startSteeredBrowser(t, browser)
			b.open(t, serveAt(t, siteIP, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header()["Set-Cookie"] = []string{"strict=1; SameSite=Strict", "lax=1; SameSite=Lax"}
				fmt.Fprint(w, b.reportPage(0))
			})))
			b.await(t)
			const crossSite, sameOrigin = "cross-site lax=1", "same-origin strict=1; lax=1"
			for _, tc := range []struct {
				name, path, cdn, want string
				hop                   bool
			}{
				{"link", "/page/1", "", crossSite, false},
				{"link with a fragment over a hop", "/page/1#part", "", crossSite, true},
				{"own link", "/link", "", sameOrigin, true},
				{"link through a CDN", "/page/1", "plain", crossSite, true},
				{"link through a CDN that replaces the policy", "/page/1", "replacing", "", false},
			} {
				t.Run(tc.name, func(t *testing.T) {
					s := startBusySite(t, tc.hop, b.reportPage(0))
					front := s.url
					if tc.cdn != "" {
						front = serveAt(t, siteIP, newCDN(front, tc.cdn == "replacing", b.reportPage(2*time.Second)))
					}
					b.open(t, front+tc.path)
					if origin := b.await(t); origin != front {
						t.Errorf("the last page has the origin %q, want %q", origin, front)
					}
					if got := strings.Join(drain(s.requests), ", "); got != tc.want {
						t.Errorf("the application got %q, want %q", got, tc.want)
					}
					// A browser sends Cache-Control with the reload, which prevents a second page.
					if got := drain(s.reloadPages); len(got) != 1 {
						t.Errorf("got reload pages for %q, want one", got)
					}
				})
			}
		})
	}
}

func drain(c chan string) (all []string) {
	for len(c) > 0 {
		all = append(all, <-c)
	}
	return all
}

func serveAt(t *testing.T, ip string, h http.Handler) string {
	s := &httptest.Server{Listener: listenAt(t, ip), Config: &http.Server{Handler: h}}
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}

// steeredBrowser waits at the other site for the next link to follow.
type steeredBrowser struct {
	otherSite      string
	links, reports chan string
}

func startSteeredBrowser(t *testing.T, name string) *steeredBrowser {
	b := &steeredBrowser{links: make(chan string), reports: make(chan string, 1)}
	b.otherSite = serveAt(t, otherSiteIP, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" {
			return
		}
		if origin := r.FormValue("from"); origin != "" {
			b.reports <- origin
		}
		select {
		case link := <-b.links:
			fmt.Fprintf(w, "<!doctype html><script>location = %q</script>", link)
		case <-r.Context().Done():
		}
	}))
	startBrowser(t, name, b.otherSite, nil)
	return b
}

// reportPage returns a page that goes back to the other site, and reports its own origin.
func (b *steeredBrowser) reportPage(delay time.Duration) string {
	return fmt.Sprintf(`<!doctype html><link rel="icon" href="data:,">`+
		`<script>setTimeout(() => location = "%s/?from=" + origin, %d)</script>`, b.otherSite, delay.Milliseconds())
}

func (b *steeredBrowser) open(t *testing.T, link string) {
	select {
	case b.links <- link:
	case <-time.After(browserTimeout):
		t.Fatal("the browser does not ask for a link")
	}
}

func (b *steeredBrowser) await(t *testing.T) string {
	select {
	case origin := <-b.reports:
		return origin
	case <-time.After(browserTimeout):
		t.Fatal("the browser does not reach the page")
		return ""
	}
}

// newCDN returns a proxy for target. If it replaces the Content-Security-Policy header, it also
// appends extra to each page.
func newCDN(target string, replacesPolicy bool, extra string) http.Handler {
	u, _ := url.Parse(target)
	cdn := httputil.NewSingleHostReverseProxy(u)
	cdn.ModifyResponse = func(res *http.Response) error {
		if replacesPolicy {
			res.Header.Set("Content-Security-Policy", "img-src *")
			res.Header.Del("Content-Length")
			res.Body = struct {
				io.Reader
				io.Closer
			}{io.MultiReader(res.Body, strings.NewReader(extra)), res.Body}
		}
		return nil
	}
	return cdn
}

// busySite has a queue until it has sent a reload page, and has rules that would spoil that page.
type busySite struct {
	url         string
	requests    chan string // Sec-Fetch-Site and Cookie of the pages that the application served
	reloadPages chan string
}

func startBusySite(t *testing.T, hop bool, page string) *busySite {
	s := &busySite{requests: make(chan string, 10), reloadPages: make(chan string, 10)}
	isBusy, release := make(chan struct{}), make(chan struct{}, 10)
	app, _ := url.Parse(serveAt(t, "127.0.0.4", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/page/0":
			close(isBusy)
			select {
			case <-release:
			case <-t.Context().Done():
			}
		case "/page/1":
			s.requests <- r.Header.Get("Sec-Fetch-Site") + " " + r.Header.Get("Cookie")
			if r.Header.Get("Cache-Control") == "" {
				t.Error("the reload has no Cache-Control header")
			}
			time.Sleep(200 * time.Millisecond) // for the Refresh header to cause a second reload
			fmt.Fprint(w, page)
		}
	})))
	origin := localOrigin(app)
	origin.Meter.Configure(admit.MeterOptions{Slots: 1, Protect: true}, time.Now())
	origin.Meter.Restore(admit.MeterState{Limit: 1, PageSeconds: 1000})

	front, member := listenAt(t, siteIP), listenAt(t, "127.0.0.3")
	site, nodes := newSpoilingSite(t), []*node.Node{newNode("front", front, node.Service{Farm: "web", Ready: true})}
	if hop {
		nodes = []*node.Node{newNode("front", front), newNode("www1", member, node.Service{Farm: "web", Ready: true})}
		runAgent(t, "www1", member, proxy.ServerConfig{}, nodes, &proxy.Settings{Origins: []*proxy.Origin{origin}, Responses: site.Responses})
	} else {
		site.Origins = []*proxy.Origin{origin}
		_ = member.Close()
	}
	cfg := newAgentConfig("front", front, nodes)
	cfg.Done = func(o *proxy.Outcome) {
		if o.Reason == "reload" {
			s.reloadPages <- strings.Clone(o.Target)
			release <- struct{}{}
		}
	}
	serveAgent(t, front, proxy.New(cfg, site), proxy.ServerConfig{})
	s.url = "http://" + front.Addr().String()

	dialer := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort("127.0.0.9:0"))}
	occupier, err := dialer.Dial("tcp", front.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = occupier.Close() })
	fmt.Fprint(occupier, "GET /page/0 HTTP/1.1\r\nHost: a.test\r\nAccept: text/html\r\n\r\n")
	select {
	case <-isBusy:
	case <-time.After(stepTimeout):
		t.Fatal("the application got no request")
	}
	return s
}

func newSpoilingSite(t *testing.T) *proxy.Settings {
	errorPage, err := proxy.NewErrorPage("sorry.html", []byte(`<meta http-equiv="refresh" content="0">`))
	if err != nil {
		t.Fatal(err)
	}
	chain, errs := candidacy.Builtin().Parse(nil)
	if errs != nil {
		t.Fatal(errs)
	}
	routes, err := proxy.NewRoutes([]route.Route{
		{
			Farm: "web", Chain: chain,
			ResponseFields: []route.Field{{Name: "Content-Security-Policy", Value: "img-src *"}},
		},
		{
			Path: "/link", Answer: 200,
			ContentType: "text/html", Body: `<link rel="icon" href="data:,"><script>location = "/page/1"</script>`,
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return &proxy.Settings{Routes: routes, ReloadPage: true, Responses: &route.ResponseRules{
		ErrorPages: map[string]*errorpage.Page{"5xx": errorPage}, InterceptErrors: new(true),
	}}
}
