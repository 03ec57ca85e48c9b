package regex

import (
	"errors"
	"regexp/syntax"
	"strings"
	"testing"
)

func TestLimit(t *testing.T) {
	for pattern, isTooLarge := range map[string]bool{
		strings.Repeat("abcdefg|", 2048):           false,
		`^(?:[\pL\d-]{1,63}\.){1,15}[a-z]{2,63}$`:  false,
		strings.Repeat("a{1000}", 45):              false,
		strings.Repeat("a{1000}", 51):              true,
		strings.Repeat("a{0,1000}", 26):            true,
		"(" + strings.Repeat("a", 60) + "){1000,}": true,
	} {
		if re, err := Compile(pattern); errors.Is(err, ErrTooLarge) != isTooLarge || (re == nil) != isTooLarge {
			t.Errorf("%.40s: got %v, want too large: %t", pattern, err, isTooLarge)
		}
	}
}

func FuzzSizeBoundsTheProgram(f *testing.F) {
	for _, pattern := range []string{"", `^/(a|bc|)*\d+?$`, "((a?){2,30}b){3,}", "(?i)a{0}b{0,}[^x]{0,9}"} {
		f.Add(pattern)
	}
	f.Fuzz(func(t *testing.T, pattern string) {
		var b Budget
		if b.Add(pattern) != nil {
			return
		}
		tree, _ := syntax.Parse(pattern, syntax.Perl)
		if program, err := syntax.Compile(tree.Simplify()); err != nil || len(program.Inst) > 2*b.size+2 {
			t.Errorf("%q has the size %d, but the program %v, %v", pattern, b.size, program, err)
		}
	})
}
