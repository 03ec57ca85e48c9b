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

func FuzzLineAfter(f *testing.F) {
	f.Add("PHPSESSID=1; Domain=example.com; Expires=Wed, 01 Jan 2031 00:00:00 GMT; path=/a; Secure")
	g := MemberCookie{cookie: parseCookieArgs(newArgs("after=PHPSESSID"))}
	f.Fuzz(func(t *testing.T, setCookie string) {
		line := g.LineAfter(setCookie, false)
		isOwn := strings.HasPrefix(line, "BACKHAND=m0000000000000000; Path=/;") && strings.Count(line, "; Path=") == 1
		if line != "" && (!isOwn || !strings.Contains(setCookie, "PHPSESSID")) {
			t.Errorf("got %q", line)
		}
	})
}
