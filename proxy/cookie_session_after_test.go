package proxy

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"backhand/candidacy"
)

// The table has the sticky cookie, which follows the pins.
func TestOnlyClientsWithASessionArePinned(t *testing.T) {
	const guessed = "Path=/; Max-Age=2592001; HttpOnly"
	token := regexp.MustCompile(`^BACKHAND=(m[[:xdigit:]]{16}; )?`)
	origin := func(w http.ResponseWriter, r *http.Request) { w.Header()["Set-Cookie"] = r.URL.Query()["set"] }
	for _, tc := range []struct {
		name, step, path, sent string // in sent, PINS stands for the agent's cookies after a login
		set                    []string
		want                   string
	}{
		{name: "anonymous"},
		{name: "not listed", sent: "_app_session=1", set: []string{"phpsessid=12345678", "JSESSIONID=12345678"}},
		{name: "login", set: []string{"a=1", "PHPSESSID=1; path=/app"}, want: "Path=/; HttpOnly"},
		{name: "login over HTTPS", set: []string{"__Host-PHPSESSID=1"}, want: "Path=/; HttpOnly"},
		{name: "older session over HTTPS", sent: "__Secure-connect.sid=1", want: guessed},
		{name: "pinned", sent: "PHPSESSID=1; PINS"},
		{name: "older session", sent: "PHPSESSID=1", want: guessed},
		{name: "a file may be cached", path: "a.css", sent: "PHPSESSID=1"},
		{name: "logout", sent: "PHPSESSID=1; PINS", set: []string{"PHPSESSID=deleted; Max-Age=0"}, want: "; Path=/; Max-Age=0; HttpOnly"},
		{name: "extended", sent: "PHPSESSID=1; PINS", set: []string{"PHPSESSID=1; Max-Age=99"}, want: "Path=/; Max-Age=100; HttpOnly"},
		{
			name: "scope", set: []string{"PHPSESSID=1; domain=example.com; samesite=None; secure; Priority=High"},
			want: "Path=/; Domain=example.com; SameSite=None; Secure; HttpOnly",
		},
		{
			name: "given attributes win", step: "BACKHAND Max-Age=9 SameSite=Strict", set: []string{"PHPSESSID=1; SameSite=Lax; Max-Age=99"},
			want: "Path=/; Max-Age=9; SameSite=Strict; HttpOnly",
		},
	} {
		site := func(l *lab) *Settings {
			l.reg = candidacy.Builtin()
			return l.webSite("bySession", "byRandom", "addSession "+tc.step+" after=PHPSESSID,connect.sid")
		}
		t.Run(tc.name, func(t *testing.T) {
			forEachTopology(t, site, origin, func(t *testing.T, l *lab) {
				var pins []string
				for _, c := range l.get("/?set=PHPSESSID%3D1").Cookies()[1:] {
					pins = append(pins, c.Name+"="+c.Value)
				}
				for _, protocols := range []*http.Protocols{nil, onlyH2C} {
					req := newRequest(t, "GET", "/"+tc.path+"?"+url.Values{"set": tc.set}.Encode(), nil)
					req.Header.Set("Cookie", strings.Replace(tc.sent, "PINS", strings.Join(pins, "; "), 1))
					res, _ := fetch(l.transport(frontAddr, protocols), req)
					got := ""
					if added := res.Header["Set-Cookie"][len(tc.set):]; len(added) > 0 {
						got = token.ReplaceAllString(added[len(added)-1], "")
					}
					if got != tc.want {
						t.Errorf("got %q, want %q", res.Header["Set-Cookie"], tc.want)
					}
				}
			})
		})
	}
}
