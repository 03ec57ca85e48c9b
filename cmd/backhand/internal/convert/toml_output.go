package convert

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/gossip/node"
)

// table is one of the result.
type table struct {
	header  string
	from    []*directive
	entries []*entry
	source  *rule // of a route
}

// entry is a key with its value in TOML, or one element of its list.
type entry struct {
	key, value string
	element    bool
	from       []*directive
}

var tableOrder = []string{"[node]", "[gossip]", "[[serve]]", "[[listen]]", "[[farm]]", "[[route]]", "[status]", "[athena]", "[proxy]", "[log]"}

func (c *converter) add(header string, from ...*directive) *table {
	t := &table{header: header, from: from}
	c.tables = append(c.tables, t)
	return t
}

func (c *converter) find(header string) *table {
	if i := slices.IndexFunc(c.tables, func(t *table) bool { return t.header == header }); i >= 0 {
		return c.tables[i]
	}
	return nil
}

// the returns a table of which there is one.
func (c *converter) the(header string) *table {
	if t := c.find(header); t != nil {
		return t
	}
	return c.add(header)
}

func (t *table) get(key string) string {
	if i := slices.IndexFunc(t.entries, func(e *entry) bool { return e.key == key }); i >= 0 {
		return t.entries[i].value
	}
	return ""
}

// set gives a key its value. Of two that differ the first stays.
func (t *table) set(key, value string, from ...*directive) {
	if old := t.get(key); old != "" && old != value {
		for _, d := range from {
			d.note(Lost, fmt.Sprintf("%s can have only one value and is already %s", key, old))
		}
		return
	}
	t.put(&entry{key, value, false, from})
}

// include adds to a list what is not in it yet.
func (t *table) include(key, value string, from ...*directive) { t.put(&entry{key, value, true, from}) }

func (t *table) put(e *entry) {
	for _, old := range t.entries {
		if old.key == e.key && old.value == e.value {
			old.from = slices.Concat(old.from, e.from)
			return
		}
	}
	t.entries = append(t.entries, e)
}

// line is one of the result, and what it comes from.
type line struct {
	text  string
	from  []*directive
	table *table
	entry *entry // nil: the header
}

func (c *converter) lines() []line {
	slices.SortStableFunc(c.tables, func(a, b *table) int { return slices.Index(tableOrder, a.header) - slices.Index(tableOrder, b.header) })
	out := []line{{text: `cluster = "web"`}}
	for _, t := range c.tables {
		out = append(out, line{}, line{t.header, t.from, t, nil})
		for _, e := range t.entries {
			switch same := slices.DeleteFunc(slices.Clone(t.entries), func(o *entry) bool { return o.key != e.key }); {
			case same[0] != e:
			case !e.element:
				out = append(out, line{e.key + " = " + e.value, e.from, t, e})
			case len(same) == 1:
				out = append(out, line{e.key + " = [" + e.value + "]", e.from, t, e})
			default:
				out = append(out, line{e.key + " = [", nil, t, e})
				for _, e := range same {
					out = append(out, line{"  " + e.value + ",", e.from, t, e})
				}
				out = append(out, line{"]", nil, t, e})
			}
		}
	}
	return out
}

// text returns the file. A directive is quoted where it comes first; after that its place is enough.
func (c *converter) text(file string, r *Result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Converted from %s by backhand convert. Read the remarks at the end, then "+
		"run backhand check.\n", node.Printable(file))
	if r.Origin != "" {
		fmt.Fprintf(&b, "# Move this host's web server to %s and make it read the client address "+
			"from\n"+
			"# X-Forwarded-For. Until then, its own access rules treat every client as local.\n",
			node.Printable(r.Origin))
	}
	b.WriteString("\n")
	quoted := map[*directive]bool{}
	for _, l := range c.lines() {
		var beside, again []string
		for i, d := range l.from {
			switch {
			case d == nil || d.line == 0 || slices.Contains(l.from[:i], d):
			case quoted[d]:
				again = append(again, fmt.Sprintf("%s:%d", d.file, d.line))
			default:
				beside, quoted[d] = append(beside, fmt.Sprintf("%s:%d: %s", d.file, d.line, d.text)), true
			}
		}
		if again != nil {
			beside = append(beside, strings.Join(again, ", "))
		}
		if beside == nil {
			b.WriteString(l.text + "\n")
		}
		for _, comment := range beside {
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

// quote returns a text in TOML, in which nothing is taken for a variable of the environment.
func quote(s string) string {
	s = strings.ReplaceAll(node.Printable(strings.NewReplacer("\n", " ", "\t", " ").Replace(s)), "${", "$${")
	if strings.ContainsAny(s, `"\`) && !strings.Contains(s, "'") {
		return "'" + s + "'"
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}

func listOf[T any](all []T, text func(T) string) string {
	var each []string
	for _, v := range all {
		each = append(each, text(v))
	}
	return "[" + strings.Join(each, ", ") + "]"
}

// number returns one in TOML. What is none stays a text, which the check then refuses with the reason.
func number(s string) string {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil {
		return fmt.Sprint(n)
	}
	return quote(s)
}

// duration returns one in TOML. A bare number has the unit.
func duration(s string, unit time.Duration) string {
	if n, err := strconv.ParseUint(s, 10, 31); err == nil {
		s = fmt.Sprint((time.Duration(n) * unit).Seconds(), "s")
	}
	return quote(s)
}

var sized = regexp.MustCompile(`^(\d+)([KMG])$`)

// size returns one in TOML.
func size(s string) string {
	if s == "0" {
		return s
	}
	return quote(sized.ReplaceAllString(strings.ToUpper(s), "${1}${2}i") + "B")
}
