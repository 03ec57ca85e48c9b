package router

import (
	"errors"
	"strings"
	"testing"

	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/route"
)

func testRoutes(t testing.TB, farms map[string]route.Route) *Routes {
	var list []route.Route
	for f, r := range farms {
		r.Farm, r.Chain = f, emptyChain(t)
		list = append(list, r)
	}
	rs, err := Compile(list, nil)
	if err != nil {
		t.Fatal(err)
	}
	return rs
}

func routeOf(rs *Routes, host, path string) *Route {
	return rs.find(make(Matches, 4), routeSearch{host: headers.HostName(host)}, urlpath.Normalize(path), 0).Terminal()
}

func TestFindRoute(t *testing.T) {
	rs := testRoutes(t, map[string]route.Route{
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
	rs := testRoutes(t, map[string]route.Route{"app": {Path: "/app"}, "php": {Path: "/php", Files: []string{"*.php"}}})
	for _, p := range []string{"/", "/php/a.html", "/ap"} {
		if got := routeOf(rs, "x", p); got != nil {
			t.Errorf("%s goes to %s, want no route", p, got.Farm)
		}
	}
	if routeOf(nil, "x", "/") != nil {
		t.Error("an empty route table returned a route")
	}
}

func TestCompileReportsEveryError(t *testing.T) {
	c := emptyChain(t)
	for _, tc := range []struct {
		what string
		list []route.Route
		want []string // substrings of the error; empty for success
	}{
		{"equal host and path", []route.Route{{Path: "/a", Farm: "x", Chain: c}, {Path: "/a/", Farm: "y", Chain: c}}, []string{"another route has the same"}},
		{"equal in one of the hosts", []route.Route{{Host: []string{"a", "b"}, Farm: "x", Chain: c}, {Host: []string{"B:80"}, Farm: "y", Chain: c}}, []string{`host "b"`}},
		{"equal in one of the files", []route.Route{{Files: []string{"*.a", "*.b"}, Farm: "x", Chain: c}, {Files: []string{"*.b"}, Farm: "y", Chain: c}}, []string{`file "*.b"`}},
		{"other files", []route.Route{{Files: []string{"*.a"}, Farm: "x", Chain: c}, {Files: []string{"*.b"}, Farm: "y", Chain: c}, {Farm: "z", Chain: c}}, nil},
		{"all errors at once", []route.Route{
			{Path: "a", Farm: "x", Chain: c},
			{Path: "/b", Files: []string{"[", "a/b"}, Farm: "x", Chain: c},
			{Path: "/c", Farm: "a b"},
			{Path: "/d", Farm: "x", Chain: c, WhenEmpty: "all"},
		}, []string{"start with a slash", `pattern "["`, `pattern "a/b"`, "invalid farm name", "missing chain", `when_empty is "all"`}},
	} {
		_, err := Compile(tc.list, nil)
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
	rs := testRoutes(t, map[string]route.Route{"a": {Path: "/app"}, "b": {Path: "/", Host: []string{"x.example"}}})
	if n := testing.AllocsPerRun(100, func() { routeOf(rs, "x.example", "/app/a/b.html") }); n != 0 {
		t.Errorf("finding a route allocates %v times", n)
	}
}

// Access rules must hold if a server decodes a path in several steps, or if two servers decode it
// in turn.
func TestPathsAmbiguousAfterSeveralDecodingSteps(t *testing.T) {
	s := NewTable(Config{Routes: testRoutes(t, map[string]route.Route{"root": {Path: "/"}, "intern": {Path: "/intern"}})})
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
		_, err := s.Find(nil, &Request{Path: &at})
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
		rs := testRoutes(b, map[string]route.Route{"root": {Path: "/"}, "api": {Path: "/api"}})
		s := NewTable(Config{Routes: rs, StatusPath: "/backhand/"})
		b.Run(path[:min(len(path), 20)], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				at := urlpath.Parse(path)
				_, _ = s.MatchStatusPath(&at)
				_, _ = s.Find(nil, &Request{Path: &at})
			}
		})
	}
}
