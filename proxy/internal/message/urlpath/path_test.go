package urlpath

import (
	"net/url"
	"strings"
	"testing"
)

func TestNormalization(t *testing.T) {
	for _, tc := range []struct {
		in, normal string
		besides    Quirks
	}{
		{"/", "/", 0},
		{"/a/b.c", "/a/b.c", 0},
		{"/a;b=c/d", "/a;b=c/d", 0},

		{"//a///b//", "/a/b/", 0},
		{"//", "/", 0},
		{"/a/.", "/a/", 0},
		{"/a/./b/.c", "/a/b/.c", 0},
		{"/..a/b../c..d", "/..a/b../c..d", 0},
		{"/a/..", "/", keepDotSegments},
		{"/a/../b", "/b", keepDotSegments},
		{"/../../a", "/a", keepDotSegments},
		{"/a/./b/../c/", "/a/c/", keepDotSegments},
		{"/a//../b", "/b", keepDotSegments | keepEmptySegments},
		{"/%2e%2E/a", "/a", keepDotSegments},

		{"/%61%2d%7Ejoe", "/a-~joe", 0},
		{"/%40scope%3Ax%2B", "/@scope:x+", 0},
		{"/a%2fb%5c", "/a%2Fb%5C", decodeSlashes | backslashIsSlash},
		{"/a%3bb", "/a%3Bb", 0},
		{"/%252e", "/%252e", 0},
		{`/a\b|c"`, "/a%5Cb%7Cc%22", backslashIsSlash},
		{"/\xc3\xa9", "/%C3%A9", 0},
		{"/%fc", "/%FC", 0},
		{"/%", "/%25", 0},
		{"/%zz", "/%25zz", 0},

		{"/;x/a", "/;x/a", stripParameters},
		{"/a/..;x/b", "/a/..;x/b", stripParameters | keepDotSegments},
		{"/a%2F..", "/a%2F..", decodeSlashes | decodeAfterDots | keepDotSegments},
	} {
		if got := Parse(tc.in); got.Raw != tc.in || got.Normalized != tc.normal || got.quirks != tc.besides {
			t.Errorf("%q: got %q with quirks %05b; want %q, %05b", tc.in, got.Normalized, got.quirks, tc.normal, tc.besides)
		}
	}
}

func TestAlternativeInterpretations(t *testing.T) {
	for _, tc := range []struct {
		in   string
		w    Quirks
		want string
	}{
		{"/a%2fb%5cc", decodeSlashes, "/a/b%5Cc"},
		{`/a%2fb%5cc\d`, backslashIsSlash, "/a%2Fb/c/d"},
		{"/a%2F..%2Fb", decodeSlashes, "/b"},
		{"/a%2F..%2Fb", decodeSlashes | keepDotSegments, "/a/../b"},
		{"/a%2Fb/../c%2F..%2Fd", decodeSlashes, "/a/d"},
		{"/a%2Fb/../c%2F..%2Fd", decodeSlashes | decodeAfterDots, "/d"},
		{"/a/..;x=1/b", stripParameters, "/b"},
		{"/;x/a;y", stripParameters, "/a;y"},
		{"/a/%2e./b", keepDotSegments, "/a/../b"},
		{"/a//../b", keepEmptySegments, "/a/b"},
		{"/a//b", keepEmptySegments, "/a/b"},
		{"/a%2F%2F../b", decodeSlashes | keepEmptySegments, "/a/b"},
	} {
		if got := NormalizeWith(tc.in, tc.w); got != tc.want {
			t.Errorf("%q: got %q with quirks %05b, want %q", tc.in, got, tc.w, tc.want)
		}
	}
}

// The error for an ambiguous path must show the client a short ASCII excerpt of the ambiguous part.
func TestAmbiguousPart(t *testing.T) {
	for _, tc := range []struct {
		in   string
		w    Quirks
		want string
	}{
		{"/x/app/../y", keepDotSegments, "app/.."},
		{"/a//../b", keepEmptySegments, "a//.."},
		{"/../b", keepDotSegments, "/.."},
		{"/x/a%2fb/y", decodeSlashes, "a%2Fb"},
		{`/x/a\<b>/y`, backslashIsSlash, "a%5C%3Cb%3E"},
		{"/x/..;\xfc/y", stripParameters | keepDotSegments, "..;%FC"},
		{"/" + strings.Repeat("a", 100) + "/..", keepDotSegments, strings.Repeat("a", 80) + "..."},
		{"/a", keepDotSegments, ""},
	} {
		if got := tc.w.AmbiguousPart(tc.in); got != tc.want {
			t.Errorf("AmbiguousPart(%q) = %q, want %q", tc.in, got, tc.want)
		}
	}
}

func FuzzInterpretations(f *testing.F) {
	for _, s := range []string{
		"/", "/a/../b", "/%2e%2e/%2F", "/a//./..", "/%", "/\xff|", "/.%2e/.", "/a/...", "//x/../", "/\\x//..", "/;/..;a/%3b", "/a%2f..%5c../b",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, path string) {
		if !strings.HasPrefix(path, "/") {
			return
		}
		p := Parse(path)
		if again := Normalize(p.Normalized); again != p.Normalized {
			t.Errorf("%q normalizes to %q, and that to %q", path, p.Normalized, again)
		}
		for i, seg := range strings.Split(p.Normalized, "/") {
			if seg == "." || seg == ".." || (seg == "" && i > 0 && i < strings.Count(p.Normalized, "/")) {
				t.Errorf("%q normalizes to %q, which has a dot segment or an empty segment", path, p.Normalized)
			}
		}
		if _, err := url.PathUnescape(p.Normalized); err != nil || p.Normalized[0] != '/' {
			t.Errorf("%q normalizes to %q: %v", path, p.Normalized, err)
		}
		for w := Quirks(1); w < 2*keepEmptySegments; w++ {
			other := NormalizeWith(path, w)
			if w&p.quirks == 0 && other != p.Normalized {
				t.Errorf("%q normalizes to %q, but to %q with the undetected quirks %05b", path, p.Normalized, other, w)
			}
			if part := w.AmbiguousPart(path); len(part) > maxExcerptLen+len("...") || (strings.Trim(part, upperHex+"%") != "" && strings.ContainsFunc(part, func(c rune) bool { return c <= ' ' || c >= 0x7f })) {
				t.Errorf("AmbiguousPart(%q) = %q, want short visible ASCII", path, part)
			}
		}
	})
}
