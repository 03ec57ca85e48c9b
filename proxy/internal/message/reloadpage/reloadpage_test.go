package reloadpage

import (
	"strings"
	"testing"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/classify"
)

const (
	navigation = "Sec-Fetch-Dest: document\n"
	link       = navigation + "Sec-Fetch-Site: cross-site\n"
	chromium   = "User-Agent: Mozilla/5.0 AppleWebKit/537.36 Chrome/150.0.0.0 Safari/537.36\n"
	firefox    = "User-Agent: Mozilla/5.0 Gecko/20100101 Firefox/150.0\n"
)

// describe returns "none", or the means by which the page for the request reloads.
func describe(method, fields string, behindProxy bool) string {
	var req h1.Request
	head := strings.ReplaceAll(method+" / HTTP/1.1\nHost: a.test\n"+fields+"\n", "\n", "\r\n")
	if n, err := h1.ParseRequest([]byte(head), nil, &req); err != nil || n != len(head) || !CanReload(&req, classify.Of(&req, "/")) {
		return "none"
	}
	var res h1.Response
	means := "script"
	if strings.Contains(string(Build(&res, &req, behindProxy)), "if (origin === 'null')") {
		means = "guarded script"
	}
	if policy, _ := res.Lookup("Content-Security-Policy"); strings.HasPrefix(string(policy), "sandbox ") {
		means += ", sandbox"
	}
	if _, found := res.Lookup("Refresh"); found {
		means += ", header"
	}
	return means
}

func TestMeansOfReloading(t *testing.T) {
	for _, tc := range []struct {
		method, fields string
		behindProxy    bool
		want           string
	}{
		{"GET", navigation + "Sec-Fetch-Site: none\n" + firefox, true, "script, header"},
		{"GET", navigation + "Sec-Fetch-Site: same-origin\n", false, "script, header"},
		{"GET", link + chromium, false, "guarded script, sandbox, header"},
		{"GET", link + firefox, false, "guarded script, sandbox"},
		{"GET", link + chromium, true, "guarded script, sandbox"},
		{"GET", link + chromium + "X-Forwarded-For: 192.0.2.1\n", false, "guarded script, sandbox"},
		{"GET", link + chromium + "X-Real-IP: 192.0.2.1\n", false, "guarded script, sandbox"},
		{"GET", link + chromium + "CDN-Loop: cloudflare\n", false, "guarded script, sandbox"},
		{"GET", link + "CDN-Loop: cloudflare, backhand-0123abcd; pass=01234567\n", true, "none"},
		{"GET", link + "Cache-Control: max-age=0\n", false, "none"},
		{"GET", navigation + "Sec-Fetch-Site: same-site\n", false, "none"},
		{"GET", navigation, false, "none"},
		{"GET", "Sec-Fetch-Dest: iframe\nSec-Fetch-Site: same-origin\n", false, "none"},
		{"GET", "Accept: text/html\n", false, "none"},
		{"POST", link, false, "none"},
		{"HEAD", link, false, "none"},
	} {
		if got := describe(tc.method, tc.fields, tc.behindProxy); got != tc.want {
			t.Errorf("%s with %q: got %q, want %q", tc.method, tc.fields, got, tc.want)
		}
	}
}

func FuzzLinkIsSandboxed(f *testing.F) {
	f.Add(chromium)
	f.Add("Sec-Fetch-Site: same-origin\nVia: 1.1 cache\n")
	f.Fuzz(func(t *testing.T, fields string) {
		if got := describe("GET", link+fields, true); got != "none" && got != "guarded script, sandbox" {
			t.Errorf("with %q, the page for a link reloads by %s", fields, got)
		}
	})
}
