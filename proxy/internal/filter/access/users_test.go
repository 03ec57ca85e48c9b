package access

import (
	"net/http"
	"strings"
	"testing"
)

func FuzzParseBasicAuth(f *testing.F) {
	f.Add("basic YTpiOmM=")
	f.Fuzz(func(t *testing.T, s string) {
		name, password, ok := (&http.Request{Header: http.Header{"Authorization": {s}}}).BasicAuth()
		if n, p, _ := parseBasicAuth(s); ok && !strings.ContainsAny(s, "\r\n") && (n != name || p != password) {
			t.Errorf("%q: got %q and %q, but net/http gets %q and %q", s, n, p, name, password)
		}
	})
}
