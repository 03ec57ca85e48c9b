package document

import (
	"fmt"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"backhand/gossip/text/human"
)

var syntaxErrorCases = []struct {
	text string
	line int
	want string // the end of the message
}{
	{`a = “web”`, 1, `not typographic: write a = "web"`},
	{`a = ["x”, ‘y’]`, 1, `write a = ["x", "y"]`},
	{`// it's ours`, 1, "comments begin with #: write # it's ours"},
	{`; ours`, 1, `write # ours`},
	{`a = "http://x" // ours`, 1, `write a = "http://x" # ours`},
	{`a = "x";`, 1, `lines do not end with ;: write a = "x"`},
	{`a = "x",`, 1, `write a = "x"`},
	{`a: "x"`, 1, `settings have the form name = value: write a = "x"`},
	{`a: http://x:80`, 1, `and strings must be quoted: write a = "http://x:80"`},
	{`a 80;`, 1, `write a = 80`},
	{`a = { b: "x", c: 1 }`, 1, `write a = { b = "x", c = 1 }`},
	{`a = 5s`, 1, `write a = "5s"`},
	{`a = 10.58.4.1:80`, 1, `write a = "10.58.4.1:80"`},
	{`a = ${PORT}`, 1, `write a = "${PORT}"`},
	{`a = [x, y 6]`, 1, `write a = ["x", "y 6"]`},
	{`a = True`, 1, `write a = true`},
	{`a = no`, 1, `write a = false`},
	{`a = 1,5`, 1, `write a = 1.5`},
	{`a = 10,000`, 1, `write a = 10000`},
	{`a = "x`, 1, `write a = "x"`},
	{`a = ["x", "y]`, 1, `write a = ["x", "y"]`},
	{`a = ["x" "y"; "z"]`, 1, `write a = ["x", "y", "z"]`},
	{`a = "x", "y"`, 1, `write a = ["x", "y"]`},
	{`a = ["^w\d"]`, 1, `write a = ['^w\d']`},
	{`a = "{{ GetInterfaceIP "eth0" }}:80"`, 1, `write a = '{{ GetInterfaceIP "eth0" }}:80'`},
	{`a = "header("X") == "y""`, 1, `write a = 'header("X") == "y"'`},
	{`a = "x", "y"]`, 1, `write a = ["x", "y"]`},
	{`a = ["x"]]`, 1, `write a = ["x"]`},
	{"```toml", 1, "fences are not allowed: write # ```toml"},
	{`[node`, 1, `write [node]`},
	{`[[route]`, 1, `write [[route]]`},
	{`[route]]`, 1, `write [[route]]`},
	{`node:`, 1, `write [node]`},
	{"a = [\"x\" # ours\n\n# more", 1, "not closed: add ] at the end of line 2"},
	{"a = [1, 2", 1, "not closed: add ] at the end of line 2"},
	{"a = [\n{ b = 1 },\n{ b = 2 },", 1, "not closed: add ] at the end of line 4"},
	{"a = [\n{ b = 1,\n{ b = 2 },\n]", 2, "not closed: add }, at the end of line 3"},
	{"a = { b = 1", 1, "not closed: add } at the end of line 2"},
	{"a = [\n{ b = 1 }\n{ b = 2 }\n]", 2, "add one at the end of this line"},
	{"a = \"gr\xfcn\"", 1, "is not UTF-8: save the file as UTF-8"},
	{`token_file = s3cr3t`, 1, `write token_file = "..."`},
}

func TestSyntaxErrorHasLineAndSuggestion(t *testing.T) {
	for _, row := range syntaxErrorCases {
		for _, behind := range []string{"", "\n", "\nz = 1\n", "\r\n\r\n[[z]]\r\ny = 1\r\n"} {
			got := Read("f", []byte("first = 1\n"+row.text+behind), nil).Errors()
			if len(got) != 1 || got[0].Line != row.line+1 || !strings.HasSuffix(got[0].Message, row.want) {
				t.Errorf("%q: %v, want in line %d: %s", row.text+behind, got, row.line+1, row.want)
			}
		}
	}
}

func TestAllSyntaxErrorsAreReportedAtOnce(t *testing.T) {
	top := Read("f", []byte("// ours\na: x\nb = [1\nc = 2\nd = “y”\n"), nil)
	if got := top.Errors(); len(got) != 4 || top.Broken {
		t.Errorf("%v, want four, and the rest read", got)
	}
}

func TestInsignificantCharactersAreIgnored(t *testing.T) {
	top := Read("f", []byte("# gr\xfcn\n\u00a0a\u200b =\u00a0' x#y\u200b'\n"), nil)
	if got, _ := top.String("a", ""); got != "x#y" || len(top.Errors()) > 0 {
		t.Errorf("%q, %v", got, top.Errors())
	}
}

// FuzzSyntaxRepair checks that normalizeSource does not change the meaning of valid TOML, and that
// text which is still invalid afterwards is reported as an error.
func FuzzSyntaxRepair(f *testing.F) {
	for _, row := range syntaxErrorCases {
		f.Add(row.text)
	}
	f.Add(`a = ["""x"""", "#"] # "`)
	f.Fuzz(func(t *testing.T, text string) {
		text = string(human.Decode([]byte(text)))
		errs := Read("f", []byte(text), nil).Errors()
		if firstTooDeepLine(text) > 0 || string(human.Decode([]byte(text))) != text {
			return
		}
		var was, is map[string]any
		_, before := toml.Decode(text, &was)
		_, after := toml.Decode(normalizeSource(text), &is)
		if (before == nil && (after != nil || fmt.Sprint(was) != fmt.Sprint(is))) || (after != nil && len(errs) == 0) {
			t.Errorf("before the repair: %v, %v; after: %v, %v; errors: %v", was, before, is, after, errs)
		}
	})
}
