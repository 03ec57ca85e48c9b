package rewrite

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestInverse(t *testing.T) {
	for _, tc := range []struct{ pattern, template, rewritten, want string }{
		{`^/docs/(.*)$`, "/static/{path.1}", "/static/a/b", "[/docs/a/b] true"},
		{`^/docs/(.*)$`, "/static/{path.1}", "/other/a", "[] false"},
		{`^/docs(/.*)?$`, "/static/{path.1}", "/static/a", "[/docs/a] true"},
		{`^/(en|de)/(.*)$`, "/{path.2}", "/admin", "[/en/admin /de/admin] true"},
		{`^/v\d+/(.*)\.html$`, "/%7Ea/{path.1}.php", "/~a/b.php", "[/v1/b.html] true"},
		{`^/u/(\d+)/(.*)$`, "/{path.2}/{path.1}", "/a/b/7", "[/u/7/a/b] true"},
		{`^/u/([a-zä]+)$`, "/{path.1}", "/%C3%A4", "[/u/%C3%A4] true"},
		{`^/((a|b)/.*)$`, "/{path.2}/{path.1}", "/b/b/c", "[/b/c] true"},
		{`\.css$`, "/static{path}", "/static/a.css", "[/a.css] true"},
		{`^/$`, "/index.html", "/index.html", "[/] true"},
		{`^/u/(.*)$`, "/run?do=show&id={path.1}&{query}", "/run?a&id=%61+b&do=show", "[/u/a%20b] true"},
		{`^/u/(.*)$`, "/run?do=show&id={path.1}", "/run?id=a", "[/u/a] false"},
	} {
		re := regexp.MustCompile(tc.pattern)
		target, err := ParsePath(tc.template, Patterns{Path: re})
		if err != nil {
			t.Fatal(err)
		}
		path, query, _ := strings.Cut(tc.rewritten, "?")
		if got := fmt.Sprint(target.Inverse().Paths(target.Inverse().Samples(""), path, query)); got != tc.want {
			t.Errorf("%s to %s, from %s: got %s, want %s", tc.pattern, tc.template, tc.rewritten, got, tc.want)
		}
	}
}

func FuzzInverse(f *testing.F) {
	f.Add(`^/(en|[^/]{2,3})/((?i)a.*)?$`, "/a/{path.2}?b={path.1}&{query}", "/a/ab", "b=en")
	f.Fuzz(func(t *testing.T, pattern, template, path, query string) {
		re, err := regexp.Compile(pattern)
		if err != nil {
			return
		}
		target, err := ParsePath(template, Patterns{Path: re})
		if err != nil {
			return
		}
		paths, _ := target.Inverse().Paths(target.Inverse().Samples(""), path, query)
		for _, p := range paths {
			if !strings.HasPrefix(p, "/") || len(paths) > 2*maxSamples {
				t.Errorf("got %q", paths)
			}
		}
	})
}
