package document

import (
	"errors"
	"fmt"
	"strings"

	"github.com/BurntSushi/toml"
)

// table is a TOML table in any syntax: header, inline or dotted keys.
type table struct {
	line int // line of the header, or of the first key
	keys map[string]*Value

	implied bool // it has no header of its own, only a subtable's
}

// Value is the value of a key or an element of a list.
type Value struct {
	line   int
	Raw    any    // string, int64, float64, bool or time.Time; nil for a table or list
	table  *table // nil unless the value is a table
	List   []*Value
	IsList bool

	inLaterFiles []*Value // the values of the same top-level key in files included later

	visited      bool // expandVariables has run
	hasVariables bool // the string contained variables
	unresolved   bool // a variable could not be expanded; the error is recorded
}

// Line returns the value's line number.
func (v *Value) Line() int { return v.line }

// StringTable returns the contents of a table that has only strings, and nil for any other value.
// v is the value of key, or one of its elements.
func (s *Section) StringTable(key string, v *Value) map[string]string {
	if v.table == nil {
		return nil
	}
	all := map[string]string{}
	for name, e := range v.table.keys {
		s.expandVariables(key, e)
		text, ok := e.Raw.(string)
		if !ok {
			return nil
		}
		all[name] = text
	}
	return all
}

// parseTree returns the tree of the parsable parts of text and the first syntax error, if any.
// It adds offset to the lines in the tree, but not to that of the error.
func parseTree(text string, offset int) (*table, *toml.ParseError) {
	root := &table{line: offset + 1, keys: map[string]*Value{}}
	if n := firstTooDeepLine(text); n > 0 {
		return root, &toml.ParseError{
			Message: fmt.Sprintf("tables, lists or dotted names are nested more than %d levels deep",
				maxDepth),
			Position: toml.Position{Line: n},
		}
	}
	tree, syntaxErr := decodeTree(text, root.line)
	if syntaxErr != nil {
		root.addValidBlocks(text)
		return root, syntaxErr
	}
	return tree, nil
}

func firstSyntaxError(text string) *toml.ParseError {
	_, err := decodeTree(text, 1)
	return err
}

// decodeTree returns the tree of text, which begins on firstLine, or its first syntax error.
func decodeTree(text string, firstLine int) (*table, *toml.ParseError) {
	var decoded any // with a map, the library would copy the result
	if _, err := toml.Decode(text, &decoded); err != nil {
		var e toml.ParseError
		if !errors.As(err, &e) {
			e = toml.ParseError{Message: err.Error(), Position: toml.Position{Line: 1}}
		}
		e.Message = strings.TrimSuffix(e.Message, ".")
		return nil, &e
	}
	root := newValue(decoded).table
	root.line = firstLine
	setLines(root, text)
	return root, nil
}

// newValue converts a value of the TOML library. It copies all strings, because one that outlives
// the configuration would otherwise retain the whole file.
func newValue(decoded any) *Value {
	switch decoded := decoded.(type) {
	case map[string]any:
		t := &table{keys: make(map[string]*Value, len(decoded))}
		for name, v := range decoded {
			t.keys[strings.Clone(name)] = newValue(v)
		}
		return &Value{table: t}
	case []map[string]any:
		return newList(decoded)
	case []any:
		return newList(decoded)
	case string:
		return &Value{Raw: strings.Clone(decoded)}
	}
	return &Value{Raw: decoded}
}

func newList[E any](elements []E) *Value {
	v := &Value{IsList: true}
	for _, e := range elements {
		v.List = append(v.List, newValue(e))
	}
	return v
}
