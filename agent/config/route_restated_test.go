package config

import (
	"fmt"
	"os"
	"path/filepath"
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
			if want != 0 || !strings.Contains(err.Error(), "duplicates line") {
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
		both + "path = '/blog'\nfarm = 'web'\nchain = ['byRandom']":  "2 0s 0",
		both + noCopies + both + "path = '/shop/cart'\nfarm = 'web'": "2 0s",
		"path = '/admin'\nallow = ['192.0.2.1']":                     "0 0s 0",
		"path = '/api'\nfarm = 'web'":                                "0 24h0m0s 1",
	} {
		cfg := parseRoutes(t, setupSite+"[[route]]\n"+added)
		r := cfg.Route[len(cfg.Route)-1]
		if got := fmt.Sprint(len(r.Host), r.KeepCopies, len(cfg.Warnings)); !strings.HasPrefix(got, want) {
			t.Errorf("%s\ngot %s, want %s: %q", added, got, want, cfg.Warnings)
		}
	}
}

func TestOwnRouteWinsUnderAnyFileName(t *testing.T) {
	const site = "[[route]]\nhost = 'shop.test'\nfarm = 'shop'\nkeep_copies = '%s'\nchain = ['bySession', 'auto', 'addSession after=%s']\n"
	for _, name := range []string{"a.toml", "z.toml"} {
		dir := t.TempDir()
		for file, text := range map[string]string{
			"main.conf":      "cluster = 'web'\ninclude = ['*.toml']\n",
			"shop.test.toml": fmt.Sprintf(site, "24h", "PHPSESSID"),
			name:             fmt.Sprintf(site, "0s", "basket"),
		} {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		cfg, err := Load(filepath.Join(dir, "main.conf"), candidacy.Builtin())
		if err != nil {
			t.Fatal(err)
		}
		if r := cfg.Route[0]; len(cfg.Route) != 1 || r.KeepCopies > 0 || !strings.Contains(fmt.Sprint(r.Chain), "basket") {
			t.Errorf("with %s, the first of %d routes has the copies %v and the chain %v", name, len(cfg.Route), r.KeepCopies, r.Chain)
		}
	}
}

func TestRoutesInheritSessionsBesideSlowStart(t *testing.T) {
	site := strings.Replace(setupSite, `["bySession"`, `["bySlowStart 15s", "bySession"`, 1)
	cfg := parseRoutes(t, site+"[[route]]\nhost = 'a.test'\npath = '/login'\nfarm = 'web'\n")
	if chain := fmt.Sprint(cfg.Route[len(cfg.Route)-1].Chain); !strings.Contains(chain, "bySession") {
		t.Errorf("/login has the chain %s", chain)
	}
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
