package proxy

import (
	"errors"
	"strings"
	"testing"

	"backhand/proxy/internal/failure"

	"backhand/proxy/internal/urlpath"
)

// What is fenced off must stay so behind a server that reads a path in several steps, and behind two that read it one after the other.
func TestPathsThatAreReadInSteps(t *testing.T) {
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
		at := urlpath.Read(path)
		_, err := s.Routes.findRoute(nil, search{}, &at)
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
				at := urlpath.Read(path)
				_, _ = s.findStatus(&at)
				_, _ = s.Routes.findRoute(make(layers, 4), search{host: "example.com"}, &at)
			}
		})
	}
}
