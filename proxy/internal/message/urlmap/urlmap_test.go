package urlmap

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/urlpath"
)

// testMapping returns a Mapper for a route that rewrites /public to /app, requested at
// https://www.example.com. The farm named "reports" has two static servers, one with TLS, and a
// node.
func testMapping(change func(*Mapper)) *Mapper {
	snap := node.NewSnapshot(node.Parts{
		Live: node.NewLiveSet(),
		Nodes: []*node.Node{{
			ID: idOf("www1"), Name: "www1", Addr: netip.MustParseAddrPort("[2001:db8::1]:8000"), State: node.Up,
			Services: []node.Service{{Farm: "reports", Ready: true}},
		}},
		Physicals: []node.Physical{
			{Farm: "reports", Name: "app01", URL: mustURL("http://app01.intern:8080")},
			{Farm: "reports", Name: "app02", URL: mustURL("https://app02.intern")},
		},
	})
	m := &Mapper{
		PublicPrefix: "/public", TargetPrefix: "/app", RewritesPaths: true, ClientScheme: "https", ClientHost: "www.example.com",
		Upstream:  Upstream{Scheme: "http", Host: "www.example.com", Port: "8080", Names: [2]string{"app01.intern", "app01"}},
		FarmNames: [2]string{"reports", "spare"}, Members: snap.Farm("reports").Members, OriginURL: mustURL("http://127.0.0.1:8080"),
	}
	if change != nil {
		change(m)
	}
	return m
}

// mapCase is a test case for URL mapping. If its want field is empty, the input must stay
// unchanged.
type mapCase struct {
	what, in, want string
	change         func(*Mapper)
}

func TestMappingURLs(t *testing.T) {
	toRoot := func(m *Mapper) { m.TargetPrefix = "" }
	fromRoot := func(m *Mapper) { m.PublicPrefix = "" }
	nobody := func(m *Mapper) { m.ClientHost, m.Upstream.Host = "", "" }
	rootOfNobody := func(m *Mapper) { m.ClientHost, m.Upstream.Host, m.PublicPrefix = "", "", "" }
	behindProxy := func(m *Mapper) { m.Upstream.Host = "inner.example" }
	port := func(m *Mapper) {
		m.ClientHost, m.Upstream.Host, m.ClientScheme = "www.example.com:8000", "www.example.com:8000", "http"
	}
	for _, tc := range []mapCase{
		{"a path", "/app/x?y#z", "/public/x?y#z", nil},
		{"the path itself", "/app", "/public", nil},
		{"with a trailing slash", "/app/", "/public/", nil},
		{"with a query behind it", "/app?x", "/public?x", nil},
		{"a sibling path", "/apple", "", nil},
		{"a parent path", "/", "", nil},
		{"one that is public already", "/public/x", "", nil},
		{"a path in the query", "/x?/app/y", "", nil},
		{"a route to the member's root", "/x", "/public/x", toRoot},
		{"the root itself", "/", "/public/", toRoot},
		{"a route at the public root", "/app/x", "/x", fromRoot},
		{"the root for the path itself", "/app", "/", fromRoot},
		{"a relative one", "x/y", "", nil},
		{"a query alone", "?x", "", nil},
		{"an empty one", "", "", nil},
		{"dots that stay below", "/app/a/../b", "/public/a/../b", nil},
		{"dots that lead out", "/app/../admin", "", nil},
		{"encoded ones", "/app/%2e%2e/admin", "", nil},

		{"a member", "http://app01.intern:8080/app/x?y#z", "https://www.example.com/public/x?y#z", nil},
		{"in upper case", "HTTP://APP01.Intern:8080/app/x", "https://www.example.com/public/x", nil},
		{"a member at another port", "http://app01.intern:9000/app/x", "", nil},
		{"a member without its port", "http://app01.intern/app/x", "", nil},
		{"a member at the port of its scheme", "https://app02.intern:443/app/x", "https://www.example.com/public/x", nil},
		{"which need not be written", "https://app02.intern/app/x", "https://www.example.com/public/x", nil},
		{"a node", "http://[2001:db8::1]:8000/app", "https://www.example.com/public", nil},
		{"our own origin", "http://127.0.0.1:8080/app/", "https://www.example.com/public/", nil},
		{"the farm", "http://reports/app/x", "https://www.example.com/public/x", nil},
		{"the farm, at the port of the scheme", "http://reports:80/app/x", "https://www.example.com/public/x", nil},
		{"the fallback farm", "http://spare/app/x", "https://www.example.com/public/x", nil},
		{"another farm", "http://other/app/x", "", nil},
		{"a member, and a path beside", "http://app01.intern:8080/apple", "", nil},
		{"a member alone", "http://app01.intern:8080", "", nil},
		{"a member alone, of its root", "http://app01.intern:8080", "https://www.example.com/public/", toRoot},
		{"with a query", "http://app01.intern:8080?x", "https://www.example.com/public/?x", toRoot},
		{"without scheme", "//app01.intern:8080/app/x", "https://www.example.com/public/x", nil},
		{"a member, request without a host", "http://app01.intern:8080/app/x", "", nobody},
		{"a path, request without a host", "/app/x", "/public/x", nobody},

		{"the client's host", "https://www.example.com/app/x", "https://www.example.com/public/x", nil},
		{"the scheme used with the member", "http://www.example.com/app/x", "https://www.example.com/public/x", nil},
		{"without scheme", "//WWW.example.com/app/x", "//WWW.example.com/public/x", nil},
		{"with the port of the scheme", "https://www.example.com:443/app/x", "https://www.example.com:443/public/x", nil},
		{"with another port", "https://www.example.com:444/app/x", "", nil},
		{"with the port that it asked for", "http://www.example.com:8000/app/x", "http://www.example.com:8000/public/x", port},
		{"a member, for that port", "http://reports/app/x", "http://www.example.com:8000/public/x", port},
		{"the Host sent to the member", "http://inner.example/app/x", "https://www.example.com/public/x", behindProxy},
		{"a member, behind a proxy", "http://reports/app/x", "https://www.example.com/public/x", behindProxy},

		{"a foreign host", "http://evil.example/app/x", "", nil},
		{"one that looks like a member", "http://app01.intern:8080.evil.example/app/x", "", nil},
		{"a user name", "http://app01.intern:8080@evil.example/app/x", "", nil},
		{"a user name before a member", "http://user@app01.intern:8080/app/x", "", nil},
		{"no host", "http:///app/x", "", nil},
		{"no host, of a client who named none", "http:///app/x", "", nobody},
		{"one slash", "http:/app/x", "", nil},
		{"no slash", "http:app/x", "", nil},
		{"another scheme", "javascript://reports/app/x", "", nil},
		{"and another", "ftp://reports/app/x", "", nil},
		{"a backslash", `/app\x`, "", nil},
		{"a backslash behind a member", `http://app01.intern:8080\@evil.example/app/x`, "", nil},
		{"white space", "/app/ x", "", nil},
		{"a tab", "/app/\t/evil.example", "", nil},
		{"a result that would parse as a host", "/app//evil.example/x", "https://www.example.com//evil.example/x", fromRoot},
		{"a backslash, which browsers treat as a slash", `/app/\evil.example/x`, "", fromRoot},
		{"a result that would parse as a host, request without a host", "/app//evil.example/x", "", rootOfNobody},
		{"letters that are no ASCII", "/app/caf\u00e9", "/public/caf\u00e9", nil},
	} {
		tc.check(t, (*Mapper).mapURL)
	}
}

func TestPublicPathsAreNotMappedAgain(t *testing.T) {
	prefixes := func(public, target string) func(*Mapper) {
		return func(m *Mapper) { m.PublicPrefix, m.TargetPrefix = public, target }
	}
	strips := prefixes("/git", "")
	always := func(m *Mapper) { strips(m); m.AlwaysMaps = true }
	requested := func(uri string) func(*Mapper) {
		return func(m *Mapper) { strips(m); m.RequestURI = uri }
	}
	const site = "https://www.example.com"
	for _, tc := range []mapCase{
		{"a public path", "/git/home?a#b", "", strips},
		{"the prefix itself", "/git", "", strips},
		{"with a query", "/git?a", "", strips},
		{"with a session parameter", "/git;jsessionid=1", "", strips},
		{"another encoding", "/%7Ejoe/x", "", prefixes("/~joe", "")},
		{"a longer segment", "/github", "/git/github", strips},
		{"a part of the prefix", "/a/x", "/a/b/a/x", prefixes("/a/b", "")},
		{"dot segments that leave the prefix", "/git/../x", "/git/git/../x", strips},
		{"the client's host", site + "/git/home", site + "/git/home", strips},
		{"the member's port", "http://www.example.com:8080/git/home", site + "/git/home", strips},
		{"the member's address", "http://app01.intern:8080/git/home", site + "/git/home", strips},
		{"another member", "https://app02.intern/git/home", site + "/git/home", strips},
		{"a foreign host", "http://other.example/git/home", "", strips},
		{"unrelated prefixes", "http://app01.intern:8080/public/x", site + "/public/x", nil},
		{"a longer public prefix", "/a/b/x", "", prefixes("/a/b", "/a")},
		{"a longer target", "/a/b/x", "/a/x", prefixes("/a", "/a/b")},
		{"outside the longer target", "/a/x", "", prefixes("/a", "/a/b")},
		{"a longer member path", "/git/v1/x", "/git/x", func(m *Mapper) { strips(m); m.MemberPrefix = "/git/v1" }},
		{"an added slash", "/git/docs/?a", "/git/git/docs/?a", requested("/git/docs?a")},
		{"a removed slash", "/git/docs", "/git/git/docs", requested("/git/docs/")},
		{"an added slash and prefix", "/git/git/docs/", "", requested("/git/docs")},
		{"the requested path, which would loop", "/git/", "", requested("/git/")},
		{"always", "/git/home", "/git/git/home", always},
	} {
		tc.check(t, (*Mapper).mapURL)
	}
	for _, tc := range []mapCase{
		{"a public path", "a=b; Path=/git", "", strips},
		{"below it", "a=b; Path=/git/user/", "", strips},
		{"with an internal domain", "a=b; Path=/git/; Domain=reports", "a=b; Path=/git/", strips},
		{"a longer segment", "a=b; Path=/github", "a=b; Path=/git/github", strips},
		{"always", "a=b; Path=/git", "a=b; Path=/git/git", always},
	} {
		tc.check(t, (*Mapper).mapCookie)
	}
	(&mapCase{"Refresh", "0; url=/git/home", "", strips}).check(t, (*Mapper).mapRefresh)
}

func TestMappingRefresh(t *testing.T) {
	for _, tc := range []mapCase{
		{"the usual form", "5; url=/app/x", "5; url=/public/x", nil},
		{"in upper case, without a space", "0;URL=http://reports/app/x", "0;URL=https://www.example.com/public/x", nil},
		{"in quotes", `5; url="/app/x"`, `5; url="/public/x"`, nil},
		{"in single ones", `5 ; url = '/app/x' `, `5 ; url = '/public/x' `, nil},
		{"in quotes that do not end", `5; url="/app/x`, `5; url="/public/x`, nil},
		{"with a comma", "1.5, url=/app", "1.5, url=/public", nil},
		{"without url=", "5; /app/x", "5; /public/x", nil},
		{"with white space alone", "5 /app/x", "5 /public/x", nil},
		{"a foreign URL", "5; url=http://evil.example/app/x", "", nil},
		{"a name that begins with url", "5; urls=/app/x", "", nil},
		{"no URL", "5", "", nil},
		{"an empty one", "5; url=", "", nil},
		{"nothing but separators", "5; \t", "", nil},
	} {
		tc.check(t, (*Mapper).mapRefresh)
	}
}

func TestMappingCookies(t *testing.T) {
	toRoot := func(m *Mapper) { m.TargetPrefix = "" }
	fromRoot := func(m *Mapper) { m.PublicPrefix = "" }
	for _, tc := range []mapCase{
		{"nothing but a value", "a=b", "", nil},
		{"a path", "a=b; Path=/app/x; HttpOnly", "a=b; Path=/public/x; HttpOnly", nil},
		{"the path itself", "a=b;path=/app", "a=b;path=/public", nil},
		{"in any case, with spaces", "a=b; PATH = /app/ ; Secure", "a=b; PATH =/public/; Secure", nil},
		{"a path above", "a=b; Path=/", "", nil},
		{"a path beside", "a=b; Path=/apple", "", nil},
		{"no path", "a=b; Path=; Secure", "", nil},
		{"all of the members' paths", "a=b; Path=/", "a=b; Path=/public", toRoot},
		{"one of them", "a=b; Path=/x/", "a=b; Path=/public/x/", toRoot},
		{"all of the clients' paths", "a=b; Path=/app", "a=b; Path=/", fromRoot},
		{"a member's host", "a=b; Domain=app01.intern; Secure", "a=b; Secure", nil},
		{"with a dot", "a=b; domain=.APP02.intern", "a=b", nil},
		{"a node's address", "a=b; Domain=2001:db8::1", "a=b", nil},
		{"our own origin's", "a=b; Domain=127.0.0.1", "a=b", nil},
		{"the farm's name", "a=b; Domain=reports; Path=/app/", "a=b; Path=/public/", nil},
		{"the client's own", "a=b; Domain=www.example.com", "", nil},
		{"one above it", "a=b; Domain=example.com", "", nil},
		{"the client's own, which is a member's, too", "a=b; Domain=app01.intern", "", func(m *Mapper) { m.ClientHost = "App01.intern:81" }},
		{"a foreign one", "a=b; Domain=evil.example", "", nil},
		{"attribute-like text in the value", "a=/app/x Domain=reports", "", nil},
		{"a __Host- cookie keeps its path", "__Host-a=b; Path=/; Secure", "", toRoot},
		{"a __Host- cookie loses its domain", "__Host-a=b; Domain=reports; Path=/", "__Host-a=b; Path=/", toRoot},
		{"a public path that no cookie can have", "a=b; Path=/app", "", func(m *Mapper) { m.PublicPrefix = "/a;b" }},
	} {
		tc.check(t, (*Mapper).mapCookie)
	}
}

// If a member's URL has a base path, a URL in its response is mapped only if it lies under that
// base path. A URL that names another member may lie under that member's base path instead.
func TestMappingOfAMembersPath(t *testing.T) {
	snap := node.NewSnapshot(node.Parts{Live: node.NewLiveSet(), Physicals: []node.Physical{
		{Farm: "reports", Name: "app01", URL: mustURL("http://app01.intern:8080/v1")},
		{Farm: "reports", Name: "app02", URL: mustURL("http://app02.intern:8080/v2/")},
		{Farm: "reports", Name: "app03", URL: mustURL("http://app01.intern:8080/v3")},
	}})
	alone := func(m *Mapper) { m.MemberPrefix, m.Members = "/v1", snap.Farm("reports").Members }
	plain := func(m *Mapper) { alone(m); m.PublicPrefix, m.TargetPrefix = "", "" }
	for _, tc := range []mapCase{
		{"a path", "/v1/app/x?y", "/public/x?y", alone},
		{"the path itself", "/v1/app", "/public", alone},
		{"one beside To", "/v1/apple", "", alone},
		{"To without the member's path", "/app/x", "", alone},
		{"one beside the member's path", "/v10/app", "", alone},
		{"the path of another member", "/v2/app/x", "", alone},
		{"dots that lead out", "/v1/app/../x", "", alone},
		{"the member", "http://app01.intern:8080/v1/app/x", "https://www.example.com/public/x", alone},
		{"another member at the same address", "http://app01.intern:8080/v3/app/x", "https://www.example.com/public/x", alone},
		{"another member", "http://app02.intern:8080/v2/app/x", "https://www.example.com/public/x", alone},
		{"a path that no member there has", "http://app02.intern:8080/v3/app/x", "", alone},
		{"the farm", "http://reports/v1/app/x", "https://www.example.com/public/x", alone},
		{"the farm, with the path of another member", "http://reports/v2/app/x", "", alone},
		{"the client's host", "https://www.example.com/v1/app/x", "https://www.example.com/public/x", alone},
		{"a foreign host", "http://evil.example/v1/app/x", "", alone},

		{"a path, where the route does not rewrite", "/v1/x?y", "/x?y", plain},
		{"the member's path itself", "/v1", "/", plain},
		{"with a query", "/v1?y", "/?y", plain},
		{"one beside it", "/v10", "", plain},
		{"a result that would parse as a host", "/v1//evil.example/x", "https://www.example.com//evil.example/x", plain},
		{"the member itself", "http://app01.intern:8080/v1/", "https://www.example.com/", plain},
	} {
		tc.check(t, (*Mapper).mapURL)
	}
}

// The mappings helper returns a variety of Mappers.
func mappings() []*Mapper {
	return []*Mapper{
		testMapping(nil),
		testMapping(func(m *Mapper) { m.TargetPrefix = "" }),
		testMapping(func(m *Mapper) { m.PublicPrefix = "" }),
		testMapping(func(m *Mapper) { m.PublicPrefix, m.ClientHost, m.Upstream.Host = "", "", "" }),
		testMapping(func(m *Mapper) { m.Upstream.Host = "inner.example:81" }),
	}
}

// encodePercents encodes percent signs that do not start an escape.
func encodePercents(s string) string {
	var b strings.Builder
	for i := range len(s) {
		b.WriteByte(s[i])
		if s[i] == '%' && (i+2 >= len(s) || strings.Trim(s[i+1:i+3], "0123456789abcdefABCDEF") != "") {
			b.WriteString("25")
		}
	}
	return b.String()
}

// A mapped URL is always a valid header value that points to the client's host, below the public
// path.
func FuzzMapURL(f *testing.F) {
	f.Add("http://reports/app/x")
	f.Add("http://reports/%70ublic;a/x")
	all := mappings()
	f.Fuzz(func(t *testing.T, s string) {
		if !h1.ValidValue([]byte(s)) {
			return
		}
		for _, m := range all {
			got, ok := m.mapURL(s)
			if !ok {
				continue
			}
			u, err := url.Parse(got)
			if err != nil {
				u, err = url.Parse(encodePercents(got)) // invalid under RFC 3986, but browsers accept it
			}
			if err != nil || !headers.IsVisible(got) {
				t.Fatalf("%q is mapped to %q: %v", s, got, err)
			}
			base := &url.URL{Scheme: m.ClientScheme, Host: m.ClientHost, Path: m.PublicPrefix + "/a/b"}
			u = base.ResolveReference(u)
			if u.User != nil || (u.Scheme != "http" && u.Scheme != "https") || (!strings.EqualFold(stripDefaultPort(u.Scheme, u.Host), stripDefaultPort(m.ClientScheme, m.ClientHost)) &&
				!strings.EqualFold(stripDefaultPort(u.Scheme, u.Host), stripDefaultPort(m.ClientScheme, m.Upstream.Host))) {
				t.Errorf("%q is mapped to %q, at %q", s, got, u.Host)
			}
			if rest, is := strings.CutPrefix(urlpath.Normalize(u.EscapedPath()), m.PublicPrefix); !is ||
				(rest != "" && rest[0] != '/' && rest[0] != ';') {
				t.Errorf("%q is mapped to %q, which leads to %q", s, got, u.EscapedPath())
			}
		}
	})
}

// FuzzMapRefresh checks that only the URL in a Refresh header changes, and that the new URL has the
// properties that FuzzMapURL checks.
func FuzzMapRefresh(f *testing.F) {
	f.Add("5; url=/app/x")
	all := mappings()
	f.Fuzz(func(t *testing.T, s string) {
		if !h1.ValidValue([]byte(s)) {
			return
		}
		for _, m := range all {
			got, ok := m.mapRefresh(s)
			if !ok {
				continue
			}
			if !h1.ValidValue([]byte(got)) {
				t.Errorf("%q is mapped to %q", s, got)
			}
			same := 0
			for same < len(s) && same < len(got) && s[same] == got[same] {
				same++
			}
			if !strings.ContainsAny(s[:same], ";, \t") {
				t.Errorf("%q is mapped to %q: the delay changed", s, got)
			}
		}
	})
}

// Only Path and Domain of a Set-Cookie may change. No attribute is added, and no new domain is set.
func FuzzMapCookie(f *testing.F) {
	f.Add("a=b; Path=/app; Domain=reports")
	all := mappings()
	f.Fuzz(func(t *testing.T, s string) {
		if !h1.ValidValue([]byte(s)) {
			return
		}
		for _, m := range all {
			got, ok := m.mapCookie(s)
			if !ok {
				continue
			}
			old, now := strings.Split(s, ";"), strings.Split(got, ";")
			if !h1.ValidValue([]byte(got)) || now[0] != old[0] || len(now) > len(old) {
				t.Errorf("%q is mapped to %q", s, got)
			}
			for _, a := range now[1:] {
				if isPath := strings.EqualFold(strings.TrimSpace(strings.SplitN(a, "=", 2)[0]), "path"); !isPath && !slices.Contains(old[1:], a) {
					t.Errorf("%q is mapped to %q: %q is new", s, got, a)
				}
			}
		}
	})
}

func idOf(name string) node.ID {
	var id node.ID
	copy(id[:], name)
	return id
}

func mustURL(s string) *url.URL {
	u, err := url.Parse(s)
	if err != nil {
		panic(err)
	}
	return u
}

func (tc *mapCase) check(t *testing.T, by func(*Mapper, string) (string, bool)) {
	t.Helper()
	got, ok := by(testMapping(tc.change), tc.in)
	if !ok {
		got = ""
	}
	if got != tc.want {
		t.Errorf("%s: %q is mapped to %q, want %q", tc.what, tc.in, got, tc.want)
	}
}

func TestURLNamedByQuery(t *testing.T) {
	for _, tt := range []struct{ query, location, want string }{ // want is "" if it stays
		{"a=%&to=http%3a%2f%2flocalhost%3a8080%2fcb&b", "http://localhost:8080/cb?code=1", ""},
		{"to=http://LOCALHOST:8080", "http://localhost:8080/#token=1", ""},
		{"to=http://[::1]:8080/a%2520b%3Fx=1", "http://[::1]:8080/a%20b?code=1&x=1", ""},
		{"to=https://site.test/shop/cb", "https://site.test/shop/cb?code=1", ""},
		{"to=http://localhost:8080/", "http://localhost:8080/login", "https://site.test/id/login"},
		{"to=http://localhost:80/cb", "http://localhost:8080/cb", "https://site.test/id/cb"},
		{"to=http://site.test/cb", "http://site.test/cb", "https://site.test/id/cb"},
		{"to=/cb", "/cb", "/id/cb"},
	} {
		m := Mapper{
			Upstream:     Upstream{Scheme: "http", Host: "site.test", Port: "8080", Names: [2]string{"127.0.0.1"}},
			ClientScheme: "https", ClientHost: "site.test", ClientQuery: tt.query,
			RewritesPaths: true, PublicPrefix: "/id",
		}
		if got, ok := m.mapURL(tt.location); got != tt.want || ok != (tt.want != "") {
			t.Errorf("%+v: got %q, %v", tt, got, ok)
		}
	}
}
