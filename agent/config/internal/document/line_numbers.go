package document

import (
	"errors"
	"strings"

	"github.com/BurntSushi/toml"
)

// positionProbe always fails to decode, because the TOML library reports positions only in errors.
type positionProbe struct{}

var errPositionProbe = errors.New("nowhere")

// UnmarshalTOML always fails.
func (*positionProbe) UnmarshalTOML(any) error { return errPositionProbe }

// lineOf returns the line on which the value of a key begins.
func (b *block) lineOf(p toml.Primitive, v *Value) int {
	var e toml.ParseError
	known := errors.As(b.md.PrimitiveDecode(p, &positionProbe{}), &e) && e.Position.Line > 0
	_, isString := v.Raw.(string)
	switch at := b.firstLine - 1 + e.Position.Line; {
	case known && isString:
		return b.stringLine(at)
	case known:
		return at
	case v.table != nil && len(v.table.keys) > 0: // a table implied by dotted keys
		return v.table.line()
	}
	return b.firstLine
}

// maxLineSearch limits how many lines are searched for a position that the library does not report.
const maxLineSearch = 1000

// stringLine returns the first line of a string. The library reports the last line of a multi-line
// string, so stringLine searches upward until the text parses.
func (b *block) stringLine(last int) int {
	end := last - b.firstLine
	if !strings.Contains(b.lines[end], `"""`) && !strings.Contains(b.lines[end], "'''") {
		return last
	}
	for i := end; i >= max(0, end-maxLineSearch); i-- {
		if _, err := toml.Decode(strings.Join(b.lines[i:end+1], "\n")+"\n", &map[string]any{}); err == nil {
			return b.firstLine + i
		}
	}
	return last
}

// elementLines returns the line on which each of the n elements of a list ends. The list begins on
// line at, which is also used for elements beyond maxLineSearch. The library has no positions for
// elements, so elementLines closes the list after each line in turn and counts the elements.
func (b *block) elementLines(at, n int) []int {
	out := make([]int, 0, n)
	lines := b.lines[at-b.firstLine:]
	for i := 1; i <= min(len(lines), maxLineSearch) && len(out) < n; i++ {
		root := map[string]any{}
		text := strings.Join(lines[:i], "\n") + "\n"
		if _, err := toml.Decode(text+"]", &root); err != nil {
			if _, err = toml.Decode(text, &root); err != nil {
				continue
			}
		}
		for have := len(soleList(root)); len(out) < min(have, n); {
			out = append(out, at+i-1)
		}
	}
	for len(out) < n {
		out = append(out, at)
	}
	return out
}

// soleList returns the list in a document that has a single, possibly dotted, key.
func soleList(v any) []any {
	for {
		m, isTable := v.(map[string]any)
		if !isTable {
			break
		}
		if len(m) != 1 {
			return nil
		}
		for _, v = range m {
		}
	}
	switch list := v.(type) {
	case []any:
		return list
	case []map[string]any:
		return make([]any, len(list))
	}
	return nil
}
