package document

import (
	"cmp"
	"strings"

	"github.com/BurntSushi/toml"
)

// lineScanner gives a decoded tree its line numbers, which the TOML library does not report. It
// reads the same text again, and relies on the library to have validated it.
type lineScanner struct {
	rest   string
	line   int            // on which rest begins
	opened map[*Value]int // how many headers of each array of tables it has passed
}

func setLines(root *table, text string) {
	s := lineScanner{text, root.line, map[*Value]int{}}
	for current := root; s.peek() != 0; {
		if s.peek() == '[' {
			current = s.scanHeader(root)
		} else {
			s.scanAssignment(current)
		}
	}
	inheritLines(&Value{table: root}, root.line)
}

// inheritLines gives each value without a line the line of its parent. The tree differs from the
// text where the library misreads empty or redefined keys.
func inheritLines(v *Value, line int) {
	v.line = cmp.Or(v.line, line)
	for _, e := range v.List {
		inheritLines(e, v.line)
	}
	if t := v.table; t != nil {
		t.line = cmp.Or(t.line, v.line)
		for _, e := range t.keys {
			inheritLines(e, t.line)
		}
	}
}

// advance consumes and returns up to n bytes.
func (s *lineScanner) advance(n int) string {
	text := s.rest[:min(n, len(s.rest))]
	s.rest, s.line = s.rest[len(text):], s.line+strings.Count(text, "\n")
	return text
}

// advanceTo consumes and returns at least one byte, and all others up to one of chars.
func (s *lineScanner) advanceTo(chars string) string {
	if i := strings.IndexAny(s.rest, chars); i >= 0 {
		return s.advance(max(i, 1))
	}
	return s.advance(len(s.rest))
}

// peek skips white space, commas and comments, and returns the next byte, or 0 at the end.
func (s *lineScanner) peek() byte {
	for s.rest != "" {
		switch s.rest[0] {
		case ' ', '\t', '\r', '\n', ',':
			s.advance(1)
		case '#':
			s.advanceTo("\n")
		default:
			return s.rest[0]
		}
	}
	return 0
}

func (s *lineScanner) accept(c byte) bool { return s.peek() == c && s.advance(1) != "" }

// scanName reads one part of a dotted key.
func (s *lineScanner) scanName() string {
	if c := s.peek(); c != '"' && c != '\'' {
		return s.advanceTo(" \t.=]")
	}
	var decoded struct{ Name string }
	_, _ = toml.Decode("Name="+s.advance(stringLiteralLen(s.rest)), &decoded) // it is valid
	return decoded.Name
}

// scanKey reads a dotted key, and returns its value in t.
func (s *lineScanner) scanKey(t *table, isHeader bool) *Value {
	for {
		v := t.keys[s.scanName()]
		if v == nil { // see inheritLines
			v = &Value{}
		}
		v.line = cmp.Or(v.line, s.line)
		if !s.accept('.') {
			return v
		}
		t = s.currentTable(v)
		if t.line == 0 {
			t.line, t.implied = s.line, isHeader
		}
	}
}

// currentTable returns the table of v, or the one in its list that was opened last.
func (s *lineScanner) currentTable(v *Value) *table {
	if len(v.List) > 0 {
		v = v.List[min(max(s.opened[v], 1), len(v.List))-1]
		v.line = cmp.Or(v.line, s.line)
	}
	if v.table == nil {
		return &table{}
	}
	return v.table
}

// scanHeader reads [key] or [[key]], and returns the table that it opens.
func (s *lineScanner) scanHeader(root *table) *table {
	s.accept('[')
	s.accept('[')
	v := s.scanKey(root, true)
	s.opened[v]++
	t := s.currentTable(v)
	t.line, t.implied = s.line, false
	s.advanceTo("\n")
	return t
}

func (s *lineScanner) scanAssignment(t *table) {
	v := s.scanKey(t, false)
	s.accept('=')
	s.scanValue(v)
}

func (s *lineScanner) scanValue(v *Value) {
	c := s.peek()
	v.line = s.line
	switch {
	case s.accept('['):
		for i := 0; s.peek() != 0 && !s.accept(']'); i++ {
			if i < len(v.List) {
				s.scanValue(v.List[i])
			} else {
				s.scanValue(&Value{})
			}
		}
	case s.accept('{'):
		t := s.currentTable(v)
		for t.line = s.line; s.peek() != 0 && !s.accept('}'); {
			s.scanAssignment(t)
		}
	case c == '"' || c == '\'':
		s.advance(stringLiteralLen(s.rest))
	default:
		s.advanceTo(",]}#\n")
	}
}
