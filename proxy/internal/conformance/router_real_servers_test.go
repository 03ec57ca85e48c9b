//go:build long && linux

package conformance

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/agent/agenttest"
	"backhand/candidacy"
	"backhand/gossip/admit"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/route"
)

// protectedPrefixes lists the path prefixes that are configured both as proxy routes and as
// locations in the web servers.
var protectedPrefixes = []string{"/", "/app", "/intern", "/app/deep", "/~joe"}

// pathServers lists real web servers. Each reports in the X-Place response header which of
// its locations matched the request.
var pathServers = []struct {
	name  string
	start func(t *testing.T, h *lab.Host, addr netip.AddrPort)
}{
	{"nginx", func(t *testing.T, h *lab.Host, addr netip.AddrPort) {
		conf := ""
		for _, p := range protectedPrefixes {
			answer := fmt.Sprintf(" { add_header X-Place %s always; return 204; }\n", p)
			conf += "location " + strings.TrimSuffix(p, "/") + "/" + answer
			if p != "/" {
				conf += "location = " + p + answer
			}
		}
		agenttest.StartNginx(t, h, agenttest.Site{Addr: addr, Label: "nginx", Config: conf})
	}},
	{"Apache", startApachePathServer("NoDecode")},
	{"Apache, where %2F is a slash", startApachePathServer("On")},
}

func startApachePathServer(slashes string) func(t *testing.T, h *lab.Host, addr netip.AddrPort) {
	return func(t *testing.T, h *lab.Host, addr netip.AddrPort) {
		conf := "LoadModule headers_module /usr/lib/apache2/modules/mod_headers.so\nMergeSlashes On\nAllowEncodedSlashes " + slashes + "\n"
		for _, p := range protectedPrefixes {
			conf += fmt.Sprintf("<Location %q>\nHeader always set X-Place %s\n</Location>\n", p, p)
		}
		agenttest.StartApache(t, h, agenttest.Site{Addr: addr, Label: "Apache", Config: conf})
	}
}

// ordinaryPaths lists ordinary paths, all of which must be served.
var ordinaryPaths = []string{
	"/", "//", "//app", "/app//", "/app//x", "///app///x//", "/%61pp/x", "/%7Ejoe/", "/~joe", "/%7ejoe/a.html", "/app/./x", "/./app",
	"/app/x/../y", "/app/a%2Fb", "/app/a%2fb/c", "/app/a%5Cb", "/app/a%20b", "/app/%C3%BC", "/app/%fc", "/app/a|b", "/app/[a]{b}", `/app/"a"`,
	"/app/'a'^`", "/app/a+b@c:d,e;f=g", "/app/x;jsessionid=1", "/apple", "/app.html", "/app/deeper", "/intern/%2e%2e%2e", "/app/100%25",
	"/app/%E2%82%AC", "/app/deep/%252F", "/app/.well-known/x", "/app/index.php/news", "/app/<a>",
}

// Real web servers must resolve each forwarded path to the location of the route that the proxy
// matched, and the proxy must not achieve this by rejecting ordinary paths. Paths such as /app;x
// are not tested, because only Java servlet containers strip the parameter.
func TestWebServersReadPathsAsRoutesDo(t *testing.T) {
	h := lab.New(t, 1).Host(1)
	explain := explainerOf(t, protectedPrefixes)
	paths := append([]string(nil), ordinaryPaths...)
	r := rand.New(rand.NewPCG(1, 1))
	pieces := []string{
		"/app", "/intern", "/app/deep", "/~joe", "/%7Ejoe", "/x", "/", "/", "/.", "/..", "/..", "/%2e%2E", "/%69ntern", "%2Fintern", "%2F..", "/..%2F",
		"/..;", "/;", `\..`, "%5C..", "/..%5c", "/a%2Fb", "/.%2e/", "/...", "/%252e%252e", "%3b",
	}
	for range 4000 {
		p := ""
		for range 1 + r.IntN(5) {
			p += pieces[r.IntN(len(pieces))]
		}
		if p[0] == '/' {
			paths = append(paths, p)
		}
	}
	for i, server := range pathServers {
		t.Run(server.name, func(t *testing.T) {
			addr := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(8200+i))
			server.start(t, h, addr)
			ask := newPathFetcher(t, h, addr.String())
			refused, differ := 0, 0
			for n, p := range paths {
				e := explain(p)
				if e.Status != 0 {
					refused++
					if n < len(ordinaryPaths) {
						t.Errorf("%s is refused: %s", p, e.Answer)
					}
					continue
				}
				status, place := ask(p)
				if place == "" && status >= 400 { // the server rejects it before matching a location
					continue
				}
				if place != e.Route {
					differ++
					if differ < 20 {
						t.Errorf("%s goes to the route %s, and the server takes it for %q (%d)", p, e.Route, place, status)
					}
				}
			}
			t.Logf("%d of %d paths are refused", refused, len(paths))
		})
	}
}

// explainerOf returns a function that calls Explain for a path, on a front with one route for each
// prefix in places. Each route has different access rules, so the front must reject paths that are
// ambiguous between them.
func explainerOf(t *testing.T, places []string) func(path string) proxy.Explanation {
	chain, errs := candidacy.Builtin().Parse(nil)
	if errs != nil {
		t.Fatal(errs)
	}
	var list []route.Route
	for i, p := range places {
		rules := route.Rules{Deny: []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("192.0.2.%d/32", i))}}
		list = append(list, route.Route{Path: p, Farm: "web", Chain: chain, WhenEmpty: "self", Rules: rules})
	}
	routes, err := proxy.NewRoutes(list)
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet()})
	own := &proxy.Origin{Farm: "web", URL: mustParse(t, "http://127.0.0.1:1"), Meter: admit.NewMeter(4, time.Now())}
	h := proxy.New(proxy.Config{Snapshot: func() *node.Snapshot { return snap }}, &proxy.Settings{Routes: routes, Origins: []*proxy.Origin{own}})
	return func(path string) proxy.Explanation { return h.Explain(proxy.Question{Host: "a", Target: path}) }
}

// newPathFetcher returns a function that requests a raw path, and returns the status and the
// X-Place header of the response.
func newPathFetcher(t *testing.T, h *lab.Host, addr string) func(path string) (status int, place string) {
	var conn net.Conn
	var in *bufio.Reader
	t.Cleanup(func() {
		if conn != nil {
			_ = conn.Close()
		}
	})
	return func(path string) (int, string) {
		t.Helper()
		if conn == nil {
			var err error
			conn, err = h.Dial(t.Context(), "tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			in = bufio.NewReader(conn)
		}
		_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
		_, _ = fmt.Fprintf(conn, "HEAD %s HTTP/1.1\r\nHost: a\r\n\r\n", path)
		res, err := http.ReadResponse(in, &http.Request{Method: http.MethodHead})
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		_, _ = io.Copy(io.Discard, res.Body)
		if res.Close {
			_ = conn.Close()
			conn = nil
		}
		return res.StatusCode, res.Header.Get("X-Place")
	}
}
