package document

import (
	"maps"
	"slices"
	"strings"
)

// A file with a syntax error is decoded one table at a time, so that the other tables can still be
// checked.

// Limits for addValidBlocks, which parses repeatedly.
const (
	maxInvalidBlocks = 16  // blocks with syntax errors
	maxBoundaryTries = 200 // lines per block that start with "[" but are not headers
)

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

// addValidBlocks splits text before each table header, and adds the blocks that parse to t. A line
// that starts with "[" is a header if the text since the previous header parses, which it does not
// inside a list or multi-line string. An invalid block is skipped up to the next such line.
func (t *table) addValidBlocks(text string) {
	at := boundary{0, 1}
	for next, broken := blockBoundaries(text), 0; at.offset < len(text) && broken < maxInvalidBlocks; {
		if next[0] == at {
			next = next[1:]
		}
		i := slices.IndexFunc(next[:min(len(next), maxBoundaryTries)], func(end boundary) bool {
			block, err := decodeTree(text[at.offset:end.offset], t.line+at.line-1)
			if err == nil {
				t.merge(block)
			}
			return err == nil
		})
		if i < 0 {
			i = 0
			broken++
		}
		at, next = next[i], next[i:]
	}
}

// merge adds the tree of a block. It ignores conflicts, which are reported as syntax errors.
func (t *table) merge(block *table) {
	for name, v := range block.keys {
		switch old := t.keys[name]; {
		case old == nil:
			t.keys[name] = v
		case v.table != nil && v.table.implied:
			if len(old.List) > 0 {
				old = old.List[len(old.List)-1]
			}
			if old.table != nil {
				old.table.merge(v.table)
			}
		case v.IsList && old.IsList:
			old.List = append(old.List, v.List...)
		case v.table != nil && old.table != nil:
			old.table.line, old.table.implied = v.table.line, false
			maps.Copy(old.table.keys, v.table.keys)
		}
	}
}
