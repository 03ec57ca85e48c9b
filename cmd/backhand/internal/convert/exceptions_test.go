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
