package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/text/document"
)

// everyTable is a configuration that contains every table, so that parsing it looks up every
// setting. It changes no default.
const everyTable = `cluster = "web"
[node]
address = "10.58.4.1:80"
[gossip.memberlist]
[[serve]]
[[farm]]
[[farm.member]]
[[route]]
[route.forward_auth]
[[listen]]
[[listen.certificates]]
[[mirror]]
`

// referenceRow is the description of one setting in reference/configuration.md.
type referenceRow struct{ kind, def string }

// loadReference returns the rows of the tables in reference/configuration.md and the parser's
// actual defaults. Both maps are keyed by the full setting name. A TOML table that the page
// mentions only in a heading has an empty row, and a default that is a zero value is "".
func loadReference(t *testing.T) (rows map[string]referenceRow, defaults map[string]string) {
	t.Helper()
	top := document.Read("every table", []byte(everyTable), nil)
	p := &parser{
		Diagnostics: top.Diagnostics, env: withAnyFile(t, hostEnv("10.58.4.1/24")),
		registry: candidacy.Builtin(), cfg: &Config{},
	}
	p.parse(top)
	if len(p.Asked) < 100 {
		t.Fatalf("the parser looked up only %d settings", len(p.Asked))
	}
	return referenceRows(t), p.Asked
}

func referenceRows(t *testing.T) map[string]referenceRow {
	t.Helper()
	heading := regexp.MustCompile("^#+ `\\[+([\\w.]+)\\]+`$")
	rows := map[string]referenceRow{}
	prefix, inSettings := "", false
	for line := range strings.SplitSeq(readManualPage(t, "reference/configuration.md"), "\n") {
		switch m := heading.FindStringSubmatch(line); {
		case m != nil:
			prefix = m[1] + "."
			if _, listed := rows[m[1]]; !listed {
				rows[m[1]] = referenceRow{}
			}
		case strings.HasPrefix(line, "##"):
			prefix = ""
		case line == "| Setting | Type | Default | Meaning |":
			inSettings = true
		case !strings.HasPrefix(line, "|"):
			inSettings = false
		case inSettings && !strings.HasPrefix(line, "| ---"):
			cells := strings.Split(strings.Trim(line, "| "), " | ")
			if len(cells) != 4 || slices.Contains(cells, "") {
				t.Fatalf("reference/configuration.md: want a setting, type, default and meaning in %q", line)
			}
			name := prefix + strings.Trim(cells[0], "`")
			if _, listed := rows[name]; listed {
				t.Errorf("reference/configuration.md lists %s twice", name)
			}
			rows[name] = referenceRow{kind: cells[1], def: cells[2]}
		}
	}
	return rows
}

// cutKey splits "farm.member.name" into "farm.member" and "name".
func cutKey(full string) (table, key string) {
	i := strings.LastIndex(full, ".")
	return full[:max(i, 0)], full[i+1:]
}

// reference/configuration.md must list every setting with its correct default. The page writes a
// fixed default as a TOML value in backquotes, and describes other defaults in words, such as "the
// host name".
func TestReferenceListsEverySettingWithItsDefault(t *testing.T) {
	// These defaults depend on the host, on another setting or on the request.
	computed := []string{
		"serve.capacity", "listen.connections", "gossip.memberlist.beat_port", "route.buffer",
		"route.retry_404", "route.sticky", "listen.clients",
	}
	rows, defaults := loadReference(t)
	for _, name := range slices.Sorted(maps.Keys(defaults)) {
		row, listed := rows[name]
		want := strings.TrimSuffix(defaults[name], ".0")
		switch {
		case slices.Contains(computed, name):
			want = ""
		case want == "" && strings.HasPrefix(row.kind, "boolean"):
			want = "false"
		}
		switch {
		case !listed:
			t.Errorf("reference/configuration.md does not list %s", name)
		case want != "" && row.def != "`"+want+"`":
			t.Errorf("reference/configuration.md: the default of %s is %s, want `%s`", name, row.def, want)
		case want == "" && strings.HasPrefix(row.def, "`"):
			t.Errorf("reference/configuration.md: the default of %s is %s, but the parser has no fixed default",
				name, row.def)
		}
	}
}

func TestReferenceListsNoUnknownSetting(t *testing.T) {
	rows, defaults := loadReference(t)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if _, known := defaults[name]; !known {
			t.Errorf("reference/configuration.md lists %s, which the parser does not know", name)
		}
	}
}
