package webconf

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

var nginxTests = []struct{ text, want string }{
	{"", ""},
	{"a b;c{d;e f{}}", "1:a[b] 1:c[]{1:d[] 1:e[f]{}}"},
	{"# don't {\r\na\r\nb # ;\r\n;\r\nc;", "2:a[b] 5:c[]"},
	{`a "b;}" 'c\'' \.d#e ${f}g;`, `1:a[b;}|c'|\.d#e|${f}g]`},
	{`a b\tc "\r\n" '\\n' d"e"f g\ h;`, "1:a[b\tc|\r\n|\\n|d\"e\"f|g\\ h]"},
	{`a b\${c;}`, `1:a[b\$]{1:c[]}`},
	{"a 'b\n'; c;", "1:a[b\n] 2:c[]"},
	{"types { a b; }\nc;", "1:types[]{} 2:c[]"},
	{"init_by_lua_block { a = {}\n} c;", "1:init_by_lua_block[]{} 2:c[]"},
	{"types { # }\n} c;", "1:types[]{} 2:c[]"},
	{`init_by_lua_block { f("\"}", '{{', #t, [=[ ]] } ]=]) } c;`, "1:init_by_lua_block[]{} 1:c[]"},
	{"init_by_lua_block { -- don't }\n--[[\n} ]] } c;", "1:init_by_lua_block[]{} 3:c[]"},
	{"types { a b; deny all;", `line 1: "types" is never closed: add the closing tag or brace`},
	{"a;\nb\nc", `line 2: missing ; at the end of "b"`},
	{"a { b }", `line 1: missing ; at the end of "b"`},
	{"a;\n}", "line 2: unexpected }: remove it"},
	{"a;;", "line 1: unexpected ;: remove it"},
	{"a\n'b;", "line 2: a quote is never closed: add the closing quote"},
	{"a {\nb secret {", `line 2: "b" is never closed: add the closing tag or brace`},
	{strings.Repeat("a {\n", 99), "line 32: blocks are nested more than 32 deep: close some"},
}

func formatDirectives(all []*Directive) string {
	var parts []string
	for _, d := range all {
		part := fmt.Sprintf("%d:%s[%s]", d.Line, d.Name(), strings.Join(d.Args(), "|"))
		if d.IsBlock {
			part += "{" + formatDirectives(d.Children) + "}"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, " ")
}

func TestParseNginx(t *testing.T) {
	for _, tt := range nginxTests {
		all, err := ParseNginx(tt.text)
		got := formatDirectives(all)
		if err != nil {
			got = err.Error()
		}
		if got != tt.want {
			t.Errorf("%q: got %q, want %q", tt.text, got, tt.want)
		}
	}
}

func FuzzParseNginx(f *testing.F) {
	for _, tt := range nginxTests {
		f.Add(tt.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all, err := ParseNginx(text)
		if e, ok := errors.AsType[*SyntaxError](err); err != nil &&
			(!ok || e.Line < 1 || e.Line > 1+strings.Count(text, "\n")) {
			t.Fatalf("the error has no valid line: %v", err)
		}
		checkSpans(t, text, all, Span{0, len(text)})
	})
}

// checkSpans checks that the directives lie within a span, in order, and that the text of each one
// parses to the same directive on its own.
func checkSpans(t *testing.T, text string, all []*Directive, within Span) {
	for _, d := range all {
		for _, w := range d.Words {
			if w.Begin < within.Begin || w.End <= w.Begin || w.End >= d.End || d.End > within.End {
				t.Fatalf("%+v of %+v is not within %+v", w, d, within)
			}
			within.Begin = w.End
		}
		padding := strings.Repeat("\n", strings.Count(text[:d.Begin], "\n"))
		alone, err := ParseNginx(padding + text[d.Begin:d.End])
		if got, want := formatDirectives(alone), formatDirectives([]*Directive{d}); got != want {
			t.Fatalf("on its own: got %q, %v; want %q", got, err, want)
		}
		checkSpans(t, text, d.Children, Span{within.Begin, d.End - 1})
		within.Begin = d.End
	}
}
