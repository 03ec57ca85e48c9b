package main

import (
	"strings"
	"testing"

	"backhand/proxy"
)

// The explain command must split a URL without normalizing it, so that it sees exactly the bytes
// that a client would send.
func TestSplitRequestURL(t *testing.T) {
	for _, tc := range []struct{ url, method, host, target string }{
		{"http://www.example.com/a/../b?c=d", "GET", "www.example.com", "/a/../b?c=d"},
		{"HTTPS://www.example.com:8443", "GET", "www.example.com:8443", "/"},
		{"http://www.example.com?a=http://b/c", "GET", "www.example.com", "/?a=http://b/c"},
		{"http://me:secret@[::1]/%7Ejoe#top", "GET", "[::1]", "/%7Ejoe"},
		{"http://a//b|c", "GET", "a", "//b|c"},
		{"/caf\u00e9 au lait?\u00e9", "GET", "", "/caf%C3%A9%20au%20lait?%C3%A9"},
		{"//backhand/x", "GET", "", "//backhand/x"},
		{"/a?b=http://c", "GET", "", "/a?b=http://c"},
		{"*", "OPTIONS", "", "*"},
		{"www.example.com:443", "CONNECT", "", "www.example.com:443"},

		{"www.example.com/a", "GET", "", ""},
		{"ftp://www.example.com/a", "GET", "", ""},
		{"http:///a", "GET", "", ""},
		{"*", "GET", "", ""},
		{"", "GET", "", ""},
		{"#a", "CONNECT", "", ""},
	} {
		host, target, ok := splitRequestURL(tc.url, tc.method)
		if ok != (tc.target != "") || (ok && (host != tc.host || target != tc.target)) {
			t.Errorf("%s %q: host %q, target %q, %v; want %q, %q", tc.method, tc.url, host, target, ok, tc.host, tc.target)
		}
	}
}

// If a member is chosen only as a last resort, for example although it is down, the explain command
// must say so.
func TestExplainedLastResort(t *testing.T) {
	for action, want := range map[string]string{"": "", "forward": "", "any": "when_empty applied: any", "down": "may still work"} {
		var b strings.Builder
		var e proxy.Explanation
		e.Action = action
		(&explainPrinter{w: &b}).printOutcome(e)
		if got := b.String(); (want == "" && got != "") || !strings.Contains(got, want) {
			t.Errorf("%q: %q, want %q", action, got, want)
		}
	}
}

func TestExplainSaysWhyABannedClientHasNoRoute(t *testing.T) {
	e := proxy.Explanation{Rules: []proxy.AppliedRule{{Key: "ban", Value: "192.0.2.7/32", From: "backhand ban"}}}
	if got := routeHeading(e); !strings.Contains(got, "banned") {
		t.Errorf("the heading %q does not mention the ban", got)
	}
}

func TestExplainReportsURLEncoding(t *testing.T) {
	for url, says := range map[string]bool{
		"/caf\u00e9": true, "http://a?q=\u00e9": true, "/a b": true,
		"/caf%C3%A9": false, "http://a": false, "http://a?q": false, "http://\u00e9@a/b#\u00e9": false,
	} {
		_, target, _ := splitRequestURL(url, "GET")
		if note := encodingNotice(url, target); says != (strings.Contains(note, target) && strings.Contains(note, "400")) {
			t.Errorf("%q: %q", url, note)
		}
	}
}
