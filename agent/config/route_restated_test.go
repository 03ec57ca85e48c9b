package config

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
)

func TestRestatedRoutes(t *testing.T) {
	const (
		bare    = "[[route]]\npath = '/a'\nfarm = 'web'\n"
		auto    = bare + "chain = ['auto']\n"
		guarded = bare + "allow = ['10.0.0.0/8']\n"
	)
	env, err := System()
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]int{ // the number of routes, or 0 for a conflict
		bare + auto + bare: 1,
		auto + guarded:     1,
		guarded + strings.Replace(bare, "/a", "/a/", 1):                  1,
		bare + bare + "host = 'example.com'":                             2,
		bare + bare + "when = 'true'":                                    2,
		bare + strings.Replace(bare, "web", "api", 1):                    0,
		setupSite + "[[route]]\nhost = 'a.test'\nallow = ['10.0.0.0/8']": 0, // it would leave www open
		bare + guarded + bare + "rate = '1/s'":                           0,
		guarded + bare + "chain = ['byRandom']":                          1,
		bare + "chain = ['byLoad']\n" + bare + "chain = ['byRandom']":    0,
		guarded + bare + "alow = []":                                     0,
	} {
		switch cfg, err := Parse("backhand.toml", []byte("cluster = 'web'\n"+text), env, candidacy.Builtin()); {
		case err != nil:
			if want != 0 || !regexp.MustCompile("duplicates line|another value").MatchString(err.Error()) {
				t.Errorf("%s\n%v", text, err)
			}
		case len(cfg.Route) != want:
			t.Errorf("%s\ngot %d routes, want %d", text, len(cfg.Route), want)
		case strings.Contains(text, guarded) && len(cfg.Route[0].Allow) != 1:
			t.Errorf("%s\nthe access rule was lost", text)
		}
	}
}

const setupSite = `[[route]]
host = ["a.test", "www.a.test"]
inherit = true
farm = "web"
chain = ["bySession", "auto", "addSession after=PHPSESSID"]
keep_copies = "24h"
[[route]]
name = "other names"
path = "/"
answer = 404
`

func TestRoutesBesideASiteFromSetup(t *testing.T) {
	const both, noCopies = "host = ['www.a.test', 'a.test']\n", "path = '/shop'\nkeep_copies = '0s'\n[[route]]\n"
	for added, want := range map[string]string{ // the last route's hosts and copies, and the warnings
		both + "farm = 'web'\nhold = '5s'":                           "2 24h0m0s 0",
		"path = '/'\nfarm = 'web'\nhold = '5s'":                      "2 24h0m0s 0",
		both + "allow = ['192.0.2.1']":                               "2 24h0m0s 0",
		"host = 'www.a.test'\npath = '/x'\nanswer = 403":             "1 0s 1",
		"host = 'a.test'\nfarm = 'web'":                              "1 24h0m0s 0",
		"host = 'www.a.test'\nredirect = 'https://a.test'":           "1 0s 0",
		both + "path = '/blog'\nfarm = 'web'":                        "2 24h0m0s 0",
		both + "path = '/blog'\nfarm = 'web'\nchain = ['byRandom']":  "2 24h0m0s 0",
		both + noCopies + both + "path = '/shop/cart'\nfarm = 'web'": "2 0s",
		"path = '/admin'\nallow = ['192.0.2.1']":                     "0 0s 0",
		"path = '/api'\nfarm = 'web'":                                "0 0s 1",
	} {
		cfg := parseRoutes(t, setupSite+"[[route]]\n"+added)
		r := cfg.Route[len(cfg.Route)-1]
		if got := fmt.Sprint(len(r.Host), r.KeepCopies, len(cfg.Warnings)); !strings.HasPrefix(got, want) {
			t.Errorf("%s\ngot %s, want %s: %q", added, got, want, cfg.Warnings)
		}
	}
}

func TestSettingThatIsWrittenTwice(t *testing.T) {
	const fromSetup = `chain = ["bySession", "auto", "addSession after=PHPSESSID,JSESSIONID,connect.sid,ASP.NET_SessionId"]`
	for _, tc := range []struct{ a, b, want string }{
		{"keep_copies = '24h'", "keep_copies = '0s'", "error: route.keep_copies has another value"},
		{"keep_copies = '24h'", "keep_copies = '1440m'", "byTraffic"},
		{"sitemap = '/a.xml'", "sitemap = '/b.xml'", "error: route.sitemap has another value"},
		{"inherit = true", "inherit = false", "error: route.inherit has another value"},
		{"chain = ['byLoad']", "chain = ['byRandom']", "error: route.chain has another value"},
		{"chain = ['byage  6', 'BYRANDOM']", "chain = ['byAge 6', 'byRandom']", "byRandom"},
		{"chain = ['byRandom']", "keep_copies = '1h'", "byRandom"},
		{"chain = ['AUTO']", "chain = ['byRandom']", "byRandom, warning: route.chain has no effect"},
		{fromSetup, "chain = ['byRandom']", "byRandom, warning: route.chain has no effect"},
		{strings.Replace(fromSetup, "bySession", "bysession", 1), "chain = ['auto']", "bySession, warning: route.chain has no effect"},
	} {
		names := []string{"main.conf", "shop.test.toml", "shop.toml", "a.toml"}
		for i := range len(names) * len(names) {
			got := loadTwoRoutes(t, map[string]string{names[i/len(names)]: tc.a, names[i%len(names)]: tc.b})
			isMissing := func(part string) bool { return !strings.Contains(got, part) }
			wantsWarning := strings.Contains(tc.want, "warning")
			if i/len(names) != i%len(names) && (slices.ContainsFunc(strings.Split(tc.want, ", "), isMissing) || isMissing("warning") == wantsWarning) {
				t.Errorf("%s in %s, %s in %s: got %s, want %s", tc.a, names[i/len(names)], tc.b, names[i%len(names)], got, tc.want)
			}
		}
	}
}

// loadTwoRoutes gives each file a route for the same requests with its setting, and describes the
// resulting chain and messages.
func loadTwoRoutes(t *testing.T, settings map[string]string) string {
	dir, files := t.TempDir(), map[string]string{"main.conf": "cluster = 'web'\ninclude = ['*.toml']\n" +
		"farm = [{ name = 'shop', member = ['http://192.0.2.1'] }]\n"}
	for name, setting := range settings {
		files[name] += "[[route]]\nhost = 'shop.test'\nfarm = 'shop'\n" + setting
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	position := regexp.MustCompile(`\S+:\d+: route`)
	cfg, err := Load(filepath.Join(dir, "main.conf"), candidacy.Builtin())
	if err != nil {
		return position.ReplaceAllString(err.Error(), "error: route")
	}
	return fmt.Sprint(cfg.Route[0].Chain.Text(), position.ReplaceAllString(fmt.Sprint(cfg.Warnings), "warning: route"))
}

// With all names of the site, the redirect would lead to itself.
func TestAdviceForARedirectBesideAChangedSite(t *testing.T) {
	env, err := System()
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Replace(setupSite, "inherit", "buffer = true\ninherit", 1) +
		"[[route]]\nhost = 'www.a.test'\nredirect = 'https://a.test'"
	_, err = Parse("backhand.toml", []byte("cluster = 'web'\n"+text), env, candidacy.Builtin())
	const want = `"www.a.test": remove that name from the other route`
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	parseRoutes(t, strings.Replace(text, `, "www.a.test"`, "", 1))
}
