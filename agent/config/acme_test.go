package config

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
)

const autoCertConfig = `cluster = "web"
[node]
address = "10.58.4.1:80"
[gossip]
keys = "/keys"
[[route]]
host = ["WWW.example.com", "example.com"]
path = "/"
farm = "web"
[[listen]]
address = ":80"
[[listen]]
address = ":443"
certificates = ["auto"]
` + acmeTable

const acmeTable = `[acme]
directory = "https://ca.test/dir"
secret = "/secret"
`

func balancerEnv(t *testing.T) Env {
	e := hostEnv("10.58.4.1/24")
	e.Now = testNow()
	cert, key := newKeyPair(t, "*.example.com", 90)
	e.ReadFile = func(string) ([]byte, error) { return slices.Concat(cert, key), nil }
	e.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		text, ok := map[string]string{
			"/keys": "1 " + secret(1), "/secret": "1 " + secret(2) + "\n", "/edited": "\ufeff# ours\r\n 1\t" + secret(2) + " \r\n\r\n", "/short": "hunter2",
			"/eab-url": "# from the CA\n-_8\n", "/eab-std": "+/8=\r\n", "/eab-bad": "hunter2!",
		}[file]
		if !ok {
			return nil, 0, fs.ErrNotExist
		}
		return []byte(text), 0o600, nil
	}
	return e
}

func TestACMEHostNames(t *testing.T) {
	const both = "www.example.com example.com"
	for _, c := range []struct{ when, old, with, names, warning string }{
		{"with a string instead of a list", `["auto"]`, `"Auto"`, both, ""},
		{"with a certificate file for some names", `["auto"]`, `["auto", { cert = "/pem", key = "/pem" }]`, "example.com", ""},
		{"beside an address", `"example.com"`, `"10.58.4.1"`, "www.example.com", `"10.58.4.1" gets no`},
		{"beside a pattern", `"example.com"`, `"*.example.com"`, "www.example.com", `"*.example.com" gets no automatic certificate`},
		{"beside a route for another port", "[acme]", "[[route]]\nhost = [\"plain.test\"]\nlisten = 80\nanswer = 204\n[acme]", both, ""},
		{"without port 80", `":80"`, `":81"`, both, "validates hosts on port 80"},
		{"if no listener uses ACME", `certificates = ["auto"]`, "", "", "[acme] has no effect"},
	} {
		cfg := mustParse(t, strings.Replace(autoCertConfig, c.old, c.with, 1), balancerEnv(t), ForRun())
		if got := strings.Join(cfg.ACME.Names, " "); got != c.names || !strings.Contains(fmt.Sprint(cfg.Warnings), c.warning) {
			t.Errorf("%s: %q, %q; want %q, %q", c.when, got, cfg.Warnings, c.names, c.warning)
		}
	}
}

func TestACMEAndObeyErrors(t *testing.T) {
	for _, c := range []struct{ old, with, want string }{
		{acmeTable, "", `14: listen.certificates has "auto", but no ACME CA is configured`},
		{`directory = "https://ca.test/dir"`, "", "15: acme.directory is missing"},
		{"https://ca", "http://ca", "16: acme.directory must be an https:// URL"},
		{"[acme]", "[acme]\nemail = \"ops\"", `16: acme.email is "ops"`},
		{"/secret", "/keys", "17: acme.secret: the file contains a key from gossip.keys"},
		{"/secret", "/short", "17: acme.secret: the secret has 7 characters"},
		{"/secret", "/none", "17: acme.secret cannot be read"},
		{"/secret", "hunter2", "17: acme.secret is not an absolute path"},
		{"[acme]", "[acme]\neab_key_id = 'kid'", "16: acme.eab_key_id needs its key"},
		{"[acme]", "[acme]\neab_key_file = '/eab-url'", "16: acme.eab_key_file needs its key ID"},
		{"[acme]", "[acme]\neab_key_file = 'hunter2'\neab_key_id = 'kid'", "16: acme.eab_key_file is not an absolute path"},
		{"[acme]", "[acme]\neab_key_file = '/eab-bad'\neab_key_id = 'kid'", "16: acme.eab_key_file: the file does not contain a base64 key"},
		{"[acme]", "[acme]\neab_key = 'hunter2'", "16: unknown setting acme.eab_key"},
		{"host = ", "# ", `14: listen.certificates is "auto", but no route has a host`},
		{"[node]", "[node]\nobey = [\"reload\"]", `3: node.obey has "reload"`},
	} {
		got := parseErrors(t, strings.Replace(autoCertConfig, c.old, c.with, 1), balancerEnv(t), ForRun())
		if len(got) != 1 || !strings.HasPrefix(got[0], c.want) || strings.Contains(got[0], "hunter2") {
			t.Errorf("with %q: %q, want %q", c.with, got, c.want)
		}
	}
}

func TestACMESecret(t *testing.T) {
	read := func(file string) *Config {
		return mustParse(t, strings.Replace(autoCertConfig, "/secret", file, 1), balancerEnv(t), ForRun(), Lenient())
	}
	if a := read("/secret").ACME; !slices.Equal(a.Secret, read("/edited").ACME.Secret) || fmt.Sprintf("%s", a.Secret) != "(secret)" {
		t.Error("an editor's changes altered the secret, or it is printed")
	}
	if c := read("/none"); !c.ACME.Idle || len(c.Absent) != 1 || len(c.Listen) != 2 {
		t.Errorf("without the secret, the agent does not serve its stored certificates: %+v, %+v", c.ACME, c.Absent)
	}
}

func TestEABKey(t *testing.T) {
	read := func(file string) *Config {
		return mustParse(t, autoCertConfig+"eab_key_id = 'kid'\neab_key_file = '"+file+"'\n", balancerEnv(t), ForRun(), Lenient())
	}
	for _, file := range []string{"/eab-url", "/eab-std"} {
		if a := read(file).ACME; a.EABKeyID != "kid" || string(a.EABKey) != "\xfb\xff" || fmt.Sprint(a.EABKey) != "(secret)" {
			t.Errorf("%s: got the ID %q and the key %x", file, a.EABKeyID, []byte(a.EABKey))
		}
	}
	if c := read("/none"); c.ACME.Idle || len(c.Absent) != 1 {
		t.Errorf("an unreadable key must be reported and not stop renewals: %+v, %+v", c.ACME, c.Absent)
	}
}
