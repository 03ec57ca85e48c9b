//go:build long && linux

package conformance

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy"
)

// startFrontOnHost runs a front on the host with a local origin as its only member. It trusts
// proxies on that host.
func startFrontOnHost(t *testing.T, h *lab.Host, origin string) string {
	t.Helper()
	ln, err := h.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet()})
	p := proxy.New(proxy.Config{
		Snapshot: func() *node.Snapshot { return snap },
		Dial: func(ctx context.Context, _ netip.Addr, addr string) (net.Conn, error) {
			return h.Dial(ctx, "tcp", addr)
		},
	}, &proxy.Settings{
		Origins: []*proxy.Origin{localOrigin(mustParse(t, origin))}, Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
	})
	srv := p.NewServer(proxy.ServerConfig{})
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { _ = srv.Close(); _ = p.Drain(context.Background()) })
	return ln.Addr().String()
}

// Real web servers must behave the same behind the proxy as without it: they compress responses,
// and their trailing-slash redirects point to the client's URL.
func TestRealServersRespondAsWithoutProxy(t *testing.T) {
	lab.Need(t, "root", "nginx", "apache2", "php")
	host := lab.New(t, 1).Host(1)
	pages := map[string]string{"docs/index.html": "docs\n", "long.html": strings.Repeat("a long page\n", 1000)}
	const deflate = "LoadModule filter_module /usr/lib/apache2/modules/mod_filter.so\nLoadModule deflate_module /usr/lib/apache2/modules/mod_deflate.so\n" +
		"SetOutputFilter DEFLATE\n"
	const gzip = "gzip on; gzip_types *; "
	for i, tc := range []struct{ what, config string }{
		{"nginx", gzip},
		{"nginx that goes by its own name", gzip + "server_name localhost; server_name_in_redirect on;"},
		{"Apache", deflate},
		{"Apache that goes by its own name", deflate + "ServerName shop.example\nUseCanonicalName On\n"},
		{"Apache that goes by its own port", deflate + "UseCanonicalPhysicalPort On\n"},
	} {
		t.Run(tc.what, func(t *testing.T) {
			start := agenttest.StartApache
			if strings.HasPrefix(tc.what, "nginx") {
				start = agenttest.StartNginx
			}
			addr := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(8200+i))
			front := startFrontOnHost(t, host, start(t, host, agenttest.Site{Addr: addr, Pages: pages, Config: tc.config}).URL())
			tr := &http.Transport{DisableCompression: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return host.Dial(ctx, "tcp", front)
			}}
			t.Cleanup(tr.CloseIdleConnections)
			ask := func(site, path string) http.Header {
				t.Helper()
				u := mustParse(t, site+path)
				res, err := tr.RoundTrip(&http.Request{
					Method: "GET", Host: u.Host, URL: &url.URL{Scheme: "http", Host: u.Host, Path: path},
					Header: http.Header{"Accept-Encoding": {"gzip"}, "X-Forwarded-Proto": {u.Scheme}, "X-Forwarded-For": {"192.0.2.7"}},
				})
				if err != nil {
					t.Fatal(err)
				}
				_ = res.Body.Close()
				return res.Header
			}
			for _, site := range []string{"http://shop.example", "https://shop.example", "https://shop.example:8443", "http://shop.example:81"} {
				if tc.what == "Apache that goes by its own name" && strings.Contains(site, "example:") {
					continue // Apache omits the port
				}
				if got := ask(site, "/docs").Get("Location"); got != site+"/docs/" {
					t.Errorf("a client of %s is sent to %q", site, got)
				}
			}
			if got := ask("http://shop.example", "/long.html").Get("Content-Encoding"); got != "gzip" {
				t.Errorf("a long page is encoded %q, want gzip", got)
			}
		})
	}
}
