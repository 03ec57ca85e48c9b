//go:build long

package agent

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// This file generates the configurations of TestRandomRoutes. Paths have only the segments a and b,
// so that routes and their targets often overlap.

// maxRandomRoutes is the maximum number of routes in a generated configuration. Routes are numbered
// from 1.
const maxRandomRoutes = 6

// routeSetting is a route setting that the generator can choose.
type routeSetting struct {
	key     string
	percent int // how many routes have it
	// values lists the possible values, in TOML. In them, {n} stands for the route's number and
	// {dir} for the directory that routeTester.writeFiles fills.
	values []string
	// applies reports whether the setting can be added to a route, given the settings chosen so
	// far. If it is nil, the setting is always valid.
	applies func(randomRoute) bool
	// admit gives a client the credentials to pass this access rule on all routes but one, whose
	// number is the except argument. It is nil for settings that are not access rules, and for rate
	// limits, which no test client exceeds.
	admit func(c *testClient, except int)
}

// routeSettings has a row for each setting of [[route]]. A row may depend on the rows above it.
var routeSettings = []routeSetting{
	{key: "name", percent: 100, values: quoted("r{n}")},
	{key: "path", percent: 100, values: quoted("/", "/", "/a", "/a", "/b", "/b", "/a/b", "/b/a", "/a/a")},
	{key: "host", percent: 20, values: []string{`"x.test"`, `"*.test"`, `["x.test", "y.test"]`}},
	{key: "listen", percent: 10, values: []string{"{http}", "{https}"}},
	{key: "files", percent: 10, values: []string{`"*.php"`, `["x.*", "b"]`}},
	{key: "when", percent: 12, values: quoted(`method == "POST"`, `cookie("c") == "1"`, `cookie("c") != "1"`,
		`path endsWith "/b"`, `path contains "/a/"`, `path == "/a"`, `header("X-User") != "forged"`)},
	{key: "path_regex", percent: 20, values: quoted(`^{path}/(.*)$`, `^{path}/(.*)$`, `^{path}/(?:a|b)/(.+)`,
		`^{path}/(\w+)/x\.php$`, `^{path}/(.*)\.php$`)},
	{key: "host_regex", percent: 3, values: quoted(`^(x)\.test$`)},

	{key: "redirect", percent: 8, values: quoted("https", "https://other.test/", "/b?")},
	{key: "answer", percent: 30, values: []string{"301"}, applies: hasSetting("redirect")},
	{key: "answer", percent: 15, values: []string{"204", "403", "403", "404", "404", "503"}, applies: lacksSetting("redirect")},
	{key: "body", percent: 40, values: quoted("", "{uri}"), applies: func(r randomRoute) bool {
		return r["answer"] >= "400"
	}},
	{key: "content_type", percent: 50, values: quoted("application/json"), applies: hasSetting("body")},
	{key: "split", percent: 20, applies: reachesFarm, values: []string{
		"{ api = 50, web = 50 }",
		"{ own = 100, web = 0 }", "{ api = 0, own = 30, web = 70 }", "{ api = 100, web = 0 }",
	}},
	{key: "to", percent: 75, applies: both(hasSetting("path_regex"), reachesFarm), values: quoted("http://{farm}/{path.1}",
		"http://{farm}/{path.1}", "http://{farm}/a/{path.1}", "http://{farm}/b/{path.1}.php", "http://{farm}/a/b",
		"http://{farm}/b{path}", "http://{farm}/a?p={path.1}")},
	{key: "to", percent: 35, applies: both(lacksSetting("path_regex"), reachesFarm), values: quoted("http://{farm}/",
		"http://{farm}/", "http://{farm}/a/", "http://{farm}/b/", "http://{farm}/a/b/")},
	{key: "farm", percent: 55, values: quoted("{farm}"), applies: both(both(lacksSetting("to"), lacksSetting("split")), reachesFarm)},

	{key: "chain", percent: 10, applies: reachesFarm, values: []string{
		`["byRandom"]`, `["byHash client"]`, `["bySession", "byRandom", "addSession after=c"]`,
	}},
	{key: "when_empty", percent: 10, values: quoted("any", "503"), applies: hasSetting("farm", "to", "split")},
	{key: "retry_on", percent: 10, values: []string{"[502, 503]"}, applies: hasSetting("farm", "to", "split")},
	{key: "error_on", percent: 10, values: []string{"[500]"}, applies: hasSetting("farm", "to", "split")},
	{key: "hedge", percent: 10, values: []string{"true", "false"}, applies: hasSetting("farm", "to", "split")},

	{key: "inherit", percent: 30, values: []string{"true", "true", "true", "false"}},
	{key: "allow", percent: 15, values: quoted("{dir}/allow{n}"), admit: func(c *testClient, except int) {
		c.address[1] = byte(except)
	}},
	{key: "deny", percent: 7, values: quoted("{dir}/deny{n}"), admit: func(c *testClient, except int) {
		c.address[2] = byte(except)
	}},
	{key: "client_cert", percent: 5, values: []string{"true"}, admit: func(c *testClient, except int) {
		c.hasCert = true
	}},
	{key: "users", percent: 7, values: quoted("{dir}/users{n}"), admit: func(c *testClient, except int) {
		c.header.Set("Authorization", basicAuthorization(fmt.Sprint("except", except)))
	}},
	{key: "forward_auth", percent: 8, values: []string{
		`{ url = "http://auth/{n}" }`,
		`{ url = "http://auth/{n}", copy_headers = ["Remote-User"], login = "/login?rd={uri}" }`,
		`{ url = "{auth}/{n}?a", timeout = "1m", allow_ambiguous_paths = true, chain = ["byRandom"], request_headers = { X-A = "{uri}", "+X-B" = "b" } }`,
	}, admit: func(c *testClient, except int) {
		c.header.Set("Session", fmt.Sprint("except/", except))
	}},
	{key: "rate", percent: 7, values: quoted("10000{n}/s")},
	{key: "burst", percent: 30, values: []string{"50000"}, applies: hasSetting("rate")},
	{key: "rate_by", percent: 40, values: quoted("client", "header:Session", "cookie:a", "user"), applies: hasSetting("rate")},
	{key: "rate_scope", percent: 30, values: quoted("agent", "cluster"), applies: hasSetting("rate")},
	{key: "rate_headers", percent: 30, values: []string{"true", "false"}, applies: hasSetting("rate")},

	{key: "request_headers", percent: 20, values: []string{
		`{ X-User = "{user}", X-Gone = "" }`, `{ "+X-User" = "cn={client_subject}" }`,
		`{ X-Renamed = "{header.Remote-User}" }`, `{ X-User = "{client_cert}", "X-Go*" = "" }`,
		`{ X-Gone = "{client}" }`, `{ X-Gone = { regex = '^(f)', replace = "{n}{value.1}" } }`,
	}},
	{key: "response_headers", percent: 7, values: []string{
		`{ "+X-Route" = "{n}" }`, `{ "X-R*" = "", Content-Type = { regex = 'plain', replace = "html" } }`,
	}},
	{key: "rewrite_location", percent: 5, values: []string{"true", "false", `"always"`}},
	{key: "max_body", percent: 5, values: []string{"0", `"1MiB"`}},
	{key: "response_head", percent: 5, values: quoted("10m")},
	{key: "buffer", percent: 5, values: []string{"true", "false", `"request"`, `"response"`}},
	{key: "hold", percent: 5, values: quoted("0s", "1ms")}, // requests for an empty farm wait that long
	{key: "sticky", percent: 5, values: []string{"true", "false"}},
	{key: "long_poll", percent: 5, values: []string{"true", "false"}},
	{key: "retry_404", percent: 5, values: []string{"true", "false"}},
	{key: "sitemap", percent: 3, values: quoted("/sitemap.xml")},
	{key: "keep_copies", percent: 5, values: quoted("0s", "24h")},
	{key: "error_pages", percent: 5, values: []string{`{ 4xx = "{dir}/page.html" }`, `{ 503 = "" }`, "{}"}},
	{key: "intercept_errors", percent: 5, values: []string{"true", "false", `[404, "5xx"]`}},
	{key: "compress", percent: 7, values: []string{"true", "false", `["gzip"]`}},
	{key: "compress_types", percent: 5, values: []string{`["text/*"]`}},
	{key: "compress_min_size", percent: 5, values: []string{"0", `"2KiB"`}},
}

func quoted(values ...string) []string {
	for i, v := range values {
		values[i] = "'" + v + "'"
	}
	return values
}

// hasSetting returns a function that reports whether a route has any of the given settings.
func hasSetting(keys ...string) func(randomRoute) bool {
	return func(r randomRoute) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return r[key] != "" })
	}
}

func lacksSetting(key string) func(randomRoute) bool {
	return func(r randomRoute) bool { return r[key] == "" }
}

func both(a, b func(randomRoute) bool) func(randomRoute) bool {
	return func(r randomRoute) bool { return a(r) && b(r) }
}

// reachesFarm reports whether the route's requests can reach a farm.
func reachesFarm(r randomRoute) bool {
	return r["redirect"] == "'https'" || r["redirect"]+r["answer"] == ""
}

// randomRoute holds the TOML values of a route by setting.
type randomRoute map[string]string

// randomConfig is a generated configuration with four farms. The farm "web" has three static
// servers, "api" has one, and "own" is served by the local origin. The farm "down" has no members
// and falls back to another farm.
type randomConfig struct {
	routes        []randomRoute // route number n is routes[n-1]
	fallback      string
	defaultOrigin bool // the local origin serves the requests that match no route
}

func newRandomConfig(rng *rand.Rand) randomConfig {
	pick := func(values ...string) string { return values[rng.IntN(len(values))] }
	c := randomConfig{fallback: pick("web", "web", "own"), defaultOrigin: rng.IntN(4) == 0}
	mainFarm := pick("web", "web", "web", "own")
	for n := range 2 + rng.IntN(maxRandomRoutes-1) {
		r, farm := randomRoute{}, pick(mainFarm, mainFarm, mainFarm, mainFarm, "api", "down")
		for _, s := range routeSettings {
			if rng.IntN(100) < s.percent && (s.applies == nil || s.applies(r)) {
				r[s.key] = strings.NewReplacer("{n}", strconv.Itoa(n+1), "{farm}", farm).Replace(pick(s.values...))
			}
		}
		if pattern := r["path_regex"]; pattern != "" {
			r["path_regex"] = strings.Replace(pattern, "{path}", strings.TrimSuffix(r.path(), "/"), 1)
		}
		if r["split"] != "" && r["to"] != "" {
			r["to"] = strings.Replace(r["to"], "http://"+farm, "", 1)
		}
		c.routes = append(c.routes, r)
	}
	return c
}

func (r randomRoute) path() string { return strings.Trim(r["path"], "'") }

// withoutAccessRules returns a copy of the configuration in which no route refuses a request or
// responds itself. In the copy, a header tells the origin which routes a request has matched.
func (c randomConfig) withoutAccessRules() randomConfig {
	routes := c.routes
	c.routes = nil
	for i, r := range routes {
		if !reachesFarm(r) {
			continue
		}
		r = maps.Clone(r)
		for _, s := range routeSettings {
			if s.admit != nil || s.key == "redirect" || s.key == "answer" || s.key == "chain" {
				delete(r, s.key)
			}
		}
		r["request_headers"] = fmt.Sprintf(`{ "+Route" = "%d" }`, i+1)
		c.routes = append(c.routes, r)
	}
	return c
}

// format returns the text of the configuration file, with placeholders that routeTester.load fills
// in. Route number n is on line n+1.
func (c randomConfig) format() string {
	text := "route = [\n"
	for _, r := range c.routes {
		var settings []string
		for _, key := range slices.Sorted(maps.Keys(r)) {
			settings = append(settings, key+" = "+r[key])
		}
		text += "{ " + strings.Join(settings, ", ") + " },\n"
	}
	return text + fmt.Sprintf(`]
{head}[[listen]]
address = "127.0.0.1:{https}"
certificates = [{ cert = "{dir}/site.pem", key = "{dir}/site.key" }]
client_ca = "{dir}/ca.pem"
[proxy]
trusted_proxies = ["127.0.0.1"]
[[farm]]
name = "web"
member = [{ name = "web1", url = "{web1}" }, { name = "web2", url = "{web2}" }, { name = "web3", url = "{web3}" }]
[[farm]]
name = "api"
member = [{ name = "api1", url = "{api}" }]
check = "tcp"
check_port = {check_port}
[[farm]]
name = "auth"
member = [{ name = "auth1", url = "{auth}" }]
[[farm]]
name = "down"
forward_down = %q
[[serve]]
farm = "own"
origin = "{own}"
check_port = {check_port}
default = %v
[[serve]]
farm = "unused"
origin = "{unused}"
`, c.fallback, c.defaultOrigin)
}
