package convert

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/text/human"
)

// table is a TOML table of the result.
type table struct {
	header     string
	sources    []*directive
	entries    []*tableEntry
	sourceRule *rule // set only for [[route]]
}

// tableEntry is a key with its TOML-encoded value, or with one element of its array.
type tableEntry struct {
	key, value    string
	isListElement bool
	sources       []*directive
}

var tableOrder = []string{"[node]", "[gossip]", "[[serve]]", "[[listen]]", "[[farm]]", "[[route]]", "[status]", "[athena]", "[proxy]", "[log]"}

func (c *converter) addTable(header string, from ...*directive) *table {
	t := &table{header: header, sources: from}
	c.tables, c.firstTables[header] = append(c.tables, t), cmp.Or(c.firstTables[header], t)
	return t
}

func (c *converter) findTable(header string) *table { return c.firstTables[header] }

func (c *converter) getOrAddTable(header string) *table {
	if t := c.findTable(header); t != nil {
		return t
	}
	return c.addTable(header)
}

// find returns the first entry with the key, or nil.
func (t *table) find(key string) *tableEntry {
	if i := slices.IndexFunc(t.entries, func(e *tableEntry) bool { return e.key == key }); i >= 0 {
		return t.entries[i]
	}
	return nil
}

func (t *table) get(key string) string {
	if e := t.find(key); e != nil {
		return e.value
	}
	return ""
}

// set sets key to value. An existing different value is kept, and the conflict is noted.
func (t *table) set(key, value string, from ...*directive) {
	if old := t.get(key); old != "" && old != value {
		for _, d := range from {
			d.addNote(NotConverted, fmt.Sprintf("%s can have only one value and is already %s", key, old))
		}
		return
	}
	t.addEntry(&tableEntry{key, value, false, from})
}

// addToList appends value to the array at key, unless it is already present.
func (t *table) addToList(key, value string, from ...*directive) {
	t.addEntry(&tableEntry{key, value, true, from})
}

func (t *table) addEntry(e *tableEntry) {
	for _, old := range t.entries {
		if old.key == e.key && old.value == e.value {
			old.sources = append(old.sources, e.sources...)
			return
		}
	}
	e.sources = slices.Clip(e.sources)
	t.entries = append(t.entries, e)
}

// outputLine is a line of the result and the directives that it was generated from.
type outputLine struct {
	text    string
	sources []*directive
	table   *table
	entry   *tableEntry // nil for the table header
}

func (c *converter) outputLines() []outputLine {
	slices.SortStableFunc(c.tables, func(a, b *table) int { return slices.Index(tableOrder, a.header) - slices.Index(tableOrder, b.header) })
	out := []outputLine{{text: `cluster = "web"`}}
	for _, t := range c.tables {
		out = append(out, outputLine{}, outputLine{t.header, t.sources, t, nil})
		byKey := map[string][]*tableEntry{}
		for _, e := range t.entries {
			byKey[e.key] = append(byKey[e.key], e)
		}
		for _, e := range t.entries {
			switch same := byKey[e.key]; {
			case same[0] != e:
			case !e.isListElement:
				out = append(out, outputLine{e.key + " = " + e.value, e.sources, t, e})
			case len(same) == 1:
				out = append(out, outputLine{e.key + " = [" + e.value + "]", e.sources, t, e})
			default:
				out = append(out, outputLine{e.key + " = [", nil, t, e})
				for _, e := range same {
					out = append(out, outputLine{"  " + e.value + ",", e.sources, t, e})
				}
				out = append(out, outputLine{"]", nil, t, e})
			}
		}
	}
	return out
}

// renderTOML formats the result. Comments quote each directive once, and then cite its file:line.
func (c *converter) renderTOML(file string, r *Result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Converted from %s by backhand convert. Read the remarks at the end, then "+
		"run backhand check.\n", human.Printable(file))
	if r.Origin != "" {
		fmt.Fprintf(&b, "# Move this host's web server to %s and make it read the client address "+
			"from\n"+
			"# X-Forwarded-For. Until then, its own access rules treat every client as local.\n",
			human.Printable(r.Origin))
	}
	if c.hasExceptions {
		b.WriteString("# As in the source, a route with inherit = false skips the rules of the lines " +
			"that it cites.\n")
	}
	b.WriteString("\n")
	quoted := map[*directive]bool{}
	for _, l := range c.outputLines() {
		var comments, references []string
		cited := map[*directive]bool{}
		for _, d := range l.sources {
			switch {
			case d == nil || d.line == 0 || cited[d]:
			case quoted[d] || (l.entry != nil && l.entry.key == "inherit"): // it cites other routes
				references = append(references, fmt.Sprintf("%s:%d", d.file, d.line))
			default:
				comments, quoted[d] = append(comments, fmt.Sprintf("%s:%d: %s", d.file, d.line, d.text)), true
			}
			cited[d] = true
		}
		if references != nil {
			comments = append(comments, strings.Join(references, ", "))
		}
		if comments == nil {
			b.WriteString(l.text + "\n")
		}
		for _, comment := range comments {
			fmt.Fprintf(&b, "%-55s # %s\n", l.text, comment)
			l.text = ""
		}
	}
	for i, remark := range r.Remarks {
		if i == 0 || remark.Heading() != r.Remarks[i-1].Heading() {
			fmt.Fprintf(&b, "\n# %s\n", strings.ToUpper(remark.Heading()))
		}
		fmt.Fprintf(&b, "#   %v\n", remark)
	}
	return b.String()
}

var whitespaceToSpace, tomlEscaper = strings.NewReplacer("\n", " ", "\t", " "), strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// tomlString quotes s for TOML, and escapes ${ to prevent environment variable expansion.
func tomlString(s string) string {
	s = strings.ReplaceAll(human.Printable(whitespaceToSpace.Replace(s)), "${", "$${")
	if strings.ContainsAny(s, `"\`) && !strings.Contains(s, "'") {
		return "'" + s + "'"
	}
	return `"` + tomlEscaper.Replace(s) + `"`
}

// tomlText is like tomlString, but keeps every character of s, which must be valid UTF-8.
func tomlText(s string) string {
	if human.Printable(s) == s && !strings.ContainsFunc(s, unicode.IsControl) {
		return tomlString(s)
	}
	var b strings.Builder
	for _, ch := range tomlEscaper.Replace(strings.ReplaceAll(s, "${", "$${")) {
		switch {
		case ch == '\n':
			b.WriteString(`\n`)
		case unicode.IsPrint(ch):
			b.WriteRune(ch)
		default:
			fmt.Fprintf(&b, `\U%08X`, ch)
		}
	}
	return `"` + b.String() + `"`
}

func formatList[T any](all []T, text func(T) string) string {
	var each []string
	for _, v := range all {
		each = append(each, text(v))
	}
	return "[" + strings.Join(each, ", ") + "]"
}

// tomlNumber formats s as an integer. Other input becomes a string, which validation then reports.
func tomlNumber(s string) string {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil {
		return fmt.Sprint(n)
	}
	return tomlString(s)
}

// tomlDuration formats s as a duration. A bare number is multiplied by unit.
func tomlDuration(s string, unit time.Duration) string {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil {
		s = fmt.Sprint((time.Duration(n) * unit).Seconds(), "s")
	}
	return tomlString(s)
}

var sizeWithSuffix = regexp.MustCompile(`^(\d+)([KMG])$`)

// tomlSize converts a size such as 10m to "10MiB".
func tomlSize(s string) string {
	if s == "0" {
		return s
	}
	return tomlString(sizeWithSuffix.ReplaceAllString(strings.ToUpper(s), "${1}${2}i") + "B")
}
