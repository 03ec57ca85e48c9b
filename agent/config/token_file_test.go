package config

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
)

// secretToken must not appear in any error.
const secretToken = "s3cr3t-0123456789abcdef"

// withTokenFile returns an Env that has the token file /t, with the given contents and permissions.
func withTokenFile(text string, mode fs.FileMode) Env {
	e := hostEnv("10.58.4.1/24")
	e.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		if file != "/t" {
			return nil, 0, &fs.PathError{Op: "open", Path: file, Err: syscall.ENOENT}
		}
		return []byte(text), mode, nil
	}
	return e
}

func token(name, text string, parts ...string) Token {
	return Token{Name: name, Hash: sha256.Sum256([]byte(text)), Parts: parts}
}

const tokenBaseConfig = "cluster = 'web'\n[athena]\nlisten = ':4446'\nallow = ['10.58.4.0/24']\n"

func TestTokenFile(t *testing.T) {
	text := "# who may what\r\n\r\n  deploy\t" + secretToken + "   update,status\r\n" +
		"watch x" + secretToken + " status\nboss y" + secretToken + " all\ndeploy z" + secretToken + " mirror,mirror,balance"
	got := mustParse(t, tokenBaseConfig+"token_file = '/t'", withTokenFile(text, 0o640)).Athena
	want := []Token{
		token("deploy", secretToken, "status", "update"),
		token("watch", "x"+secretToken, "status"),
		token("boss", "y"+secretToken, "balance", "status", "update", "mirror"),
		// Two tokens may have the same name, so that a token can be rotated.
		token("deploy", "z"+secretToken, "balance", "mirror"),
	}
	if d := cmp.Diff(want, got.Tokens); d != "" || got.TokenFile != "/t" {
		t.Errorf("%q (-want +got):\n%s", got.TokenFile, d)
	}
	if !got.Opened("update") || (&Athena{Tokens: want[1:2]}).Opened("update") {
		t.Error("Opened(\"update\") must be true with the first token and false with only the second")
	}
}

func TestTokenErrors(t *testing.T) {
	const (
		good = "a " + secretToken + " all\n"
		line = "NAME TOKEN PART[,PART], as in 'deploy Fq3... update,status'"
		open = ", which lets other users read it or its group write it: " +
			"run chmod 640 /t; if it may have been exposed, create a new token"
		parts = "expected a comma-separated list of the API parts that the token allows: " +
			"balance, status, update, mirror or all"
		length = "expected a token of 16 to 256 printable ASCII characters after the name, " +
			"such as the output of 'openssl rand -hex 32'"
		name = "expected the token's name first, at most 32 letters, digits, dots, " +
			"hyphens and underscores: " + line
	)
	for _, row := range []struct {
		name, key, text string
		mode            fs.FileMode
		want            []string
	}{
		{"a valid file", "'/t'", good, 0o640, nil},
		{"a token instead of a path", "'" + secretToken + "'", good, 0o640, []string{
			"f:5: athena.token_file is not an absolute path: use the path of a file such as " +
				`"/etc/backhand/tokens"; never put the token itself in the configuration file`,
		}},
		{"a list of tokens", "['/t']", good, 0o640, []string{"f:5: athena.token_file is a list: " +
			`use a string, such as "/etc/backhand/tokens"`}},
		{"a missing file", "'/" + secretToken + "'", good, 0o640, []string{
			"f:5: athena.token_file cannot be read: no such file or directory: " +
				"correct the path, or give the agent's user read access",
		}},
		{"a world-readable file", "'/t'", good, 0o644, []string{"f:5: athena.token_file: " +
			"/t has mode 0644" + open}},
		{"a group-writable, invalid file", "'/t'", "x", 0o660, []string{
			"f:5: athena.token_file: /t has mode 0660" + open, "/t:1: expected " + line,
		}},
		{"a file without tokens, which would allow everything", "'/t'", "# soon\n", 0o640, []string{
			"f:5: athena.token_file: /t contains no token: add lines of the form " + line + ", or remove token_file to control access by address only",
		}},
		{"a file that is too large", "'/t'", strings.Repeat("#", 64<<10+1), 0o640, []string{
			"f:5: athena.token_file: /t is too large: the maximum is 65536 bytes",
		}},
		{
			"all errors in a file", "'/t'", "a " + secretToken + "\n" + // no endpoints
				"a " + secretToken + " all please\n" +
				"a/b " + secretToken + " all\n" +
				secretToken + strings.Repeat("x", 20) + " a all\n" +
				"a " + secretToken[:15] + " all\n" +
				"a " + strings.Repeat("x", 257) + " all\n" +
				"a s3cr3t-äöü-0123456789 all\n" +
				"a " + secretToken + " update,\n" +
				"a update " + secretToken + "\n" +
				"a " + secretToken + " " + secretToken + "\n" +
				"a " + secretToken + " update\n" +
				"b " + secretToken + " status\n",
			0o640,
			[]string{
				"/t:1: expected " + line, "/t:2: " + parts, "/t:3: " + name, "/t:4: " + name, "/t:5: " + length, "/t:6: " + length,
				"/t:7: " + length, "/t:8: " + parts, "/t:9: " + length, "/t:10: " + parts,
				"/t:12: duplicate of the token in line 11: " +
					"create a separate token, so that each client can be identified",
			},
		},
		{"too many tokens", "'/t'", manyTokens(65), 0o640, []string{"/t:65: too many " +
			"tokens: the maximum is 64"}},
		{"the maximum number of tokens", "'/t'", manyTokens(64), 0o640, nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			text := tokenBaseConfig + "token_file = " + row.key
			_, err := Parse("f", []byte(text), withTokenFile(row.text, row.mode), candidacy.Builtin())
			var got []string
			if err != nil {
				got = strings.Split(err.Error(), "\n")
			}
			if d := cmp.Diff(row.want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
			if err != nil && strings.Contains(err.Error(), "s3cr3t") {
				t.Errorf("the error reveals a token: %v", err)
			}
		})
	}
}

func manyTokens(n int) string {
	var b strings.Builder
	for i := range n {
		b.WriteString("a " + secretToken + strconv.Itoa(i) + " all\n")
	}
	return b.String()
}

func TestTokensSuppressOpenAccessWarning(t *testing.T) {
	text := "cluster = 'web'\n[athena]\nlisten = ':4446'\nallow = ['0.0.0.0/0']\nallow_mirror = []\ntoken_file = '/t'"
	for tokens, want := range map[string]int{"a " + secretToken + " update": 0, "a " + secretToken + " status": 1} {
		c := mustParse(t, text, withTokenFile(tokens, 0o600))
		warned := 0
		for _, w := range c.Warnings {
			if strings.Contains(w, "allows all addresses") {
				warned++
			}
		}
		if warned != want {
			t.Errorf("got %d warnings about open access, want %d: %q", warned, want, c.Warnings)
		}
	}
}

func TestReadToken(t *testing.T) {
	for _, row := range []struct {
		name, text string
		mode       fs.FileMode
		want       string // the token, or part of the error
		bad        bool
	}{
		{"a line", secretToken + "\n", 0o600, secretToken, false},
		{"surrounding comments and spaces", "# of deploy\n\n  " + secretToken + "\r\n\n", 0o640, secretToken, false},
		{"a systemd credential owned by the service user", secretToken + "\n", 0o400, secretToken, false},
		{"a systemd credential owned by root and readable through an ACL", secretToken, 0o440, secretToken, false},
		{"nothing", "# soon\n", 0o600, "contains no token: add the token to send", true},
		{"two", secretToken + "\nx" + secretToken, 0o600, ":2: more than one token", true},
		{
			"a line from the server's token file", "deploy " + secretToken + " update", 0o600,
			":1: expected only the token, 16 to 256 printable", true,
		},
		{
			"a file that others can read", secretToken, 0o604,
			"has mode 0604, which lets other users read it", true,
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "token")
			if err := errors.Join(os.WriteFile(file, []byte(row.text), 0o600), os.Chmod(file, row.mode)); err != nil {
				t.Fatal(err)
			}
			got, err := ReadToken(file)
			switch {
			case row.bad && (err == nil || !strings.Contains(err.Error(), row.want) || strings.Contains(err.Error(), "s3cr3t")):
				t.Errorf("the error is %v, want %q", err, row.want)
			case !row.bad && (err != nil || got != row.want):
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
	if _, err := ReadToken("/nowhere"); err == nil || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: got %v, want fs.ErrNotExist", err)
	}
}

func TestEngineURL(t *testing.T) {
	for _, row := range []struct{ name, text, want string }{
		{"an address", "[athena]\nlisten = '10.58.4.1:4446'", "http://10.58.4.1:4446/athena"},
		{"the first of several, and another path", "[athena]\nlisten = ['[fd00::1]:1', ':2']\npath = '/ath/'", "http://[fd00::1]:1/ath"},
		{"all addresses", "[athena]\nlisten = ':4446'", "http://127.0.0.1:4446/athena"},
		{"all IPv4 addresses", "[athena]\nlisten = '0.0.0.0:4446'", "http://127.0.0.1:4446/athena"},
		{"all IPv6 addresses", "[athena]\nlisten = '[::]:4446'", "http://[::1]:4446/athena"},
		{
			"a template", `[athena]
listen = '{{ GetAllInterfaces | include "network" "10.58.4.0/24" | attr "address" }}:4446'`, "http://10.58.4.1:4446/athena",
		},
		{"a file with unrelated errors", "[node]\nnonsense = 1\n[athena]\nlisten = ':1'", "http://127.0.0.1:1/athena"},
		{"no [athena]", "cluster = 'web'", ""},
		{"a list without addresses", "[athena]\nlisten = []", ""},
		{"an invalid address", "[athena]\nlisten = 'nonsense'", `error: f:2: athena.listen: "nonsense" is not an address`},
		{"invalid TOML", "[athena", "error: f:1: invalid TOML"},
		{
			"too deep", "x = " + strings.Repeat("[", 1000),
			"error: f:1: invalid TOML: tables, lists or dotted names are nested more than 16",
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			got, err := athenaURL("f", row.text, hostEnv("10.58.4.1/24"))
			if err != nil {
				got = "error: " + err.Error()
			}
			if got != row.want && (err == nil || !strings.HasPrefix(got, row.want)) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
	if got, err := EngineURL("/nowhere/backhand.toml"); got != "" || err != nil {
		t.Errorf("missing file: got %q, %v, want no URL and no error", got, err)
	}
}

// FuzzTokens checks that accepted tokens are valid, and that error messages never quote a word of
// the file that could be a token.
func FuzzTokens(f *testing.F) {
	for _, s := range []string{
		"", "deploy " + secretToken + " update,status\n", "# x\n\nwatch " + secretToken + " all", "a b c", "a " + secretToken,
		"a " + secretToken + " all\nb " + secretToken + " all", "\x00 " + secretToken + "\x00 all", "a\u2028" + secretToken + " all",
		secretToken,
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		one, oneErr := parseOneToken("f", []byte(text))
		if oneErr == nil && !isToken(one) {
			t.Errorf("accepted the invalid token %q", one)
		}
		all, err := parseTokens("f", []byte(text))
		for word := range strings.FieldsSeq(text) {
			for _, e := range []error{err, oneErr} {
				if e != nil && isToken(word) && strings.Contains(e.Error(), word) {
					t.Errorf("%q appears in the error %v", word, e)
				}
			}
		}
		if err != nil {
			return
		}
		if len(all) == 0 || len(all) > maxTokens {
			t.Fatalf("%d tokens", len(all))
		}
		seen := map[[sha256.Size]byte]bool{}
		for _, one := range all {
			if seen[one.Hash] || len(one.Parts) == 0 || one.Name == "" || len(one.Name) > maxTokenNameLen {
				t.Errorf("%+v", one)
			}
			seen[one.Hash] = true
		}
	})
}
