package document

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/BurntSushi/toml"
)

// The TOML library tracks positions by key name, so with several [[route]] tables it reports only
// the last one's. The text is therefore split into one block per table header, in which key names
// are unique. The blocks are decoded separately and merged into one tree with line numbers.

// table is a TOML table in any syntax: header, inline or dotted keys.
type table struct {
	line func() int // line of the header, or of the first key
	keys map[string]*Value

	implied bool // it has no header of its own, only a subtable's
}

// Value is the value of a key or an element of a list.
type Value struct {
	line   func() int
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
func (v *Value) Line() int { return v.line() }

// fixedLine returns a constant function for table.line and Value.line.
func fixedLine(n int) func() int { return func() int { return n } }

// Limits for splitBlocks, which parses repeatedly.
const (
	maxInvalidBlocks = 16  // blocks with syntax errors
	maxBoundaryTries = 200 // lines per block that start with "[" but are not headers
)

// parseTree returns the tree of the parsable parts of text and the first syntax error, if any.
// It adds offset to the lines in the tree, but not to that of the error.
func parseTree(text string, offset int) (*table, *toml.ParseError) {
	root := &table{line: fixedLine(offset + 1), keys: map[string]*Value{}}
	if n := firstTooDeepLine(text); n > 0 {
		return root, &toml.ParseError{
			Message: fmt.Sprintf("tables, lists or dotted names are nested more than %d levels deep",
				maxDepth),
			Position: toml.Position{Line: n},
		}
	}
	syntaxErr := firstSyntaxError(text)
	all, skipped := splitBlocks(text)
	if syntaxErr == nil && skipped > 0 {
		syntaxErr = &toml.ParseError{
			Message: fmt.Sprintf("more than %d lines start with [ but are not table headers",
				maxBoundaryTries),
			Position: toml.Position{Line: skipped},
		}
	}
	for _, b := range all {
		b.firstLine += offset
		if !b.hasHeader {
			root.keys = b.buildTable(b.root, nil).keys
			continue
		}
		header := b.md.Keys()[0]
		t, isList := b.headerTable(header)
		root.addSubtable(header, isList, t)
	}
	return root, syntaxErr
}

func firstSyntaxError(text string) *toml.ParseError {
	_, err := toml.Decode(text, &map[string]any{})
	if err == nil {
		return nil
	}
	var e toml.ParseError
	if !errors.As(err, &e) {
		e = toml.ParseError{Message: err.Error(), Position: toml.Position{Line: 1}}
	}
	e.Message = strings.TrimSuffix(e.Message, ".")
	return &e
}

// block is a separately parsable part of the file: the top-level keys, or a header and its keys.
type block struct {
	hasHeader bool
	firstLine int
	lines     []string
	root      map[string]toml.Primitive
	md        toml.MetaData
}

// boundary is a position at which a block may begin.
type boundary struct{ offset, line int }

// blockBoundaries returns the lines that start with "[", followed by the end of text.
func blockBoundaries(text string) []boundary {
	var out []boundary
	offset, n := 0, 1
	for l := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimLeft(l, " \t"), "[") {
			out = append(out, boundary{offset, n})
		}
		offset += len(l)
		n++
	}
	return append(out, boundary{len(text), n})
}

// splitBlocks splits text before each table header. A line that starts with "[" is a header if the
// text since the previous header parses, which it does not inside a list or multi-line string. An
// invalid block is skipped up to the next such line; skipped is the line of the first one, or 0.
func splitBlocks(text string) (out []*block, skipped int) {
	at := boundary{0, 1}
	for next, broken := blockBoundaries(text), 0; at.offset < len(text) && broken < maxInvalidBlocks; {
		isHeader := next[0] == at
		if isHeader {
			next = next[1:]
		}
		i := slices.IndexFunc(limitBoundaries(next), func(c boundary) bool {
			b := newBlock(text[at.offset:c.offset], at.line, isHeader)
			if b != nil {
				out = append(out, b)
			}
			return b != nil
		})
		if i < 0 {
			i = 0
			broken++
			skipped = cmp.Or(skipped, at.line)
		}
		at, next = next[i], next[i:]
	}
	return out, skipped
}

func limitBoundaries(next []boundary) []boundary { return next[:min(len(next), maxBoundaryTries)] }

// newBlock returns nil if text does not parse.
func newBlock(text string, first int, header bool) *block {
	b := &block{hasHeader: header, firstLine: first, root: map[string]toml.Primitive{}}
	text = strings.Clone(text) // or a value that outlives the configuration would retain the file
	var err error
	if b.md, err = toml.Decode(text, &b.root); err != nil || header && len(b.md.Keys()) == 0 {
		return nil
	}
	b.lines = strings.Split(text, "\n")
	return b
}

// headerTable returns the table that the header opens and whether the header has double brackets.
func (b *block) headerTable(header toml.Key) (t *table, isList bool) {
	m := b.root
	for _, name := range header {
		p := m[name]
		var raw any
		_ = b.md.PrimitiveDecode(p, &raw) // cannot fail for any
		_, isTable := raw.(map[string]any)
		isList = !isTable
		if isList {
			var list []toml.Primitive
			if b.md.PrimitiveDecode(p, &list) != nil || len(list) == 0 {
				return &table{line: fixedLine(b.firstLine), keys: map[string]*Value{}}, true
			}
			p = list[0]
		}
		m = nil
		_ = b.md.PrimitiveDecode(p, &m) // a header always yields a table
	}
	t = b.buildTable(m, nil)
	t.line = fixedLine(b.firstLine)
	return t, isList
}

// buildTable returns the tree for a table. Inside a list the library has no key positions, so at
// gives the line of the list element; elsewhere it is nil. Lines are computed lazily, because each
// lookup scans the whole block.
func (b *block) buildTable(m map[string]toml.Primitive, at func() int) *table {
	t := &table{line: at, keys: map[string]*Value{}}
	for name, p := range m {
		t.keys[name] = b.buildValue(p, at)
	}
	if at == nil {
		t.line = sync.OnceValue(t.firstKeyLine)
	}
	return t
}

func (t *table) firstKeyLine() int {
	first := math.MaxInt
	for _, v := range t.keys {
		first = min(first, v.line())
	}
	return first
}

func (b *block) buildValue(p toml.Primitive, at func() int) *Value {
	v := &Value{line: at}
	if at == nil {
		v.line = sync.OnceValue(func() int { return b.lineOf(p, v) })
	}
	var raw any
	_ = b.md.PrimitiveDecode(p, &raw) // cannot fail for any
	switch raw.(type) {
	case map[string]any:
		var m map[string]toml.Primitive
		_ = b.md.PrimitiveDecode(p, &m) // known to be a table
		if v.table = b.buildTable(m, at); len(m) == 0 {
			v.table.line = v.line
		}
	case []any, []map[string]any:
		b.buildList(v, p, at)
	default:
		v.Raw = raw
	}
	return v
}

func (b *block) buildList(v *Value, p toml.Primitive, at func() int) {
	v.IsList = true
	var elements []toml.Primitive
	_ = b.md.PrimitiveDecode(p, &elements) // known to be a list
	lines := sync.OnceValue(func() []int { return b.elementLines(v.line(), len(elements)) })
	for i, e := range elements {
		where := at
		if at == nil {
			where = func() int { return lines()[i] }
		}
		v.List = append(v.List, b.buildValue(e, where))
	}
}

// addSubtable inserts sub at header. It ignores conflicts, which are reported as syntax errors.
func (t *table) addSubtable(header toml.Key, isList bool, sub *table) {
	for _, name := range header[:len(header)-1] {
		v := t.keys[name]
		if v == nil {
			v = &Value{line: sub.line, table: &table{line: sub.line, keys: map[string]*Value{}, implied: true}}
			t.keys[name] = v
		}
		if v.IsList && len(v.List) > 0 {
			v = v.List[len(v.List)-1]
		}
		if t = v.table; t == nil {
			return
		}
	}
	name := header[len(header)-1]
	v := t.keys[name]
	switch {
	case v == nil && isList:
		t.keys[name] = &Value{line: sub.line, IsList: true, List: []*Value{{line: sub.line, table: sub}}}
	case v == nil:
		t.keys[name] = &Value{line: sub.line, table: sub}
	case isList && v.IsList:
		v.List = append(v.List, &Value{line: sub.line, table: sub})
	case !isList && v.table != nil:
		v.table.line, v.table.implied = sub.line, false
		maps.Copy(v.table.keys, sub.keys)
	}
}
