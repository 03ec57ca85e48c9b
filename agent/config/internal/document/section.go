package document

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"backhand/agent/internal/spelling"
)

// Section reads the keys of one table. Each key that is asked for becomes known; Close reports the others.
type Section struct {
	*Diagnostics
	name      string // "gossip"; "" for the top of the file
	table     *table // nil if the file has none
	knownKeys []string
}

// Line returns that of the header.
func (s *Section) Line() int {
	if s.table == nil {
		return 1
	}
	return s.table.line()
}

// FullKey returns the name of a key as messages have it.
func (s *Section) FullKey(key string) string {
	if s.name == "" {
		return key
	}
	return s.name + "." + key
}

// Get makes the key known and returns what stands behind it, or nil: also where a variable is lacking, which is noted.
func (s *Section) Get(key string) *Value {
	if !slices.Contains(s.knownKeys, key) {
		s.knownKeys = append(s.knownKeys, key)
		s.KnownKeys[s.FullKey(key)] += ""
	}
	if s.table == nil {
		return nil
	}
	v := s.table.keys[key]
	if s.expandVariables(key, v); v != nil && v.unresolved {
		return nil
	}
	return v
}

// SetDefault makes the key known, and notes what holds without it, so that the manual can be held to that.
func (s *Section) SetDefault(key string, def any) {
	s.Get(key)
	if text, err := toml.Marshal(map[string]any{"v": def}); err == nil && !reflect.ValueOf(def).IsZero() {
		s.KnownKeys[s.FullKey(key)] = strings.TrimSpace(strings.TrimPrefix(string(text), "v ="))
	}
}

// Name returns that of the table: "gossip"; "" for the top of the file.
func (s *Section) Name() string { return s.name }

// Exists reports whether the file has the table.
func (s *Section) Exists() bool { return s.table != nil }

// Keys returns those that stand in the table, sorted.
func (s *Section) Keys() []string {
	if s.table == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(s.table.keys))
}

// AbsentSection returns a table that is not in the file, so that every key has its default.
func (f *Diagnostics) AbsentSection(name string) *Section {
	return &Section{Diagnostics: f, name: name}
}

// LineOf returns the line of a key, or that of the header if it is not there.
func (s *Section) LineOf(key string) int {
	if s.table != nil && s.table.keys[key] != nil {
		return s.table.keys[key].line()
	}
	return s.Line()
}

// Has reports whether the key is there.
func (s *Section) Has(key string) bool { return s.table != nil && s.table.keys[key] != nil }

// IsEmptyList reports whether the key has a list without elements.
func (s *Section) IsEmptyList(key string) bool {
	return s.Has(key) && s.table.keys[key].IsList && len(s.table.keys[key].List) == 0
}

// ReportMissing notes that a key must be there. If it is there and misspelt, Close says so, and one mistake is enough.
func (s *Section) ReportMissing(key, example string) {
	for input := range s.table.keys {
		if spelling.Nearest(input, []string{key}) != "" {
			return
		}
	}
	s.Errorf(s.Line(), "%s is missing: add %s = %s", s.FullKey(key), key, example)
}

// ReportWrongType notes that a value is of the wrong type.
func (s *Section) ReportWrongType(key string, v *Value, want string) {
	s.Errorf(v.line(), "%s is %s: use %s", s.FullKey(key), v.typeName(), want)
}

// Section returns the table behind a key; it has no keys if there is none.
func (s *Section) Section(key string) *Section {
	out := &Section{Diagnostics: s.Diagnostics, name: s.FullKey(key)}
	switch v := s.Get(key); {
	case v == nil:
	case v.table != nil:
		out.table = v.table
	case v.IsList:
		s.Errorf(v.line(), "%s must be a single table: use [%s]", s.FullKey(key), s.FullKey(key))
	default:
		s.ReportWrongType(key, v, "a table, ["+s.FullKey(key)+"]")
	}
	return out
}

// Sections returns the tables behind a key that may be there any number of times.
func (s *Section) Sections(key string) []*Section {
	v := s.Get(key)
	if v == nil {
		return nil
	}
	if v.table != nil {
		s.Errorf(v.line(), "%s must be an array of tables: use [[%s]], or [ { ... } ] on one line",
			s.FullKey(key), s.FullKey(key))
		return []*Section{{Diagnostics: s.Diagnostics, name: s.FullKey(key), table: v.table}}
	}
	if !v.IsList {
		s.ReportWrongType(key, v, "an array of tables, [["+s.FullKey(key)+"]]")
		return nil
	}
	var out []*Section
	for i, e := range v.List {
		if e.table == nil {
			s.Errorf(e.line(), "%s: element %d is %s: use a table, { ... }", s.FullKey(key), i+1, e.typeName())
			continue
		}
		out = append(out, &Section{Diagnostics: s.Diagnostics, name: s.FullKey(key), table: e.table})
	}
	return out
}

// ReportUnknownKeys reports the keys that nobody asked for.
func (s *Section) ReportUnknownKeys() {
	if s.table == nil {
		return
	}
	slices.Sort(s.knownKeys)
	for _, key := range s.Keys() {
		if slices.Contains(s.knownKeys, key) || s.errorLimitReached() {
			continue
		}
		v := s.table.keys[key]
		nearest := spelling.Nearest(key, s.knownKeys)
		if s.UnknownKeyHint != nil && s.UnknownKeyHint(key) != "" && !equalIgnoringSeparators(key, nearest) {
			hint := s.UnknownKeyHint(key)
			if nearest != "" {
				hint = "did you mean " + nearest + "? Otherwise, " + hint
			}
			s.Errorf(v.line(), "unknown setting %s: %s", quoteKeyIfNeeded(s.FullKey(key)), hint)
			continue
		}
		if nearest != "" {
			s.Errorf(v.line(), "unknown setting %s: did you mean %s?", quoteKeyIfNeeded(s.FullKey(key)), nearest)
			continue
		}
		s.misplacedKeys[len(s.errs)] = key
		where := "the top level"
		if s.name != "" {
			where = s.name
		}
		s.Errorf(v.line(), "unknown setting %s: remove it; %s accepts %s", quoteKeyIfNeeded(s.FullKey(key)), where,
			strings.Join(s.knownKeys, ", "))
	}
}

// quoteKeyIfNeeded returns a key as it is, or in quotes if it needs them to be read.
func quoteKeyIfNeeded(key string) string {
	if q := strconv.Quote(key); q[1:len(q)-1] != key || strings.ContainsAny(key, " ") || key == "" {
		return q
	}
	return key
}
