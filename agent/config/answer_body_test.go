package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAnswerBodyIsReadLiterally(t *testing.T) {
	for settings, want := range map[string][2]string{
		`body = " {uri} $${A}\n"`:                      {" {uri} ${A}\n", "text/plain; charset=utf-8"},
		"body = ''\ncontent_type = 'application/json'": {"", "application/json"},
	} {
		r := mustParse(t, "cluster = 'a'\n[[route]]\nanswer = 200\n"+settings, hostEnv()).Route[0]
		if got := [2]string{r.Body, r.ContentType}; got != want {
			t.Errorf("%s: got %q, want %q", settings, got, want)
		}
	}
}

func TestAnswerBodyErrors(t *testing.T) {
	for settings, want := range map[string]string{
		"body = 'a'\npath = '/'\nfarm = 'web'":                         "only to a fixed response",
		"body = 'a'\nanswer = 301\nredirect = 'https://a.test'":        "only to a fixed response",
		"body = 'a'\nanswer = 204":                                     "status 204 has no body",
		"body = 'a'\nanswer = 205":                                     "status 205 has no body",
		"body = 1\nanswer = 200":                                       "use a string",
		"content_type = 'text/html'\nanswer = 200":                     "requires route.body",
		"content_type = 'json'\nanswer = 200\nbody = 'a'":              "use a media type",
		`content_type = "a/b;\r\n c=d"` + "\nanswer = 200\nbody = 'a'": "use a media type",
		"body = '" + strings.Repeat("a", 64<<10+1) + "'\nanswer = 200": "the limit is 64 KiB",
	} {
		got := parseErrors(t, "cluster = 'a'\n[[route]]\n"+settings, hostEnv())
		if len(got) != 1 || !strings.HasPrefix(got[0], "3:") || !strings.Contains(got[0], want) {
			t.Errorf("%.60s: got %q, want %q", settings, got, want)
		}
	}
}

func TestStrictSNINeedsTLS(t *testing.T) {
	got := fmt.Sprint(parseErrors(t, "cluster = 'a'\n[[listen]]\naddress = ':80'\nstrict_sni = true", hostEnv()))
	if want := "listen.strict_sni applies only to a TLS listener"; !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
