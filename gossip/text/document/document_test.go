package document

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/text/human"
)

// flattenTable returns one string for each value in the parsed TOML tree. The string holds
// the key, line number and value, as in "route.0.path:3 /".
func flattenTable(prefix string, t *table) []string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(t.keys)) {
		out = append(out, flattenValue(prefix+k, t.keys[k])...)
	}
	return out
}

func flattenValue(name string, v *Value) []string {
	switch {
	case v.table != nil:
		return flattenTable(name+".", v.table)
	case v.IsList:
		var out []string
		for i, e := range v.List {
			out = append(out, flattenValue(fmt.Sprintf("%s.%d", name, i), e)...)
		}
		return out
	}
	return []string{fmt.Sprintf("%s:%d %v", name, v.line, v.Raw)}
}

func TestValueLineNumbers(t *testing.T) {
	text := `a = 1 # [x]
b.c = 2
"d e".f = [ # [
  '[x]', """
[y]
""",
  3, 4, # ]
  [5,
[6]],
]
g = { h = 7, i = { j = 8 }, k = [9, { l = 10 }] }
m = '''
[n]
'''

[[o]]
p = 11
q = """one
[o]
two"""
r = 12
	[[ o.s ]] # a table within the first
t = 13
[[o.s]]
t = 14
[o.u]
v = [
[
15]
]
[[o]]
p = 16
[w.x]
y = 17
[w]
z = 18
[[o.s]]
t = 19
`
	want := []string{
		"a:1 1", "b.c:2 2",
		`d e.f.0:4 [x]`, "d e.f.1:4 [y]\n", "d e.f.2:7 3", "d e.f.3:7 4", "d e.f.4.0:8 5", "d e.f.4.1.0:9 6",
		"g.h:11 7", "g.i.j:11 8", "g.k.0:11 9", "g.k.1.l:11 10", "m:12 [n]\n",
		"o.0.p:17 11", "o.0.q:18 one\n[o]\ntwo", "o.0.r:21 12", "o.0.s.0.t:23 13", "o.0.s.1.t:25 14", "o.0.u.v.0.0:29 15",
		"o.1.p:32 16", "o.1.s.0.t:38 19", "w.x.y:34 17", "w.z:36 18",
	}
	for _, ends := range []string{"\n", "\r\n"} {
		root, syntax := parseTree(strings.ReplaceAll(text, "\n", ends), 0)
		if syntax != nil {
			t.Fatal(syntax)
		}
		var got []string
		for _, l := range flattenTable("", root) {
			got = append(got, strings.ReplaceAll(l, "\r", ""))
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("lines that end in %q (-want +got):\n%s", ends, d)
		}
	}
}

// Deeply nested TOML must be rejected, because the TOML library needs time and memory quadratic in
// the depth: 240 KB of "{a=" took 24 GB.
func TestDepthIsBounded(t *testing.T) {
	for _, row := range []struct {
		name, text string
		line       int
	}{
		{"tables in tables", "cluster = 'web'\na = " + strings.Repeat("{a=", 60000), 2},
		{"lists in lists", "a = " + strings.Repeat("[", 200000), 1},
		{"a key with many parts", "\n\n" + strings.Repeat("a.", 100000) + "b = 1", 3},
		{"a header with many parts", "[" + strings.Repeat("a.", 100000) + "b]", 1},
		{"brackets in multi-line strings do not count", "a = '''" + strings.Repeat("[", 99) + "'''", 0},
		{"brackets in comments do not count", "a = 1 # " + strings.Repeat("{", 99) + "\nb = 2", 0},
		{"brackets after an escaped quote do not count", `b = "\"` + strings.Repeat("[", 99) + `"`, 0},
		{"dots in strings do not count", "a = '" + strings.Repeat(".", 99) + "'", 0},
		{"many headers are not deep", strings.Repeat("[[route]]\npath = '/'\n", 300), 0},
		{"an unterminated string ends with its line", "a = '" + strings.Repeat("[", 99) + "\nb = [1]", 0},
	} {
		if got := firstTooDeepLine(row.text); got != row.line {
			t.Errorf("%s: line %d, want %d", row.name, got, row.line)
		}
	}
	got := Read("f", []byte("cluster = 'web'\na = "+strings.Repeat("{a=", 60000)), nil).Errors()
	if len(got) != 1 || got[0].Line != 2 || !strings.Contains(got[0].Message,
		"nested more than 16 levels") {
		t.Errorf("got %.200v", got)
	}
}

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"0": -1, "5": -1, "5B": 5, "5 kb": 5000, "5KiB": 5 << 10, "5kib": 5 << 10, "10MiB": 10 << 20, "2GB": 2e9, "1TiB": 1 << 40,
		"": -1, "MiB": -1, "-1B": -1, "1.5MiB": 3 << 19, "8192PiB": -1, "99999999999999999999B": -1, "1m": 1 << 20,
		"64K": 64 << 10, "2Gi": 2 << 30, "010 Megabytes": 1e7, "1.000MB": -1, "1,5MB": -1, "1Mbit": -1, "1 MiB ": 1 << 20,
	} {
		got, err := parseSize(text)
		if err != nil {
			got = -1
		}
		if got != want {
			t.Errorf("%q is %d, %v; want %d", text, got, err, want)
		}
	}
	for n, want := range map[int64]string{0: "0", 1: "1B", 1000: "1kB", 1024: "1KiB", 1 << 50: "1PiB", 1500: "1500B", 3 << 20: "3MiB"} {
		if got := human.FormatSize(n); got != want {
			t.Errorf("%d is written as %s, want %s", n, got, want)
		}
	}
}

func FuzzSize(f *testing.F) {
	for _, s := range []string{"10MiB", "5 kb", "", "8191PiB", "-1B"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, err := parseSize(text)
		if err != nil {
			return
		}
		if n < 0 {
			t.Fatalf("%q is %d", text, n)
		}
		if again, err := parseSize(human.FormatSize(n)); n > 0 && (err != nil || again != n) {
			t.Fatalf("%q is %d, written as %q, which is %d, %v", text, n, human.FormatSize(n), again, err)
		}
	})
}

// Every value of a valid document must get one of the document's lines.
func FuzzLineNumbers(f *testing.F) {
	f.Add("a.'b' = [1, {c = \"]\"}, # ]\n'''\n[x]''']\n[[d.\"\\u0065\"]]\n[d.e.f]\n[[d.e]]\ng = 1979-05-27 07:32:00")
	f.Fuzz(func(t *testing.T, text string) {
		text = normalizeSource(string(human.Decode([]byte(text))))
		root, _ := parseTree(text, 0)
		for values := slices.Collect(maps.Values(root.keys)); len(values) > 0; values = values[1:] {
			v := values[0]
			if v.line < 1 || v.line > 1+strings.Count(text, "\n") {
				t.Fatalf("%q has a value in line %d", text, v.line)
			}
			values = append(values, v.List...)
			if v.table != nil {
				values = slices.AppendSeq(values, maps.Values(v.table.keys))
			}
		}
	})
}
