package config

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/text/document"
)

// settingNames returns the full names of all settings, such as "route.host".
func settingNames() map[string]string {
	const tables = "[[serve]]\n[[farm]]\n[[farm.member]]\n[[route]]\n[[listen]]\n[[mirror]]\n"
	top := document.Read("f", []byte(tables), nil)
	p := &parser{Diagnostics: top.Diagnostics, env: hostEnv(), registry: candidacy.Builtin(), cfg: &Config{}}
	p.parse(top)
	return p.Asked
}

var codeSpan = regexp.MustCompile("`([^`]+)`")

// When a user writes an nginx or HAProxy directive, the error has a hint that names the equivalent
// settings. The tables in reference/nginx-haproxy.md must recommend the same settings as each hint.
func TestEquivalentsPageCoversHints(t *testing.T) {
	rows := map[string]string{} // by hint
	for row := range strings.Lines(readManualPage(t, "reference/nginx-haproxy.md")) {
		if !strings.HasPrefix(row, "|") {
			continue
		}
		for _, m := range codeSpan.FindAllStringSubmatch(row, -1) {
			words := strings.Fields(m[1])
			for _, name := range append(words, strings.Join(words, "_")) {
				rows[foreignSettingHint(name)] += row
			}
		}
	}
	isSetting := map[string]bool{}
	for full := range settingNames() {
		isSetting[full[strings.LastIndex(full, ".")+1:]] = true
	}
	recommended := regexp.MustCompile(`(?:\bset|,|\bor|\band) ([a-z_]+)`)
	for _, f := range foreignSettings {
		text := rows[f.instead]
		if text == "" {
			t.Errorf("no row has any of these directives: %s", f.keys)
			continue
		}
		for _, m := range recommended.FindAllStringSubmatch(f.instead, -1) {
			// Skip the setting url, which the page explains in its opening example instead of a
			// table.
			if name := m[1]; isSetting[name] && name != "url" && !strings.Contains(text, name+"`") {
				t.Errorf("the hint %q recommends %s, but these rows do not:\n%s", f.instead, name, text)
			}
		}
	}
}

func TestEquivalentsPageNamesRealSettings(t *testing.T) {
	settings := settingNames()
	var functions []string
	for _, s := range candidacy.Builtin().Specs() {
		functions = append(functions, s.Name)
	}
	function := regexp.MustCompile(`^(by|add)[A-Z]`)
	text := strings.ReplaceAll(readManualPage(t, "reference/nginx-haproxy.md"), "```", "")
	for _, m := range codeSpan.FindAllStringSubmatch(text, -1) {
		name := m[1]
		table, _, isDotted := strings.Cut(name, ".")
		_, isTable := settings[table]
		if _, exists := settings[name]; isDotted && isTable && !exists {
			t.Errorf("%s is not a setting", name)
		}
		if function.MatchString(name) && !slices.Contains(functions, name) {
			t.Errorf("%s is not a candidacy function", name)
		}
	}
}
