package proxy

import (
	"testing"

	"backhand/proxy/h1"
)

// Only these requests may go last as costly searches, so a checkout or a login keeps its place.
func TestIsAnonymousGet(t *testing.T) {
	for _, tc := range []struct {
		method, header string
		want           bool
	}{
		{"GET", "Accept: text/html", true},
		{"GET", "Cookie: _ga=1", true},
		{"GET", "Cookie: _ga=1; cart=2", false},
		{"GET", "Authorization: Bearer a", false},
		{"POST", "Content-Length: 0", false},
	} {
		var req h1.Request
		if _, err := h1.ParseRequest([]byte(tc.method+" /?a HTTP/1.1\r\nHost: x\r\n"+tc.header+"\r\n\r\n"), nil, &req); err != nil {
			t.Fatal(err)
		}
		if got := isAnonymousGet(&req); got != tc.want {
			t.Errorf("%s with %s: got %v, want %v", tc.method, tc.header, got, tc.want)
		}
	}
}
