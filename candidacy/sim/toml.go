package sim

import (
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/BurntSushi/toml"

	"backhand/gossip/node"
)

// Mistakes are what is wrong with a scenario file, all of it. A pointer to it is the error that [Parse] returns.
type Mistakes []string

// Error returns a line for each.
func (m *Mistakes) Error() string { return strings.Join(*m, "\n") }

// wrong notes a mistake.
func (m *Mistakes) wrong(format string, args ...any) {
	if len(*m) < maxMistakes {
		*m = append(*m, strings.NewReplacer("\r", " ", "\n", " ").Replace(fmt.Sprintf(format, args...)))
	}
}

// maxMistakes is how many are noted; nobody reads more.
const maxMistakes = 100

// table reads the keys of a TOML table. Each key that is asked for becomes known; close notes the others.
type table struct {
	*Mistakes
	source *source
	path   []any // keys and indexes that lead here
	values map[string]any
	known  []string
}

// at returns how a message about the table, or a key of it, begins: "herd.toml:31: policy 2".
func (t *table) at(key ...any) string {
	parts := []string{t.source.place(slices.Concat(t.path, key))}
	for _, step := range t.path {
		if i, isIndex := step.(int); isIndex {
			parts[len(parts)-1] += " " + strconv.Itoa(i+1)
		} else {
			parts = append(parts, fmt.Sprint(step))
		}
	}
	return strings.Join(parts, ": ")
}

// below returns a table within this one.
func (t *table) below(values map[string]any, path ...any) *table {
	return &table{Mistakes: t.Mistakes, source: t.source, path: slices.Concat(t.path, path), values: values}
}

func (t *table) get(key string) (any, bool) {
	t.known = append(t.known, key)
	v, ok := t.values[key]
	return v, ok
}

func (t *table) has(key string) bool { _, ok := t.values[key]; return ok }

// bad notes what is wrong with the value of a key.
func (t *table) bad(key, format string, args ...any) {
	t.wrong("%s: %s: %s", t.at(key), key, fmt.Sprintf(format, args...))
}

// close notes the keys that nobody asked for.
func (t *table) close() {
	slices.Sort(t.known)
	for _, key := range slices.Sorted(maps.Keys(t.values)) {
		if !slices.Contains(t.known, key) {
			t.wrong("%s: unknown setting %q: remove it; valid settings are %s", t.at(key), key, strings.Join(slices.Compact(t.known), ", "))
		}
	}
}

// table returns the table of a key; an empty one if there is none.
func (t *table) table(key string) *table {
	sub := t.below(nil, key)
	v, ok := t.get(key)
	if !ok {
		return sub
	}
	if sub.values, ok = v.(map[string]any); !ok {
		t.bad(key, "want a table, [%s]", key)
	}
	return sub
}

// tables returns the tables of a key that may be there several times.
func (t *table) tables(key string) (out []*table) {
	v, ok := t.get(key)
	if !ok {
		return nil
	}
	list, ok := v.([]map[string]any)
	if inline, isList := v.([]any); isList { // [ { ... } ] is of another type than [[...]]
		ok = true
		for _, e := range inline {
			m, isTable := e.(map[string]any)
			ok = ok && isTable
			list = append(list, m)
		}
	}
	if !ok {
		t.bad(key, "want tables, [[%s]] or [ { ... } ]", key)
		return nil
	}
	if len(list) > maxTables {
		t.bad(key, "has %d tables, want at most %d", len(list), maxTables)
		return nil
	}
	for i, m := range list {
		out = append(out, t.below(m, key, i))
	}
	return out
}

// maxTables is how many tables, or values, a list may have.
const maxTables = 64

func (t *table) text(key string) string {
	v, ok := t.get(key)
	if !ok {
		return ""
	}
	s, ok := v.(string)
	if !ok {
		t.bad(key, "want a string")
	}
	if strings.ContainsRune(s, utf8.RuneError) {
		t.bad(key, "is %q, which is not valid UTF-8: save the file as UTF-8", s)
	}
	return strings.TrimSpace(s)
}

// choice returns the number of a word among those that may stand there; 0 if there is none.
func (t *table) choice(key string, words ...string) int {
	if !t.has(key) {
		t.known = append(t.known, key)
		return 0
	}
	w := t.text(key)
	i := slices.Index(words, strings.ToLower(w))
	if i < 0 {
		t.bad(key, "is %q, want one of %s", w, strings.Join(words, ", "))
		return 0
	}
	return i
}

func (t *table) flag(key string) bool {
	v, ok := t.get(key)
	if !ok {
		return false
	}
	b, ok := v.(bool)
	if !ok {
		t.bad(key, "want true or false")
	}
	return b
}

// texts returns a list of strings.
func (t *table) texts(key string) (out []string) {
	for _, v := range t.list(key) {
		s, ok := v.(string)
		if !ok {
			t.bad(key, "want strings, such as [\"byAge 6\"]")
			return nil
		}
		out = append(out, s)
	}
	return out
}

// list returns the elements of a list, or the only one if it is none.
func (t *table) list(key string) []any {
	v, ok := t.get(key)
	if !ok {
		return nil
	}
	list, isList := v.([]any)
	if !isList {
		return []any{v}
	}
	if len(list) > maxTables {
		t.bad(key, "has %d values, want at most %d", len(list), maxTables)
		return nil
	}
	return list
}

// number returns a number from low to high, or def if there is none.
func (t *table) number(key string, def, low, high float64) float64 {
	return t.numbers(key, []float64{def}, low, high, 1)[0]
}

// numbers returns up to most numbers from low to high, or def if there are none.
func (t *table) numbers(key string, def []float64, low, high float64, most int) []float64 {
	return values(t, key, def, most, func(v any) (float64, bool) {
		f, ok := asFloat(v)
		if !ok || !(f >= low && f <= high) {
			t.bad(key, "is %v, want a number from %v to %v%s", v, low, high, unquoted(v))
			return 0, false
		}
		return f, true
	})
}

// integer returns an integer from low to high, or def if there is none.
func (t *table) integer(key string, def, low, high int) int {
	return t.integers(key, []int{def}, low, high, 1)[0]
}

func (t *table) integers(key string, def []int, low, high, most int) []int {
	return values(t, key, def, most, func(v any) (int, bool) {
		n, ok := v.(int64)
		if !ok || n < int64(low) || n > int64(high) {
			t.bad(key, "is %v, want an integer from %d to %d%s", v, low, high, unquoted(v))
			return 0, false
		}
		return int(n), true
	})
}

// duration returns a length of time from low to high, or def if there is none. It must have a unit.
func (t *table) duration(key string, def, low, high time.Duration) time.Duration {
	return t.durations(key, []time.Duration{def}, low, high, 1)[0]
}

func (t *table) durations(key string, def []time.Duration, low, high time.Duration, most int) []time.Duration {
	return values(t, key, def, most, func(v any) (time.Duration, bool) {
		s, _ := v.(string)
		d, err := node.ParseDuration(s)
		if err != nil || d < low || d > high {
			t.bad(key, "is %s, want a duration from %v to %v, quoted and with a unit", shown(v), low, high)
			return 0, false
		}
		return d, true
	})
}

// values returns the values of a key, one or a list of up to most, or def if there are none that could be used.
func values[T any](t *table, key string, def []T, most int, read func(any) (T, bool)) []T {
	list := t.list(key)
	if list == nil {
		return def
	}
	if len(list) == 0 || len(list) > most {
		t.bad(key, "has %d values, want 1 to %d", len(list), most)
		return def
	}
	out := make([]T, 0, len(list))
	for _, v := range list {
		r, ok := read(v)
		if !ok {
			return def
		}
		out = append(out, r)
	}
	return out
}

func asFloat(v any) (float64, bool) {
	switch n := v.(type) {
	case int64:
		return float64(n), true
	case float64:
		return n, true
	}
	return 0, false
}

func shown(v any) string {
	if s, ok := v.(string); ok {
		return strconv.Quote(s)
	}
	return fmt.Sprint(v)
}

// unquoted ends the message about a number that stands in a string.
func unquoted(v any) string {
	if s, ok := v.(string); ok && strings.Trim(s, "0123456789., %") == "" {
		return `, without quotes or %, and with a period as the decimal separator`
	}
	return ""
}

// source is a scenario's text. The TOML library knows one place for a key of all [[policy]] together, so the line of a mistake is
// searched for: it is the first with which the text has that key.
type source struct {
	file  string
	lines []string
	spent int // bytes decoded in all searches
}

// maxSpent bounds the searches. Further mistakes name their table and key alone.
const maxSpent = 2 << 20

// place returns "file:line" for a path of keys and indexes. What is missing is at the table that lacks it; what stands within a value of
// several lines is at the first of them.
func (s *source) place(path []any) string {
	for ; len(path) > 0; path = path[:len(path)-1] {
		i := sort.Search(len(s.lines), func(i int) bool { return holds(s.through(i), path) })
		if i < len(s.lines) && s.spent <= maxSpent {
			return fmt.Sprintf("%s:%d", s.file, i+1)
		}
	}
	return s.file
}

// through decodes the lines up to index i, and on to the end of a value that has begun.
func (s *source) through(i int) map[string]any {
	for ; i < len(s.lines) && s.spent <= maxSpent; i++ {
		text := strings.Join(s.lines[:i+1], "\n")
		s.spent += len(text)
		var values map[string]any
		if _, err := toml.Decode(text, &values); err == nil {
			return values
		}
	}
	return nil
}

// holds reports whether a path leads to something in a decoded value.
func holds(v any, path []any) bool {
	if len(path) == 0 {
		return v != nil
	}
	key, _ := path[0].(string)
	i, _ := path[0].(int)
	switch v := v.(type) {
	case map[string]any:
		return holds(v[key], path[1:])
	case []map[string]any:
		return i < len(v) && holds(v[i], path[1:])
	case []any:
		return i < len(v) && holds(v[i], path[1:])
	}
	return false
}
