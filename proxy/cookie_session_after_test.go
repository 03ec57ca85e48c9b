package proxy

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/node"
)

func TestOnlyClientsWithASessionArePinned(t *testing.T) {
	const expires = "Expires=Wed, 01 Jan 2031 00:00:00 GMT"
	token := regexp.MustCompile(`=m[0-9a-f]{16}`)
	origin := func(w http.ResponseWriter, r *http.Request) { w.Header()["Set-Cookie"] = r.URL.Query()["set"] }
	withScope := func(scope, attributes string) string {
		return attributes + "|BACKHAND_SCOPE=" + scope + "; " + attributes
	}
	for _, tc := range []struct {
		name, step, path, sent string // in sent, PIN stands for the member's sticky cookie
		set                    []string
		want                   string
	}{
		{name: "anonymous"},
		{name: "Rails", sent: "_app_session=1", set: []string{"_app_session=2", "phpsessid=1", "XPHPSESSID=1"}},
		{name: "login", set: []string{"a=1", "PHPSESSID=1; path=/app"}, want: "Path=/; HttpOnly"},
		{name: "login over HTTPS", set: []string{"__Host-PHPSESSID=1"}, want: "Path=/; HttpOnly"},
		{name: "older session over HTTPS", sent: "__Secure-connect.sid=1", want: "Path=/; HttpOnly"},
		{name: "pinned", sent: "PHPSESSID=1; PIN"},
		{name: "new ID", sent: "PHPSESSID=1; PIN", set: []string{"PHPSESSID=2"}},
		{name: "older session", sent: "PHPSESSID=1", want: "Path=/; HttpOnly"},
		{name: "member is gone", sent: "PHPSESSID=1; BACKHAND=m0000000000000000", want: "Path=/; HttpOnly"},
		{name: "a file may be cached", path: "a.css", sent: "PHPSESSID=1"},
		{name: "logout", sent: "PHPSESSID=1; PIN", set: []string{"PHPSESSID=deleted; Max-Age=0", "connect.sid=; " + expires}},
		{name: "extended", sent: "connect.sid=1; PIN", set: []string{"connect.sid=1; " + expires}, want: "Path=/; " + expires + "; HttpOnly"},
		{
			name: "scope", set: []string{"PHPSESSID=1; domain=example.com; max-age=60; samesite=None; secure; Priority=High"},
			want: withScope("secure|none|.example.com", "Path=/; Domain=example.com; Max-Age=60; SameSite=None; Secure; HttpOnly"),
		},
		{
			name: "a move keeps the scope", sent: "PHPSESSID=1; BACKHAND=m0000000000000000; BACKHAND_SCOPE=secure|none|.example.com",
			want: withScope("secure|none|.example.com", "Path=/; Domain=example.com; SameSite=None; Secure; HttpOnly"),
		},
		{name: "new ID in the same scope", sent: "PHPSESSID=1; PIN; BACKHAND_SCOPE=lax", set: []string{"PHPSESSID=2; SameSite=Lax"}},
		{
			name: "a login restores the scope", sent: "PHPSESSID=1; PIN", set: []string{"PHPSESSID=2; Secure"},
			want: withScope("secure", "Path=/; Secure; HttpOnly"),
		},
		{name: "the newest of two cookies", sent: "PHPSESSID=1; BACKHAND=m0000000000000000; PIN"},
		{name: "the older one is renewed", sent: "PHPSESSID=1; PIN; BACKHAND=m0000000000000000", want: "Path=/; HttpOnly"},
		{
			name: "a cookie for the domain replaces both", sent: "PHPSESSID=1; BACKHAND=m0000000000000000; PIN",
			set:  []string{"PHPSESSID=2; Domain=example.com"},
			want: "BACKHAND=; Path=/; Max-Age=0; HttpOnly|BACKHAND; " + withScope(".example.com", "Path=/; Domain=example.com; HttpOnly"),
		},
		{
			name: "given attributes win", step: "BACKHAND Max-Age=9 SameSite=Strict", set: []string{"PHPSESSID=1; SameSite=Lax; " + expires},
			want: withScope("lax", "Path=/; Max-Age=9; SameSite=Strict; HttpOnly"),
		},
	} {
		site := func(l *lab) *Settings {
			l.reg = candidacy.Builtin()
			return l.webSite("bySession", "byRandom", "addSession "+tc.step+" after=PHPSESSID,connect.sid")
		}
		t.Run(tc.name, func(t *testing.T) {
			forEachTopology(t, site, origin, func(t *testing.T, l *lab) {
				pin := l.get("/?set=PHPSESSID%3D1").Cookies()[1]
				l.get("/", "Cookie: "+pin.Name+"="+pin.Value)
				l.pass(node.LongAbsence) // an unknown member now counts as gone
				for _, protocols := range []*http.Protocols{nil, onlyH2C} {
					req := newRequest(t, "GET", "/"+tc.path+"?"+url.Values{"set": tc.set}.Encode(), nil)
					req.Header.Set("Cookie", strings.Replace(tc.sent, "PIN", pin.Name+"="+pin.Value, 1))
					res, _ := fetch(l.transport(frontAddr, protocols), req)
					got := token.ReplaceAllString(strings.Join(res.Header["Set-Cookie"][len(tc.set):], "|"), "")
					if strings.TrimPrefix(got, "BACKHAND; ") != tc.want {
						t.Errorf("got %q, want %q", got, tc.want)
					}
				}
			})
		})
	}
}
