package proxy

import (
	"math/rand/v2"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/router"
	"backhand/proxy/route"
)

// rewriteRoutes returns a route table with one route, which rewrites the first given path
// prefix to the second.
func rewriteRoutes(t testing.TB, path, to string) *Routes {
	rs, err := NewRoutes([]route.Route{{Path: path, To: to, Farm: "web", Chain: emptyChain(t)}})
	if err != nil {
		t.Fatal(err)
	}
	return rs
}

func TestRewrittenPaths(t *testing.T) {
	for _, tc := range []struct{ what, path, to, raw, want string }{
		{"the prefix is replaced", "/reports", "/app", "/reports/x", "/app/x"},
		{"by a longer one", "/r", "/app/deep/down", "/r/x", "/app/deep/down/x"},
		{"by the root", "/reports", "/", "/reports/x", "/x"},
		{"at the root", "/", "/app", "/x", "/app/x"},
		{"by itself", "/reports/", "/reports/", "/reports/x", "/reports/x"},
		{"without a trailing slash", "/reports", "/app", "/reports", "/app"},
		{"with a trailing slash", "/reports", "/app", "/reports/", "/app/"},
		{"trailing slashes on both prefixes are ignored", "/reports/", "/app/", "/reports", "/app"},
		{"a trailing slash on the target is ignored", "/reports", "/app/", "/reports/x", "/app/x"},
		{"a trailing slash on the route's path is ignored", "/reports/", "/app", "/reports/x", "/app/x"},
		{"the prefix alone, by the root", "/reports", "/", "/reports", "/"},
		{"the root alone", "/", "/app", "/", "/app/"},
		{"percent-encoding is preserved", "/r", "/app", "/r/a%2Fb%20c%2e%7E", "/app/a%2Fb%20c%2e%7E"},
		{"dot segments stay, too", "/r", "/app", "/r/a/./b/../c", "/app/a/./b/../c"},
		{"repeated slashes are preserved", "/r", "/app", "/r//a///b/", "/app//a///b/"},
		{"slashes right after the prefix are preserved", "/r", "/app", "/r//", "/app//"},
		{"slashes before the prefix are gone with it", "/r", "/app", "///r/x", "/app/x"},
		{"slashes within the prefix are removed with it", "/r/s", "/app", "/r//./s/x", "/app/x"},
		{"no path begins with two slashes", "/r", "/", "/r//evil.example/x", "/evil.example/x"},
		{"no double slash after a dot segment", "/r", "/", "/r/.//x", "/x"},
		{"no double slash at the root", "/", "/", "//x//y", "/x//y"},
		{"slashes alone are one", "/r", "/", "/r//", "/"},
		{"a prefix that is encoded without need", "/~joe", "/app", "/%7Ejoe/x", "/app/x"},
		{"parameters of the prefix stay", "/r", "/app", "/r;jsessionid=1/x", "/app;jsessionid=1/x"},
		{"at the root, too", "/r", "/", "/r;jsessionid=1", "/;jsessionid=1"},
		{"and odd characters", "/r", "/app", `/r/"<|>`, `/app/"<|>`},
		{"an encoded prefix", "/caf\u00e9", "/app", "/caf%C3%A9/x", "/app/x"},
		{"in lower case", "/caf\u00e9", "/app", "/caf%c3%a9/x", "/app/x"},
		{"a prefix with odd characters", "/a|b", "/app", "/a|b/x", "/app/x"},
		{"the same encoded", "/a|b", "/app", "/a%7cb/x", "/app/x"},
		{"an encoded target", "/r", "/caf%c3%a9", "/r/x", "/caf%c3%a9/x"},
		{"three dots are a name", "/r", "/app", "/r/...", "/app/..."},

		{"out of the prefix and back", "/r", "/app", "/r/../r/x", ""},
		{"out of the root", "/", "/app", "/../secret", ""},
		{"encoded", "/", "/app", "/%2e%2E/secret", ""},
		{"escape after another segment", "/", "/app", "/a/../../app2", ""},
		{"escape if slashes are merged", "/", "/app", "/a//../../secret", ""},
		{"escape if a backslash is a slash", "/", "/app", `/..\secret`, ""},
		{"escape if slashes are decoded", "/", "/app", "/..%2fsecret", ""},
		{"escape if backslashes are decoded", "/", "/app", "/x/..%5C..%5csecret", ""},
		{"escape if parameters are removed", "/", "/app", "/..;a=b/secret", ""},
		{"escape if encoded parameters are removed", "/", "/app", "/..%3bx/secret", ""},
		{"escape if slashes stay encoded", "/", "/app", "/a%2Fb/../../secret", ""},
		{"escape if slashes are decoded after dot segments", "/", "/app", "/a%2Fb/../..%2Fsecret", ""},
		{"escape if only some separators count", "/", "/app", `/a%2Fb\..\..\secret`, ""},
	} {
		rs := rewriteRoutes(t, tc.path, tc.to)
		rt := rs.set.All()[0]
		if found, _ := findRoutes(rs, tc.raw); found.Terminal() != rt && tc.want != "" {
			t.Errorf("%s: %s does not match %s", tc.what, tc.raw, tc.path)
			continue
		}
		got, ok := rewritePrefix(rt, tc.raw)
		if ok != (tc.want != "") || (ok && string(got) != tc.want) {
			t.Errorf("%s: %s at %s to %s is %q, %v; want %q", tc.what, tc.raw, tc.path, tc.to, got, ok, tc.want)
		}
	}
}

func TestRoutesThatCannotRewrite(t *testing.T) {
	for _, to := range []string{"app", "http://web/app", "/a?b", "/a#b", "/a b", "/a/../b", "/./a", "/a/%2e%2e", "/é", "/100%", "/a\\b"} {
		_, err := NewRoutes([]route.Route{{Path: "/x", To: to, Farm: "web", Chain: emptyChain(t)}})
		if err == nil || !strings.Contains(err.Error(), "invalid target path") {
			t.Errorf("%q: %v", to, err)
		}
	}
}

// As in mod_athena, a farm name in a mapped URL is replaced by a member and the path is kept. Other
// hosts are unchanged.
func TestAthena11HostOfAFarmIsReplacedAndThePathKept(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addPhysical("farm_one", "app1", "http://127.0.0.1:8081")
		answer := ""
		l.serve("127.0.0.1:8081", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", answer)
			echo(w, r)
		}))
		// The routes correspond to Apache's "ProxyPass /reports/ http://farm_one/reports/".
		l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(
			route.Route{Path: "/reports/", To: "/reports/", Farm: "farm_one", Chain: l.chain()},
		)})
		for _, tc := range []struct{ what, answer, want string }{
			{"a member", "http://127.0.0.1:8081/reports/y?z", "http://example.com/reports/y?z"},
			{"the farm", "http://farm_one/reports/y", "http://example.com/reports/y"},
			{"a host that is no farm", "http://farm_two/reports/y", "http://farm_two/reports/y"},
		} {
			answer = tc.answer
			got := l.get("/reports/a%2Fb?c=d")
			if !strings.HasPrefix(got.body, "GET /reports/a%2Fb?c=d\nHost: example.com\n") {
				t.Errorf("%s: the member gets\n%s", tc.what, got.body)
			}
			if to := got.Header.Get("Location"); to != tc.want {
				t.Errorf("%s: the client is sent to %s, want %s", tc.what, to, tc.want)
			}
			if o := l.outcome(); o.Member.Name != "app1" || o.Target != "/reports/a%2Fb?c=d" {
				t.Errorf("%s: outcome %+v, member %s", tc.what, o, o.Member.Name)
			}
		}
	})
}

// Static servers, the local origin and other nodes all receive the rewritten path. Between agents,
// the signature covers the rewritten path, and the second agent does not rewrite it again.
func TestRewritingForAllMembers(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr, "web")
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8081")
		l.addPhysical("web", "app2", "h2c://127.0.0.1:8082")
		for _, addr := range []string{"127.0.0.1:8079", "127.0.0.1:8080", "127.0.0.1:8081"} {
			l.serve(addr, http.HandlerFunc(echo))
		}
		l.serveH2C("127.0.0.1:8082", http.HandlerFunc(echo))
		l.proofs = map[string]Proof{"front": newTestSigner("secret", enforce), "www1": newTestSigner("secret", enforce)}
		site := func(own string) *Settings {
			return &Settings{
				Routes: l.routes(
					route.Route{Path: "/public", To: "/app", Farm: "web", Chain: l.chain("shuffle")},
					route.Route{Path: "/app", To: "/twice", Farm: "web", Chain: l.chain("shuffle")},
				),
				Origins: []*Origin{newTestOrigin("web", own)},
			}
		}
		h := l.serveAgent("front", frontAddr, site("127.0.0.1:8079"))
		l.serveAgent("www1", "10.0.0.2:80", site("127.0.0.1:8080"))
		for _, name := range []string{"front", "www1", "app1", "app2"} {
			s := site("127.0.0.1:8079")
			s.Routes = l.routes(route.Route{Path: "/public", To: "/app", Farm: "web", Chain: l.chain("order " + name)})
			h.SetSite(s)
			for what, req := range map[string]string{
				"a request":            rawRequest("GET", "/public/a%2Fb?x=1"),
				"one in absolute form": "GET http://example.com/public/a%2Fb?x=1 HTTP/1.1\nHost: example.com\n\n",
				"one of HTTP/1.0":      "GET /public/a%2Fb?x=1 HTTP/1.0\nHost: example.com\n\n",
			} {
				got := l.send(req)
				o := l.outcome()
				if got.StatusCode != 200 || !strings.HasPrefix(got.body, "GET /app/a%2Fb?x=1\nHost: example.com\n") || o.Member.Name != name || o.Unproved != 0 {
					t.Errorf("%s, at %s: got %d by %s, %d not proved\n%s", what, name, got.StatusCode, o.Member.Name, o.Unproved, got.body)
				}
			}
		}
	})
}

func TestPathEscapingTheRouteIsRejected(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addPhysical("web", "app1", "http://127.0.0.1:8081")
		l.serve("127.0.0.1:8081", http.HandlerFunc(echo))
		h := l.serveAgent("front", frontAddr, &Settings{Routes: l.routes(
			route.Route{Path: "/", To: "/app", Farm: "web", Chain: l.chain()},
			route.Route{Path: "/plain", Farm: "web", Chain: l.chain()},
		)})
		for target, want := range map[string]int{
			"/x/../y": 200, "/../y": 400, "/x/%2e%2e/%2e%2e/y": 400, "/..;/y": 400, "/plain/x/..;/y": 200, "/..%2fy": 400,
			"/a;b%2fc/..%2f..": 400, "/a;b%2fc/..%2fd": 200,
		} {
			got := l.get(target)
			o := l.outcome()
			if got.StatusCode != want || (o.Reason == "readings") != (want == 400) {
				t.Errorf("%s: got %d, reason %q; want %d", target, got.StatusCode, o.Reason, want)
			}
			if e := h.Explain(Question{Target: target}); (e.Status == 400) != (want == 400) {
				t.Errorf("%s is explained as %d", target, e.Status)
			}
		}
	})
}

// A redirect to a static server must have the rewritten path. A redirect to an agent must have the
// original path, because that agent does the rewriting itself.
func TestRedirectOfARouteThatRewrites(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8081")
		h := l.serveAgent("front", frontAddr, &Settings{})
		for name, want := range map[string]string{"www1": "http://other.example/public/x?y", "app1": "http://other.example/app/x?y"} {
			h.SetSite(&Settings{Routes: l.routes(
				route.Route{Path: "/public", To: "/app", Farm: "web", Chain: l.chain("order "+name, "redirect other.example")},
			)})
			if got := l.get("/public/x?y"); got.StatusCode != 302 || got.Header.Get("Location") != want {
				t.Errorf("%s: got %d, Location %q, want %q", name, got.StatusCode, got.Header.Get("Location"), want)
			}
			if e := h.Explain(Question{Target: "/public/x?y"}); e.Redirect != want || e.To != "/app/x" {
				t.Errorf("%s: explained as %q, path %q; want %q, /app/x", name, e.Redirect, e.To, want)
			}
		}
	})
}

func TestClientIP(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		l.addNode("www1", "10.0.0.2:80", "web")
		l.addPhysical("web", "app1", "http://127.0.0.1:8080")
		l.serve("127.0.0.1:8080", http.HandlerFunc(echo))
		l.serveAgent("www1", "10.0.0.2:80", &Settings{Origins: []*Origin{newTestOrigin("web", "127.0.0.1:8080")}})
		h := l.serveAgent("front", frontAddr, &Settings{})
		const proxyAddr = "192.0.2.9"
		for _, tc := range []struct {
			what string
			on   bool
			to   string
			from string
			head []string
			want []string
		}{
			{"an untrusted client's header", true, "app1", clientAddr, []string{"Client-IP: 1.2.3.4", "client_ip: 1.2.3.4"}, []string{clientAddr}},
			{"no header", true, "app1", clientAddr, nil, []string{clientAddr}},
			{"a trusted proxy's", true, "app1", proxyAddr, []string{"Client-IP: 1.2.3.4", "X-Forwarded-For: 5.6.7.8"}, []string{"5.6.7.8"}},
			{"over a hop", true, "www1", clientAddr, []string{"Client-IP: 1.2.3.4"}, []string{clientAddr}},
			{"disabled", false, "app1", clientAddr, []string{"Client-IP: 1.2.3.4"}, nil},
			{"disabled, from a trusted proxy", false, "app1", proxyAddr, []string{"Client-IP: 1.2.3.4"}, []string{"1.2.3.4"}},
		} {
			s := l.webSite("order " + tc.to)
			s.ClientIP, s.Trusted = tc.on, []netip.Prefix{netip.MustParsePrefix(proxyAddr + "/32")}
			h.SetSite(s)
			got := l.sendTo(frontAddr, tc.from, rawRequest("GET", "/", tc.head...))
			if d := cmp.Diff(tc.want, echoedHeader(got.body, "Client-Ip")); d != "" || len(echoedHeader(got.body, "Client_ip")) > 0 {
				t.Errorf("%s: Client-IP (-want +got):\n%s%s", tc.what, d, got.body)
			}
		}
	})
}

// FuzzRewrite checks that a rewritten path never escapes the route's To prefix, whether the member
// uses the path as is, normalizes it, or merges its slashes.
func FuzzRewrite(f *testing.F) {
	routes := map[string]*Routes{}
	for _, path := range []string{"/", "/reports", "/a|b/caf\u00e9"} {
		for _, to := range []string{"/", "/app", "/reports/deep"} {
			routes[path+" "+to] = rewriteRoutes(f, path, to)
		}
	}
	f.Add("/reports/../reports/x")
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		f.Add("/reports" + randomPath(r))
		f.Add(randomPath(r) + "/reports" + randomPath(r))
	}
	f.Fuzz(func(t *testing.T, raw string) {
		if !strings.HasPrefix(raw, "/") || !headers.IsVisible(raw) || strings.ContainsAny(raw, "?#") {
			return
		}
		for name, rs := range routes {
			rt := rs.set.All()[0]
			found, err := findRoutes(rs, raw)
			if err != nil || found.Terminal() != rt {
				continue
			}
			got, ok := rewritePrefix(rt, raw)
			if !ok {
				continue
			}
			for w := range urlpath.AllQuirks + 1 {
				reading := urlpath.WithoutParameters(urlpath.NormalizeWith(string(got), w))
				if rest, is := strings.CutPrefix(reading, rs.all[0].to); !is || (rest != "" && rest[0] != '/') {
					t.Errorf("%s: %q is %q, which may be read as %q", name, raw, got, reading)
				}
			}
			if (!strings.HasSuffix(raw, strings.TrimPrefix(string(got), rs.all[0].to)) && rs.all[0].to != "") || strings.HasPrefix(string(got), "//") {
				t.Errorf("%s: %q became %q: the part after the prefix changed", name, raw, got)
			}
		}
	})
}

// rewritePrefix applies the route rt to a raw request path, and returns the path that a member
// receives. It returns false if the proxy rejects the path.
func rewritePrefix(rt *router.Route, raw string) (path []byte, ok bool) {
	r := filter.Request{Head: &h1.Request{MaxForwards: -1}, Path: &urlpath.Path{Raw: raw}}
	r.Rules = router.AppendRules(nil, router.Matches{rt}, nil, 0)
	err := r.Admit(0)
	return r.UpstreamPath, err == nil
}

// findRoutes returns the routes that match a raw path, and an error if the path is ambiguous.
func findRoutes(rs *Routes, raw string) (router.Matches, error) {
	table := router.NewTable(router.Config{Routes: rs.set})
	return table.Find(nil, &router.Request{Path: new(urlpath.Parse(raw))})
}
