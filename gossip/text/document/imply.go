package document

// Imply gives an absent key a value that follows from the setting on the given line. The key then
// counts as present.
func (s *Section) Imply(key string, line int, text string) { s.imply(key, line, newValue(text)) }

// ImplyList is like [Section.Imply], for a list.
func (s *Section) ImplyList(key string, line int, list []string) { s.imply(key, line, newList(list)) }

// ImplyFrom is like [Section.Imply], with the value that the key has in other, if any.
func (s *Section) ImplyFrom(other *Section, key string) {
	if other.Has(key) && other.Get(key) != nil {
		s.imply(key, other.LineOf(key), new(*other.Get(key)))
	}
}

func (s *Section) imply(key string, line int, v *Value) {
	if s.Has(key) {
		return
	}
	if s.table == nil {
		s.table = &table{line: line, keys: map[string]*Value{}}
	}
	v.line = line
	for _, e := range v.List {
		e.line = line
	}
	s.table.keys[key] = v
}

// Remove makes a key absent.
func (s *Section) Remove(key string) {
	if s.table != nil {
		delete(s.table.keys, key)
	}
}
