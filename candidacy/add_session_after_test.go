package candidacy

import (
	"strings"
	"testing"
)

func TestClientsWithoutASessionAreBalancedAsUsual(t *testing.T) {
	for step, wantsTurns := range map[string]bool{"addSession": true, "addSession after=PHPSESSID": false} {
		c, errs := Builtin().Parse([]string{"bySession", "auto", step})
		if errs != nil {
			t.Fatal(errs)
		}
		req := new(Request)
		c.steps[0].Run(req, nil)
		if req.newSession != wantsTurns || (c.steps[0].sessionStats != nil) != wantsTurns {
			t.Errorf("%s: the request counts as a new session: %t", step, req.newSession)
		}
	}
}

func TestInvalidSessionCookieNames(t *testing.T) {
	for _, list := range []string{"", "a,", "a, b", "SESS*", "a;b", strings.Repeat("a,", maxSessionCookies) + "a"} {
		if _, err := Builtin().Step("addSession BACKHAND after=" + list); err == nil {
			t.Errorf("after=%s is accepted", list)
		}
	}
}

func FuzzLines(f *testing.F) {
	f.Add("PHPSESSID=1; Domain=example.com; Expires=Wed, 01 Jan 2031 00:00:00 GMT; path=/a; Secure", "none|.a.test")
	cookies := []*stickyCookie{parseCookieArgs(newArgs("after=PHPSESSID")), NewSessions("web", true, nil).cookie}
	f.Fuzz(func(t *testing.T, setCookie, scope string) {
		for _, c := range cookies {
			c.nameUsedByApp.Store(false)
			g := MemberCookie{cookie: c, awaitsSession: true, scope: scope, clientHas: hasMemberCookie}
			for _, line := range g.Lines(&Response{SetCookies: []string{setCookie}}) {
				isOwn := strings.HasPrefix(line, "BACKHAND") && strings.Contains(line, "; Path=/;") && strings.Count(line, "; Path=") == 1
				if !isOwn || (!c.isOfFarm && !strings.Contains(setCookie, "PHPSESSID")) {
					t.Errorf("got %q", line)
				}
			}
		}
	})
}
