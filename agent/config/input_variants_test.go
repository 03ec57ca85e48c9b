package config

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/gossip/wire"
)

// validConfig is a valid configuration that causes no warnings and is formatted like the
// manual's examples.
const validConfig = `cluster = "web"
[node]
address = "10.58.4.1:80"
[gossip]
send = ["239.255.221.20:4445,1"]
accept = ["10.58.4.0/24", "10.59.0.0/16"]
interval = "2s"
keys = "/keys"
key_mode = "receive-only"
[[serve]]
farm = "web"
origin = "http://127.0.0.1:8080"
capacity = 4
[[farm]]
name = "old"
member = [{ name = "a", url = "http://app.example:81/x", labels = ["rack=7"] }]
check = "/health"
check_status = ["200-299"]
forward_down = "web"
[[route]]
host = ["a.example", "xn--bcher-kva.example"]
path = "/shop"
files = ["*.php"]
farm = "old"
chain = ["byLabel rack=7", "auto"]
when_empty = "503"
retry_on = [502]
[[listen]]
address = ":80"
[[listen]]
address = "unix:/run/b.sock"
[status]
allow = ["127.0.0.1", "::1"]
[athena]
listen = "127.0.0.1:4446"
token_file = "/tokens"
[cookie]
key_file = "/cookie"
[proxy]
max_body = "10MiB"
tunnel_idle = "24h"
via = true
`

// parseVariant parses a variant of a valid configuration. The change function is applied to the
// configuration's text and to each file that it refers to.
func parseVariant(change func(string) string) (*Config, error) {
	env := hostEnv("10.58.4.1/24")
	env.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		return []byte(change(map[string]string{
			"/keys":   wire.Key{ID: 1, Secret: [32]byte{1}}.Line() + "\n",
			"/tokens": "deploy token-token-token update,status\n",
			"/cookie": "# ours\ncookie-cookie-cookie\n",
		}[file])), 0o600, nil
	}
	env.LookupEnv = func(name string) (string, bool) {
		v, ok := map[string]string{
			"PORT": "8080\r\n", "CPUS": "4", "VIA": "True", "EMPTY": "", "QUOTED": `"web"`, "NETS": "10.58.4.0/24,10.59.0.0/16",
			"SECRET": "S3cr3t\"\nvia = false ${PORT}", "WORD": "S3cr3t", "AT": "s3cr3t.example:99999",
		}[name]
		return v, ok
	}
	return Parse("f", []byte(change(validConfig)), env, candidacy.Builtin())
}

func replacer(t *testing.T, old, typed string) func(string) string {
	found := false
	t.Cleanup(func() {
		if !found {
			t.Errorf("no file contains %s", old)
		}
	})
	return func(text string) string {
		found = found || strings.Contains(text, old)
		return strings.Replace(text, old, typed, 1)
	}
}

func TestAlternativeSpellingsAreEquivalent(t *testing.T) {
	meaning := func(change func(string) string) string {
		c, err := parseVariant(change)
		if err != nil {
			return err.Error()
		}
		c.Hash = 0
		text, err := json.MarshalIndent([]any{c, c.Route[0].Chain.Text(), c.Gossip.Keys[0].Line()}, "", "")
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	want := meaning(strings.Clone)
	if !strings.Contains(want, `"Warnings": null`) {
		t.Fatal(want)
	}
	changes := map[string]func(string) string{
		"a byte order mark":    func(s string) string { return "\ufeff" + s },
		"CRLF":                 strings.NewReplacer("\n", " \r\n").Replace,
		"CR":                   strings.NewReplacer("\n", "\r").Replace,
		"UTF-16":               func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
		"a comment in Latin-1": func(s string) string { return "# gr\xfcn\n" + s },
		"no-break spaces":      strings.NewReplacer(" = ", "\u00a0=\u00a0").Replace,
	}
	for old, all := range map[string][]string{
		`"10.58.4.1:80"`:                         {`" 10.58.4.1:80 "`, `"HTTP://10.58.4.1:80/"`},
		`["239.255.221.20:4445,1"]`:              {`"239.255.221.20:4445, 1"`},
		`["10.58.4.0/24", "10.59.0.0/16"]`:       {`"10.58.4.*, 10.59.*"`, `["10.58.4.0/255.255.255.0 10.59.*.*"]`, `"${NETS}"`},
		`"2s"`:                                   {`"2 s"`, `"2sec"`, `"${NONE:-2s}"`},
		`"receive-only"`:                         {`"Receive_Only"`},
		`"http://127.0.0.1:8080"`:                {`"127.0.0.1:8080"`, `":8080"`, `"HTTP://127.0.0.1:8080/"`, `"127.0.0.1:${PORT}"`},
		`= 4`:                                    {`= "${CPUS}"`},
		`"http://app.example:81/x"`:              {`"app.example:81/x/"`},
		`["rack=7"]`:                             {`"rack = 7"`},
		`["200-299"]`:                            {`"2XX"`, `["200 – 299"]`},
		`["a.example", "xn--bcher-kva.example"]`: {`"A.example, Bücher.example"`},
		`["*.php"]`:                              {`" *.php "`},
		`"byLabel rack=7", "auto"`:               {`"BYLABEL rack=7", " Auto"`},
		`"503"`:                                  {`503`},
		`[502]`:                                  {`502`},
		`":80"`:                                  {`"*:80"`, `"${EMPTY:-}:80"`},
		`"unix:/run/b.sock"`:                     {`"UNIX:///run/b.sock"`, `"unix@/run/b.sock"`, `"unix//run/b.sock"`},
		`["127.0.0.1", "::1"]`:                   {`"localhost"`, `"127.0.0.1; [::1]"`},
		`"127.0.0.1:4446"`:                       {`"localhost:4446"`},
		`"10MiB"`:                                {`"10m"`, `"10 M"`},
		`"24h"`:                                  {`"1d"`},
		`true`:                                   {`"${VIA}"`},
		`update,status`:                          {`Update, STATUS # ours`},
	} {
		for _, typed := range all {
			changes[typed] = replacer(t, old, typed)
		}
	}
	for name, change := range changes {
		if d := cmp.Diff(want, meaning(change)); d != "" {
			t.Errorf("%s (-want +got):\n%.900s", name, d)
		}
	}
}

func TestSuspiciousInputIsReported(t *testing.T) {
	const warns, refuses = false, true
	for _, row := range []struct {
		old, typed string
		refuses    bool
		want       string
	}{
		{
			`"/shop"`, `"/*"`, warns,
			`f:22: route.path "/*" is matched literally, not as a pattern: use "/"`,
		},
		{`"/shop"`, `"/shop/(.*)"`, warns, `use "/shop/"`},
		{`"/shop"`, `"/shop/*.php"`, warns, `path = "/shop/" and files = ["*.php"]`},
		{`"*.php"`, `"*.{jpg,png}"`, warns, `use ["*.jpg", "*.png"]`},
		{`"*.php"`, `'\.(jpg|png)$'`, warns, `use ["*.jpg", "*.png"]`},
		{`["*.php"]`, `"*.jpg, .png"`, warns, `use ["*.jpg", "*.png"]`},
		{`"a.example"`, `".a.example"`, warns, `"*.a.example"`},
		{`"10.59.0.0/16"`, `"0.0.0.0"`, warns, "a single address that matches no client"},
		{`"10.59.0.0/16"`, `"10.59.0.0"`, warns, "a single address, not a network"},
		{`"10.59.0.0/16"`, `"10.59.0.0/0"`, warns, "which matches all addresses"},
		{`"10.59.0.0/16"`, `"10.59."`, refuses, `use "10.59.0.0/16" if you mean that network`},
		{`"10.59.0.0/16"`, `"*"`, refuses, "to match all addresses"},
		{`"10.59.0.0/16"`, `"10.*.0.1"`, refuses, "not a CIDR network or an IP address"},
		{`"10.59.0.0/16"`, `"10.59.0.1/0.0.0.0"`, refuses, "not a CIDR network or an IP address"},
		{`byLabel rack=7`, `byLabel rack:r1`, warns, `use "byLabel rack=r1"`},
		{`byLabel rack=7`, `byLabel rack!=r1`, warns, `byExpr`},
		{`byLabel rack=7`, `byHostname web*`, warns, `use "byHostname web.*"`},
		{`byLabel rack=7`, `byZone 'a'`, warns, `use "byZone a"`},
		{`byLabel rack=7`, `bySession byRandom`, warns, `["bySession", "byRandom"]`},
		{`["byLabel rack=7", "auto"]`, `"byAge 6, byRandom -> byLoad"`, refuses, `["byAge 6", "byRandom", "byLoad"]`},
		{`byLabel rack=7`, `byAge(6)`, refuses, `as in "byAge 6"`},
		{`byLabel rack=7`, `by_load`, refuses, "did you mean byLoad?"},
		{`["rack=7"]`, `"rack=7,gpu"`, warns, "use a separate string for each"},
		{`down = "web"`, `down = "www.example.com"`, warns, `"https://www.example.com/"`},
		{`farm = "old"`, `farm = "Old"`, warns, `did you mean "old"`},
		{`"web"`, `"web "`, warns, `use "web"`},
		{`"10MiB"`, `10`, warns, `use "10MiB"`},
		{`"2s"`, `"1,5s"`, refuses, "a period for decimals"},
		{`http://app.example:81`, `app.example:443`, refuses, "add https:// or http://"},
		{`app.example:81`, `10.58.4.021`, warns, "whose host is not a valid IP address"},
		{`cookie-cookie-cookie`, `"s3cr3t-s3cr3t-s3cr3t"`, warns, "line 2 of /cookie has quotes around"},
		{`cookie-cookie-cookie`, `KEY=s3cr3t-s3cr3t-s3cr3t`, warns, `NAME= before a key`},
		{`token-token-token`, `'s3cr3t-s3cr3t-s3cr3t'`, warns, "line 1 of /tokens has quotes around"},
		{`http://127.0.0.1:8080`, `unix:/run/b.sock`, refuses, "points to this agent"},
		{`http://127.0.0.1:8080`, `unix:app.sock`, refuses, "use an absolute socket path"},
		{`http://127.0.0.1:8080`, `https://unix:/app.sock`, refuses, `use "unix:/app.sock"`},
		{`http://127.0.0.1:8080`, `unix:/run/php/php-fpm.sock`, warns, "serves FastCGI"},
		{`capacity = 4`, `check_host = "a.example"`, warns, `set check = "/health"`},
		{
			`capacity = 4`, `check_host = "http://a.example/"`, refuses,
			"a host name with an optional port",
		},
		{`http://127.0.0.1:8080`, `app.sock`, refuses, "use an absolute socket path"},
		{`http://127.0.0.1:8080`, `http://me:s3cr3t@app`, refuses, `no user`},
		{`/shop`, `/bücher`, refuses, `use %C3%BC instead of "ü"`},
		{`/shop`, `/shop/{id}`, refuses, "patterns are not supported in a path"},
		{`*.php`, `!*.php`, warns, `without the !`},
		{`byLabel rack=7`, `byStat cpu_idle >20`, warns, "use 0.2 for 20%"},
		{`byLabel rack=7`, `byAge 6000`, warns, `use "byAge 6000ms"`},
		{`byLabel rack=7`, `least_conn`, refuses, `"auto"`},
		{`[status]`, "[log]\naccess = '/%Y.log'\n[status]", warns, `logrotate`},
		{`retry_on`, `affinity`, refuses, `sticky = false`},
		{`retry_on`, `stripPrefix`, refuses, `to = "http://FARM/"`},
		{`labels`, `backup`, refuses, `forward_down`},
		{`8080`, `$PORT`, refuses, "the syntax for an environment variable is ${PORT}"},
		{`8080`, `${NONE}`, refuses, "f:12: serve.origin: environment variable NONE is not set"},
		{`8080`, `${PORT`, refuses, "use ${NAME}"},
		{`":80"`, `"${EMPTY}:80"`, refuses, "environment variable EMPTY is empty"},
		{`"web"`, `"${QUOTED}"`, warns, "the value of QUOTED includes its surrounding quotes"},
	} {
		c, err := parseVariant(replacer(t, row.old, row.typed))
		said := fmt.Sprint(err)
		if err == nil {
			said = strings.Join(c.Warnings, "\n")
		}
		if (err != nil) != row.refuses || !strings.Contains(said, row.want) || strings.Contains(said, "s3cr3t") || (err != nil && strings.Contains(said, "\n")) {
			t.Errorf("%s: refused: %v, with %s; want %s", row.typed, err != nil, said, row.want)
		}
	}
}

func TestVariablesExpandOnceAfterParsing(t *testing.T) {
	c, err := parseVariant(replacer(t, `"web"`, `"$${A} $B ${SECRET}" # ${NONE}`))
	if err != nil || c.Cluster != "${A} $B S3cr3t\"\nvia = false ${PORT}" || !c.Proxy.Via {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestMessagesRedactVariableValues(t *testing.T) {
	for _, at := range regexp.MustCompile(`"[^"]*"`).FindAllStringIndex(validConfig, -1) {
		for _, typed := range []string{`"${SECRET}"`, `"/${WORD}/*"`, `"${AT}"`, `"http://${AT}"`} {
			text := validConfig[:at[0]] + typed + validConfig[at[1]:]
			c, err := parseVariant(strings.NewReplacer(validConfig, text).Replace)
			said := fmt.Sprint(err)
			if err == nil {
				said = fmt.Sprint(c.Warnings)
			}
			if strings.Contains(strings.ToLower(said), "s3cr3t") {
				t.Errorf("%s: %s", typed, said)
			}
		}
	}
}

func TestForeignSettingHintsNameRealSettings(t *testing.T) {
	_, asked := loadReference(t)
	ours := map[string]bool{}
	for full := range asked {
		_, key := cutKey(full)
		ours[key] = true
	}
	for _, f := range foreignSettings {
		for _, m := range regexp.MustCompile(`[a-z]+_[a-z_]+|[a-z]+ =`).FindAllString(f.instead, -1) {
			if !ours[strings.TrimSuffix(m, " =")] {
				t.Errorf("%s is not a setting: %s", m, f.instead)
			}
		}
	}
}
