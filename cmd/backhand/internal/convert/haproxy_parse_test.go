package convert

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/gossiptest/lab"
)

const haproxyTestEnv = "global\nsetenv A a\nsetenv GONE x\nresetenv A\nsetenv LIST 'x  y'\n" +
	"presetenv A other\npresetenv P p\nsetenv U u\nunsetenv U\n"

func haproxyNoticeIf(condition string) string {
	return ".if " + condition + "\n.notice yes\n.else\n.notice no\n.endif"
}

// haproxySyntaxCases follow haproxyTestEnv. Each yields one .notice, or an error if want is "".
var haproxySyntaxCases = []struct{ text, want string }{
	{`.notice /ad"m i"n'#'x#y`, "/adm in#x"},
	{`."no"tice` + "\v\f" + `a\ \#\\\'\"\x41\t\.\$\`, "a #\\'\"A\t\\.\\$\\"},
	{`.notice 'a\'"\$\'"'$A'$A`, `a\$'$A$A`},
	{`.notice a\x00b`, "a"},
	{`.notice "$A-${A}b$A.$A[*]${A[*]}"`, "a-aba.a[*]a"},
	{`.notice "${A-d}${U-$A"}${U-}${U[*]-e}$GONE$P"`, `a$A"ep`},
	{`.notice "$LIST $.LINE ${.SECTION}"`, "x  y 10 global"},
	{"setenv \"N${LIST[*]}z\"\n.notice \"$Nx\"", "yz"},
	{haproxyNoticeIf(`"$U"`), "no"},
	{haproxyNoticeIf("00"), "no"},
	{haproxyNoticeIf("-1 || 0 && 0"), "yes"},
	{haproxyNoticeIf("! (0 || !!1)"), "no"},
	{haproxyNoticeIf("defined(P) && !defined(U)"), "yes"},
	{haproxyNoticeIf(`streq("$A",a) && strneq(a, a) && streq("$U",)`), "yes"},
	{haproxyNoticeIf("feature(OPENSSL) && 0"), "no"},
	{".if 0\n.if 1\nsetenv A b\n.endif\n.elif 1\n.notice \"$A\"\n.elif 1\n.notice c\n.endif", "a"},
	{`.notice a"b`, ""},
	{`.notice "a$"`, ""},
	{`.notice "${A"`, ""},
	{`.notice "${A:-d}"`, ""},
	{`.notice \x4`, ""},
	{".if 1", ""},
	{".endif", ""},
	{".if 1\n.else\n.elif 1\n.endif", ""},
}

func TestHAProxySyntax(t *testing.T) {
	for _, c := range haproxySyntaxCases {
		sections, err := parseHAProxy("f", haproxyTestEnv+c.text)
		var got []string
		for _, d := range scope(sections).findAll(".notice") {
			got = append(got, d.args...)
		}
		if strings.Join(got, "|") != c.want || (err != nil) != (c.want == "") ||
			(err != nil && !strings.HasPrefix(err.Error(), "f:1")) {
			t.Errorf("%s: got %q, %v; want %q", c.text, got, err, c.want)
		}
	}
}

func TestHAProxyAgreesWithSyntaxCases(t *testing.T) {
	lab.Need(t, "haproxy")
	file := t.TempDir() + "/haproxy.cfg"
	for _, c := range haproxySyntaxCases {
		write(t, file, haproxyTestEnv+c.text+"\n"+haproxyListenConfig(""))
		out, err := exec.CommandContext(t.Context(), "haproxy", "-c", "-f", file).CombinedOutput()
		if (err != nil) != (c.want == "") || (err == nil && !strings.Contains(string(out), "]: '"+c.want+"'.")) {
			t.Errorf("%s: want %q, got %v:\n%s", c.text, c.want, err, out)
		}
	}
}

func FuzzParseHAProxy(f *testing.F) {
	for _, c := range haproxySyntaxCases {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		sections, _ := parseHAProxy("f", haproxyTestEnv+text)
		for _, d := range scope(sections).findAll("*") {
			quoted := ""
			for _, word := range d.args {
				quoted += " '" + strings.ReplaceAll(word, "'", `'\''`) + "'"
			}
			line, err := splitHAProxyLine("name"+quoted, haproxyEnv{})
			if err != nil || !slices.Equal(line.words[1:], d.args) {
				t.Errorf("%s: got %q, %v; want %q", quoted, line.words, err, d.args)
			}
		}
	})
}
