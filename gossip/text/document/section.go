package document

import (
	"cmp"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"backhand/gossip/text/spelling"
)

// Section reads the keys of one table. Looking up a key marks it as known, and
// [Section.ReportUnknownKeys] reports the rest.
type Section struct {
	*Diagnostics
	name  string  // such as "gossip"; "" for the top level
	table *table  // nil if the table is absent
	known big.Int // the keys that were looked up, as a bit set; see Diagnostics.keyIndexes
}

// Line returns the line of the table header.
func (s *Section) Line() int {
	if s.table == nil {
		return 1
	}
	return s.table.line
}

// FullKey returns key prefixed with the table name, as used in messages.
func (s *Section) FullKey(key string) string {
	if s.name == "" {
		return key
	}
	return s.name + "." + key
}

// Get marks key as known and returns its value. It returns nil if the key is absent or a variable
// in it cannot be expanded, which is recorded as an error.
func (s *Section) Get(key string) *Value {
	s.markKnown(key)
	if s.table == nil {
		return nil
	}
	v := s.table.keys[key]
	s.expandVariables(key, v)
	if v != nil && v.unresolved {
		return nil
	}
	return v
}

func (s *Section) markKnown(key string) {
	indexes := s.keyIndexes[s.name]
	i, ok := indexes[key]
	if !ok {
		if indexes == nil {
			indexes = map[string]int{}
			s.keyIndexes[s.name] = indexes
		}
		i = len(indexes)
		indexes[key] = i
		s.Asked[s.FullKey(key)] += ""
	}
	s.known.SetBit(&s.known, i, 1)
}

func (s *Section) isKnown(key string) bool {
	i, ok := s.keyIndexes[s.name][key]
	return ok && s.known.Bit(i) == 1
}

// SetDefault marks key as known and records its default, which tests compare with the manual.
func (s *Section) SetDefault(key string, def any) {
	s.Get(key)
	if def == nil || reflect.ValueOf(def).IsZero() || s.Asked[s.FullKey(key)] != "" {
		return
	}
	if text, err := toml.Marshal(map[string]any{"v": def}); err == nil {
		s.Asked[s.FullKey(key)] = strings.TrimSpace(strings.TrimPrefix(string(text), "v ="))
	}
}

// Name returns the table name, such as "gossip", or "" for the top level.
func (s *Section) Name() string { return s.name }

// Exists reports whether the file contains the table.
func (s *Section) Exists() bool { return s.table != nil }

// Keys returns the keys present in the table, sorted.
func (s *Section) Keys() []string {
	if s.table == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(s.table.keys))
}

// None returns a table that is not in the file, so that every key has its default.
func (f *Diagnostics) None(name string) *Section {
	return &Section{Diagnostics: f, name: name}
}

// LineOf returns the line of key, or of the table header if the key is absent.
func (s *Section) LineOf(key string) int {
	if s.table != nil && s.table.keys[key] != nil {
		return s.table.keys[key].line
	}
	return s.Line()
}

// Has reports whether key is present.
func (s *Section) Has(key string) bool { return s.table != nil && s.table.keys[key] != nil }

// IsEmptyList reports whether key is set to an empty list.
func (s *Section) IsEmptyList(key string) bool {
	return s.Has(key) && !slices.ContainsFunc(s.table.keys[key].inAllFiles(), func(v *Value) bool {
		return !v.IsList || len(v.List) > 0
	})
}

// ReportMissing records that a required key is absent, unless the table has a misspelling of it,
// which ReportUnknownKeys reports.
func (s *Section) ReportMissing(key, example string) {
	for input := range s.table.keys {
		if spelling.Nearest(input, []string{key}) != "" {
			return
		}
	}
	s.Errorf(s.Line(), "%s is missing: add %s = %s", s.FullKey(key), key, example)
}

// ReportWrongType records that v has the wrong type.
func (s *Section) ReportWrongType(key string, v *Value, want string) {
	s.Errorf(v.line, "%s is %s: use %s", s.FullKey(key), v.typeName(), want)
}

// Section returns the subtable at key, which has no keys if it is absent.
func (s *Section) Section(key string) *Section {
	out := &Section{Diagnostics: s.Diagnostics, name: s.FullKey(key)}
	v := s.Get(key)
	if v == nil {
		return out
	}
	for _, again := range v.inLaterFiles {
		s.Errorf(again.line, "[%s] is already defined in %s: keep the whole table in one file", key,
			s.Where(v.line, again.line))
	}
	switch {
	case v.table != nil:
		out.table = v.table
	case v.IsList:
		s.Errorf(v.line, "%s must be a single table: use [%s]", s.FullKey(key), s.FullKey(key))
	default:
		s.ReportWrongType(key, v, "a table, ["+s.FullKey(key)+"]")
	}
	return out
}

// Sections returns the array of tables at key, joined from all files.
func (s *Section) Sections(key string) (all []*Section) {
	s.isArray[s.FullKey(key)] = true
	for _, v := range s.Get(key).inAllFiles() {
		all = append(all, s.sectionsIn(key, v)...)
	}
	return all
}

// SectionsOrStrings is like Sections, but a string stands for a table with that string at
// stringKey. A single string needs no brackets.
func (s *Section) SectionsOrStrings(key, stringKey string) []*Section {
	s.isArray[s.FullKey(key)] = true
	v := s.Get(key)
	if v == nil {
		return nil
	}
	if _, isString := v.Raw.(string); !isString && !v.IsList {
		return s.sectionsIn(key, v)
	}
	list := &Value{line: v.line, IsList: true}
	for _, e := range v.Elements() {
		if _, isString := e.Raw.(string); isString {
			e = &Value{line: e.line, table: &table{line: e.line, keys: map[string]*Value{stringKey: e}}}
		}
		list.List = append(list.List, e)
	}
	return s.sectionsIn(key, list)
}

// sectionsIn returns the tables in v, the value of key in one file.
func (s *Section) sectionsIn(key string, v *Value) []*Section {
	if v.table != nil && v.table.implied && s.name == "" && s.isIncluded(v.line) {
		s.Errorf(v.line, "this table is part of a [[%s]], and cannot continue one from another "+
			"file: move it below its [[%[1]s]]", key)
		return nil
	}
	if v.table != nil {
		s.Errorf(v.line, "%s must be an array of tables: use [[%s]], or [ { ... } ] on one line",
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
			s.Errorf(e.line, "%s: element %d is %s: use a table, { ... }", s.FullKey(key), i+1, e.typeName())
			continue
		}
		out = append(out, &Section{Diagnostics: s.Diagnostics, name: s.FullKey(key), table: e.table})
	}
	return out
}

// ReportUnknownKeys records an error for each key that was never looked up.
func (s *Section) ReportUnknownKeys() {
	if s.table == nil {
		return
	}
	for _, key := range s.Keys() {
		for _, v := range s.table.keys[key].inAllFiles() {
			if !s.isKnown(key) && !s.errorLimitReached() {
				s.reportUnknownKey(key, v)
			}
		}
	}
}

func (s *Section) reportUnknownKey(key string, v *Value) {
	problem := "unknown setting " + quoteKeyIfNeeded(s.FullKey(key)) + ": "
	knownKeys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.keyIndexes[s.name])), func(k string) bool { return !s.isKnown(k) })
	nearest := spelling.Nearest(key, knownKeys)
	if s.Instead != nil && s.Instead(key) != "" && !equalIgnoringSeparators(key, nearest) {
		hint := s.Instead(key)
		if nearest != "" {
			hint = "did you mean " + nearest + "? Otherwise, " + hint
		}
		s.Errorf(v.line, "%s%s", problem, hint)
		return
	}
	switch guess := "did you mean " + nearest + "?"; {
	case nearest == "":
		accepted := cmp.Or(s.name, "the top level") + " accepts " + strings.Join(knownKeys, ", ")
		s.ReportMisplaced(v.line, key, problem+"remove it; "+accepted, "remove it")
	case s.name == "" && !v.holdsTables(): // address lacks its header, and is not [addresses]
		s.ReportMisplaced(v.line, key, problem+guess, guess)
	default:
		s.Errorf(v.line, "%s%s", problem, guess)
	}
}

func quoteKeyIfNeeded(key string) string {
	if q := strconv.Quote(key); q[1:len(q)-1] != key || strings.ContainsAny(key, " ") || key == "" {
		return q
	}
	return key
}
