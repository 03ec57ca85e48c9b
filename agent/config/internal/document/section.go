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
	*Findings
	name  string // "gossip"; "" for the top of the file
	table *table // nil if the file has none
	known []string
}

// Line returns that of the header.
func (s *Section) Line() int {
	if s.table == nil {
		return 1
	}
	return s.table.at()
}

// Full returns the name of a key as messages have it.
func (s *Section) Full(key string) string {
	if s.name == "" {
		return key
	}
	return s.name + "." + key
}

// Get makes the key known and returns what stands behind it, or nil: also where a variable is lacking, which is noted.
func (s *Section) Get(key string) *Value {
	if !slices.Contains(s.known, key) {
		s.known = append(s.known, key)
		s.Asked[s.Full(key)] += ""
	}
	if s.table == nil {
		return nil
	}
	v := s.table.keys[key]
	if s.expand(key, v); v != nil && v.lacking {
		return nil
	}
	return v
}

// Default makes the key known, and notes what holds without it, so that the manual can be held to that.
func (s *Section) Default(key string, def any) {
	s.Get(key)
	if text, err := toml.Marshal(map[string]any{"v": def}); err == nil && !reflect.ValueOf(def).IsZero() {
		s.Asked[s.Full(key)] = strings.TrimSpace(strings.TrimPrefix(string(text), "v ="))
	}
}

// Name returns that of the table: "gossip"; "" for the top of the file.
func (s *Section) Name() string { return s.name }

// There reports whether the file has the table.
func (s *Section) There() bool { return s.table != nil }

// Keys returns those that stand in the table, sorted.
func (s *Section) Keys() []string {
	if s.table == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(s.table.keys))
}

// None returns a table that is not in the file, so that every key has its default.
func (f *Findings) None(name string) *Section { return &Section{Findings: f, name: name} }

// LineOf returns the line of a key, or that of the header if it is not there.
func (s *Section) LineOf(key string) int {
	if s.table != nil && s.table.keys[key] != nil {
		return s.table.keys[key].at()
	}
	return s.Line()
}

// Has reports whether the key is there.
func (s *Section) Has(key string) bool { return s.table != nil && s.table.keys[key] != nil }

// Empty reports whether the key has a list without elements.
func (s *Section) Empty(key string) bool {
	return s.Has(key) && s.table.keys[key].IsList && len(s.table.keys[key].List) == 0
}

// Missing notes that a key must be there. If it is there and misspelt, Close says so, and one mistake is enough.
func (s *Section) Missing(key, example string) {
	for typed := range s.table.keys {
		if spelling.Nearest(typed, []string{key}) != "" {
			return
		}
	}
	s.Wrong(s.Line(), "%s is missing: add %s = %s", s.Full(key), key, example)
}

// WrongType notes that a value is of the wrong type.
func (s *Section) WrongType(key string, v *Value, want string) {
	s.Wrong(v.at(), "%s is %s: use %s", s.Full(key), v.kind(), want)
}

// Section returns the table behind a key; it has no keys if there is none.
func (s *Section) Section(key string) *Section {
	out := &Section{Findings: s.Findings, name: s.Full(key)}
	switch v := s.Get(key); {
	case v == nil:
	case v.table != nil:
		out.table = v.table
	case v.IsList:
		s.Wrong(v.at(), "%s must be a single table: use [%s]", s.Full(key), s.Full(key))
	default:
		s.WrongType(key, v, "a table, ["+s.Full(key)+"]")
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
		s.Wrong(v.at(), "%s must be an array of tables: use [[%s]], or [ { ... } ] on one line",
			s.Full(key), s.Full(key))
		return []*Section{{Findings: s.Findings, name: s.Full(key), table: v.table}}
	}
	if !v.IsList {
		s.WrongType(key, v, "an array of tables, [["+s.Full(key)+"]]")
		return nil
	}
	var out []*Section
	for i, e := range v.List {
		if e.table == nil {
			s.Wrong(e.at(), "%s: element %d is %s: use a table, { ... }", s.Full(key), i+1, e.kind())
			continue
		}
		out = append(out, &Section{Findings: s.Findings, name: s.Full(key), table: e.table})
	}
	return out
}

// Close reports the keys that nobody asked for.
func (s *Section) Close() {
	if s.table == nil {
		return
	}
	slices.Sort(s.known)
	for _, key := range s.Keys() {
		if slices.Contains(s.known, key) || s.enough() {
			continue
		}
		v := s.table.keys[key]
		like := spelling.Nearest(key, s.known)
		if s.Instead != nil && s.Instead(key) != "" && !sameWords(key, like) {
			hint := s.Instead(key)
			if like != "" {
				hint = "did you mean " + like + "? Otherwise, " + hint
			}
			s.Wrong(v.at(), "unknown setting %s: %s", quoted(s.Full(key)), hint)
			continue
		}
		if like != "" {
			s.Wrong(v.at(), "unknown setting %s: did you mean %s?", quoted(s.Full(key)), like)
			continue
		}
		s.strays[len(s.mistakes)] = key
		where := "the top level"
		if s.name != "" {
			where = s.name
		}
		s.Wrong(v.at(), "unknown setting %s: remove it; %s accepts %s", quoted(s.Full(key)), where,
			strings.Join(s.known, ", "))
	}
}

// quoted returns a key as it is, or in quotes if it needs them to be read.
func quoted(key string) string {
	if q := strconv.Quote(key); q[1:len(q)-1] != key || strings.ContainsAny(key, " ") || key == "" {
		return q
	}
	return key
}
