package document

import (
	"errors"
	"slices"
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
// line at. The library has no positions for elements, so elementLines counts the list's commas.
func (b *block) elementLines(at, n int) []int {
	out := make([]int, 0, n)
	depth, last := 0, 0 // last is the line on which the current element ends so far, or 0
	for line, piece := range tokenize(strings.Join(b.lines[at-b.firstLine:], "\n")) {
		if strings.TrimSpace(piece) == "" || depth == 0 && piece != "[" {
			continue
		}
		if depth == 1 && (piece == "," || piece == "]") {
			if last > 0 {
				out, last = append(out, last), 0
			}
			if piece == "]" {
				break
			}
			continue
		}
		if depth > 0 {
			last = at + line - 1 + strings.Count(piece, "\n")
		}
		switch piece {
		case "[", "{":
			depth++
		case "]", "}":
			depth--
		}
	}
	if len(out) != n { // an earlier list begins on the same line
		return slices.Repeat([]int{at}, n)
	}
	return out
}
