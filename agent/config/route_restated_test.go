package config

import (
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
		guarded + strings.Replace(bare, "/a", "/a/", 1): 1,
		bare + bare + "host = 'example.com'":            2,
		bare + bare + "when = 'true'":                   2,
		bare + strings.Replace(bare, "web", "api", 1):   0,
		bare + guarded + bare + "rate = '1/s'":          0,
		guarded + bare + "chain = ['byRandom']":         0,
		guarded + bare + "alow = []":                    0,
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
