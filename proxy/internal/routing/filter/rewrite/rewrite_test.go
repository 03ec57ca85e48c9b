package rewrite

import (
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
)

func patternsOf(path, host string) (p Patterns) {
	if path != "" {
		p.Path = regexp.MustCompile(path)
	}
	if host != "" {
		p.Host = regexp.MustCompile(host)
	}
	return p
}

// parseRequest returns nil for a request that the proxy would reject as malformed.
func parseRequest(host, target string) *filter.Request {
	var req h1.Request
	head := "GET " + target + " HTTP/1.1\r\nHost: " + host + "\r\n\r\n"
	if n, err := h1.ParseRequest([]byte(head), nil, &req); err != nil || n != len(head) || !strings.HasPrefix(string(req.Path), "/") {
		return nil
	}
	p := urlpath.Parse(string(req.Path))
	return &filter.Request{
		Head: &req, Scheme: "https", Host: string(req.Host), Path: &p, Query: strings.TrimPrefix(string(req.Query), "?"),
	}
}

func TestExpand(t *testing.T) {
	for _, tc := range []struct{ path, host, template, request, want string }{
		{`^/u/(\d+)/(?P<rest>.*)`, "", "/v2/{path.rest}/{path.1}", "/u/7/a/b?q=1", "/v2/a/b/7?q=1"},
		{`^/$`, "", "/index.html", "/?q", "/index.html?q"},
		{`^/a(/.*)?$`, "", "https://example.com{path.1}", "/a", "https://example.com/"},
		{`^/a(.*)`, "", "https://example.com{path.1}", "/a@evil.test", "https://example.com/@evil.test"},
		{`^/a(.*)`, "", "/{path.1}", "/a/evil.test", "/evil.test"},
		{`^/a(.*)`, "", "/{path.1}", `/a\evil.test`, "/%5Cevil.test"},
		{`^/(.*)`, "", "/x/{path.1}", "/a%20b%3F%23%0d%0a%2f%25%c3%a4", "/x/a%20b%3F%23%0D%0A%2F%25%C3%A4"},
		{`^/(.*)`, "", "/x?v={path.1}", "/a&b=c+d%26;e?q", "/x?v=a%26b%3Dc%2Bd%26%3Be"},
		{`^/(.*)`, "", "/x?v={path.1}&{query}", "/a?q=1&r", "/x?v=a&q=1&r"},
		{`^/(.*)`, "", "/x?v={path.1}&{query}", "/a", "/x?v=a"},
		{`^/(.*)`, "", "/x?{query}&v={path.1}", "/a", "/x?v=a"},
		{`^/(.*)`, "", "/{path.1}?", "/a?q", "/a"},
		{`^/(.*)`, "", "/app#/{path.1}", "/a?q", "/app#/a"},
		{`^/`, "", "/login?next={uri}", "/a%2Fb?q=1&r", "/login?next=/a%252Fb%3Fq%3D1%26r"},
		{`^/(.)(.*)`, "", "/{path.1}/{path.2}", "/%C3%A4b", "/%C3%A4/b"},
		{`^/gehälter/(.*)`, "", "/{path.1}", "/geh%c3%a4lter/x", "/x"},
		{`^/a%20(.*)`, "", "/{path.1}", "/a%20b", "/b"},
		{`^/u/(\d+)$`, "", "/{path.1}", "/u/1;jsessionid=2", "/1"},
		{`^/u/(.*)$`, "", "/{path.1}", "/u/1;jsessionid=2", "/1;jsessionid=2"},
		{"", `^www\.(.+)$`, "{scheme}://{host.1}", "/a?q", "https://example.com/a?q"},
		{"", `^www\.(.*)`, "https://{host.1}{uri}", "/a", "https://example.com/a"},
		{"", `^(\w+)\.`, "https://{host.1}.example.org:8443{uri}", "/a?q", "https://www.example.org:8443/a?q"},
		{"", `^(\w+)\.`, "/sites/{host.1}/", "/a?q", "/sites/www/a?q"},
		{"", `^www\.example\.com(.*)$`, "https://{host.1}", "/evil.test", ErrHost.Error()},
		{`^/a(.*)`, "", "/x/{path.1}", "/a../b", ErrDotSegment.Error()},
		{`^/a(.*)b(.*)`, "", "/x/{path.1}{path.2}/y", "/a.b%2e", ErrDotSegment.Error()},
		{`^/(.*)`, "", "/x/{path.1}", "/a%2F..%2F..%2Fb", ErrDotSegment.Error()},
		{`^/a(.*)`, "", "/x/{path.1}", "/a..;x/b", ErrDotSegment.Error()},
		{`^/(..)`, "", "/x/{path.1}e", "/%2F", ErrSplitEscape.Error()},
	} {
		target, err := ParseRedirect(tc.template, patternsOf(tc.path, tc.host))
		if err != nil {
			t.Errorf("%s: %v", tc.template, err)
			continue
		}
		u, err := target.Expand(parseRequest("WWW.example.com:81", tc.request), "")
		got := u.String()
		if err != nil {
			got = err.Error()
		}
		if got != tc.want {
			t.Errorf("%s for %s: got %s, want %s", tc.template, tc.request, got, tc.want)
		}
	}
}

func TestInvalidTemplates(t *testing.T) {
	for template, want := range map[string]string{
		"/$1": "use {path.1} instead of $1", "/$host": "not a placeholder", "/{path.2}": "no group",
		"/{path.x}": "no group", "/{1}": "unknown placeholder", "/{": "unknown placeholder",
		"/%{path.1}": "percent-encode", "/%2{path.1}": "percent-encode", "/a b": "percent-encode",
		"/../{path.1}": "segments", "//{path.1}": "use a URL", "{host.1}/": "use a URL", "": "use a URL",
		"/{query}": "after a ?", "{uri}/x": "must end", "https://{path.1}/": "the host may",
		"https://www.{path.1}.com/": "the host may", "https://a@{host}/": "the host may",
		"https://{host.1}/": "choose the domain", "https://{host.1}.com/": "choose the domain",
		"https://{host.1}.{host.2}/": "choose the domain", "https://{host.1}example.com/": "choose the domain",
	} {
		_, err := ParseRedirect(template, patternsOf(`^/(.*)`, `^(.+)\.example\.(com)$`))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", template, err, want)
		}
	}
}

// checkURL checks the properties that every rewritten URL must have, whichever template produced
// it.
func checkURL(t *testing.T, u URL) *url.URL {
	parsed, err := url.Parse(u.Origin + u.Path)
	if err != nil || parsed.User != nil || parsed.RawQuery != "" || parsed.Fragment != "" || (parsed.Host == "") != (u.Origin == "") ||
		strings.Contains(u.Origin+u.Path, `\`) || !h1.ValidValue([]byte(u.String())) || strings.ContainsAny(u.String(), " \t") {
		t.Fatalf("%q is malformed: %v", u, err)
	}
	for segment := range strings.SplitSeq(strings.ReplaceAll(parsed.Path, `\`, "/"), "/") {
		if name, _, _ := strings.Cut(segment, ";"); name == "." || name == ".." {
			t.Fatalf("%q has a dot segment", u)
		}
	}
	return parsed
}

func FuzzCapturesStayInTheirPlace(f *testing.F) {
	for _, target := range []string{"/.-.", "/-//evil.test", `/\-\evil.test`, "/@evil.test-", "/%2e-%2e%2f", "/a&b=%0d%0a-%23?x", "/%2F-;"} {
		f.Add("evil.test.example.com", target)
	}
	f.Add("a%2f;.example.com", "/a-b")
	f.Fuzz(func(t *testing.T, host, target string) {
		req := parseRequest(host, target)
		if req == nil {
			return
		}
		for _, pattern := range []string{`^/(.*)-(.*)$`, `^(.*)(..)$`, `^/(.)([^%]*)`} {
			for _, template := range []string{
				"{path.1}{path.2}", "/{path.2}/{path.1}", "/dir/{path.1}{path.2}/x", "/dir/{host.1}/{path.2}", "/dir{path}",
				"https://example.org{path.2}{path.1}", "https://{host.1}.example.org/{path.1}", "/dir/x?a={path.1}&b={path.2}{host.1}",
			} {
				compiled, err := ParseRedirect(template, patternsOf(pattern, `^(.*)\.example\.com$`))
				if err != nil {
					t.Fatal(err)
				}
				u, err := compiled.Expand(req, "")
				if err != nil {
					continue
				}
				parsed := checkURL(t, u)
				args, err := url.ParseQuery(strings.TrimPrefix(u.Query, "?"))
				if (u.Origin != "" && !strings.HasSuffix("."+parsed.Host, ".example.org")) ||
					(strings.HasPrefix(template, "/dir") && !strings.HasPrefix(path.Clean(parsed.Path)+"/", "/dir/")) ||
					(strings.Contains(template, "?") && (err != nil || len(args) != 2 || len(args["a"]) != 1 || len(args["b"]) != 1)) {
					t.Fatalf("%s with %s gives %q", template, pattern, u)
				}
			}
		}
	})
}

func FuzzParse(f *testing.F) {
	for _, template := range []string{"/a/{path.1}?b={uri}#{host.1}", "{scheme}://{host.1}:{port}{path}", "https://a{path.1}"} {
		f.Add(template)
	}
	f.Fuzz(func(t *testing.T, template string) {
		target, err := ParseRedirect(template, patternsOf(`^/(.*)`, `^www\.(.+)$`))
		if err != nil {
			return
		}
		u, err := target.Expand(parseRequest("www.example.com", "/a/b?c"), "")
		if err == nil && (!h1.ValidValue([]byte(u.String())) || !strings.HasPrefix(u.Path, target.Dir()+"/") || strings.HasPrefix(u.Path, "//")) {
			t.Fatalf("%q gives %q", template, u)
		}
	})
}
