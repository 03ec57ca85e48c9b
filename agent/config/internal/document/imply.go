package document

// Imply gives an absent key a value that follows from the setting on the given line. The key then
// counts as present.
func (s *Section) Imply(key string, line int, text string) { s.imply(key, line, newValue(text)) }

// ImplyList is like [Section.Imply], for a list.
func (s *Section) ImplyList(key string, line int, list []string) { s.imply(key, line, newList(list)) }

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
