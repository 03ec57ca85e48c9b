package config

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/agent/config/internal/document"
	"backhand/candidacy"
)

// reference returns what the first file of configuration.md says of each table, and all keys that the code asks for while it reads that file,
// with their defaults.
func reference(t *testing.T) (tables, asked map[string]string) {
	t.Helper()
	_, file, _ := strings.Cut(page(t, "configuration.md"), "```toml\n")
	file, _, _ = strings.Cut(file, "```")
	tables = map[string]string{}
	header, name := regexp.MustCompile(`^(?:# )?\[+([\w.]+)\]`), ""
	for line := range strings.Lines(file) {
		if m := header.FindStringSubmatch(line); m != nil {
			name = m[1]
		}
		tables[name] += line
	}
	top := document.Read("configuration.md", []byte(file), nil)
	p := &parser{Findings: top.Findings, env: withAnyFile(t, host("10.58.4.1/24")), reg: candidacy.Builtin(), cfg: &Config{}}
	p.parse(top)
	if len(p.Asked) < 100 {
		t.Fatalf("only %d keys were asked for", len(p.Asked))
	}
	return tables, p.Asked
}

// cutKey parts "farm.member.name" into "farm.member" and "name".
func cutKey(full string) (table, key string) {
	i := strings.LastIndex(full, ".")
	return full[:max(i, 0)], full[i+1:]
}

// Each key stands under its own table, with its default as its value or behind the word "default". One that is only named there
// ("as above") has the default that it has where it is shown.
func TestManualHasEveryKeyWithItsDefault(t *testing.T) {
	tables, asked := reference(t)
	depends := []string{"serve.capacity", "listen.connections", "farm.member.expect_update"} // on the host, or on another key
	for full, def := range asked {
		table, key := cutKey(full)
		for tables[table] == "" { // written within another
			table, _ = cutKey(table)
		}
		has := func(text, pattern string) bool {
			return regexp.MustCompile(`\b` + key + `\b` + pattern).MatchString(text)
		}
		text := tables[table]
		if tables[full] == "" && !has(text, "") {
			t.Errorf("configuration.md does not name %s in its table", full)
		}
		if def == "" || slices.Contains(depends, full) {
			continue
		}
		if !has(text, " *=") {
			text = tables["serve"]
		}
		def = strings.TrimSuffix(def, ".0")
		if !has(text, ` *= `+regexp.QuoteMeta(def)+`[\s,]`) && !has(text, `.*[Dd]efault:? "?`+regexp.QuoteMeta(strings.Trim(def, `"`))+`[^\w]`) {
			t.Errorf("configuration.md has neither %s = %s nor \"Default: %[2]s\" in that line", full, def)
		}
	}
}

func TestKeysInTheManualsCommentsExist(t *testing.T) {
	tables, asked := reference(t)
	for table, text := range tables {
		for _, m := range regexp.MustCompile(`(?m)^# (\w+) *=`).FindAllStringSubmatch(text, -1) {
			if _, is := asked[strings.TrimPrefix(table+"."+m[1], ".")]; !is {
				t.Errorf("configuration.md has %s in [%s], which is no key there", m[1], table)
			}
		}
	}
}
