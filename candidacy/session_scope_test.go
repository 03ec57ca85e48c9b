package candidacy

import (
	"maps"
	"strings"
	"testing"
	"time"
)

// A client chooses a pin's scope, which must add nothing to Set-Cookie but attributes.
func FuzzParseScope(f *testing.F) {
	for _, seed := range []string{
		"secure|none|.example.com", "weak|@1a2b|1799500000|partitioned|strict|/a%20b", ".a; Path=/x", "/%3B%20Domain=a", "/%0D%0AX: 1", "|.|",
	} {
		f.Add(seed)
	}
	now := time.Unix(1799000000, 0)
	f.Fuzz(func(t *testing.T, scope string) {
		attrs := parseScope(strings.ToLower(scope), now)
		if text := attrs.String(); strings.Count(text, ";") != len(attrs)+1 || strings.ContainsAny(text, "\r\n\x00") {
			t.Errorf("%q: got the attributes %q", scope, text)
		}
		delete(attrs, "max-age")
		if again := parseScope(formatScope(attrs, 0, now), now); !maps.Equal(again, attrs) {
			t.Errorf("%q: got %q, and then %q", scope, attrs, again)
		}
	})
}
