package config

import (
	"fmt"
	"strings"
	"testing"
)

func forwardAuthFile(setting string) string {
	return `cluster = "web"
[node]
address = "10.58.4.1:80"
[[listen]]
address = "10.58.4.1:80"
[[farm]]
name = "auth"
member = [{ name = "a", url = "http://10.58.4.2:4180" }]
[[route]]
to = "http://10.58.4.3:80/"
forward_auth = ` + setting + "\n"
}

func TestForwardAuthURLNamesAFarmOrAServer(t *testing.T) {
	for url, want := range map[string]string{
		"http://auth":                  "auth auth /",
		"http://auth/verify/?a=b":      "auth auth /verify/?a=b",
		"http://127.0.0.1:4180/a":      "127.0.0.1:4180 127.0.0.1:4180 /a",
		"https://sso.example.com/auth": "sso.example.com:443 sso.example.com /auth",
	} {
		cfg := mustParse(t, forwardAuthFile(fmt.Sprintf("{ url = %q }", url)), hostEnv("10.58.4.1/24"))
		a := cfg.Route[0].ForwardAuth
		if got := a.Farm + " " + a.Host + " " + a.Target; got != want || a.Chain == nil {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
	}
}

func TestForwardAuthWarnsAboutAFarmWithoutMembers(t *testing.T) {
	cfg := mustParse(t, forwardAuthFile(`{ url = "http://auht/" }`), hostEnv("10.58.4.1/24"))
	if got := fmt.Sprint(cfg.Warnings); !strings.Contains(got, `"auht", which has no members`) {
		t.Errorf("got warnings %s, want one about a farm without members", got)
	}
}

func TestForwardAuthErrors(t *testing.T) {
	const url = `url = "http://auth/", `
	for setting, want := range map[string]string{
		`"http://auth/"`:                                    "a table, such as { url =",
		`{}`:                                                "route.forward_auth.url",
		`{ url = "/verify" }`:                               "begin with the farm",
		`{ url = "http://auth:80/" }`:                       "remove the port",
		`{ url = "http://10.58.4.1:80/" }`:                  "points to this agent",
		`{ url = "http://auth/a b" }`:                       "percent-encode",
		`{ url = "http://auth/{path}" }`:                    "remove the placeholder",
		`{` + url + `copy_headers = ["X-*"] }`:              "wildcards",
		`{` + url + `copy_headers = ["Set-Cookie"] }`:       "always go to the client",
		`{` + url + `copy_headers = ["Content-Length"] }`:   "framing",
		`{` + url + `copy_headers = ["X-Forwarded-For"] }`:  "does not carry an identity",
		`{` + url + `login = "login.test" }`:                "use a path or a URL",
		`{` + url + `login = "/start?rd=$request_uri" }`:    "use {uri}",
		`{` + url + `request_headers = { Upgrade = "x" } }`: "hop-by-hop",
		`{` + url + `copy_header = ["A"] }`:                 "copy_headers",
	} {
		got := strings.Join(parseErrors(t, forwardAuthFile(setting), hostEnv("10.58.4.1/24")), "\n")
		if !strings.Contains(got, want) || !strings.Contains(got, "11") {
			t.Errorf("%s: got %q, want %q in line 11", setting, got, want)
		}
	}
}
