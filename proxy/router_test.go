package proxy

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/urlpath"
)

func anyChain(t testing.TB) *candidacy.Chain {
	c, errs := candidacy.NewRegistry().Parse(nil)
	if errs != nil {
		t.Fatal(errs)
	}
	return c
}

func testRoutes(t testing.TB, farms map[string]Route) *Routes {
	var list []Route
	for f, r := range farms {
		r.Farm, r.Chain = f, anyChain(t)
		list = append(list, r)
	}
	rs, err := NewRoutes(list)
	if err != nil {
		t.Fatal(err)
	}
	return rs
}

func routeOf(rs *Routes, host, path string) *compiledRoute {
	return rs.compiled().find(make(matchedRoutes, 4), routeSearch{host: headers.HostName(host)}, urlpath.Normalize(path), 0).terminal()
}

func TestFindRoute(t *testing.T) {
	rs := testRoutes(t, map[string]Route{
		"root":     {Path: "/"},
		"app":      {Path: "/app"},
		"deep":     {Path: "/app/deep/"},
		"php":      {Path: "/app", Files: []string{"*.php", "*.asp"}},
		"shop":     {Path: "/", Host: []string{"Shop.example", "shop.test:8080"}},
		"shop-app": {Path: "/app/cart", Host: []string{"shop.example"}},
		"six":      {Path: "/", Host: []string{"[2001:db8::1]"}},
		"cafe":     {Path: "/caf\u00e9"},
		"odd":      {Path: "/files", Files: []string{"\u00fcber *.pdf", "%7e[a-c]?.txt", "%2A"}},
		"version":  {Path: "/app;v=1"},
	})
	for _, tc := range []struct{ what, host, path, want string }{
		{"the root is the default", "x", "/else", "root"},
		{"a prefix", "x", "/app/x", "app"},
		{"the prefix itself", "x", "/app", "app"},
		{"whole segments only", "x", "/apple", "root"},
		{"an encoded slash is not a separator", "x", "/app%2Fdeep", "root"},
		{"the longest prefix wins", "x", "/app/deep/x", "deep"},
		{"a slash at the end does not count", "x", "/app/deep", "deep"},
		{"a file pattern beats none", "x", "/app/a.php", "php"},
		{"the second pattern", "x", "/app/a.asp", "php"},
		{"a pattern may match in the middle", "x", "/app/a.php/news", "php"},
		{"a longer path beats a pattern", "x", "/app/deep/a.php", "deep"},
		{"a pattern matches whole segments", "x", "/app/a.phpx", "app"},
		{"a host beats a longer path", "shop.example", "/app/deep", "shop"},
		{"host and path", "shop.example", "/app/cart/1", "shop-app"},
		{"case of a host does not count", "SHOP.EXAMPLE", "/", "shop"},
		{"the host's port is ignored", "shop.example:8080", "/", "shop"},
		{"a trailing dot in the host is ignored", "shop.example.", "/", "shop"},
		{"a second host", "shop.test", "/", "shop"},
		{"IPv6", "[2001:db8::1]:80", "/", "six"},
		{"IPv6 in another form", "[2001:DB8:0:0::1]", "/", "six"},
		{"a pattern is encoded as paths are", "x", "/files/%c3%bcber%20uns.pdf", "odd"},
		{"a decoded pattern keeps its meaning", "x", "/files/%7Eb1.txt", "odd"},
		{"an encoded asterisk is literal", "x", "/files/*", "odd"},
		{"an encoded asterisk is not a wildcard", "x", "/files/a", "root"},
		{"parameters do not count", "x", "/app;v=2/x;y", "app"},
		{"parameters in a file name are ignored", "x", "/app/a.php;jsessionid=1", "php"},
		{"parameters count if the route has them", "x", "/app;v=1/x", "version"},
		{"letters beyond ASCII are encoded", "x", "/caf%C3%A9/1", "cafe"},
		{"no host at all", "", "/app", "app"},
	} {
		if got := routeOf(rs, tc.host, tc.path); got == nil || got.Farm != tc.want {
			t.Errorf("%s: %s%s goes to %+v, want %s", tc.what, tc.host, tc.path, got, tc.want)
		}
	}
}

func TestFindNoRoute(t *testing.T) {
	rs := testRoutes(t, map[string]Route{"app": {Path: "/app"}, "php": {Path: "/php", Files: []string{"*.php"}}})
	for _, p := range []string{"/", "/php/a.html", "/ap"} {
		if got := routeOf(rs, "x", p); got != nil {
			t.Errorf("%s goes to %s, want no route", p, got.Farm)
		}
	}
	if routeOf(nil, "x", "/") != nil {
		t.Error("an empty route table returned a route")
	}
}

func TestNewRoutesReportsEveryError(t *testing.T) {
	c := anyChain(t)
	for _, tc := range []struct {
		what string
		list []Route
		want []string // substrings of the error; empty for success
	}{
		{"equal host and path", []Route{{Path: "/a", Farm: "x", Chain: c}, {Path: "/a/", Farm: "y", Chain: c}}, []string{"another route has the same"}},
		{"equal in one of the hosts", []Route{{Host: []string{"a", "b"}, Farm: "x", Chain: c}, {Host: []string{"B:80"}, Farm: "y", Chain: c}}, []string{`host "b"`}},
		{"equal in one of the files", []Route{{Files: []string{"*.a", "*.b"}, Farm: "x", Chain: c}, {Files: []string{"*.b"}, Farm: "y", Chain: c}}, []string{`file "*.b"`}},
		{"other files", []Route{{Files: []string{"*.a"}, Farm: "x", Chain: c}, {Files: []string{"*.b"}, Farm: "y", Chain: c}, {Farm: "z", Chain: c}}, nil},
		{"all errors at once", []Route{
			{Path: "a", Farm: "x", Chain: c},
			{Path: "/b", Files: []string{"[", "a/b"}, Farm: "x", Chain: c},
			{Path: "/c", Farm: "a b"},
			{Path: "/d", Farm: "x", Chain: c, WhenEmpty: "all"},
		}, []string{"start with a slash", `pattern "["`, `pattern "a/b"`, "invalid farm name", "missing chain", `when_empty is "all"`}},
	} {
		_, err := NewRoutes(tc.list)
		if err == nil {
			if tc.want != nil {
				t.Errorf("%s: no error", tc.what)
			}
			continue
		}
		if tc.want == nil {
			t.Errorf("%s: %v", tc.what, err)
		}
		for _, w := range tc.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: the error lacks %q:\n%v", tc.what, w, err)
			}
		}
	}
}

func TestFindAllocatesNothing(t *testing.T) {
	rs := testRoutes(t, map[string]Route{"a": {Path: "/app"}, "b": {Path: "/", Host: []string{"x.example"}}})
	if n := testing.AllocsPerRun(100, func() { routeOf(rs, "x.example", "/app/a/b.html") }); n != 0 {
		t.Errorf("finding a route allocates %v times", n)
	}
}

// Access rules must hold if a server decodes a path in several steps, or if two servers decode it
// in turn.
func TestPathsAmbiguousAfterSeveralDecodingSteps(t *testing.T) {
	s := newSite(&Site{Routes: testRoutes(t, map[string]Route{"root": {Path: "/"}, "intern": {Path: "/intern"}})})
	for path, want := range map[string]string{
		"/x/..%2Fintern;a%2F..":        "..%2Fintern;a%2F..", // Tomcat: parameters, then slashes, then dots
		"/x/..;a/intern/..;a/..":       "..;a",               // nginx removes a segment, and Tomcat another one
		"/x/intern;a%2F..%2F..":        "",
		"/x/a%2Fb;c%2Fd/e":             "",
		"/x/a;b=c/../d;e=f%2F../g":     "",
		"/intern/a;b%2Fc":              "",
		"/x/..%2Fy;a%2F../z%5C;intern": "",
	} {
		at := urlpath.Parse(path)
		_, err := checkedRoutes(s, &at)
		part := ""
		if e, ok := errors.AsType[*failure.AmbiguousPathError](err); ok {
			part = e.Part
		}
		if part != want {
			t.Errorf("%s: refused for %q, want %q", path, part, want)
		}
	}
}

func BenchmarkPath(b *testing.B) {
	for _, path := range []string{
		"/static/js/main.4f5d2a.js", "/api/v4/projects/group%2Fproject/repository", "//static//a", "/a/../b/" + strings.Repeat("x%2F../", 1000),
	} {
		rs := testRoutes(b, map[string]Route{"root": {Path: "/"}, "api": {Path: "/api"}})
		s := newSite(&Site{Routes: rs, Status: named("status"), StatusPath: "/backhand/"})
		b.Run(path[:min(len(path), 20)], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				at := urlpath.Parse(path)
				_, _ = s.table.matchStatusPath(&at)
				_, _ = checkedRoutes(s, &at)
			}
		})
	}
}

// The parts list holds path fragments from which the tests build attempts to bypass access rules.
var parts = []string{
	"/app", "/app", "/intern", "/none", "/backhand", "/x", "/a.php", "/", "/", "/.", "/..", "/..", "/%2e%2E", "/..;", "/;a", "/app;a=b",
	"%2F", "%2f..", `\`, "%5c", "/%61pp", "/a%70p%2F", "/~joe", "/%7Ejoe", "/caf%c3%a9", "|", `"`, "[", "%25", "%3b", "%", "#", "\xe9",
}

// somePath returns a random path built from a few elements of parts.
func somePath(r *rand.Rand) string {
	s := "/"
	if r.IntN(4) > 0 {
		s = ""
	}
	for range 1 + r.IntN(5) {
		s += parts[r.IntN(len(parts))]
	}
	return s
}

// For any request, Explain reports the same route, farm, member and rejection as a real request
// gets.
func TestExplainAgreesWithRequests(t *testing.T) {
	skipUnlessFullSuite(t)
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		for farm, port := range map[string]string{"web": "1", "intern": "2", "files": "3", "joe": "4"} {
			l.addPhysical(farm, farm, "http://127.0.0.1:808"+port+map[string]string{"files": "/below"}[farm])
			l.serve("127.0.0.1:808"+port, named(farm))
		}
		h := l.agent("front", frontAddr, &Site{
			Routes: l.routes(
				Route{Path: "/app", Farm: "web", Chain: l.chain()},
				Route{Path: "/app/x", To: "/", Farm: "web", Chain: l.chain()},
				Route{Path: "/intern", Farm: "intern", Chain: l.chain()},
				Route{Path: "/x", Files: []string{"*.php"}, Farm: "files", Chain: l.chain()},
				Route{Path: "/~joe", To: "/home/joe", Farm: "joe", Chain: l.chain()},
				Route{Path: "/caf\u00e9", Farm: "joe", Chain: l.chain("redirect other.example")},
				Route{Path: "/none", Farm: "nobody", Chain: l.chain()},
				Route{Host: []string{"two.example"}, Path: "/", Farm: "files", Chain: l.chain()},
			),
			StatusPath: "/backhand/", Status: named("status"), MaxBody: 10,
		})
		r := rand.New(rand.NewPCG(6, 3986))
		for range 3000 {
			method := []string{"GET", "GET", "GET", "POST", "OPTIONS", "CONNECT", "BREW"}[r.IntN(7)]
			host := []string{"example.com", "TWO.example.:8080", "[::1]"}[r.IntN(3)]
			target := somePath(r)
			switch r.IntN(12) {
			case 0:
				target = "http://two.example" + target
			case 1:
				target = []string{"*", "two.example:443", "http://two.example", "ftp://x/", "x"}[r.IntN(5)]
			case 2:
				target += "?a=/../b"
			}
			got := l.send(fmt.Sprintf("%s %s HTTP/1.1\nHost: %s\n\n", method, target, host))
			o, e := l.outcome(), h.Explain(Question{Method: method, Host: host, Target: target})
			what := fmt.Sprintf("%s %q of %s", method, target, host)
			if e.Route != o.Route || e.Farm != o.Farm {
				t.Errorf("%s goes to route %q, farm %q; explained as %q, %q", what, o.Route, o.Farm, e.Route, e.Farm)
			}
			member := ""
			if o.Member != nil {
				member = o.Member.Name
			}
			if e.Chosen != nil && e.Chosen.Name != member || e.Chosen == nil && member != "" {
				t.Errorf("%s goes to member %q; explained as %+v", what, member, e.Chosen)
			}
			answered := o.Reason != ""
			if answered != (e.Status != 0) || answered && e.Status != got.StatusCode {
				t.Errorf("%s got %d (%s); explained as %d", what, got.StatusCode, o.Reason, e.Status)
			}
			if got.StatusCode >= 400 && strings.TrimSpace(withoutRequestID(got.body)) != e.Answer {
				t.Errorf("%s got %q; explained as %q", what, got.body, e.Answer)
			}
			if to := got.Header.Get("Location"); to != e.Redirect {
				t.Errorf("%s is sent to %q; explained as %q", what, to, e.Redirect)
			}
		}
	})
}

// The manual has a table of examples of URL normalization. Each path in it must be routed as the
// table says.
func TestSpellingsInTheManual(t *testing.T) {
	text, err := os.ReadFile("../contrib/docs/routing.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## URL normalization\n")
	section, _, _ = strings.Cut(section, "\n## ")
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		for farm, addr := range map[string]string{"web": "127.0.0.1:8081", "app": "127.0.0.1:8082", "homes": "127.0.0.1:8083"} {
			l.addPhysical(farm, farm, "http://"+addr)
			l.serve(addr, http.HandlerFunc(echo))
		}
		l.agent("front", frontAddr, &Site{
			Routes: l.routes(
				Route{Path: "/", Farm: "web", Chain: l.chain()},
				Route{Path: "/app", Farm: "app", Chain: l.chain()},
				Route{Path: "/~joe", To: "/joe", Farm: "homes", Chain: l.chain()},
				Route{Path: "/old", To: "/", Farm: "web", Chain: l.chain()},
			),
			StatusPath: "/backhand/", Status: named("status"),
		})
		code := regexp.MustCompile("`([^`]+)`")
		rows := regexp.MustCompile("(?m)^\\| (`.*`) \\| (.*?) \\| (.*?) ?\\| .* \\|$").FindAllStringSubmatch(section, -1)
		if len(rows) < 15 {
			t.Fatalf("the table has %d rows", len(rows))
		}
		for _, row := range rows {
			for _, path := range code.FindAllStringSubmatch(row[1], -1) {
				got, want := l.get(path[1]), strings.Trim(row[3], "`")
				if want == "unchanged" {
					want = path[1]
				}
				o, ok := l.outcome(), false
				switch row[2] {
				case "rejected":
					ok = got.StatusCode == 400 && o.Reason == "readings"
				case "status page":
					ok = got.body == "status"
				default:
					ok = o.Route == strings.Trim(row[2], "`") && strings.HasPrefix(got.body, "GET "+want+"\n")
				}
				if !ok {
					t.Errorf("%s: %d, route %q, %.50q; want %s, %s", path[1], got.StatusCode, o.Route, got.body, row[2], want)
				}
			}
		}
	})
}

// The status page handler sees its path prefix as configured, however the client encoded it.
func TestStatusPageSeesItsOwnPath(t *testing.T) {
	inLab(t, func(t *testing.T, l *lab) {
		l.addNode("front", frontAddr)
		page := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.Path+" "+r.URL.RawQuery) })
		h := l.agent("front", frontAddr, &Site{Status: page, StatusPath: "/backhand/"})
		for asked, want := range map[string]string{
			"/backhand/": "/backhand/", "//backhand/": "/backhand/", "/backhand//": "/backhand/", "/backhand": "/backhand",
			"//%62ackhand": "/backhand", "/./backhand//view%2Ejson": "/backhand/view.json", "/backhand;a/live;b": "/backhand/live",
			"/backhand/%61%2520": "/backhand/a%20", "http://example.com//backhand/": "/backhand/",
		} {
			if got := l.get(asked + "?a=//b").body; got != want+" a=//b" {
				t.Errorf("for %s the page is asked for %q, want %s", asked, got, want)
			}
		}
		h.SetSite(&Site{Status: page, StatusPath: "/%c3%bcber/"})
		if got := l.get("/%C3%BCber/x").body; got != "/%c3%bcber/x " {
			t.Errorf("the page is asked for %q", got)
		}
	})
}
