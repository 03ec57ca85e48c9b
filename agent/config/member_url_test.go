package config

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/route"
)

func withMember(rawURL string) string {
	return fmt.Sprintf("cluster = 'web'\n[[farm]]\nname = 'jobs'\nmember = [ { name = 'app01', url = %q } ]\n", rawURL)
}

func TestMemberURLs(t *testing.T) {
	for _, row := range []struct{ what, in, want, path string }{
		{"no path", "http://10.58.4.21:8080", "http://10.58.4.21:8080", ""},
		{"a slash alone", "http://10.58.4.21:8080/", "http://10.58.4.21:8080", ""},
		{"a path", "http://10.58.4.21:8080/app", "http://10.58.4.21:8080/app", "/app"},
		{"a trailing slash", "https://app.example/app/v2/", "https://app.example:443/app/v2", "/app/v2"},
		{"HTTP/2", "h2c://app.example:81/app", "h2c://app.example:81/app", "/app"},
		{"an encoded trailing slash", "http://a:1/a%2F", "http://a:1/a%2F", "/a%2F"},
		{"both", "http://a:1/a%2F/", "http://a:1/a%2F", "/a%2F"},
		{"lowercase hex digits", "http://a:1/caf%c3%a9", "http://a:1/caf%c3%a9", "/caf%c3%a9"},
		{"needless encoding", "http://a:1/~a;v=1,b'(c)!*@:$&+=", "http://a:1/~a;v=1,b'(c)!*@:$&+=", "/~a;v=1,b'(c)!*@:$&+="},
	} {
		u := mustParse(t, withMember(row.in), hostEnv("10.58.4.1/24")).Farm[0].Member[0].URL
		if u.String() != row.want || u.EscapedPath() != row.path {
			t.Errorf("%s: %s is read as %s, path %q; want %s, %q", row.what, row.in, u, u.EscapedPath(), row.want, row.path)
		}
	}
}

func TestInvalidMemberURLs(t *testing.T) {
	for _, row := range []struct{ what, in, want string }{
		{"a query", "http://a:1/app?x", "remove the query string; the request's own query is used"},
		{"an empty query", "http://a:1/app?", "remove the query string"},
		{"a query without a path", "http://a:1?x", "remove the query string"},
		{"a fragment", "http://a:1/app#x", "must have a host and no user name or fragment"},
		{"a user", "http://u:p@a:1/app", "must have a host and no user name or fragment"},
		{"a dot-dot segment", "http://a:1/app/../x", `remove the segment ".."`},
		{"a dot alone", "http://a:1/./app", `remove the segment "."`},
		{"encoded dots", "http://a:1/%2e%2e/app", "use . instead of %2e"},
		{"two slashes", "http://a:1/app//x", "use one slash instead of two"},
		{"two slashes at the end", "http://a:1/app//", "use one slash instead of two"},
		{"a non-ASCII letter", "http://a:1/café", `use %C3%A9 instead of "é"`},
		{"a backslash", `http://a:1/app\x`, "use %5C instead of the byte"},
		{"a bracket", "http://a:1/app[1]", `use %5B instead of the byte "["`},
		{"a space", "http://a:1/a b", "which is not a URL"},
		{"a percent sign alone", "http://a:1/100%", "which is not a URL"},
		{"a control character", "http://a:1/a\x01", "which is not a URL"},
	} {
		_, err := Parse("f", []byte(withMember(row.in)), hostEnv("10.58.4.1/24"), candidacy.Builtin())
		if err == nil || !strings.Contains(err.Error(), "f:4: farm.member.url is ") || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %s: %v; want %q", row.what, row.in, err, row.want)
		}
	}
}

// FuzzMemberURL checks that an accepted member URL is safe to write in an HTTP request line, and is
// unchanged after being formatted and parsed again.
func FuzzMemberURL(f *testing.F) {
	for _, s := range []string{"http://a:1/app/", "https://[fd00::1]/a%2Fb", "h2c://a/%c3", "http://a:1/a?", "http://a:1/a/..;/b", "http://a/[", "http://a/;,'"} {
		f.Add(s)
	}
	reg, env := candidacy.Builtin(), hostEnv("10.58.4.1/24")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := Parse("f", []byte("cluster = 'web'\n[[farm]]\nname = 'jobs'\nmember = [ { name = 'app01', url = "+quoteTOML(text)+" } ]\n"), env, reg)
		if err != nil {
			return
		}
		u := c.Farm[0].Member[0].URL
		snap := node.NewSnapshot(node.Parts{Live: node.NewLiveSet(), Physicals: []node.Physical{{Farm: "jobs", Name: "app01", URL: u}}})
		path := snap.Farm("jobs").Members[0].Path()
		if path == "" {
			path = "/"
		}
		if !strings.Contains(text+"/", path) && !strings.Contains(text, "${") {
			t.Errorf("%q has the path %q, which is not in the input", text, path)
		}
		chain, errs := reg.Parse([]string{"byRandom"})
		if errs != nil {
			t.Fatal(errs)
		}
		if _, err := proxy.NewRoutes([]route.Route{{Path: "/x", Farm: "jobs", To: path, Chain: chain}}); err != nil {
			t.Errorf("%q has the path %q, which is invalid in a request: %v", text, path, err)
		}
		again, err := url.Parse(u.String())
		if u.Opaque == "" && (err != nil || again.String() != u.String()) { // the name of a Unix socket is not encoded
			t.Errorf("%q formats as %q, which parses as %v: %v", text, u, again, err)
		}
	})
}

// quoteTOML quotes text as a TOML string.
func quoteTOML(s string) string {
	var b strings.Builder
	for _, r := range s {
		fmt.Fprintf(&b, `\U%08x`, r)
	}
	return `"` + b.String() + `"`
}

// Stored state refers to these names, so they must never change.
func TestDerivedMemberNames(t *testing.T) {
	for in, want := range map[string]string{
		"http://10.58.4.21:8080/":                    "10.58.4.21-8080",
		"10.58.4.21:8080":                            "10.58.4.21-8080",
		"https://App.example":                        "app.example-443",
		"http://_web._tcp.example":                   "_web._tcp.example",
		"http://a:1/app":                             "a-1-18f4b060",
		"http://[fd00::21]:80":                       "fd00-21-80-d5c1fb00",
		"unix:/run/app.sock":                         "app.sock-45dd7977",
		"http://application-server.internal.example": "application-server.inte-1aff0699",
	} {
		for _, form := range []string{"%q", "[%q]", "['b:1', { name = 'c', url = 'c:1' }, %q]", "[{ url = %q, weight = 2 }]"} {
			text := "cluster = 'web'\n[[farm]]\nname = 'jobs'\nmember = " + fmt.Sprintf(form, in)
			all := mustParse(t, text, hostEnv("10.58.4.1/24")).Farm[0].Member
			if got := all[len(all)-1].Name; got != want {
				t.Errorf("%s\ngot the name %q, want %q", text, got, want)
			}
		}
	}
}

func TestInvalidPlainMembers(t *testing.T) {
	for in, want := range map[string]string{
		"http://a":   "f:5: farm.member http://a:80 appears twice",
		"app01":      `f:5: farm.member.url is "app01", which is not a URL`,
		"${MISSING}": "f:5: farm.member: ",
	} {
		text := fmt.Sprintf("cluster = 'web'\n[[farm]]\nname = 'jobs'\nmember = ['a:80',\n%q]", in)
		_, err := Parse("f", []byte(text), hostEnv("10.58.4.1/24"), candidacy.Builtin())
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", in, err, want)
		}
	}
}
