package config

import (
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
)

// parseWithRoutes parses a configuration whose routes are inline tables, one per line from line 3
// on.
func parseWithRoutes(t *testing.T, routes, rest string, files map[string]string, opts ...Option) (*Config, error) {
	env := withAnyFile(t, hostEnv("10.58.4.1/24"))
	readOther := env.ReadFile
	env.ReadFile = func(name string) ([]byte, error) {
		if text, ok := files[name]; ok {
			return []byte(text), nil
		} else if strings.HasSuffix(name, ".txt") {
			return nil, fs.ErrNotExist
		}
		return readOther(name)
	}
	text := "cluster = 'c'\nroute = [\n{ " + strings.ReplaceAll(routes, " | ", " },\n{ ") + " }]\n" +
		"[[farm]]\nname = 'web'\nmember = [{ name = 'a', url = 'http://10.58.4.9' }]\n" +
		"[[listen]]\naddress = ':80'\n" + rest
	return Parse("f", []byte(text), env, candidacy.Builtin(), opts...)
}

const localOrigin = "\n[node]\naddress = '10.58.4.1:80'\n[[serve]]\nfarm = 'app'\norigin = 'http://127.0.0.1:8080'\n"

const automaticHTTPS = "\n[[listen]]\naddress = ':443'\ncertificates = ['auto']\n[acme]\ndirectory = 'https://ca.test/dir'\n"

func TestAccessWarnings(t *testing.T) {
	const site, office = "path = '/', farm = 'web'", ", allow = ['192.0.2.0/24']"
	for _, tc := range []struct{ routes, rest, want string }{
		{site + office + " | path = '/cart', farm = 'web'", "", ""},
		{site + office + " | path = '/cart', farm = 'web', inherit = false", "", ""},
		{site + office + " | path = '/cart', chain = ['byHash client']", "", ""},
		{site + office + " | path = '/cart', redirect = 'https://example.com'", "", ""},
		{site + office + ` | when = 'header("Origin") == host', farm = 'web'`, "", ""},
		{"files = '.git', answer = 403 | host = 'a.test', farm = 'web'", "", ""},
		{"path = '/', answer = 404 | host = 'a.test', farm = 'web'", "", ""},
		{"path = '/api', answer = 404 | path = '/api/v1', farm = 'web'", "", ""},
		{site + " | files = '*.sql'" + office + " | path = '/a', allow = '10.0.0.0/8'", "", ""},
		{site + " | host = 'a.test', path = '/admin'" + office, "", "f:4: route.allow does not apply to GET " +
			"http://other.example/admin, because the route in line 3 has no host"},
		{site + ", inherit = false | host = 'a.test', path = '/admin'" + office, "", ""},
		{site + " | host = 'a.test', rate = '1/s'" + office, "", "route.allow and route.rate do not apply to GET http://other.example/,"},
		{"host = 'a.test'" + office + ` | when = 'cookie("canary") == "s3cret"', farm = 'web'`, "", "GET http://other.example/ with a matching cookie canary,"},
		{"host = 'a.test'" + office + ` | when = 'client in ["192.0.2.0/25"]', farm = 'web'`, "", ""},
		{"host = 'a.test'" + office + ` | when = 'header("Origin") == host', farm = 'web'`, "", "may not apply to requests like"},
		{site + " | host = 'a.test'" + office, automaticHTTPS, ""},
		{site + " | host = 'a.test'" + office + " | host = 'b.test', name = 'b'", automaticHTTPS, "GET http://b.test/,"},
		{site + " | host = 'a.test'" + office + " | host = 'b.test', farm = 'web'", automaticHTTPS, ""},
		{"host = ['a.test', 'b.test'], farm = 'web' | host = 'a.test', path = '/admin'" + office, "", "GET http://b.test/admin"},
		{"host = 'a.test', farm = 'web' | host = 'b.test', farm = 'web'" + office, "", ""},
		{"listen = 80, farm = 'web' | listen = 8443, farm = 'web'" + office, tlsListener, "GET http://example.com/,"},
		{site + " | listen = 8443, path = '/admin'" + office, "redirect = 'https'" + tlsListener + "[proxy]\ntrusted_proxies = '10.1.1.1'", "GET https://example.com:80/admin"},
		{"host = 'a.test', farm = 'app'" + office, localOrigin, "GET http://other.example/, because no route matches"},
		{"host = 'a.test', farm = 'app'" + office + " | path = '/', answer = 404", localOrigin, ""},
		{"host = 'a.test', farm = 'web'" + office, localOrigin, ""},
		{"host = 'a.test', path = '/admin', answer = 403", localOrigin, "GET http://other.example/admin, because no route matches"},
		{"listen = 8443, farm = 'app'" + office, tlsListener + localOrigin, "GET http://other.example/, because no route matches"},
		{"listen = 8443, farm = 'app'" + office, "redirect = 'https'" + tlsListener + localOrigin, ""},
		{site + " | listen = 8443, path = '/admin'" + office, tlsListener, "the route in line 3 serves the same farm"},
		{"path = '/admin'" + office, "clients = false" + localOrigin, "f:3: this route never applies"},
		{site + " | listen = 8443, path = '/admin'" + office, "redirect = 'https'" + tlsListener, ""},
	} {
		c, err := parseWithRoutes(t, tc.routes, tc.rest, nil)
		if err != nil {
			t.Errorf("%s: %v", tc.routes, err)
			continue
		}
		var lines []string
		for _, w := range c.Access.Warnings {
			lines = append(lines, w.Text)
			if w.Remedy == "" || !strings.HasSuffix(w.Text, w.Remedy) {
				t.Errorf("%q does not end with its remedy %q", w.Text, w.Remedy)
			}
		}
		got := strings.Join(lines, "\n")
		if !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") || strings.Contains(got, "s3cret") {
			t.Errorf("%s:\n got %s\nwant %s", tc.routes, got, tc.want)
		}
		if got != "" && !slices.Contains(c.Warnings, lines[0]) {
			t.Errorf("%s: check does not print the warning", tc.routes)
		}
	}
}

func TestSettingBelowAHeaderTableIsReported(t *testing.T) {
	for text, want := range map[string]string{
		"[route.response_headers]\nallow = ['192.0.2.0/24']": "f:6: allow is sent as a header",
		"[route.request_headers]\nmax_body = '1MiB'":         "move it above line 5",
		"[route.response_headers]\nAllow = 'GET'":            "",
		"response_headers = { allow = 'GET' }":               "",
	} {
		c, err := parseWithRoute(t, "path = '/'\nfarm = 'web'\n"+text)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Warnings, "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestChainWithoutAFarm(t *testing.T) {
	c, err := parseWithRoutes(t, "path = '/', farm = 'web' | path = '/a', farm = 'app' | path = '/a/b', chain = ['byRandom']", localOrigin, nil)
	if err != nil || !slices.Equal(c.Route[2].InheritedFarms, []string{"app"}) {
		t.Errorf("got %+v, %v; want the farm app", c, err)
	}
	_, err = parseWithRoutes(t, "path = '/a', farm = 'web' | path = '/b', chain = ['byRandom']", "", nil)
	if !strings.Contains(fmt.Sprint(err), "f:4: route.chain has no farm to choose from") {
		t.Errorf("got %v", err)
	}
}

func TestNetworksFromFiles(t *testing.T) {
	var large strings.Builder
	for i := range 100_000 {
		fmt.Fprintf(&large, "2001:db8:%x:%x::/64 ; listed\n", i>>16, i&0xffff)
	}
	files := map[string]string{
		"/large.txt": large.String(), "/empty.txt": "# nothing yet\n", "/bad.txt": "10.0.0.0/8\nhunter2\n",
		"/windows list.txt": "\ufeff# office\r\n 192.0.2.0/24\r\n\r\n10.0.0.1 # gateway",
	}
	c, err := parseWithRoutes(t, "allow = ['/windows list.txt', '::1'], deny = '/large.txt' | path = '/a', allow = '/empty.txt'", "", files)
	if err != nil {
		t.Fatal(err)
	}
	if r := c.Route[0]; fmt.Sprint(r.Allow) != "[::1/128 192.0.2.0/24 10.0.0.1/32]" || len(r.Deny) != 100_000 {
		t.Errorf("got allow %v and %d denied networks, want 3 allowed and 100000 denied", r.Allow, len(r.Deny))
	}
	if allow := c.Route[1].Allow; allow == nil || len(allow) > 0 {
		t.Errorf("an empty file allows %#v, want no client", allow)
	}
	for file, want := range map[string]string{"/bad.txt": "/bad.txt:2 is not an address", "/lost.txt": "does not exist"} {
		routes := "allow = ['::1', '" + file + "'] | path = '/a', deny = '" + file + "'"
		if _, err := parseWithRoutes(t, routes, "", files); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %s", file, err, want)
		}
		c, err := parseWithRoutes(t, routes, "", files, Lenient())
		if err != nil {
			t.Fatalf("%s keeps the agent from starting: %v", file, err)
		}
		if allow, deny := c.Route[0].Allow, c.Route[1].Deny; allow == nil || len(allow) > 0 ||
			fmt.Sprint(deny) != "[0.0.0.0/0 ::/0]" || len(c.Absent) != 2 {
			t.Errorf("%s: allow %v, deny %v, findings %v; want both routes closed", file, allow, deny, c.Absent)
		}
	}
}

func TestNetworkFileWarnings(t *testing.T) {
	hosts := strings.Repeat("192.0.2.1\n", maxCheckedAddresses)
	for text, want := range map[string]string{
		"10.0.0.0/8\n192.0.2.7/0":            `f:3: route.deny: /a.txt:2 has "192.0.2.7/0", which matches all`,
		"192.0.2.0":                          "which is a single address",
		"0.0.0.0":                            "matches no client",
		"192.0.2.7;192.0.2.9":                "/a.txt:1 has an address after a semicolon",
		"192.0.2.7 ; 192.0.2.9; ::1 # three": "after a semicolon",
		"":                                   "/a.txt is empty",
		"\ufeff\r\n":                         "/a.txt is empty",
		hosts + "192.0.2.7/0":                "matches all",
		hosts + "192.0.2.0":                  "",
		"# nothing yet":                      "",
		"; 192.0.2.9\n192.0.2.0/24 ; SBL1\n192.0.2.7; # 192.0.2.8\n::1 ; ::2 was wrong": "",
	} {
		c, err := parseWithRoutes(t, "path = '/', farm = 'web', deny = '/a.txt'", "", map[string]string{"/a.txt": text})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Warnings, "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestTrustInTheInternetIsReported(t *testing.T) {
	const site, trusted = "path = '/', farm = 'web'", "[proxy]\ntrusted_proxies = "
	const office = site + ", allow = '192.0.2.0/24'"
	for _, tc := range []struct{ routes, rest, want string }{
		{office, trusted + "['10.0.0.0/8', '0.0.0.0/0']", "f:10: proxy.trusted_proxies has 0.0.0.0/0, so " +
			"clients on the Internet can claim any address and bypass route.allow in line 3"},
		{office, trusted + "['0.0.0.0/1', '128.0.0.0/1']", "has 0.0.0.0/1"},
		{office, trusted + "'172.0.0.0/8'", "has 172.0.0.0/8"},
		{site + ", deny = '192.0.2.1'", trusted + "'2000::/3'", "route.deny"},
		{site + ", rate = '1/s'", trusted + "'::/0'", "route.rate"},
		{site + ` | when = 'client in ["::1"]', answer = 403`, trusted + "'::/0'", "route.when in line 4"},
		{office, "proxy_protocol = '0.0.0.0/0'", "listen.proxy_protocol has 0.0.0.0/0"},
		{office, trusted + "['10.0.0.0/8', '127.0.0.0/8', 'fc00::/7', '104.16.0.0/13', '2a06:98c0::/29']", ""},
		{site + ` | when = 'path == "/client"', answer = 403`, trusted + "'::/0'", ""},
		{"listen = 8443, farm = 'web', rate = '1/s'", "proxy_protocol = '0.0.0.0/0'" + tlsListener, ""},
	} {
		c, err := parseWithRoutes(t, tc.routes, tc.rest, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(c.Access.Warnings); !strings.Contains(got, tc.want) || (got == "[]") != (tc.want == "") {
			t.Errorf("%s with %s: got %s, want %q", tc.routes, tc.rest, got, tc.want)
		}
	}
}

func FuzzNetworkFile(f *testing.F) {
	f.Add([]byte("# office\r\n192.0.2.0/24 ; a\n::1\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		networks := new(parser).parseNetworkFile("f", string(text)).networks
		if slices.ContainsFunc(networks, func(n netip.Prefix) bool { return !n.IsValid() || n != n.Masked() }) {
			t.Errorf("%q gives %v", text, networks)
		}
	})
}

func TestAccessDigests(t *testing.T) {
	const site = "path = '/', farm = 'web' | path = '/api', farm = 'app' | "
	digests := func(routes, rest string) map[string]uint16 {
		c, err := parseWithRoutes(t, routes, rest+localOrigin, nil)
		if err != nil {
			t.Fatal(err)
		}
		return c.Access.Digests
	}
	for _, tc := range []struct{ a, b, differing string }{
		{"path = '/a', allow = ['10.0.0.0/8']", "path = '/a/', allow = ['10.128.0.0/9', '10.0.0.0/9'], name = 'x'", ""},
		{"path = '/a', allow = ['10.0.0.0/8']", "path = '/a', allow = ['10.0.0.0/9']", "web"},
		{"path = '/api/a', rate = '1/s'", "path = '/api/a', max_body = 0", "app"},
		{"files = '.git', answer = 403", "files = '.svn', answer = 403", "app web"},
		{`when = 'header("X-Key") != "one"', answer = 403`, `when = 'header("X-Key") != "two"', answer = 403`, ""},
		{`when = 'method == "PUT"', answer = 403`, `when = 'method == "POST"', answer = 403`, "app web"},
	} {
		a, b := digests(site+tc.a, ""), digests(site+tc.b, "")
		differing := slices.DeleteFunc(slices.Sorted(maps.Keys(a)), func(farm string) bool { return a[farm] == b[farm] })
		if got := strings.Join(differing, " "); got != tc.differing {
			t.Errorf("%s and %s differ for %q, want %q", tc.a, tc.b, got, tc.differing)
		}
	}
	for _, rest := range []string{"clients = false", "[proxy]\ncompare_access = false"} {
		if got := digests("path = '/', farm = 'web'", rest); got != nil {
			t.Errorf("with %s the agent announces %v", rest, got)
		}
	}
}
