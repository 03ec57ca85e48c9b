package when

import (
	"regexp/syntax"
	"strings"
)

// PathSample returns a part of a path that the first positive test of the path in c is probably
// meant for, such as "wp-login.php" or ".css". It returns "" if there is no such test.
func (c *Condition) PathSample() string {
	if p := c.predicate; p != nil && p.want && p.operand.subject.name == "path" {
		if re, err := syntax.Parse(p.pattern, syntax.Perl); err == nil {
			return sampleOf(re)
		}
	}
	for _, child := range c.children {
		if s := child.PathSample(); s != "" && c.op != opNot {
			return s
		}
	}
	return ""
}

// sampleOf returns a readable string that usually matches re.
func sampleOf(re *syntax.Regexp) (s string) {
	switch re.Op {
	case syntax.OpLiteral:
		if re.Flags&syntax.FoldCase != 0 {
			return strings.ToLower(string(re.Rune))
		}
		return string(re.Rune)
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return "." // people often do not escape it
	case syntax.OpCharClass:
		return sampleOfClass(re.Rune)
	case syntax.OpStar, syntax.OpPlus:
		if op := re.Sub[0].Op; op == syntax.OpAnyChar || op == syntax.OpAnyCharNotNL {
			return "x"
		}
		return sampleOf(re.Sub[0])
	case syntax.OpRepeat:
		return strings.Repeat(sampleOf(re.Sub[0]), re.Min)
	case syntax.OpCapture, syntax.OpAlternate:
		return sampleOf(re.Sub[0])
	case syntax.OpConcat:
		for _, sub := range re.Sub {
			s += sampleOf(sub)
		}
	}
	return s
}

// sampleOfClass returns a readable character from pairs of bounds, or "".
func sampleOfClass(ranges []rune) string {
	for _, r := range "x1abcdefghijklmnopqrstuvwyz/.-_" {
		for i := 0; i < len(ranges); i += 2 {
			if ranges[i] <= r && r <= ranges[i+1] {
				return string(r)
			}
		}
	}
	return ""
}
