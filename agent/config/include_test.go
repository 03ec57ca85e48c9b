package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/gossip/text/document"
)

const includingFile = "cluster = 'web'\ninclude = ['conf.d/*.toml']\n"

// files maps file names to their contents.
type files map[string]string

// parse parses main.toml on a simulated host that has only these files. The directory conf.d always
// exists.
func (all files) parse(opts ...Option) (*Config, error) {
	fsys := fstest.MapFS{"conf.d": {Mode: fs.ModeDir}}
	for name, text := range all {
		fsys[name] = &fstest.MapFile{Data: []byte(text)}
	}
	env := hostEnv("10.58.4.1/24", "10.58.5.1/24")
	env.ReadFile, env.ReadDir = fsys.ReadFile, fsys.ReadDir
	env.LookupEnv = func(name string) (string, bool) {
		value, isSet := map[string]string{"SITES": "conf.d", "TOKEN": "s3cr3t-value"}[name]
		return value, isSet
	}
	return Parse("main.toml", []byte(all["main.toml"]), env, candidacy.Builtin(), opts...)
}

// messages returns the errors or, if there are none, the warnings.
func (all files) messages() []string {
	c, err := all.parse()
	if err != nil {
		return strings.Split(err.Error(), "\n")
	}
	return c.Warnings
}

// write writes the files to a new directory and returns the path of main.toml.
func (all files) write(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range all {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "main.toml")
}

func answerRoute(path string) string { return "[[route]]\npath = '" + path + "'\nanswer = 204\n" }

func TestIncludeSelectsFilesInOrder(t *testing.T) {
	all := files{
		"main.toml":  "cluster = 'web'\ninclude = ['first.toml', 'conf.d/*.toml', './*.toml']\n" + answerRoute("/main"),
		"first.toml": answerRoute("/first"), "a.toml": answerRoute("/last"), "elsewhere/x": answerRoute("/link"),
		"conf.d/9.toml": answerRoute("/9"), "conf.d/10.toml": strings.TrimSpace(answerRoute("/10")), "conf.d/empty.toml": "",
	}
	for _, name := range []string{".a.toml", ".#a.toml", "#a.toml#", "a.toml~", "a.toml.bak", "a.toml.dpkg-old", "sub/a.toml"} {
		all["conf.d/"+name] = "not TOML"
	}
	main := all.write(t)
	dir := filepath.Dir(main)
	if err := os.Symlink("../elsewhere/x", dir+"/conf.d/link.toml"); err != nil {
		t.Fatal(err)
	}
	c, err := Load(main, candidacy.Builtin(), Elsewhere())
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range c.Route {
		got = append(got, r.Path+" "+strings.TrimPrefix(r.Source, dir+"/"))
	}
	want := []string{
		"/main main.toml:3", "/first first.toml:1", "/10 conf.d/10.toml:1", "/9 conf.d/9.toml:1",
		"/link conf.d/link.toml:1", "/last a.toml:1",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestIncludeMessages(t *testing.T) {
	const (
		farm   = "[[farm]]\nname = 'a'\nmember = [{ name = 'm', url = 'http://10.58.4.9' }]\n"
		serve  = "[[serve]]\nfarm = 'a'\norigin = ':8080'\ndefault = true\n"
		listen = "[[listen]]\naddress = ':80'\n"
		mirror = "[[mirror]]\nto = 'http://10.58.4.9:4446/athena'\n"
	)
	for _, tt := range []struct {
		name, main, a, b string
		want             []string // parts of the messages, each from its start
	}{
		{"empty file", "", "", "# no sites", []string{"main.toml:2: include: conf.d/a.toml is empty"}},
		{"single table", "", "[proxy]\ntries = 2", "\n", nil},
		{"inline tables", "route = []", "route = [{ path = '/a', answer = 204 }]", answerRoute("/b"), nil},
		{"nesting", "", "\ninclude = ['x.toml']", "include = []", []string{
			"conf.d/a.toml:2: an included file cannot include others", "conf.d/b.toml:1: an included file cannot include others",
		}},
		{"cluster", "", "cluster = 'web'", "", []string{"conf.d/a.toml:1: an included file cannot set cluster"}},
		{"continued table", "", answerRoute("/"), "allow = ['10.0.0.0/8']", []string{"conf.d/b.toml:1: allow is not in a table"}},
		{"continued by a subtable", "", answerRoute("/"), "\n[route.response_headers]\nA = 'b'", []string{
			"conf.d/b.toml:2: this table is part of a [[route]]",
		}},
		{"member without its farm", "", "[[farm.member]]\nname = 'n'", farm, []string{"conf.d/a.toml:1: this table is part of a [[farm]]"}},
		{"continued string", "", "[node]\nname = '''x", "[log]\n# '''", []string{"conf.d/a.toml:2: invalid TOML"}},
		{"table twice", "[proxy]\ntries = 2", "\n[proxy]", "proxy.tries = 3", []string{
			"conf.d/a.toml:2: [proxy] is already defined in main.toml:3", "conf.d/b.toml:1: [proxy] is already defined in main.toml:3",
		}},
		{"route twice", "", answerRoute("/"), "\n" + answerRoute("/"), []string{`conf.d/b.toml:3: route.path "/" duplicates conf.d/a.toml:2 `}},
		{"route twice in one file", "", "", answerRoute("/") + answerRoute("/"), []string{`conf.d/b.toml:5: route.path "/" duplicates line 2 `}},
		{"route name twice", "", answerRoute("/a") + "name = 'x'", answerRoute("/b") + "name = 'x'", []string{
			"conf.d/b.toml:4: the route in conf.d/a.toml:1 is also named",
		}},
		{"farm twice", farm, farm, "", []string{
			`conf.d/a.toml:2: farm.name "a" is defined twice: put all members in one [[farm]]; the other is in main.toml:4`,
		}},
		{"serve twice", "node.address = '10.58.4.1:80'", serve, serve, []string{
			`conf.d/b.toml:2: serve.farm "a" is served twice: remove one [[serve]]; the other is in conf.d/a.toml:2`,
			"conf.d/b.toml:4: serve.default is set twice: set it in only one [[serve]]; the other is in conf.d/a.toml:4",
		}},
		{"overlapping listeners", "", listen, "[[listen]]\naddress = '10.58.4.1:80'", []string{
			`conf.d/b.toml:2: listen.address "10.58.4.1:80" conflicts with ":80": use the same address, or remove one; the other is in conf.d/a.toml:2`,
		}},
		{"mirror twice", "", mirror, mirror, []string{
			"conf.d/b.toml:2: mirror.to http://10.58.4.9:4446/athena appears twice: remove one; the other is in conf.d/a.toml:2",
		}},
		{"unknown table in each file", "", "[[routes]]", "\n[[routes]]", []string{
			"conf.d/a.toml:1: unknown setting routes", "conf.d/b.toml:2: unknown setting routes",
		}},
		{"syntax errors in each file", "[log]\nlevel = info", "[[route]]\nanswer = 204\nhost = ['a'\npath = '/'", "[node", []string{
			"main.toml:4: invalid TOML: strings must be quoted",
			"conf.d/a.toml:3: invalid TOML: the bracket on this line is not closed: add ] at the end of line 3",
			"conf.d/b.toml:1: invalid TOML: table names must be in brackets",
		}},
		{"relative path in a setting", "", answerRoute("/") + "users = 'users'", "", []string{"conf.d/a.toml:4: route.users"}},
		{"secret", "", "", answerRoute("${TOKEN}"), []string{`conf.d/b.toml:2: route.path is "${TOKEN}"`}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := files{"main.toml": includingFile + tt.main, "conf.d/a.toml": tt.a, "conf.d/b.toml": tt.b}.messages()
			if !slices.EqualFunc(got, tt.want, strings.HasPrefix) {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(tt.want, "\n"))
			}
		})
	}
}

func TestIncludeSettingErrors(t *testing.T) {
	for setting, want := range map[string]string{
		"include = 'conf.d'":         "does not end in .toml",
		"include = 'conf.d/*'":       "does not end in .toml",
		"include = 'conf.d/*[.toml'": "malformed pattern",
		"include = '*/*.toml'":       "wildcard in a directory name",
		"include = 'sites/*.toml'":   "the directory sites does not exist",
		"include = 'conf.d/a.toml'":  "conf.d/a.toml: file does not exist",
		"include = true":             "use a list of strings",
		"includes = 'conf.d/*.toml'": "did you mean include?",
	} {
		got := files{"main.toml": "cluster = 'web'\n" + setting}.messages()
		if len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: got %q, want %q", setting, got, want)
		}
	}
	if got := parseErrors(t, includingFile, hostEnv()); len(got) != 1 || !strings.Contains(got[0], "cannot read other files") {
		t.Errorf("without Env.ReadDir: %q", got)
	}
}

func TestUnreadableIncludeFailsEvenIfLenient(t *testing.T) {
	for name, create := range map[string]func(string) error{
		"dangling link": func(file string) error { return os.Symlink("missing", file) },
		"directory":     func(file string) error { return os.Mkdir(file, 0o755) },
		"unlistable directory": func(file string) error {
			dir := filepath.Dir(file)
			return errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o644))
		},
	} {
		// A route refers to a farm that might be defined in an unreadable file. The farm must
		// therefore not be reported as missing.
		main := files{"main.toml": includingFile, "conf.d/a.toml": "[[route]]\npath = '/'\nfarm = 'b'"}.write(t)
		if err := create(filepath.Dir(main) + "/conf.d/b.toml"); err != nil {
			t.Fatal(err)
		}
		_, err := Load(main, candidacy.Builtin(), Elsewhere())
		if list, ok := errors.AsType[*document.Errors](err); !ok || len(*list) != 1 || !strings.HasPrefix(err.Error(), main+":2: include: ") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestIncludeSizeLimitCoversTheSum(t *testing.T) {
	comment := "#" + strings.Repeat("x", MaxFileSize/2-1)
	got := files{"main.toml": includingFile, "conf.d/a.toml": comment, "conf.d/b.toml": comment}.messages()
	if len(got) != 1 || !strings.Contains(got[0], "with conf.d/b.toml, the configuration is too large") {
		t.Errorf("got %q", got)
	}
}

func TestHashCoversIncludedFiles(t *testing.T) {
	seen := map[uint64]bool{}
	for i, all := range []files{
		{},
		{"conf.d/a.toml": answerRoute("/a")},
		{"conf.d/a.toml": answerRoute("/b")},
		{"conf.d/a.toml": answerRoute("/a"), "conf.d/b.toml": answerRoute("/b")},
		{"conf.d/a.toml": answerRoute("/b"), "conf.d/b.toml": answerRoute("/a")},
	} {
		all["main.toml"] = includingFile
		c, err := all.parse()
		if err != nil {
			t.Fatal(err)
		}
		if seen[c.Hash] || (i == 0 && c.Hash != hashOf([]byte(includingFile))) {
			t.Errorf("%q has the hash %x", all, c.Hash)
		}
		seen[c.Hash] = true
	}
}

func TestIncludeHidesSecretsButNotFileNames(t *testing.T) {
	c, err := files{
		"main.toml":     "cluster = 'web'\ninclude = '${SITES}/*.toml'\nlisten = []",
		"conf.d/a.toml": answerRoute("/${TOKEN}") + "[[listen]]\naddress = ':80'",
	}.parse(ForRun())
	if err != nil {
		t.Fatal(err)
	}
	if got, want := c.Hide(c.Route[0].Source+" "+c.Route[0].Path), "conf.d/a.toml:1 /${TOKEN}"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSingleTablesAreFoundInIncludedFiles(t *testing.T) {
	all := files{
		"main.toml": includingFile, "conf.d/a.toml": "not TOML",
		"conf.d/b.toml": "[node]\nstate_dir = '/run/b'\n[athena]\nlisten = ':4447'\n[cookie]\nkey_file = '/missing/keys'",
		"conf.d/c.toml": "[addresses]\nshared = '10.58.4.100'",
	}
	main := all.write(t)
	if dir, err := StateDir(main); dir != "/run/b" || err != nil {
		t.Errorf("StateDir = %q, %v", dir, err)
	}
	if url, err := EngineURL(main); url != "http://127.0.0.1:4447/athena" || err != nil {
		t.Errorf("EngineURL = %q, %v", url, err)
	}
	if _, err := CookieOf(main); !strings.Contains(fmt.Sprint(err), "/missing/keys") {
		t.Errorf("CookieOf: %v", err)
	}
	if a, err := AddressesOf(main); len(a.Shared) != 1 || err != nil {
		t.Errorf("AddressesOf = %v, %v", a, err)
	}

	// AddressesOf must fail if an included file is invalid or unreadable. An empty result would
	// make the caller release the shared addresses.
	all["conf.d/c.toml"] = "[addresses]\nshared = = ["
	if _, err := AddressesOf(all.write(t)); !strings.Contains(fmt.Sprint(err), "c.toml:2: invalid TOML") {
		t.Errorf("AddressesOf with a syntax error: %v", err)
	}
	main = files{"main.toml": includingFile}.write(t)
	if _, err := AddressesOf(main); !strings.Contains(fmt.Sprint(err), "conf.d does not exist") {
		t.Errorf("AddressesOf without the directory: %v", err)
	}
	if dir, err := StateDir(main); dir != defaultStateDir || err != nil {
		t.Errorf("StateDir without the directory = %q, %v", dir, err)
	}
}

func FuzzInclude(f *testing.F) {
	f.Add(answerRoute("/"), "[route.x]", "[[route]]\r[")
	f.Add("include = ['*.toml', 'conf.d/a.toml']", "node.name = 1", "[node]\n\n'''\n")
	f.Fuzz(func(t *testing.T, main, a, b string) {
		all := files{"main.toml": includingFile + main, "conf.d/a.toml": a, "conf.d/b.toml": b}
		if _, err := all.parse(); err != nil {
			for _, m := range *err.(*document.Errors) {
				text, known := all[m.File]
				if !known || m.Line < 1 || m.Line > 1+strings.Count(text, "\n")+strings.Count(text, "\r") {
					t.Errorf("no such position: %v", m)
				}
			}
		}
	})
}

func TestMisplacedIncludeIsToldToMove(t *testing.T) {
	for _, table := range []string{
		"[log]", "[node]", "[gossip]", "[proxy]", "[status]", "[[listen]]\naddress = ':80'",
		"[node]\naddress = '10.58.4.1:80'\n[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:8080'",
		answerRoute("/"), answerRoute("/") + "[route.response_headers]",
	} {
		got := files{"main.toml": "cluster = 'web'\n" + table + "\ninclude = ['conf.d/*.toml']"}.messages()
		if len(got) != 1 || !strings.Contains(got[0], ": move it to the top level, before any table") ||
			strings.Contains(got[0], "remove") {
			t.Errorf("below %s: got %q", table, got)
		}
	}
}

func TestAddressWithoutItsHeader(t *testing.T) {
	const address, want = "address = ':443'\n", ": move it under [[listen]], or under [node]"
	for _, f := range []files{
		{"main.toml": includingFile + address, "conf.d/a.toml": "#"},
		{"main.toml": includingFile, "conf.d/a.toml": address},
		{"main.toml": includingFile, "conf.d/a.toml": answerRoute("/") + address},
	} {
		if got := f.messages(); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%q: got %q, want %q", f, got, want)
		}
	}
}
