package config

import (
	"io/fs"
	"strings"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
)

func TestMirrorIsOffByDefault(t *testing.T) {
	c := mustParse(t, "cluster = 'web'\n[athena]\nlisten = ':4446'", hostEnv())
	if len(c.Mirror) != 0 || c.Athena.Mirrored {
		t.Errorf("without [[mirror]]: got mirrors %+v and Mirrored = %v, want none and false", c.Mirror, c.Athena.Mirrored)
	}
}

func TestMirrorSettings(t *testing.T) {
	c := mustParse(t, `cluster = 'web'
[athena]
listen = ':4446'
mirror = true
[[mirror]]
to = 'http://10.58.4.2:4446/athena/'
[[mirror]]
to = 'https://Standby.example'
every = '1h'
token_file = '/t'
server_name = 'engine.internal'
`, withTokenFile("# for standby\n"+secretToken+"\n", 0o640))
	if len(c.Mirror) != 2 || !c.Athena.Mirrored {
		t.Fatalf("%+v, %v", c.Mirror, c.Athena.Mirrored)
	}
	a, b := c.Mirror[0], c.Mirror[1]
	if a.To.String() != "http://10.58.4.2:4446/athena" || a.Every != 2*time.Second || a.Token != "" {
		t.Errorf("unexpected first mirror: %+v", a)
	}
	if b.To.String() != "https://Standby.example" || b.Every != time.Hour || b.Token != secretToken || b.TokenFile != "/t" ||
		b.Identity.ServerName != "engine.internal" {
		t.Errorf("unexpected second mirror: %+v", b)
	}
	if want := "; mirrors to http://10.58.4.2:4446/athena and https://Standby.example"; !strings.HasSuffix(c.Summary(), want) {
		t.Errorf("the summary %q does not end with the mirror targets", c.Summary())
	}
	if len(c.Warnings) != 0 {
		t.Errorf("unexpected warnings: %q", c.Warnings)
	}
}

func TestMirrorErrors(t *testing.T) {
	to := func(url string) string { return "[[mirror]]\nto = '" + url + "'" }
	wrong := func(url, what string) []string {
		return []string{`3: mirror.to: "` + url + `" ` + what + ": use the URL of the other " +
			`Athena API, including its path, such as "http://10.58.4.2:4446/athena"`}
	}
	engine := "[athena]\nlisten = ':4446'\n"
	runErrorCases(t, []errorCase{
		{"valid without [athena]", to("http://10.58.4.2:4446/athena"), nil},
		{"valid with a host name and the default port", to("https://standby/athena"), nil},
		{"no target", "[[mirror]]\nevery = '2s'", []string{"2: mirror.to is missing: " +
			`add to = "http://10.58.4.2:4446/athena"`}},
		{"a misspelled setting", to("http://10.58.4.2/") + "\nevry = '2s'", []string{"4: unknown setting mirror.evry: did you mean every?"}},
		{"no scheme", to("10.58.4.2:4446/athena"), []string{""}},
		{"another scheme", to("ftp://10.58.4.2/athena"), wrong("ftp://10.58.4.2/athena", "is neither http:// nor https://")},
		{"a password", to("http://a:b@10.58.4.2/"), wrong("http://a:b@10.58.4.2/",
			"contains credentials (put the token in token_file instead)")},
		{"no host", to("http:///athena"), wrong("http:///athena", "has no host")},
		{"an invalid port", to("http://h:70000/"), wrong("http://h:70000/",
			"has a port outside 1 to 65535")},
		{"a query", to("http://h/athena?x=1"), wrong("http://h/athena?x=1", "has a query or fragment")},
		{"a mere question mark", to("http://h/athena?"), wrong("http://h/athena?",
			"has a query or fragment")},
		{"a duplicate target", to("http://h/athena") + "\n" + to("http://h/athena/"), []string{"5: mirror.to http://h/athena appears twice: remove one"}},
		{
			"this agent itself", engine + to("http://10.58.4.1:4446/athena"),
			[]string{"5: mirror.to http://10.58.4.1:4446/athena points to this agent's own " +
				`athena.listen ":4446": use the URL of the other Athena API`},
		},
		{
			"this agent itself by loopback", engine + to("http://127.0.0.1:4446"),
			[]string{"5: mirror.to http://127.0.0.1:4446 points to this agent's own athena.listen " +
				`":4446": use the URL of the other Athena API`},
		},
		{"another agent of this host", engine + to("http://127.0.0.1:4449/athena"), nil},
		{"too often", to("http://h/") + "\nevery = '499ms'", []string{"4: mirror.every is 499ms: " +
			"use a duration from 500ms to 1h"}},
		{"too rarely", to("http://h/") + "\nevery = '61m'", []string{"4: mirror.every is 61m: " +
			"use a duration from 500ms to 1h"}},
		{"a relative file", to("http://h/") + "\ntoken_file = 'token'", []string{`4: mirror.token_file is not an absolute path: use the path of a file such as "/etc/backhand/mirror.token"; never put the token itself in the configuration file`}},
		{"a missing file", to("http://h/") + "\ntoken_file = '/x'", []string{"4: mirror.token_file cannot be read: open /x: no such file: correct the path, or give the agent's user read access"}},
		{"nine mirrors", strings.Repeat("[[mirror]]\nto = 'http://h/'\n", 9), []string{"18: [[mirror]] appears 9 times: the maximum is 8"}},
		{"[mirror] instead of [[mirror]]", "[mirror]\nto = 'http://h/'", []string{"2: mirror must be an array of tables: use [[mirror]], or [ { ... } ] on one line"}},
		{"mirror is not a boolean", "[athena]\nlisten = ':4446'\nmirror = 'yes'", []string{"4: athena.mirror is a string: use true or false, without quotes"}},
	})
}

func TestMirrorTokenErrors(t *testing.T) {
	for _, row := range []struct {
		name, text string
		mode       fs.FileMode
		want       string
	}{
		{"a valid file", secretToken, 0o600, ""},
		{
			"a world-readable file", secretToken, 0o644,
			"f:4: mirror.token_file: /t has mode 0644, which lets other users read it",
		},
		{"no token", "# none\n", 0o600, "f:4: mirror.token_file: /t contains no token"},
		{
			"two tokens", secretToken + "\n" + secretToken, 0o600,
			"f:4: mirror.token_file: /t:2: more than one token",
		},
		{
			"a short token", secretToken[:15], 0o600,
			"f:4: mirror.token_file: /t:1: expected only the token",
		},
		{
			"a token with a space", "x " + secretToken, 0o600,
			"f:4: mirror.token_file: /t:1: expected only the token",
		},
	} {
		text := "cluster = 'web'\n[[mirror]]\nto = 'https://h/'\ntoken_file = '/t'"
		_, err := Parse("f", []byte(text), withTokenFile(row.text, row.mode), candidacy.Builtin())
		switch {
		case (err == nil) != (row.want == ""), err != nil && !strings.HasPrefix(err.Error(), row.want):
			t.Errorf("%s: %v, want %q", row.name, err, row.want)
		case err != nil && strings.Contains(err.Error(), "s3cr3t"):
			t.Errorf("%s: the error reveals the token: %v", row.name, err)
		}
	}
}

func TestMirrorWarnings(t *testing.T) {
	for text, want := range map[string]string{
		"[[mirror]]\nto = 'http://10.58.4.2/athena'\ntoken_file = '/t'":                                                                              "f:4: mirror.token_file: the token is sent unencrypted over http",
		"[[mirror]]\nto = 'http://127.0.0.1:99/athena'\ntoken_file = '/t'":                                                                           "",
		"[[mirror]]\nto = 'https://10.58.4.2/athena'\ntoken_file = '/t'":                                                                             "",
		"[[mirror]]\nto = 'http://10.58.4.2/athena'\nserver_name = 'x'":                                                                              "f:4: mirror.server_name has no effect, because mirror.to is not https://",
		"[[farm]]\nname = 'jobs'\nexpect_update = '30s'\nmember = [{ name = 'a', url = 'http://h:1' }]\n[[mirror]]\nto = 'http://h/'\nevery = '30s'": "f:8: mirror.every is 30s, but statistics for a are expected within 30s",
		"[[farm]]\nname = 'jobs'\nexpect_update = '30s'\nmember = [{ name = 'a', url = 'http://h:1' }]\n[[mirror]]\nto = 'http://h/'\nevery = '29s'": "",
		"[athena]\nlisten = ':4446'\nallow = ['10.0.0.0/8']\nallow_mirror = ['10.58.4.1']":                                                           "f:5: athena.allow_mirror has no effect while mirroring is disabled",
		"[athena]\nlisten = ':4446'\nallow = ['10.0.0.0/8']\nallow_mirror = []":                                                                      "",
		"[athena]\nlisten = ':4446'\nallow_mirror = ['10.58.4.1']\nmirror = true":                                                                    "",
		"[athena]\nlisten = ':4446'\nallow = []\nallow_mirror = ['0.0.0.0/0']\nmirror=true":                                                          "f:5: athena.allow_mirror allows all addresses",
	} {
		c := mustParse(t, "cluster = 'web'\n"+text, withTokenFile(secretToken, 0o600))
		got := strings.Join(c.Warnings, "\n")
		if !strings.HasPrefix(got, want) || (want == "" && got != "") {
			t.Errorf("for\n%s\ngot warnings %q, want %q", text, got, want)
		}
	}
}

// FuzzMirrorTo checks that an accepted mirror target is a URL that can be dialed, and is unchanged
// after being formatted and parsed again.
func FuzzMirrorTo(f *testing.F) {
	for _, s := range []string{exampleMirror, "https://[::1]/", "http://h:1/a b", "http://h/%2e%2e/x", "http://h:/", ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := ParseMirror(text)
		if err != nil {
			return
		}
		if !isHost(u.Hostname()) || u.User != nil || u.RawQuery != "" || strings.HasSuffix(u.Path, "/") || node.HostPort(u) == "" {
			t.Fatalf("%q is accepted as the unusable URL %+v", text, u)
		}
		again, err := ParseMirror(u.String())
		if err != nil || again.String() != u.String() {
			t.Fatalf("%q formats as %q, which parses as %v, %v", text, u, again, err)
		}
	})
}
