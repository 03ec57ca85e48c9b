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

// Mistakes lists all errors in a scenario file. [Parse] returns a *Mistakes as its error.
type Mistakes []string

// Error returns the errors, one per line.
func (m *Mistakes) Error() string { return strings.Join(*m, "\n") }

// addf records an error.
func (m *Mistakes) addf(format string, args ...any) {
	if len(*m) < maxErrors {
		*m = append(*m, strings.NewReplacer("\r", " ", "\n", " ").Replace(fmt.Sprintf(format, args...)))
	}
}

// maxErrors limits the number of errors reported.
const maxErrors = 100

// tomlTable reads a TOML table. It tracks the keys that were requested, for reportUnknownKeys.
type tomlTable struct {
	*Mistakes
	source    *tomlSource
	path      []any // keys and indexes from the root to this table
	values    map[string]any
	knownKeys []string
}

// errorPrefix returns the location of the table or one of its keys: "herd.toml:31: policy 2".
func (t *tomlTable) errorPrefix(key ...any) string {
	parts := []string{t.source.position(slices.Concat(t.path, key))}
	for _, step := range t.path {
		if i, isIndex := step.(int); isIndex {
			parts[len(parts)-1] += " " + strconv.Itoa(i+1)
		} else {
			parts = append(parts, fmt.Sprint(step))
		}
	}
	return strings.Join(parts, ": ")
}

// child returns a nested table.
func (t *tomlTable) child(values map[string]any, path ...any) *tomlTable {
	return &tomlTable{Mistakes: t.Mistakes, source: t.source, path: slices.Concat(t.path, path), values: values}
}

func (t *tomlTable) get(key string) (any, bool) {
	t.knownKeys = append(t.knownKeys, key)
	v, ok := t.values[key]
	return v, ok
}

func (t *tomlTable) has(key string) bool { _, ok := t.values[key]; return ok }

// keyErrorf records an error about the value of key.
func (t *tomlTable) keyErrorf(key, format string, args ...any) {
	t.addf("%s: %s: %s", t.errorPrefix(key), key, fmt.Sprintf(format, args...))
}

// reportUnknownKeys records an error for each key that was never requested.
func (t *tomlTable) reportUnknownKeys() {
	slices.Sort(t.knownKeys)
	for _, key := range slices.Sorted(maps.Keys(t.values)) {
		if !slices.Contains(t.knownKeys, key) {
			t.addf("%s: unknown setting %q: remove it; valid settings are %s", t.errorPrefix(key), key, strings.Join(slices.Compact(t.knownKeys), ", "))
		}
	}
}

// table returns the nested table at key, or an empty table if it is absent.
func (t *tomlTable) table(key string) *tomlTable {
	sub := t.child(nil, key)
	v, ok := t.get(key)
	if !ok {
		return sub
	}
	sub.values, ok = v.(map[string]any)
	if !ok {
		t.keyErrorf(key, "want a table, [%s]", key)
	}
	return sub
}

// tables returns the array of tables at key.
func (t *tomlTable) tables(key string) (out []*tomlTable) {
	v, ok := t.get(key)
	if !ok {
		return nil
	}
	list, ok := v.([]map[string]any)
	if inline, isList := v.([]any); isList { // [ { ... } ] decodes to a different type than [[...]]
		ok = true
		for _, e := range inline {
			m, isTable := e.(map[string]any)
			ok = ok && isTable
			list = append(list, m)
		}
	}
	if !ok {
		t.keyErrorf(key, "want tables, [[%s]] or [ { ... } ]", key)
		return nil
	}
	if len(list) > maxListLen {
		t.keyErrorf(key, "has %d tables, want at most %d", len(list), maxListLen)
		return nil
	}
	for i, m := range list {
		out = append(out, t.child(m, key, i))
	}
	return out
}

// maxListLen limits the number of tables or values in a list.
const maxListLen = 64

func (t *tomlTable) stringValue(key string) string {
	v, ok := t.get(key)
	if !ok {
		return ""
	}
	s, ok := v.(string)
	if !ok {
		t.keyErrorf(key, "want a string")
	}
	if strings.ContainsRune(s, utf8.RuneError) {
		t.keyErrorf(key, "is %q, which is not valid UTF-8: save the file as UTF-8", s)
	}
	return strings.TrimSpace(s)
}

// choice returns the index in words of the key's value, or 0 if it is absent or invalid.
func (t *tomlTable) choice(key string, words ...string) int {
	if !t.has(key) {
		t.knownKeys = append(t.knownKeys, key)
		return 0
	}
	w := t.stringValue(key)
	i := slices.Index(words, strings.ToLower(w))
	if i < 0 {
		t.keyErrorf(key, "is %q, want one of %s", w, strings.Join(words, ", "))
		return 0
	}
	return i
}

func (t *tomlTable) boolValue(key string) bool {
	v, ok := t.get(key)
	if !ok {
		return false
	}
	b, ok := v.(bool)
	if !ok {
		t.keyErrorf(key, "want true or false")
	}
	return b
}

func (t *tomlTable) stringList(key string) (out []string) {
	for _, v := range t.list(key) {
		s, ok := v.(string)
		if !ok {
			t.keyErrorf(key, "want strings, such as [\"byAge 6\"]")
			return nil
		}
		out = append(out, s)
	}
	return out
}

// list returns the elements of a list. A scalar counts as a list of one.
func (t *tomlTable) list(key string) []any {
	v, ok := t.get(key)
	if !ok {
		return nil
	}
	list, isList := v.([]any)
	if !isList {
		return []any{v}
	}
	if len(list) > maxListLen {
		t.keyErrorf(key, "has %d values, want at most %d", len(list), maxListLen)
		return nil
	}
	return list
}

// number returns a number from low to high, or def if there is none.
func (t *tomlTable) number(key string, def, low, high float64) float64 {
	return t.numbers(key, []float64{def}, low, high, 1)[0]
}

// numbers returns up to maxLen numbers from low to high, or def if there are none.
func (t *tomlTable) numbers(key string, def []float64, low, high float64, maxLen int) []float64 {
	return readValues(t, key, def, maxLen, func(v any) (float64, bool) {
		f, ok := asFloat(v)
		if !ok || !(f >= low && f <= high) {
			t.keyErrorf(key, "is %v, want a number from %v to %v%s", v, low, high, quotedNumberHint(v))
			return 0, false
		}
		return f, true
	})
}

// integer returns an integer from low to high, or def if there is none.
func (t *tomlTable) integer(key string, def, low, high int) int {
	return t.integers(key, []int{def}, low, high, 1)[0]
}

func (t *tomlTable) integers(key string, def []int, low, high, maxLen int) []int {
	return readValues(t, key, def, maxLen, func(v any) (int, bool) {
		n, ok := v.(int64)
		if !ok || n < int64(low) || n > int64(high) {
			t.keyErrorf(key, "is %v, want an integer from %d to %d%s", v, low, high, quotedNumberHint(v))
			return 0, false
		}
		return int(n), true
	})
}

// duration returns a duration from low to high, or def if there is none. A unit is required.
func (t *tomlTable) duration(key string, def, low, high time.Duration) time.Duration {
	return t.durations(key, []time.Duration{def}, low, high, 1)[0]
}

func (t *tomlTable) durations(key string, def []time.Duration, low, high time.Duration, maxLen int) []time.Duration {
	return readValues(t, key, def, maxLen, func(v any) (time.Duration, bool) {
		s, _ := v.(string)
		d, err := node.ParseDuration(s)
		if err != nil || d < low || d > high {
			t.keyErrorf(key, "is %s, want a duration from %v to %v, quoted and with a unit", formatValue(v), low, high)
			return 0, false
		}
		return d, true
	})
}

// readValues returns the key's value or list of up to maxLen values, or def if absent or invalid.
func readValues[T any](t *tomlTable, key string, def []T, maxLen int, read func(any) (T, bool)) []T {
	list := t.list(key)
	if list == nil {
		return def
	}
	if len(list) == 0 || len(list) > maxLen {
		t.keyErrorf(key, "has %d values, want 1 to %d", len(list), maxLen)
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

func formatValue(v any) string {
	if s, ok := v.(string); ok {
		return strconv.Quote(s)
	}
	return fmt.Sprint(v)
}

// quotedNumberHint returns a suffix for the error message if v is a number written as a string.
func quotedNumberHint(v any) string {
	if s, ok := v.(string); ok && strings.Trim(s, "0123456789., %") == "" {
		return `, without quotes or %, and with a period as the decimal separator`
	}
	return ""
}

// tomlSource finds line numbers for errors. The TOML library has only one position for a key in all
// [[policy]] tables, so tomlSource searches for the shortest prefix that contains the key.
type tomlSource struct {
	file         string
	lines        []string
	bytesDecoded int // total over all searches
}

// maxBytesDecoded bounds the cost of the searches. Later errors have no line number.
const maxBytesDecoded = 2 << 20

// position returns "file:line" for a path of keys and indexes. A missing key is reported at its
// table, and an element of a multi-line value at the value's first line.
func (s *tomlSource) position(path []any) string {
	for ; len(path) > 0; path = path[:len(path)-1] {
		i := sort.Search(len(s.lines), func(i int) bool { return hasPath(s.decodeThroughLine(i), path) })
		if i < len(s.lines) && s.bytesDecoded <= maxBytesDecoded {
			return fmt.Sprintf("%s:%d", s.file, i+1)
		}
	}
	return s.file
}

// decodeThroughLine decodes the lines up to index i, continuing to the end of an open value.
func (s *tomlSource) decodeThroughLine(i int) map[string]any {
	for ; i < len(s.lines) && s.bytesDecoded <= maxBytesDecoded; i++ {
		text := strings.Join(s.lines[:i+1], "\n")
		s.bytesDecoded += len(text)
		var values map[string]any
		if _, err := toml.Decode(text, &values); err == nil {
			return values
		}
	}
	return nil
}

// hasPath reports whether path exists in the decoded value v.
func hasPath(v any, path []any) bool {
	if len(path) == 0 {
		return v != nil
	}
	key, _ := path[0].(string)
	i, _ := path[0].(int)
	switch v := v.(type) {
	case map[string]any:
		return hasPath(v[key], path[1:])
	case []map[string]any:
		return i < len(v) && hasPath(v[i], path[1:])
	case []any:
		return i < len(v) && hasPath(v[i], path[1:])
	}
	return false
}
