package athena

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"backhand/gossip/node"
)

func TestFormats(t *testing.T) {
	p := newFakeEngine().servers[0]
	p.Standing.Why = "a\nb"
	p.URL = "http://ä\xff/"
	for _, tt := range []struct{ name, format, want string }{
		{"a letter", "%h", "app01\n"},
		{"letters and text", "%h is %o, %u and %i", "app01 is on, up and in\n"},
		{"a long name", "%{name}/%{farm}", "app01/farm_one\n"},
		{"a statistic by its letter", "%c", "0.25\n"},
		{"a statistic by its name", "%{load1}", "0.4\n"},
		{"a statistic that is not pushed", "%{queue}", "-\n"},
		{"all statistics", "%S", "cpu=0.25,load1=0.4\n"},
		{"labels", "%L", "gpu,rack=7\n"},
		{"a percent sign", "100%%", "100%\n"},
		{"escapes", `%h\t%o\\\"\n`, "app01\ton\\\"\n"},
		{"one line end is enough", `%h\n`, "app01\n"},
		{"two line ends are kept", `%h\n\n`, "app01\n\n"},
		{"padded on the left", "%8h|", "   app01|\n"},
		{"padded on the right", "%-8h|", "app01   |\n"},
		{"too long for its width", "%3h|", "app01|\n"},
		{"a name with a width", "%-8{farm}|", "farm_one|\n"},
		{"an age", "%A", "1.5\n"},
		{"boolean", "%x", "yes\n"},
		{"nothing", "", "\n"},
		{"control characters", "%r", "a\ufffdb\n"},
		{"invalid UTF-8", "%a", "http://ä\ufffd/\n"},
		{"padding counts characters", "%-12a|", "http://ä\ufffd/  |\n"},
		{"non-ASCII text", "ä%hß", "äapp01ß\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f, m := parseFormat(newPhysTable(), tt.format)
			if m != nil {
				t.Fatalf("%d: %s", m.offset, m.message)
			}
			if got := string(f.append(nil, &p, fixedNow())); got != tt.want {
				t.Errorf("%s: got %q, want %q", tt.format, got, tt.want)
			}
		})
	}
}

func TestFormatErrors(t *testing.T) {
	for _, tt := range []struct {
		name, format string
		at           int
		want         string
	}{
		{"trailing percent sign", "ab%", 3, "expected a code after %"},
		{"unknown letter", "%h%Z", 3, `unknown physical code "Z": use one of h/name`},
		{"format code has no value", "%f", 1, "no value"},
		{"a width without a code", "%-8", 3, "expected a code"},
		{"a width that is too large", "%h%201h", 3, "at most 200"},
		{"invalid name", "%{1x}", 1, `unknown physical code "1x"`},
		{"an open brace", "%h %{name", 4, "closing brace"},
		{"a backslash at the end", `%h\`, 2, `expected \n`},
		{"invalid escape", `\x41`, 0, `expected \n`},
		{"non-ASCII letter", "%ä", 1, `unknown physical code "ä"`},
		{"too long a format", strings.Repeat("a", maxFormatBytes+1), maxFormatBytes, "longer than 1024 bytes"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, m := parseFormat(newPhysTable(), tt.format)
			if m == nil || m.offset != tt.at || !strings.Contains(m.message, tt.want) {
				t.Errorf("%s: got %+v, want %q at %d", tt.format, m, tt.want, tt.at)
			}
		})
	}
}

// String returns the format in the syntax that parseFormat accepts.
func (f lineFormat[T]) String() string {
	var b strings.Builder
	for _, p := range f {
		switch {
		case p.code == nil:
			b.WriteString(strings.NewReplacer("%", "%%", `\`, `\\`, "\n", `\n`, "\t", `\t`).Replace(p.text))
		case p.width != 0:
			fmt.Fprintf(&b, "%%%d{%s}", p.width, p.code.name)
		default:
			fmt.Fprintf(&b, "%%{%s}", p.code.name)
		}
	}
	return b.String()
}

func TestFormatRoundTrip(t *testing.T) {
	table := newPhysTable()
	var names []string
	for i := range table.codes {
		if table.codes[i].value != nil {
			names = append(names, table.codes[i].name)
		}
	}
	names = append(names, "queue", "a.b-c_d")
	p := newFakeEngine().servers[0]
	rapid.Check(t, func(t *rapid.T) {
		var f lineFormat[Phys]
		for range rapid.IntRange(0, 8).Draw(t, "pieces") {
			if (len(f) > 0 && f[len(f)-1].code == nil) || rapid.Bool().Draw(t, "a code") {
				f = append(f, formatSegment[Phys]{
					code: table.findCode(rapid.SampledFrom(names).Draw(t, "name")), width: rapid.IntRange(-maxPadWidth, maxPadWidth).Draw(t, "width"),
				})
			} else {
				f = append(f, formatSegment[Phys]{text: rapid.StringMatching(`[ -~\n\t€]{1,9}`).Draw(t, "text")})
			}
		}
		again, m := parseFormat(table, f.String())
		if m != nil {
			t.Fatalf("%s: %d: %s", f, m.offset, m.message)
		}
		if again.String() != f.String() {
			t.Errorf("round trip of %s: got %s", f, again)
		}
		if a, b := string(f.append(nil, &p, fixedNow())), string(again.append(nil, &p, fixedNow())); a != b {
			t.Errorf("%s: got %q, but %q after a round trip", f, a, b)
		}
	})
}

// FuzzFormat parses an arbitrary format and applies it to a member with untrusted strings.
func FuzzFormat(f *testing.F) {
	for _, s := range []string{
		"%h,%c", "%h %-8{load1}|%%\\n\\t\\\\\\\"", "%", "%{", "%{}", "%-", "%999999999999h", "\\", "%f", "%\xff", "%{stats} %L %W",
	} {
		f.Add(s, "www1")
	}
	f.Add("%h", "a\x1b[31m\n\u202eb\xff")
	f.Fuzz(func(t *testing.T, text, name string) {
		all, m := parseFormat(newPhysTable(), text)
		if m != nil {
			if m.offset < 0 || m.offset > len(text) || m.message == "" {
				t.Errorf("%q: invalid error %+v", text, m)
			}
			return
		}
		again, m := parseFormat(newPhysTable(), all.String())
		if m != nil || again.String() != all.String() {
			t.Errorf("%q: parsed as %s, but as %s after a round trip", text, all, again)
		}
		p := Phys{
			Name: name, Farm: name, URL: name, Why: name,
			Labels: []node.Label{{Key: name, Value: name}}, Stats: []node.Stat{{Name: name}},
		}
		out := string(all.append(nil, &p, fixedNow()))
		if !strings.HasSuffix(out, "\n") {
			t.Errorf("%q: output %q does not end with a newline", text, out)
		}
		if (utf8.ValidString(text) && !utf8.ValidString(out)) || strings.Count(out, "\x1b") > strings.Count(text, "\x1b") {
			t.Errorf("format %q, name %q: unsafe output %q", text, name, out)
		}
	})
}
