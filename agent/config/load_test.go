package config

import (
	"fmt"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/text/document"
)

func TestMultiLineListElements(t *testing.T) {
	var b strings.Builder
	b.WriteString("cluster = 'web'\ngossip.accept = [\n")
	for i := range 300 {
		fmt.Fprintf(&b, "  '10.0.%d.0/24', # [[route]]\n", i)
	}
	b.WriteString("]\n")
	got := parseErrors(t, b.String(), hostEnv())
	if len(got) != 300-256 || !strings.HasPrefix(got[0], `259: gossip.accept: "10.0.256.0/24" is`) {
		t.Errorf("got %d errors, want 44 from line 259 on; the first is %q", len(got), got[0])
	}
}

// Large files must parse quickly. Each of these inputs would be very slow if the parser rescanned
// the whole text for every line.
func TestLargeFilesParseInBoundedTime(t *testing.T) {
	lab.Long(t)
	var keys strings.Builder
	for i := range 6000 {
		fmt.Fprintf(&keys, "x%d=1\n", i)
	}
	for name, text := range map[string]string{
		"many headers":                    strings.Repeat("[a]\n", 15000),
		"a list of lists":                 "x=[\n" + strings.Repeat("[1],\n", 12000) + "]",
		"a list that is not closed":       "x=[\n" + strings.Repeat("[1],\n", 12000),
		"many broken headers":             strings.Repeat("[a]\n[b]\n[\n", 5000),
		"many routes":                     strings.Repeat("[[route]]\npath='/'\nfarm='a'\n", 2500),
		"many unknown settings":           keys.String(),
		"a long list of invalid elements": "gossip.accept=[\n" + strings.Repeat("'x',\n", 10000) + "]",
		"deep lists":                      "x=" + strings.Repeat("[", 25000) + strings.Repeat("]", 25000),
	} {
		if got := parseErrors(t, text, hostEnv()); len(got) == 0 || len(got) > document.MaxErrors {
			t.Errorf("%s: got %d errors, want 1 to %d", name, len(got), document.MaxErrors)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, m := range errorCases {
		f.Add("cluster = \"web\"\n" + m.text)
	}
	for _, s := range []string{
		"", "[", "[[", "]", "=", "\x00", "\ufeff[node]", "\xff\xfe", "a.b.c=[[1]]\n[a.b]", "[[a]]\n[a]\n[[a.b]]\n[a.b.c]", "[a]\nb=1\n[a.b]\n[[a.b.c]]",
		"[[route]]\nchain=[\n[\n'x']\n", "x='''\n[y]\n", "[\"\"]\n\"\"=1", "listen=[{address=[{}]}]", "[node]\r\n[node]\r\n", "[[farm]]\nmember=[{}]\n[[farm.member]]",
		"node.address='{{.}}:80'", "node.address='{{define \"a\"}}{{end}}[{{1}}]:80'", "[route.chain]\n[[route]]",
	} {
		f.Add(s)
	}
	reg, env := candidacy.Builtin(), hostEnv("10.58.4.1/24")
	f.Fuzz(func(t *testing.T, text string) {
		lines := strings.Count(text, "\n") + 1
		c, err := Parse("f", []byte(text), env, reg, ForRun(), ForAnnounce())
		if (c == nil) == (err == nil) {
			t.Fatalf("Parse = %v, %v, want either a configuration or an error", c, err)
		}
		if err == nil {
			return
		}
		last := 0
		for _, m := range *err.(*document.Errors) {
			if m.Line < 1 || m.Line > lines || m.Line < last || m.Message == "" || strings.ContainsAny(m.Message, "\r\n") {
				t.Errorf("malformed or misplaced error %q on line %d of %d, after one on line %d", m.Message, m.Line, lines, last)
			}
			last = m.Line
		}
	})
}
