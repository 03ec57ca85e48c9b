package candidacy

import (
	"maps"
	"strings"
	"testing"
)

// A client chooses the scope cookie's value, which must add nothing to Set-Cookie but attributes.
func FuzzParseScope(f *testing.F) {
	for _, seed := range []string{"secure|none|.example.com", "partitioned|strict", ".a; Path=/x", ".a\r\nX: 1", "|.|"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		attrs := parseScope(strings.ToLower(value))
		if again := parseScope(formatScope(attrs)); !maps.Equal(again, attrs) {
			t.Errorf("%q: got %v, and then %v", value, attrs, again)
		}
		text := formatCookieAttributes(attrs)
		if strings.Count(text, ";") != len(attrs)+1 || strings.ContainsAny(text, "\r\n,\"") {
			t.Errorf("%q: got the attributes %q", value, text)
		}
	})
}
