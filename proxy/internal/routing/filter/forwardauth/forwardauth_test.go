package forwardauth

import (
	"net/url"
	"strings"
	"testing"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
)

type testFarm struct{}

func (testFarm) FarmName() string { return "auth" }

// parseTarget returns the request for a target in origin form, or nil if it is invalid.
func parseTarget(target string) *filter.Request {
	head := new(h1.Request)
	_, err := h1.ParseRequest([]byte("GET "+target+" HTTP/1.1\r\nHost: a.test\r\n\r\n"), nil, head)
	if err != nil || !strings.HasPrefix(target, "/") || string(head.Target) != target {
		return nil
	}
	return &filter.Request{Head: head, Client: &headers.Forwarding{}, Scheme: "https", Host: "a.test"}
}

func TestOrdinaryPathsAreNotAmbiguous(t *testing.T) {
	for path := range strings.FieldsSeq("/ /a/ /.well-known/a..b /a%20b/%C3%A4 /~a/@b:c,d /100%25") {
		if part := findAmbiguousPart(path); part != "" {
			t.Errorf("%s is rejected because of %s", path, part)
		}
	}
}

// FuzzFindAmbiguousPart checks that a path that is not reported as ambiguous has only one
// interpretation.
func FuzzFindAmbiguousPart(f *testing.F) {
	for path := range strings.FieldsSeq(`/a /a/../b /a/..;/b /%2e%2E/a /a%2fb /a\b //a /a/. /a%20b`) {
		f.Add(path)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		if findAmbiguousPart(raw) != "" || strings.Contains(raw, "?") || parseTarget(raw) == nil {
			return
		}
		path := urlpath.Parse(raw)
		path.FindAmbiguity(func(other string, _ urlpath.Quirks) bool {
			if other != path.Normalized {
				t.Errorf("%q passes, but can mean %q or %q", raw, path.Normalized, other)
			}
			return false
		})
	})
}

// FuzzLoginRedirect checks that the login service gets the original URL back by decoding the
// redirect's query parameter once.
func FuzzLoginRedirect(f *testing.F) {
	f.Add("/a%20b?c=1&rd=//other.test+;%26")
	login, err := parseLoginURL("/start?rd={scheme}://{hostport}{uri}")
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, target string) {
		r := parseTarget(target)
		if r == nil {
			return
		}
		location := login.expand(r)
		query, err := url.ParseQuery(strings.TrimPrefix(location, "/start?"))
		if err != nil || len(query) != 1 || query.Get("rd") != "https://a.test"+target {
			t.Errorf("%q is redirected to %q: %v", target, location, err)
		}
	})
}

// FuzzCompile checks that no accepted setting can inject a header line into a request or a
// response.
func FuzzCompile(f *testing.F) {
	f.Add("auth", "/verify?a", "Remote-User", "/start?rd={uri}")
	f.Add("auth\r\nA: b", "/ HTTP/1.1\r\nA: b", "A: b", "/\r\nA: b")
	f.Fuzz(func(t *testing.T, host, target, name, login string) {
		g, setting, err := Compile(Settings{Farm: testFarm{}, Host: host, Target: target, CopyHeaders: []string{name}, Login: login})
		if (err == nil) != (setting == "") {
			t.Fatalf("got the error %v for the setting %q", err, setting)
		}
		if err != nil {
			return
		}
		if text := host + target + name; !headers.IsVisible(text) {
			t.Errorf("accepted %q", text)
		}
		if g.login != nil && !headers.IsVisible(g.login.expand(parseTarget("/a?b"))) {
			t.Errorf("accepted the login URL %q", login)
		}
	})
}
