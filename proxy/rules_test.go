package proxy

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/route"
)

const (
	usersFile = "internal/routing/htpasswd/testdata/users"
	tlsProxy  = "10.9.0.1" // a trusted proxy
)

func networks(s string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(s)} }

func basicAuthHeader(name, password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
}

// siteWithRoutes returns a site with the given routes and a listener on port 80.
func (l *lab) siteWithRoutes(list ...route.Route) *Settings {
	for i := range list {
		list[i].Chain = l.chain()
	}
	return &Settings{
		Routes: l.routes(list...), Trusted: networks(tlsProxy + "/32"), Listeners: []Listener{{Port: 80}},
		StatusPath: "/backhand/", Status: respondWithName("the map"),
	}
}

// startHopWithSite starts a front and a member agent, both with site s. The member's origin serves
// the farm web.
func (l *lab) startHopWithSite(s *Settings, web http.HandlerFunc) *Proxy {
	l.addNode("front", frontAddr)
	l.addNode("a", "10.0.0.2:80", "web")
	l.serve("127.0.0.1:8080", web)
	same := *s
	same.Origins = []*Origin{newTestOrigin("web", "127.0.0.1:8080")}
	l.serveAgent("a", "10.0.0.2:80", &same)
	return l.serveAgent("front", frontAddr, s)
}

// getAsHTTPS sends a GET from a trusted proxy, with headers saying that the client used
// HTTPS.
func (l *lab) getAsHTTPS(client, target string, fields ...string) reply {
	return l.sendTo(frontAddr, tlsProxy, rawRequest("GET", target, append(fields, "X-Forwarded-Proto: https", "X-Forwarded-For: "+client)...))
}

// newExplainHandler returns a Proxy with the given routes, for tests that only call Explain.
func newExplainHandler(t testing.TB, list ...route.Route) *Proxy {
	rs, err := NewRoutes(list)
	if err != nil {
		t.Fatal(err)
	}
	snap := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
	return New(Config{Snapshot: func() *node.Snapshot { return snap }}, &Settings{Routes: rs, Listeners: []Listener{{Name: "a", Port: 80}, {Name: "b", Port: 8448}}})
}

func TestOrderOfRoutes(t *testing.T) {
	list := []route.Route{
		{Name: "root"},
		{Name: "first", When: `query("a") != ""`},
		{Name: "second", When: `query("b") != ""`, NoInherit: true},
		{Name: "php", Files: []string{"*.php"}},
		{Name: "deep", Path: "/deep"},
		{Name: "robots", When: `query("bot") != "" || query("q") contains "a b" || path endsWith "/secret"`, Answer: 403},
		{Name: "config", Files: []string{"config.php"}, Answer: 404},
		{Name: "ping", When: `query("ping") != ""`, Answer: 204},
		{Name: "below", Host: []string{"*.example.com"}},
		{Name: "further", Host: []string{"*.eu.example.com"}},
		{Name: "shop", Host: []string{"shop.example.com"}, Path: "/cart"},
		{Name: "port", Listen: []uint16{8448}, Path: "/cart"},
	}
	for i := range list {
		if list[i].Answer == 0 {
			list[i].Farm, list[i].Chain = "web", emptyChain(t)
		}
	}
	h := newExplainHandler(t, list...)
	for _, tc := range []struct{ what, host, target, want string }{
		{"the port goes before the host", "shop.example.com:8448", "/cart", "port"},
		{"other requests on that port use the other routes", "x:8448", "/deep", "deep"},
		{"a host before a pattern", "shop.example.com", "/cart", "shop"},
		{"a pattern before a longer path", "shop.example.com", "/deep", "below"},
		{"at any depth", "A.b.example.com.", "/", "below"},
		{"the longer pattern", "a.eu.example.com", "/", "further"},
		{"not for the domain itself", "example.com", "/", "root"},
		{"not for a domain with the same suffix", "badexample.com", "/", "root"},
		{"a path before files and conditions", "x", "/deep/a.php?a=1", "deep"},
		{"files before conditions", "x", "/a.php?a=1", "php"},
		{"conditions in their order", "x", "/?b=1&a=1", "first"},
		{"a rejecting condition keeps its order", "x", "/?bot=1&b=1", "second"},
		{"a rejecting condition precedes longer paths", "x", "/deep?bot=1&b=1", "robots"},
		{"a rejecting condition precedes file patterns", "x", "/a.php?%62ot=1", "robots"},
		{"a rejecting file pattern precedes longer paths", "x", "/deep/config.php", "config"},
		{"other fixed responses do not precede longer paths", "x", "/deep?ping=1", "deep"},
		{"a condition reads the path as routes do", "x", "//a/%73ecret;x", "robots"},
		{"a query argument as PHP parses it", "x", "/?q=%;a+%62", "robots"},
		{"a query argument as Perl parses it", "x", "/?c=1;bot=1", "robots"},
		{"every interpretation of the path", "x", "/a%2Fsecret", ""},
	} {
		if e := h.Explain(Question{Scheme: "http", Host: tc.host, Target: tc.target, RouteOnly: true}); e.Route != tc.want {
			t.Errorf("%s: %s%s takes %q, want %q", tc.what, tc.host, tc.target, e.Route, tc.want)
		}
	}
}

func TestRedirectTargets(t *testing.T) {
	for _, tc := range []struct{ path, redirect, target, want string }{
		{"/", "https://b.example", "/", "https://b.example/"},
		{"/", "https://b.example/", "/a%2Fb%0D?c=%0A", "https://b.example/a%2Fb%0D?c=%0A"},
		{"/old", "/new", "/old", "/new"},
		{"/old", "/new", "/%6Fld/a/?b", "/new/a/?b"},
		{"/dav", "/remote/", "/dav", "/remote/"},
		{"/", "/index.html", "/", "/index.html"},
		{"/old", "/gone.html?", "/old/a?b", "/gone.html"},
		{"/old", "/find?q={query.id}", "/old/a?id=%26", "/find?q=%26"},
		{"/old", "{scheme}://www.{host}{uri}", "/old/a?b", "http://www.a.example/old/a?b"},
		{"/old", "/", "/old//evil.example", "/evil.example"},
		{"/old", "/", `/old/\evil.example`, "/%5Cevil.example"},
		{"/", "{path}/", "//evil.example", "/evil.example/"},
		{"/old", "https://b.example", "/old;@evil.example", "https://b.example/;@evil.example"},
		{"/", "/new", "/../a", ""},
	} {
		e := newExplainHandler(t, route.Route{Path: tc.path, Redirect: tc.redirect}).Explain(Question{Host: "a.example:81", Target: tc.target})
		if e.Redirect != tc.want || (e.Status == 308) != (tc.want != "") {
			t.Errorf("%s to %s: %s leads to %d %q, want %q", tc.path, tc.redirect, tc.target, e.Status, e.Redirect, tc.want)
		}
	}
}

func FuzzRedirectStaysAtItsHost(f *testing.F) {
	h := newExplainHandler(f, route.Route{Path: "/a", Redirect: "/"}, route.Route{Path: "/b", Redirect: "https://example.com"}, route.Route{Redirect: "{path}/"})
	for _, s := range []string{"/a//x", `/a/\x`, "/b;@x", "//x"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, target string) {
		_ = CheckRedirect(target)
		to := h.Explain(Question{Host: "example.com", Target: target}).Redirect
		if u, err := url.Parse(strings.ReplaceAll(to, `\`, "/")); (err == nil && u.Host != "" && u.Host != "example.com") || strings.HasPrefix(to, "//") {
			t.Errorf("%q leads to %q", target, to)
		}
	})
}

func TestListenerSendsToHTTPS(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		s := l.siteWithRoutes(route.Route{Path: "/a", Farm: "web"}, route.Route{Path: "/.well-known", Farm: "web"}, route.Route{Path: "/plain", Listen: []uint16{80}, Farm: "web"})
		s.Listeners[0].ToHTTPS, s.HTTPSPort = true, 8443
		l.startHopWithSite(s, echo) // the member's listener must not redirect the hop
		for _, tc := range []struct {
			what string
			got  reply
			want string
		}{
			{"a client", l.get("/a/%7e?b"), "308 https://example.com:8443/a/%7e?b"},
			{"without a route", l.get("/b"), "308 https://example.com:8443/b"},
			{"an untrusted client that claims https", l.get("/a", "X-Forwarded-Proto: https"), "308 https://example.com:8443/a"},
			{"by address", l.send("GET /a HTTP/1.1\nHost: [::1]:80\n\n"), "308 https://[::1]:8443/a"},
			{"without a host", l.send("GET /a HTTP/1.0\n\n"), "400 "},
			{"a trusted proxy says https", l.getAsHTTPS(clientAddr, "/a"), "200 "},
			{"the status page", l.get("/backhand/"), "200 "},
			{"a challenge", l.get("/.well-known/acme-challenge/abc"), "200 "},
			{"a path that only starts like a challenge", l.get("/.well-known/acme-challenge/../x"), "308 https://example.com:8443/.well-known/acme-challenge/../x"},
			{"a route that names the port", l.get("/plain"), "200 "},
		} {
			if got := fmt.Sprint(tc.got.StatusCode, " ", tc.got.Header.Get("Location")); got != tc.want {
				t.Errorf("%s: %s, want %s", tc.what, got, tc.want)
			}
		}
	})
}

func TestHeaderRulesApplyOnce(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.streams = true
		s := l.siteWithRoutes(route.Route{
			Farm: "web",
			RequestFields: []route.Field{
				{Name: "Host", Value: "inner.example"},
				{Name: "X-User", Value: "{user}"},
				{Name: "X-Tag", Value: "ours", Add: true},
				{Name: "X-Forwarded-Proto", Value: "https"},
				{Name: "X-Forwarded-Port"},
				{Name: "X-Id", Value: "{id}"},
				{Name: "X-All", Value: "{client} {method} {scheme} {host} {port} {uri} {query.q} {cookie.c} {header.x-tag}"},
			},
			ResponseFields: []route.Field{
				{Name: "server"},
				{Name: "Via"},
				{Name: "X-Id", Value: "{id}"},
				{Name: "X-By", Value: "{member}"},
				{Name: "Set-Cookie", Value: "{value}; Secure"},
			},
		}, route.Route{Path: "/no", Answer: 403}, route.Route{Path: "/moved", Redirect: "/"}, route.Route{Path: "/idle", Farm: "idle"})
		s.Listeners[0].ResponseFields = []route.Field{{Name: "Vary", Value: "B", Add: true}, {Name: "X-By", Value: "listener"}}
		l.startHopWithSite(s, func(w http.ResponseWriter, r *http.Request) {
			h := w.Header()
			h["Server"], h["Vary"], h["Set-Cookie"] = []string{"old"}, []string{"A"}, []string{"a=1", "b=2"}
			h.Set("Location", "http://inner.example/next")
			echo(w, r)
		})
		r := l.send(rawRequest("POST", "/%0d%0a?q=%0A", "X-User: root", "X_User: root", "X-Tag: theirs", "Cookie: b=1; c=%22",
			"Connection: X-All", "Transfer-Encoding: chunked") + "0\nX-User: root\nX-Sum: 1\n\n")
		id := l.outcome().ID
		for name, want := range map[string]string{
			"Host": "inner.example", "X-Forwarded-Host": "example.com", "X-Tag": "theirs|ours", "X-Forwarded-Proto": "https", "X-Forwarded-Port": "",
			"X-Id": id, "X-Sum": "1", "X-All": clientAddr + " POST http example.com 80 /%0d%0a?q=%0A %0A %22 theirs",
		} {
			if got := strings.Join(echoedHeader(r.body, name), "|"); got != want {
				t.Errorf("the origin received %s: %q, want %q", name, got, want)
			}
		}
		if strings.Contains(r.body, "root") || len(id) != 32 {
			t.Errorf("the id is %q, and the origin reads\n%s", id, r.body)
		}
		for name, want := range map[string]string{
			"Server": "", "Via": "", "Vary": "A|B", "X-Id": id, "X-By": "a", "Set-Cookie": "a=1; Secure|b=2; Secure", "Location": "http://example.com/next",
		} {
			if got := strings.Join(r.Header[name], "|"); got != want {
				t.Errorf("the client received %s: %q, want %q", name, got, want)
			}
		}
		for target, want := range map[string]string{"/no": "403 B", "/moved": "308 B", "/idle": "503 B", "/a b": "400 B", "/backhand/": "200 "} {
			if r := l.get(target); fmt.Sprint(r.StatusCode, " ", r.Header.Get("Vary")) != want || (target == "/no" && r.body != "") {
				t.Errorf("%s: got %d %v %q, want %s", target, r.StatusCode, r.Header, r.body, want)
			}
		}
	})
}

func TestRouteWithoutFarmAddsItsRules(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.startHopWithSite(l.siteWithRoutes(
			route.Route{Listen: []uint16{80}, Allow: networks("192.0.0.0/8")},
			route.Route{Path: "/admin", Farm: "web", To: "/app", Allow: networks("192.0.2.0/24")},
			route.Route{Path: "/admin/upload", MaxBody: 1},
			route.Route{Path: "/admin/open", Allow: networks("0.0.0.0/0")},
		), echo)
		for _, tc := range []struct{ what, from, target, want string }{
			{"inherits the farm and the path", clientAddr, "/admin/upload", "200 GET /app/upload"},
			{"inherits access rules despite a port-wide rule", "192.1.1.1", "/admin/upload", "403"},
			{"a longer path's rules replace them", "192.1.1.1", "/admin/open", "200 GET /app/open"},
			{"port-wide rules still apply", "10.1.1.1", "/admin/open", "403"},
			{"no route with a farm matches", clientAddr, "/", "404"},
		} {
			if r := l.getAsHTTPS(tc.from, tc.target); !strings.HasPrefix(fmt.Sprint(r.StatusCode, " ", r.body), tc.want) {
				t.Errorf("%s: %d %s, want %s", tc.what, r.StatusCode, r.body, tc.want)
			}
		}
	})
}

// noTermsProof is a Proof whose signature leaves out one header: the one in which the front sends a
// route's limits to the member's agent.
type noTermsProof struct{ Proof }

func (p noTermsProof) Append(dst []byte, c *Claim) []byte {
	if slices.Contains(c.Limit, ',') {
		return dst
	}
	return p.Proof.Append(dst, c)
}

func TestRouteLimitsApplyBehindAHop(t *testing.T) {
	keyed := newTestSigner("secret", enforce)
	for _, tc := range []struct {
		what   string
		proofs map[string]Proof
		want   []int
	}{
		{"without keys", nil, []int{200, 200, 413, 504, 413, 413}},
		{"with keys", map[string]Proof{"front": keyed, "a": keyed}, []int{200, 200, 413, 504, 413, 413}},
		{"the node ignores unsigned limits", map[string]Proof{"front": noTermsProof{keyed}, "a": keyed}, []int{413, 504, 413, 504, 413, 413}},
	} {
		inLab(t, func(t *testing.T, l *lab) {
			s := l.siteWithRoutes(route.Route{Farm: "web"}, route.Route{Path: "/more", MaxBody: -1, ResponseHead: 3 * time.Second},
				route.Route{Path: "/less", MaxBody: 2})
			s.MaxBody, s.ResponseHead, l.proofs = 4, time.Second, tc.proofs
			l.startHopWithSite(s, func(_ http.ResponseWriter, r *http.Request) {
				if r.Header.Get(hop.HeaderTerms) != "" {
					t.Error("the origin received the route limits header")
				}
				if r.URL.Query().Has("slow") {
					time.Sleep(2 * time.Second)
				}
			})
			got := []int{
				l.send(rawRequest("POST", "/more", "Content-Length: 5") + "12345").StatusCode,
				l.get("/more?slow").StatusCode,
				l.send(rawRequest("POST", "/", "Content-Length: 5", hop.HeaderTerms+": -1,0") + "12345").StatusCode,
				l.get("/?slow").StatusCode,
				l.send(rawRequest("POST", "/less", "Content-Length: 3") + "123").StatusCode,
				l.send(rawRequest("POST", "/less", "Transfer-Encoding: chunked") + "3\n123\n0\n\n").StatusCode,
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("%s: %v, want %v", tc.what, got, tc.want)
			}
		})
	}
}

func FuzzRouteLimits(f *testing.F) {
	f.Add("-1,60000,later")
	f.Fuzz(func(t *testing.T, s string) {
		if got, ok := hop.ParseRouteLimits(s); ok && got.ResponseHeaderTimeout < 0 {
			t.Errorf("%q is %v", s, got)
		}
	})
}

func TestRouteRateLimit(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		site := func() *Settings {
			return l.siteWithRoutes(route.Route{Farm: "web"}, route.Route{Path: "/login", Rate: route.Rate{Requests: 6, Per: time.Minute, Burst: 2}})
		}
		h := l.startHopWithSite(site(), echo)
		want := func(what string, r reply, status int, retry string) {
			t.Helper()
			if r.StatusCode != status || r.Header.Get("Retry-After") != retry {
				t.Errorf("%s: %d, Retry-After %q", what, r.StatusCode, r.Header.Get("Retry-After"))
			}
		}
		h.Explain(Question{Target: "/login", Client: netip.MustParseAddr(clientAddr)})
		want("the first", l.get("/login"), 200, "")
		want("the second, through a proxy", l.getAsHTTPS(clientAddr, "/login"), 200, "")
		want("the third, however spelt", l.get("//%6Cogin/x"), 429, "10")
		want("another path", l.get("/"), 200, "")
		want("another client of that proxy", l.getAsHTTPS("192.0.2.8", "/login"), 200, "")
		h.SetSite(site())
		for i := range 40 {
			want("after a reload, with a forged address", l.get("/login", fmt.Sprint("X-Forwarded-For: 10.1.1.", i)), 429, "10")
		}
		if f := h.Findings(); len(f) != 1 || !strings.Contains(f[0].Text, clientAddr) {
			t.Errorf("the findings are %v", f)
		}
		time.Sleep(10 * time.Second)
		want("after Retry-After", l.get("/login"), 200, "")
	})
}

func TestBasicAuthForRoutesAndStatusPage(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		inside := networks("10.0.0.0/8")
		s := l.siteWithRoutes(route.Route{Farm: "web", Users: usersFile, Allow: inside, RequestFields: []route.Field{{Name: "X-User", Value: "{user}"}}},
			route.Route{Path: "/lost", Users: usersFile + ".lost"})
		s.StatusUsers, s.StatusAllow = usersFile, inside
		h, right := l.startHopWithSite(s, echo), basicAuthHeader("sha1", "sésame: 1")
		for _, path := range []string{"/", "/backhand/metrics"} {
			for what, tc := range map[string]struct {
				got  reply
				want int
			}{
				"the password":                 {l.getAsHTTPS("10.1.1.1", path, right), 200},
				"none":                         {l.getAsHTTPS("10.1.1.1", path), 401},
				"a wrong one":                  {l.getAsHTTPS("10.1.1.1", path, basicAuthHeader("sha1", "x")), 401},
				"two":                          {l.getAsHTTPS("10.1.1.1", path, basicAuthHeader("root", "x"), right), 401},
				"from outside":                 {l.getAsHTTPS(clientAddr, path, right), 403},
				"a guess from there":           {l.getAsHTTPS(clientAddr, path, basicAuthHeader("sha1", "x")), 403},
				"over plain http":              {l.sendTo(frontAddr, "10.1.1.1", rawRequest("GET", path, right)), 403},
				"no challenge over plain http": {l.sendTo(frontAddr, "10.1.1.1", rawRequest("GET", path)), 403},
			} {
				if r := tc.got; r.StatusCode != tc.want || (r.Header.Get("WWW-Authenticate") != "") != (tc.want == 401) {
					t.Errorf("%s, %s: %d %v, want %d", path, what, r.StatusCode, r.Header, tc.want)
				}
			}
		}
		if r := l.getAsHTTPS("10.1.1.1", "/", right); echoedHeader(r.body, "Authorization") != nil || !slices.Equal(echoedHeader(r.body, "X-User"), []string{"sha1"}) {
			t.Errorf("the origin reads\n%s", r.body)
		}
		if r, f := l.getAsHTTPS("10.1.1.1", "/lost", right), h.Findings(); r.StatusCode != 401 || len(f) != 1 || f[0].Kind != "users" {
			t.Errorf("without the file: %d, and the findings %v", r.StatusCode, f)
		}
	})
}
