package config

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/proxy"
)

const firstCookieKey, secondCookieKey = "correct-horse-battery-staple", "0123456789abcdef"

// withCookieKeys adds a set of cookie key files to the simulated host e.
func withCookieKeys(e Env) Env {
	many := ""
	for i := range 17 {
		many += fmt.Sprintf("key-number-%06d\n", i)
	}
	files := map[string]string{
		"/etc/backhand/cookie.keys": "# since May\n\t" + firstCookieKey + " \r\n\n" + secondCookieKey,
		"/k/many":                   many,
		"/k/sixteen":                many[:len(many)-len("key-number-000016\n")],
		"/k/empty":                  "# none yet\n",
		"/k/open":                   firstCookieKey,
		"/k/huge":                   strings.Repeat("#", 65<<10),
		"/k/bad": "short\n# fine\n" + strings.Repeat("x", 257) + "\ntwo words-of-a-key\na-key-with-a#-in-it\nschlüssel-schlüssel\n" +
			firstCookieKey + "\n" + firstCookieKey + "\n",
		"/k/worse": strings.Repeat("short\n", 30),
	}
	e.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		text, ok := files[file]
		if !ok {
			return nil, 0, &fs.PathError{Op: "open", Path: file, Err: syscall.ENOENT}
		}
		return []byte(text), map[bool]fs.FileMode{true: 0o644, false: 0o640}[file == "/k/open"], nil
	}
	return e
}

func TestCookieErrors(t *testing.T) {
	const key = "use 16 to 256, such as the output of 'openssl rand -hex 32'"
	const word = "a key must be printable ASCII without spaces or #: put comments on separate lines"
	for _, row := range []struct {
		name, text string
		want       []string
	}{
		{"only a key file", "key_file = '/etc/backhand/cookie.keys'", nil},
		{"a custom name", "name = '__Host-QoS'\nkey_file = '/etc/backhand/cookie.keys'", nil},
		{"sixteen keys", "key_file = '/k/sixteen'", nil},
		{"nothing", "", []string{"2: cookie.key_file is missing: " +
			`add key_file = "/etc/backhand/cookie.keys", a file with one key per line`}},
		{
			"an invalid name", "name = 'a b'\nkey_file = '/etc/backhand/cookie.keys'",
			[]string{`3: cookie.name is "a b": use at most 64 letters, digits, hyphens and underscores`},
		},
		{
			"an empty name", "name = ''\nkey_file = '/etc/backhand/cookie.keys'",
			[]string{`3: cookie.name is "": use at most 64 letters, digits, hyphens and underscores`},
		},
		{
			"a name that is too long", "name = '" + strings.Repeat("x", 65) + "'\nkey_file = '/etc/backhand/cookie.keys'",
			[]string{`3: cookie.name is "` + strings.Repeat("x", 65) + `": use at most 64 ` +
				"letters, digits, hyphens and underscores"},
		},
		{
			"a key instead of a path", "key_file = '" + firstCookieKey + "'",
			[]string{"3: cookie.key_file is not an absolute path: use the path of a file such as " +
				`"/etc/backhand/cookie.keys"; never put the key itself in the configuration file`},
		},
		{"not a string", "key_file = 3", []string{"3: cookie.key_file is a number: " +
			`use a string, such as "/etc/backhand/cookie.keys"`}},
		{
			"no such file", "key_file = '/k/none'",
			[]string{"3: cookie.key_file cannot be read: no such file or directory: " +
				"correct the path, or give the agent's user read access"},
		},
		{
			"a world-readable file", "key_file = '/k/open'",
			[]string{"3: cookie.key_file: /k/open has mode 0644, which lets other users read it " +
				"or its group write it: " +
				"run chmod 640 /k/open; if it may have been exposed, create a new key"},
		},
		{
			"a file without a key", "key_file = '/k/empty'",
			[]string{"3: cookie.key_file: /k/empty contains no key: " +
				"add one per line, such as the output of 'openssl rand -hex 32'"},
		},
		{
			"a file that is too large", "key_file = '/k/huge'",
			[]string{"3: cookie.key_file: /k/huge is too large: " +
				"the maximum for a key file is 65536 bytes"},
		},
		{
			"all key file errors, with their own line numbers, after the configuration's errors",
			"key_file = '/k/bad'\nkeyfile = 'x'",
			[]string{
				"4: unknown setting cookie.keyfile: did you mean key_file?",
				"/k/bad:1: the key has 5 characters: " + key,
				"/k/bad:3: the key has 257 characters: " + key,
				"/k/bad:4: " + word,
				"/k/bad:5: " + word,
				"/k/bad:6: " + word,
				"/k/bad:8: duplicate key: remove one",
			},
		},
		{
			"one key too many", "key_file = '/k/many'",
			[]string{"/k/many:17: too many keys: " +
				"keep only keys that signed cookies still in use, at most 16"},
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := parseErrors(t, "cluster = 'web'\n[cookie]\n"+row.text, withCookieKeys(hostEnv()))
			if d := cmp.Diff(row.want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
			for _, line := range got {
				if strings.Contains(line, "horse") {
					t.Errorf("the error reveals a key: %s", line)
				}
			}
		})
	}
	if got := parseErrors(t, "cluster = 'web'\n[cookie]\nkey_file = '/k/worse'", withCookieKeys(hostEnv())); len(got) != 20 {
		t.Errorf("got %d errors for a file that is not a key file, want 20", len(got))
	}
}

// Cookies are signed with the first key in the key file, and accepted if signed with any of its
// keys.
func TestCookieSettings(t *testing.T) {
	const text = "cluster = 'web'\n[cookie]\nkey_file = '/etc/backhand/cookie.keys'\n[[route]]\npath = '/'\nfarm = 'web'\n[[serve]]\nfarm = 'web'\n" +
		"origin = 'http://127.0.0.1:80'\n[node]\naddress = '127.0.0.1:81'"
	c := mustParse(t, text, withCookieKeys(hostEnv()))
	if c.Cookie == nil || fmt.Sprint(c.Cookie) != "cookie athena, 2 keys" {
		t.Fatalf("got %v, want cookie athena, 2 keys", c.Cookie)
	}
	now := time.Unix(1_790_000_000, 0)
	in := proxy.Instruction{Do: proxy.Stick, Target: "app1", Expires: now.Add(time.Hour)}
	for _, key := range []string{firstCookieKey, secondCookieKey} {
		value, err := proxy.NewCookie("x", []byte(key)).Sign(in, now)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := c.Cookie.Verify(value, now); got != in || err != nil {
			t.Errorf("signed by %s: %+v, %v", key, got, err)
		}
		own, err := c.Cookie.Sign(in, now)
		if isFirst := key == firstCookieKey; err != nil || (own == value) != isFirst {
			t.Errorf("key %s signs %s and the configuration signs %s, %v; want them equal only for the first key", key, value, own, err)
		}
	}
	if mustParse(t, "cluster = 'web'", hostEnv()).Cookie != nil {
		t.Error("a cookie is configured without [cookie]")
	}
	odd := mustParse(t, "cluster = 'web'\n[cookie]\nkey_file = '/etc/backhand/cookie.keys'", withCookieKeys(hostEnv())).Warnings
	if len(odd) != 1 || odd[0] != "f:2: [cookie] has no effect without a [[route]]" {
		t.Errorf("without a route: got warnings %q, want one that [cookie] has no effect", odd)
	}
}

// The cookie commands read only the key file and ignore the rest of the configuration.
func TestCookieOfIgnoresUnrelatedErrors(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, mode fs.FileMode) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		return file
	}
	keys := write("keys", firstCookieKey+"\n", 0o600)
	open := write("open", firstCookieKey+"\n", 0o644)
	bad := write("bad", "short\n", 0o600)
	for _, row := range []struct{ text, want string }{
		{"nonsense = 1\n[cookie]\nkey_file = '" + keys + "'", ""},
		{"[cookie]\nkey_file = '" + open + "'", open + " has mode 0644, " +
			"which lets other users read it"},
		{"[cookie]\nkey_file = '" + bad + "'", bad + ":1: the key has 5 characters: use 16 to 256"},
		{"[cookie]\nkey_file = '" + dir + "'", "key file: " + dir + " is not a regular file"},
		{"[cookie]\nname = 'x'", "has no cookie.key_file: add [cookie], or use --key-file"},
		{"[cookie", "(use --key-file to name the key file without the configuration file)"},
		{strings.Repeat("[", 99), "(use --key-file to name the key file without the configuration file)"},
	} {
		c, err := CookieOf(write("backhand.toml", row.text, 0o600))
		if (err == nil) != (row.want == "") || (c == nil) != (row.want != "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
			t.Errorf("%q gives %v, %v; want %q", row.text, c, err, row.want)
		}
	}
	if _, err := CookieOf(filepath.Join(dir, "none")); err == nil || !strings.HasSuffix(err.Error(),
		"(use --key-file to name the key file directly)") {
		t.Errorf("missing file: got %v, want a hint about --key-file", err)
	}
}

// FuzzCookieKeys checks that the keys in an accepted key file are unique, have a valid length, and
// contain no white space or "#".
func FuzzCookieKeys(f *testing.F) {
	f.Add("# a\n" + firstCookieKey + "\r\n" + secondCookieKey)
	f.Fuzz(func(t *testing.T, text string) {
		keys, err := parseCookieKeys("f", []byte(text))
		if (err == nil) != (len(keys) > 0) {
			t.Fatalf("%d keys, %v", len(keys), err)
		}
		seen := map[string]bool{}
		for _, k := range keys {
			if len(k) < minCookieKeyLen || len(k) > maxCookieKeyLen || seen[string(k)] || strings.ContainsAny(string(k), " \t\r\n#") {
				t.Errorf("accepted the invalid or duplicate key %q", k)
			}
			seen[string(k)] = true
		}
		if len(keys) > maxCookieKeys {
			t.Errorf("%d keys", len(keys))
		}
	})
}

// The example cookie.toml must be valid. It spells out the default cookie name, "athena".
func TestCookieExample(t *testing.T) {
	text, err := os.ReadFile("../../contrib/examples/cookie.toml")
	if err != nil {
		t.Fatal(err)
	}
	c, err := Parse("f", text, withCookieKeys(hostEnv("10.58.4.1/24")), candidacy.Builtin(), ForRun())
	if err != nil || fmt.Sprint(c.Cookie) != "cookie athena, 2 keys" {
		t.Errorf("%v, %v", c, err)
	}
}
