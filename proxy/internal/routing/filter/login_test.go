package filter

import (
	"net/http"
	"strings"
	"testing"

	"backhand/proxy/h1"
)

func FuzzParseBasicAuth(f *testing.F) {
	f.Add("basic YTpiOmM=")
	f.Fuzz(func(t *testing.T, s string) {
		name, password, ok := (&http.Request{Header: http.Header{"Authorization": {s}}}).BasicAuth()
		if n, p, _ := ParseBasicAuth(s); ok && !strings.ContainsAny(s, "\r\n") && (n != name || p != password) {
			t.Errorf("%q: got %q and %q, but net/http gets %q and %q", s, n, p, name, password)
		}
		var login Login
		login.Reject(&h1.Field{ID: h1.Authorization, Value: []byte(s)})
		if ok && password != "" && !login.IsWrongPassword {
			t.Errorf("%q is a password for net/http, but does not count", s)
		}
	})
}
