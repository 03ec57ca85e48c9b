package convert

import (
	"regexp"
	"strings"
	"testing"

	"backhand/agent/config"
	"backhand/candidacy"
)

func TestResultWarnsOnlyOfNewBypasses(t *testing.T) {
	const (
		acme = "server { listen 81; location /.well-known/ { root /a; } location / { return 301 https://$host; } }"
		php  = `root /w; location ~ /.well-known { allow all; } location ~ \.php$ { fastcgi_pass unix:/s; } `
	)
	// The test has no password file, so a rule that needs none takes its place.
	users := regexp.MustCompile(`(?m)^users = "/u"`)
	for _, tc := range []struct {
		text  string
		warns bool
	}{
		{nginxServerBlock(php + `location ~ /\.ht { deny all; }`), false},
		{nginxServerBlock(php + "location /admin { allow 10.0.0.0/8; deny all; }"), false},
		{nginxServerBlock(php + "location /admin { auth_basic x; auth_basic_user_file /u; }"), false},
		{acme + nginxServerBlock(php+`location ~ /\.ht { deny all; }`), false},
		{nginxServerBlock("listen 81; root /a;") + nginxServerBlock("root /w; auth_basic x; auth_basic_user_file /u;"), true},
		{nginxServerBlock("root /a;") + nginxServerBlock("server_name s.test; root /w; auth_basic x; auth_basic_user_file /u;"), false},
	} {
		r, err := convertText("f", tc.text)
		if err != nil {
			t.Fatal(err)
		}
		text := users.ReplaceAllString(r.TOML, `allow = ["10.0.0.0/8"]`)
		cfg, err := config.Parse("", []byte(text), validationEnv, candidacy.Builtin())
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(cfg.Warnings, "\n"); (got != "") != tc.warns {
			t.Errorf("got the warnings %q for\n%s", got, r.TOML)
		}
	}
}

func TestDefaultServerHidesNoNewBypass(t *testing.T) {
	const guarded = "root /w; auth_basic x; auth_basic_user_file /u;"
	r, err := convertText("f", nginxServerBlock("root /a;")+nginxServerBlock("server_name s.test; "+guarded)+
		nginxServerBlock("listen 81; "+guarded))
	if err != nil || !strings.Contains(r.TOML, "its access rules do not apply to GET http://") {
		t.Errorf("got %v and no remark in %+v", err, r)
	}
}

func TestResultsSayWhatOtherNamesGet(t *testing.T) {
	for seed := range uint64(*seeds) {
		g := newGenerator(seed)
		for _, text := range []string{g.nginx(), g.apache(), g.haproxy()} {
			r, err := convertText("f", text)
			if err != nil {
				t.Fatal(err)
			}
			cfg, err := config.Parse("", []byte(r.TOML), validationEnv, candidacy.Builtin(), config.Lenient())
			if err == nil {
				err = cfg.CheckNames()
			}
			if err != nil {
				t.Errorf("seed %d: %v in\n%s", seed, err, r.TOML)
			}
		}
	}
}
