package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"backhand/candidacy"
)

// parseWithRoute parses a configuration whose first [[route]] table has the given settings,
// starting on line 3.
func parseWithRoute(t *testing.T, text string, opts ...Option) (*Config, error) {
	text = "cluster = 'c'\n[[route]]\n" + text + "\n[[farm]]\nname = 'web'\nmember = [{ name = 'a', url = 'http://10.58.4.9' }]\n[[listen]]\naddress = ':80'\n"
	return Parse("f", []byte(text), withAnyFile(t, hostEnv("10.58.4.1/24")), candidacy.Builtin(), opts...)
}

const tlsListener = "\n[[listen]]\naddress = ':8443'\ncertificates = [{ cert = '/a.pem', key = '/a.key' }]\n"

func TestRuleSyntaxVariants(t *testing.T) {
	for text, want := range map[string]string{
		`rate = "10r/s"`:                   "10/s, burst 10",
		`rate = "10 RPS"`:                  "10/s, burst 10",
		`rate = "5 per minute"`:            "5/m, burst 5",
		`rate = "1000 requests / day"`:     "1000/d",
		`rate = "0.5/s"`:                   "1/2s, burst 1",
		"rate = '100/10s'\nburst = 7":      "100/10s, burst 7",
		"max_body = 0":                     "MaxBody:-1",
		"answer = '403'":                   "Answer:403",
		"answer = 403\nlisten = ':80'":     "Listen:[80]",
		"answer = 403\nlisten = [80]":      "Listen:[80]",
		"answer = 403\nhost = '*.A.test.'": "Host:[*.a.test] Path:/ ",
		"answer = 403\nwhen = 'true'":      "Name:/ when#1",
		"redirect = 'HTTPS'":               "Redirect:https",

		"request_headers = { '+A' = ['1', 2], A = true }":    "{Name:A Value:true Add:false Regex:} {Name:A Value:1 Add:true Regex:} {Name:A Value:2 Add:true Regex:}",
		"[route.response_headers]\nA = '''\n a;\r\n  b\n'''": "Value:a; b Add",
		"answer = 403" + tlsListener + "min_tls = 1.3":       "TLS 304 at 8443",
	} {
		c, err := parseWithRoute(t, text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if got := fmt.Sprintf("%+v TLS %x at %d", c.Route[0], c.Listen[0].MinTLS, c.HTTPSPort); !strings.Contains(got, want) {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
	}
}

func TestRuleErrorsAndWarnings(t *testing.T) {
	const next = "\n[[route]]\nfarm = 'web'\n"
	for _, tc := range [][2]string{
		{"rate = '10'", `f:3: route.rate is "10": use requests per period`},
		{"rate = '1.000/s'", "use requests per period"},
		{"client_cert = false", "f:2: this route has no farm and no rule"},
		{"burst = 5", "burst requires route.rate"},
		{"answer = 301", "set redirect to the target"},
		{"answer = 403\nredirect = '/a'", "a redirect needs status"},
		{"answer = 403\nfarm = 'web'", "f:4: route.farm conflicts with"},
		{"redirect = 'example.com'", "use a URL"},
		{"redirect = ''", "use a URL"},
		{"redirect = 'https://$host'", "use {host} instead of $host"},
		{"rate = '1/s'\nhedge = true", "f:4: route.hedge applies only to a route that names its farm"},
		{
			"answer = 403\nchain = ['byRandom']",
			"f:4: route.chain applies only to a route that names its farm",
		},
		{"answer = 403\nlisten = 81", "no [[listen]] uses that port"},
		{"answer = 403\nlisten = '127.0.0.1:80'", "applies to all addresses of a port"},
		{"answer = 403\nwhen = 'methd == \"GET\"'", "f:4: route.when: column 1"},
		{"answer = 403\nhost = 'www.*'", `"*.example.com"`},
		{"client_cert = true", "no listener requests"},
		{"users = 'joe:secret'", "route.users is not an absolute path"},
		{"users = '/a.pem'", "line 1 is not NAME:HASH"},
		{"[route.request_headers]\nA = '1'\nContent_Length = '0'", `f:5: route.request_headers "Content_Length": framing`},
		{"request_headers = { Backhand-Hop = '' }", "the agent sets this header itself"},
		{"request_headers = { Host = '' }", "one valid Host"},
		{`request_headers = { A = "a\rb" }`, "control character"},
		{"request_headers = ['A: b']", "use a table"},
		{"response_headers = { -Server = '' }", `use "Server" = ""`},
		{"name = 'a'\npath = '/a'" + next + "path = '/'\nname = 'a'", "its own name"},
		{"when = 'true'\nanswer = 403" + next + "when = 'true'", "duplicates line"},
		{"answer = 403" + tlsListener + "redirect = 'https'", "move it"},
		{"answer = 403" + tlsListener + "min_tls = '1.0'", `use "1.2" or "1.3"`},
		{
			"answer = 403" + tlsListener + "client_ca = '/a.pem'",
			"warning: f:7: listen.client_ca requests a client certificate but",
		},
		{"users = '/etc/backhand/users'", "warning: f:3: route.users requires HTTPS"},
		{"redirect = '/app'", "warning: f:3: route.redirect \"/app\" is below"},
		{"path = '/a'\nrate = '1/s'" + next + "host = 'a.test'", "warning: "},
		{"path = '/a'\nallow = []\nfarm = 'web'" + next + "host = 'a.test'", "warning: "},
		{"files = '.git'\nanswer = 403" + next + "host = 'a.test'\npath = '/a'", "warning: "},
		{"host = 'a.test'\nallow = []" + next + "listen = 80", "warning: f:4: route.allow does not apply"},
		{"path = '/a'\nallow = []" + next + "path = '/a/b'", "warning: "},
		{"path = '/a'\nmax_body = 0" + next + "host = 'a.test'", "warning: f:4: route.max_body does not apply"},
	} {
		c, err := parseWithRoute(t, tc[0])
		got := fmt.Sprint(err)
		if err == nil {
			got = "warning: " + strings.Join(c.Warnings, "\n")
		}
		if !strings.Contains(got, tc[1]) || (err == nil) != strings.HasPrefix(tc[1], "warning") {
			t.Errorf("%s:\n got %s\nwant %s", tc[0], got, tc[1])
		}
	}
}

func TestResponseRuleBesideVirtualHostWarns(t *testing.T) {
	values := map[string]string{
		"error_pages": "{ 404 = '' }", "intercept_errors": "false", "compress": "false",
		"compress_types": "['text/html']", "compress_min_size": "0",
	}
	const virtualHost = "\n[[route]]\nfarm = 'web'\nhost = 'a.test'"
	for _, key := range responseRuleKeys {
		c, err := parseWithRoute(t, "path = '/a'\n"+key+" = "+values[key]+virtualHost)
		if err != nil {
			t.Errorf("%s: %v", key, err)
		} else if want := "route." + key + " does not apply"; !strings.Contains(fmt.Sprint(c.Warnings), want) {
			t.Errorf("got warnings %q, want %q", c.Warnings, want)
		}
	}
	// An empty error_pages table is valid, although it has no effect.
	if _, err := parseWithRoute(t, "path = '/a'\nerror_pages = {}"+virtualHost); err != nil {
		t.Error(err)
	}
}

func TestAgentStartsWithoutUsersFile(t *testing.T) {
	if c, err := parseWithRoute(t, "users = '/a.pem'\nallow = []", Lenient()); err != nil || c.Route[0].Users == "" || c.Route[0].Allow == nil {
		t.Errorf("the agent would not start, or the route is unprotected: %v", err)
	}
}

func TestFrontExamplesLoadUnmodified(t *testing.T) {
	files, _ := filepath.Glob("../../contrib/examples/fronts/*.toml")
	if len(files) == 0 {
		t.Fatal("found no examples")
	}
	for _, file := range files {
		text, _ := os.ReadFile(file)
		c, err := Parse(file, text, withAnyFile(t, hostEnv("10.58.4.1/24")), candidacy.Builtin(), ForRun())
		if err != nil {
			t.Error(err)
		} else if all := strings.Join(c.Warnings, "\n"); strings.Contains(all, "route") {
			t.Error(all)
		}
	}
}

func FuzzRate(f *testing.F) {
	f.Add("1.5 r/10s")
	f.Fuzz(func(t *testing.T, text string) {
		if r, err := parseRate(text); err == nil && r.Check() == nil && (r.Requests < 1 || r.Per <= 0) {
			t.Errorf("%q is %v", text, r)
		}
	})
}

func TestAgentStartsWithoutClientCA(t *testing.T) {
	env := withAnyFile(t, hostEnv("10.58.4.1/24"))
	read := env.ReadFile
	env.ReadFile = func(file string) ([]byte, error) {
		if file == "/lost.pem" {
			return nil, os.ErrNotExist
		}
		return read(file)
	}
	text := []byte("cluster = 'c'" + tlsListener + "client_ca = '/lost.pem'")
	if c, err := Parse("f", text, env, candidacy.Builtin(), Lenient()); err != nil || len(c.Listen) != 1 || len(c.Absent) != 1 {
		t.Errorf("the agent would not start, or does not report the missing CA: %v", err)
	}
	if _, err := Parse("f", text, env, candidacy.Builtin()); err == nil {
		t.Error("'backhand check' reports no error")
	}
}
