package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/route"
)

func TestRewriteErrors(t *testing.T) {
	const orServer = "; or use the URL of a server, with a dot or a port in its host"
	runErrorCases(t, []errorCase{
		{
			"farms", `[[route]]
path = '/a'
to = 'reports/x'
[[route]]
path = '/b'
to = 'http://reports:80/x'
[[route]]
path = '/c'
to = 'http://re ports/x'
[[route]]
path = '/d'
to = 'http://reports/x/../y'
farm = 'reports'
[[route]]
path = '/e'
to = 7
[[route]]
path = '/f'
[[route]]
path = '/g'
to = 'https://reports/x'
[[route]]
path = '/h'
to = 'ftp://reports/x'
[[route]]
path = '/i'
to = 'http://reports/a[1]'
[[farm]]
name = 'reports'
member = [ { name = 'x', url = 'http://x' } ]`,
			[]string{
				`4: route.to is "reports/x": use http:// and a farm name, such as ` +
					`"http://reports/app/"; ` +
					"each member's own URL determines whether it uses TLS" + orServer,
				`7: route.to is "http://reports:80/x": ` +
					"remove the port; each member of a farm has its own",
				`10: route.to is "http://re ports/x": "re ports" is not a valid farm name: ` +
					"use at most 32 letters, digits, dots, hyphens and underscores" + orServer,
				`13: route.to is "http://reports/x/../y": ` +
					`remove the segment ".."; it is removed from requests before matching`,
				"14: route.farm and route.to are both set: " +
					"remove farm, because the host in to names the farm",
				`17: route.to is a number: use a string, such as "http://reports/app/"`,
				`18: route.farm is missing: add farm = "web"`,
				`22: route.to is "https://reports/x": use http:// and a farm name, such as ` +
					`"http://reports/app/"; each member's own URL determines whether it uses TLS`,
				`25: route.to is "ftp://reports/x": use http:// and a farm name, such as ` +
					`"http://reports/app/"; ` +
					"each member's own URL determines whether it uses TLS" + orServer,
				`28: route.to is "http://reports/a[1]": use %5B instead of the byte "["`,
			},
		},
		{
			"other hosts", `[[route]]
path = '/a'
to = 'http://app.example:99999/'
[[route]]
path = '/b'
to = 'http://user@app.example/'
[[route]]
path = '/c'
to = 'http://app.example?x/'
[[route]]
path = '/d'
to = 'http://app.example:/x'
[[route]]
path = '/e'
to = 'http://10.58.4.1/x'
[[route]]
path = '/f'
to = 'http://app.example:8080/x'
[[route]]
path = '/g'
to = 'https://APP.example:8080/y'
[[route]]
path = '/h'
to = 'http://app.example:8080/z'
when_empty = 'self'
[[listen]]
address = ':80'`,
			[]string{
				`4: route.to is "http://app.example:99999/": the port is "99999": ` +
					"use a number from 1 to 65535",
				`7: route.to is "http://user@app.example/": "user@app.example" is not a valid ` +
					"farm name: use at most 32 letters, digits, dots, " +
					"hyphens and underscores" + orServer,
				`10: route.to is "http://app.example?x/": "app.example?x" is not a valid farm ` +
					"name: use at most 32 letters, digits, dots, hyphens and underscores" + orServer,
				`13: route.to is "http://app.example:/x": "app.example:" is not a valid farm ` +
					"name: use at most 32 letters, digits, dots, hyphens and underscores" + orServer,
				`16: route.to "http://10.58.4.1/x" points to this agent, which listens on ":80": ` +
					"use a farm name or another host",
				`22: route.to is "https://APP.example:8080/y", but another route uses http:// for ` +
					"the same port: use the scheme that the server expects in both",
				`26: route.when_empty is "self", but this host does not serve "app.example:8080": ` +
					`use "any" or "503", or add a [[serve]]`,
			},
		},
	})
}

func TestRewriteTargets(t *testing.T) {
	const long = "internal-web-1234567890.eu-west-1.elb.example.com"
	for _, row := range []struct {
		what, to         string
		farm, url, route string // url is that of the only member, or "" for a named farm
	}{
		{"a farm", "http://farm_one/reports/", "farm_one", "", "/reports"},
		{"a farm without a trailing slash", "http://farm_one/reports", "farm_one", "", "/reports"},
		{"the root of a farm", "http://farm_one/", "farm_one", "", "/"},
		{"a farm alone", "http://farm_one", "farm_one", "", "/"},
		{"an unknown word is a farm of other nodes", "http://Farm-Two", "Farm-Two", "", "/"},
		{"a farm with a dot", "http://farm.one/a%20b/c/d", "farm.one", "", "/a%20b/c/d"},
		{"a farm that this host serves", "http://served.here/", "served.here", "", "/"},
		{"a farm that another route names", "http://routed.to/", "routed.to", "", "/"},
		{"a host", "http://App.example:8080/x/", "app.example:8080", "http://app.example:8080", "/x"},
		{"a host without a port", "http://app.example", "app.example:80", "http://app.example:80", "/"},
		{"a TLS host", "https://app.example/x", "app.example:443", "https://app.example:443", "/x"},
		{"an HTTP/2 host", "h2c://app:81/x", "app:81", "h2c://app:81", "/x"},
		{"a word with a port", "http://localhost:8080/", "localhost:8080", "http://localhost:8080", "/"},
		{"an address", "http://10.58.4.30/x", "10.58.4.30:80", "http://10.58.4.30:80", "/x"},
		{"an IPv6 address", "http://[fd00::1]/x", "[fd00::1]:80", "http://[fd00::1]:80", "/x"},
		{"a host that is too long for a farm name", "http://" + long + "/x", "internal-web-1234567890~2ad6802d", "http://" + long + ":80", "/x"},
	} {
		c := mustParse(t, `cluster = 'web'
[node]
address = '10.58.4.1:80'
[[farm]]
name = 'farm_one'
member = [ { name = 'x', url = 'http://x' } ]
[[farm]]
name = 'farm.one'
member = [ { name = 'x', url = 'http://x' } ]
[[serve]]
farm = 'served.here'
origin = 'http://127.0.0.1:81'
[[route]]
path = '/app'
to = '`+row.to+`'
[[route]]
path = '/routed'
farm = 'routed.to'
[[route]]
path = '/again'
to = '`+row.to+`'
`, hostEnv("10.58.4.1/24"))
		r, hosts := c.Route[0], c.Farm[2:]
		if r.Farm != row.farm || r.To != row.route || c.Route[2].Farm != row.farm {
			t.Errorf("%s: %s leads to farm %q, path %q, and again to %q; want %q and %q", row.what, row.to, r.Farm, r.To, c.Route[2].Farm,
				row.farm, row.route)
		}
		if row.url == "" {
			if len(hosts) != 0 {
				t.Errorf("%s: %s created an implicit farm: %+v", row.what, row.to, hosts)
			}
			continue
		}
		if len(hosts) != 1 || len(hosts[0].Member) != 1 {
			t.Errorf("%s: %s did not create an implicit farm with one member: %+v", row.what, row.to, hosts)
			continue
		}
		f, m := hosts[0], hosts[0].Member[0]
		if f.Name != row.farm || m.Name != row.farm || m.URL.String() != row.url || m.Weight != 1 {
			t.Errorf("%s: %s is farm %q with member %q at %v", row.what, row.to, f.Name, m.Name, m.URL)
		}
		if d := cmp.Diff(c.Farm[0].Conns, f.Conns); d != "" {
			t.Errorf("%s: connection settings differ from other farms' (-want +got):\n%s", row.what, d)
		}
		if d := cmp.Diff(candidacy.DefaultChain(), f.Chain.Text()); d != "" {
			t.Errorf("%s: chain (-default +got):\n%s", row.what, d)
		}
	}
	if r := mustParse(t, "cluster = 'web'\n[[route]]\npath = '/app'\nfarm = 'web'\n", hostEnv()).Route[0]; r.To != "" {
		t.Errorf("a route without a rewrite has To = %q, want it empty", r.To)
	}
}

// A name with a dot in route.to could be a host or a farm that other nodes serve. The agent treats
// it as a host, and must warn when that is ambiguous.
func TestAmbiguousRewriteHost(t *testing.T) {
	const head = "cluster = 'web'\n[node]\naddress = '127.0.0.1:80'\n[gossip]\nsend = ['239.255.221.20:4445,0']\naccept = ['10.58.4.0/24']\n" +
		"[[listen]]\naddress = '127.0.0.1:80'\n"
	for _, row := range []struct {
		what, text string
		warned     bool
	}{
		{"a name with a dot", head + "[[route]]\npath = '/'\nto = 'http://app.example/'\n", true},
		{"the same with its port", head + "[[route]]\npath = '/'\nto = 'http://app.example:80/'\n", false},
		{"an address", head + "[[route]]\npath = '/'\nto = 'http://10.58.4.30/'\n", false},
		{"a name with a dot on a standalone agent", "cluster = 'web'\n[[route]]\npath = '/'\nto = 'http://app.example/'\n", false},
	} {
		warnings := mustParse(t, row.text, hostEnv("10.58.4.1/24")).Warnings
		got := strings.Contains(strings.Join(warnings, "\n"),
			`"app.example" is not a farm in this file, so it is treated as a host: `+
				`add the port, "app.example:80"`)
		if got != row.warned {
			t.Errorf("%s: warned %v, want %v:\n%s", row.what, got, row.warned, strings.Join(warnings, "\n"))
		}
		for _, w := range warnings {
			if strings.Contains(w, "byAge") || strings.Contains(w, "no other node can serve it") {
				t.Errorf("%s: %s", row.what, w)
			}
		}
	}
}

// FuzzRewriteTo checks that package proxy accepts every route.to value that this package accepts.
func FuzzRewriteTo(f *testing.F) {
	for _, s := range []string{
		"http://farm_one/reports/", "http://a", "http://a:80/", "https://a/", "http://a/%2e%2e/", "http://a//b", "http://a/%zz", "http://a/ü",
		"https://app.example:8443/x", "http://[fd00::1]:80/x", "http://[::1%25lo]/", "h2c://" + strings.Repeat("a.", 100) + "/",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		g, err := parseRewriteTarget(text, false)
		if err != nil {
			return
		}
		c, errs := candidacy.Builtin().Parse([]string{"byRandom"})
		if errs != nil {
			t.Fatal(errs)
		}
		names := []string{g.host}
		if g.url != nil {
			names = []string{g.implicitFarmName()}
			if addr := node.HostPort(g.url); addr != g.url.Host {
				t.Errorf("%q has the address %q, want %q", text, g.url.Host, addr)
			}
		}
		for _, farm := range names {
			if _, err := proxy.NewRoutes([]route.Route{{Path: "/x", Farm: farm, To: g.path, Chain: c}}); err != nil {
				t.Errorf("%q gives farm %q and path %q, which the proxy rejects: %v", text, farm, g.path, err)
			}
		}
	})
}
