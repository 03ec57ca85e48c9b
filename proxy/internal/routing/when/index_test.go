package when

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"unicode"

	"pgregory.net/rapid"
)

func mustCompile(tb rapid.TB, source string) *Condition {
	tb.Helper()
	c, err := Compile(source)
	if err != nil {
		tb.Fatal(err)
	}
	return c
}

func listCandidates(ix *Index, r *Request) (list []int) {
	ix.Visit(r, func(i int) bool { list = append(list, i); return true })
	return list
}

// drawText returns text with letters whose case is unusual, escapes and invalid UTF-8.
func drawText(t *rapid.T, extra ...string) string {
	pieces := append(strings.Fields("a A k \u212a s \u017f i İ ı ä Ä %C3%A4 %E2%84%AA /"), extra...)
	return strings.Join(rapid.SliceOfN(rapid.SampledFrom(pieces), 0, 3).Draw(t, "text"), "")
}

func drawSource(t *rapid.T, depth int) string {
	oneOf := func(values ...string) string { return rapid.SampledFrom(values).Draw(t, "syntax") }
	if depth > 0 && rapid.Bool().Draw(t, "nested") {
		format := oneOf("(%s) && (%s)", "(%s) || (%s)", "!(%s) || (%s)", "(%s) ? (%s) : true")
		return fmt.Sprintf(format, drawSource(t, depth-1), drawSource(t, depth-1))
	}
	operand := fmt.Sprintf(oneOf("%s", "lower(%s)", "upper(%s)"), oneOf("path", "path", "host", `query("do")`))
	comparison := oneOf("== `%s%s`", "!= `%s%s`", "contains `%s%s`", "in [`%s`, `%s`]", "matches `^%s.%s$`",
		"matches `(?i)%s|%s`", "matches `(%s)?(%s)+`", "matches `(?i:%s)(%s){0,2}`", "matches `(?i)%s(%s|k)`")
	return operand + " " + fmt.Sprintf(comparison, drawText(t), drawText(t))
}

func TestIndexKeepsEveryConditionThatHolds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		list := []*Condition{nil}
		for range 30 {
			list = append(list, mustCompile(t, drawSource(t, 2)))
		}
		ix := NewIndex(list)
		for range 20 {
			r := &Request{Path: drawText(t, "\xc3"), Host: drawText(t), Fields: fields{"qdo": {drawText(t), drawText(t, "\xff")}}}
			candidates := listCandidates(ix, r)
			for i, c := range list {
				if (c == nil || c.Holds(r)) && !slices.Contains(candidates, i) {
					t.Fatalf("condition %d holds for %+v, but the candidates are %v", i, r, candidates)
				}
			}
		}
	})
}

func FuzzIndex(f *testing.F) {
	for _, source := range slices.Sorted(maps.Keys(conditions)) {
		f.Add(source, request().Path)
	}
	f.Fuzz(func(t *testing.T, source, path string) {
		r := request()
		r.Path = path
		if c, err := Compile(source); err == nil && c.Holds(r) && listCandidates(NewIndex([]*Condition{c}), r) == nil {
			t.Error("the condition holds, but is ruled out")
		}
	})
}

func TestFoldCaseIgnoresEveryChangeOfCase(t *testing.T) {
	for char := range rune(unicode.MaxRune) {
		for _, other := range [...]rune{unicode.ToLower(char), unicode.ToUpper(char), unicode.SimpleFold(char)} {
			if other != char && foldCase(other) != foldCase(char) {
				t.Errorf("%U and %U differ", char, other)
			}
		}
	}
}

func TestIndexRulesOutUnrelatedConditions(t *testing.T) {
	for _, tc := range []struct{ format, path string }{
		{"path matches `^/old%d/(\\d+)$`", "/old7777/1"},
		{"path matches `(?i)/Page%d\\.aspx$`", "/a/PAGE7777.aspx"},
		{"path matches `^/a/long/common/part/\\d+/p%d/`", "/a/long/common/part/1/p7777/"},
		{"path matches `^/статья%d/`", "/%D1%81%D1%82%D0%B0%D1%82%D1%8C%D1%8F7777/"},
		{`host == "example.com" && path in ["/%[1]d/", "/%[1]d.html"]`, "/7777.html"},
	} {
		var list []*Condition
		for i := range 9000 { // more than the buffers hold
			list = append(list, mustCompile(t, fmt.Sprintf(tc.format, i)))
		}
		r := request()
		r.Path = tc.path
		// Some conditions may use the common parts, or a keyword within that of 7777.
		if got := listCandidates(NewIndex(list), r); len(got) > 8 || !slices.Contains(got, 7777) {
			t.Errorf("%s: got %d candidates, want 7777 and few others", tc.format, len(got))
		}
	}
}
