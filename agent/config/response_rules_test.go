package config

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
)

func TestResponseRuleSettings(t *testing.T) {
	env, reads := hostEnv(), 0
	env.ReadFile = func(string) ([]byte, error) { reads++; return []byte("sorry"), nil }
	c := mustParse(t, `cluster = "a"
[proxy]
error_pages = { 5xx = "/a.html", 404 = "" }
compress = true
[[route]]
error_pages.503 = "/a.html"
intercept_errors = false
compress = false
compress_types = ["Text/*"]
compress_min_size = 0
[[route]]
path = "/b"
answer = 200`, env)
	site, route := new(c.Proxy.Settings).Responses, c.Route[0].Responses
	if reads != 1 || site.ErrorPages["5xx"] == nil || site.ErrorPages["5xx"] != route.ErrorPages["503"] || len(site.ErrorPages) != 2 {
		t.Errorf("%d reads gave %v and %v", reads, site.ErrorPages, route.ErrorPages)
	}
	got := fmt.Sprint(site.Compress, site.InterceptErrors, route.Compress != nil, route.Compress, *route.InterceptErrors,
		route.CompressTypes, route.CompressMinSize, c.Route[1].Responses)
	if want := "[zstd gzip] <nil> true [] false [text/*] 1 <nil>"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestResponseRuleErrors(t *testing.T) {
	env := hostEnv()
	env.ReadFile = func(file string) ([]byte, error) {
		if file == "/large" {
			return make([]byte, 5<<20), nil
		}
		return nil, fs.ErrNotExist
	}
	for setting, want := range map[string]string{
		`error_pages = "/a"`:             "use a table, such as { 5xx =",
		`error_pages.200 = "/a"`:         "use a status from 400 to 599",
		`error_pages.503 = "a.html"`:     "use the absolute path",
		`error_pages.503 = "/missing"`:   "does not exist",
		`error_pages.503 = "/large"`:     "the limit is 4 MiB",
		`compress = ["br"]`:              `a list of "zstd" and "gzip"`,
		`compress_types = ["html"]`:      "use a media type",
		`compress_types = []`:            "set compress = false",
		`intercept_errors = "sometimes"`: "true or false",
		`intercept_errors = [404, 302]`:  "has 302: use statuses from 400 to 599",
	} {
		got := parseErrors(t, "cluster = \"a\"\n[proxy]\n"+setting, env)
		if len(got) != 1 || !strings.HasPrefix(got[0], "3:") || !strings.Contains(got[0], want) {
			t.Errorf("%s: got %q, want %q", setting, got, want)
		}
	}
}

func TestInterceptErrorsTakesStatuses(t *testing.T) {
	for value, want := range map[string]string{
		`true`: "true []", `[]`: "false []", `404`: "true [404]", `["5xx", 410, "404"]`: "true [404 410 5xx]",
	} {
		r := mustParse(t, "cluster = 'a'\n[proxy]\nintercept_errors = "+value, hostEnv()).Proxy.Settings.Responses
		if got := fmt.Sprint(*r.InterceptErrors, r.InterceptStatuses); got != want {
			t.Errorf("%s: got %s, want %s", value, got, want)
		}
	}
}
