package candidacy

import (
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/gossip/node"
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

// headerFields gives a request its Cookie header.
type headerFields struct {
	Fields
	cookie string
}

func (f headerFields) AppendHeader(dst []string, _ string) []string { return append(dst, f.cookie) }

// The names must stay the same in all versions, or an upgrade loses the sessions.
func TestPinOfACookie(t *testing.T) {
	req := &Request{Cluster: "web", Method: "GET", Host: "www.example.com", Farm: &node.Farm{Name: "web"}}
	req.session.cookie = NewSessions("web", true, nil).cookie
	got := req.CookieFor(&node.Member{Hash: 0x439f77c8eef55c57}).Lines(req, &Response{
		SetCookies: []string{"PHPSESSID=1; domain=example.com; max-age=60; samesite=None; secure; Priority=High"},
		Path:       "/my%20shop/login", Now: time.Unix(1799500000, 0),
	})
	want := []string{
		"BACKHAND_ab735fbecae6=m439f77c8eef55c57|t1799500000000|@236b|1799500060|secure|none|.example.com/my%2520shop; " +
			"domain=example.com; max-age=60; samesite=None; secure; Priority=High; HttpOnly",
		"BACKHAND=m439F77C8EEF55C57; Path=/my%20shop; Domain=example.com; Max-Age=61; SameSite=None; Secure; HttpOnly",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// The client chooses its cookies, and must get no others than the agent's own.
func FuzzLines(f *testing.F) {
	farm := &node.Farm{Name: "web", Members: []*node.Member{{Hash: 1}, {Hash: 2}}}
	own := pinName(&Request{Farm: farm}, "PHPSESSID")
	f.Add("PHPSESSID=1; Domain=example.com; Expires=Wed, 01 Jan 2031 00:00:00 GMT; path=/a; Secure", "")
	f.Add("a=", "PHPSESSID=1; "+own+"=m0000000000000002|guess|1799500000|none|.a.test/a")
	f.Add("sid=12345678", "PHPSESSID=1; BACKHAND=m0000000000000002; BACKHAND_SCOPE=secure|.a.test")
	f.Fuzz(func(t *testing.T, setCookie, cookie string) {
		if strings.ContainsAny(setCookie+cookie, "\r\n\x00") {
			return // no header has them
		}
		for _, c := range []*stickyCookie{parseCookieArgs(newArgs("after=PHPSESSID")), NewSessions("web", true, nil).cookie} {
			req := &Request{Method: "GET", Farm: farm, Fields: headerFields{cookie: cookie}}
			req.session.cookie = c
			for _, line := range req.CookieFor(farm.Members[0]).Lines(req, &Response{SetCookies: []string{setCookie}}) {
				if !strings.HasPrefix(line, "BACKHAND") || strings.ContainsAny(line, "\r\n\x00") ||
					!strings.Contains(strings.ToLower(line), "httponly") {
					t.Errorf("got %q", line)
				}
			}
		}
	})
}
