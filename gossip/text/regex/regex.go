// Package regex compiles the regular expressions that files and commands give us. Package regexp
// accepts short patterns, such as (abc...){1000}, that take hundreds of megabytes.
package regex

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

// maxSize is in instructions, which take about 200 bytes each to compile.
const maxSize = 50_000

// ErrTooLarge is the error for patterns that exceed the limit.
var ErrTooLarge = fmt.Errorf("the regular expression is too large, with over %d elements once its repetitions "+
	"are written out: use * or + in place of counts such as {1000}", maxSize)

// Compile is like [regexp.Compile], but may also return [ErrTooLarge].
func Compile(pattern string) (*regexp.Regexp, error) {
	if err := new(Budget).Add(pattern); err != nil {
		return nil, err
	}
	return regexp.Compile(pattern)
}

// Budget applies the limit to several patterns together. The zero value has none yet.
type Budget struct{ size int }

// Add counts a pattern without compiling it. It returns its syntax error, or [ErrTooLarge].
func (b *Budget) Add(pattern string) error {
	tree, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return err
	}
	b.size += sizeOf(tree)
	if b.size > maxSize {
		return ErrTooLarge
	}
	return nil
}

// sizeOf estimates the number of instructions. The parser's own limits prevent an overflow.
func sizeOf(re *syntax.Regexp) int {
	size := 0
	for _, sub := range re.Sub {
		size += sizeOf(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpRepeat:
		return max(re.Min, re.Max, 1)*size + max(re.Max-re.Min, 1)
	case syntax.OpAlternate:
		return size + len(re.Sub)
	case syntax.OpCapture, syntax.OpStar:
		return size + 2
	}
	return size + 1
}
