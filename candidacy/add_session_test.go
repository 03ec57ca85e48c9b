package candidacy_test

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

// cookieFor runs the given chain step for req. It returns the Set-Cookie value that the agent would
// add to a response from member m.
func cookieFor(req *candidacy.Request, m *node.Member, step string) string {
	selectFrom(req, step)
	return cookieBeside(req, m, "", false)
}

// cookieBeside returns the Set-Cookie values for a response from m that may set the named cookie.
func cookieBeside(req *candidacy.Request, m *node.Member, name string, isSet bool) string {
	var res candidacy.Response
	if isSet {
		res.SetCookies = []string{name + "=x"}
	}
	if c := req.CookieFor(m); c.IsSet() {
		return strings.Join(c.Lines(req, &res), "\n")
	}
	return ""
}

func TestAddSessionCookieRoutesToSameMember(t *testing.T) {
	// bySession must distinguish two members on one host, a member that has only a host name, and a
	// member with an IPv6 address.
	f := candidacytest.Cluster(`
		www1 addr=10.0.0.1:80
		www2 addr=10.0.0.1:81
		www3 addr=[2001:db8::3]:80
		physical app1 url=http://app1.example.com
		www5 state=draining`)
	chain := []string{"bySession BACKHAND", "byRandom", "addSession"}
	for _, m := range f.Members {
		req := candidacytest.Request(f)
		line := cookieFor(req, m, "addSession")
		set, err := http.ParseSetCookie(line)
		if err != nil || set.Name != "BACKHAND" {
			t.Fatalf("got cookie %q, error %v; want a valid BACKHAND cookie", line, err)
		}
		req = candidacytest.Request(f)
		req.Fields = candidacytest.Fields{Cookie: []string{"a=b; BACKHAND=" + set.Value}}
		got := selectFrom(req, chain...)
		if len(got) != 1 || got[0] != m {
			t.Errorf("session of %s: got members %s, want only its own member", m.Name, candidacytest.Names(got))
		}
		if again := cookieBeside(req, m, "", false); again != "" {
			t.Errorf("%s: got Set-Cookie %q, want none because the client has the cookie", m.Name, again)
		}
		for _, other := range f.Members {
			if other != m && cookieBeside(req, other, "", false) == "" {
				t.Errorf("the client of %s moved to %s and gets no cookie", m.Name, other.Name)
			}
		}
	}
}

func TestAddSessionCookieIsStableAcrossVersions(t *testing.T) {
	f := candidacytest.Cluster("www1\nphysical app1")
	for name, want := range map[string]string{"www1": "BACKHAND=m439f77c8eef55c57;", "app1": "BACKHAND=mf5a87fa21671dd22;"} {
		got := cookieFor(candidacytest.Request(f), candidacytest.Member(f, name), "addSession")
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want prefix %q, which other agent versions set", name, got, want)
		}
	}
}

func TestAddSessionAttributes(t *testing.T) {
	f := candidacytest.Cluster("www1")
	for step, want := range map[string]string{
		"addSession":                      "BACKHAND=M; Path=/; SameSite=Lax; HttpOnly",
		"addSession srv":                  "srv=M; Path=/; SameSite=Lax; HttpOnly",
		"addSession srv=":                 "srv=M; Path=/; SameSite=Lax; HttpOnly",
		"addSession srv Secure":           "srv=M; Path=/; SameSite=Lax; Secure; HttpOnly",
		"addSession srv secure max-age=9": "srv=M; Path=/; Max-Age=9; SameSite=Lax; Secure; HttpOnly",
		"addSession srv Path=/a Domain=example.com SameSite=Strict": "srv=M; Path=/a; Domain=example.com; SameSite=Strict; HttpOnly",
		"addSession srv SameSite=None Secure":                       "srv=M; Path=/; SameSite=None; Secure; HttpOnly",
	} {
		line := cookieFor(candidacytest.Request(f), f.Members[0], step)
		set, err := http.ParseSetCookie(line)
		if err != nil {
			t.Fatalf("%s: %q: %v", step, line, err)
		}
		if got := strings.Replace(line, set.Value, "M", 1); got != want {
			t.Errorf("%s\ngot  %s\nwant %s", step, got, want)
		}
	}
}

func TestAddSessionRejectsInvalidArguments(t *testing.T) {
	const usage = " (usage: addSession [NAME [ATTRIBUTE ...]] [after=COOKIE,...])"
	wants := map[string]string{"addSession s SameSite=None": "addSession: browsers reject SameSite=None without Secure: add Secure" + usage}
	wants["addSession ="] = `addSession: NAME is "", want a cookie name of at most 64 bytes` + usage
	for _, name := range []string{"a=b", "a;b", "ä", strings.Repeat("a", 65)} {
		wants["addSession "+name] = fmt.Sprintf("addSession: NAME is %q, want a cookie name of at most 64 bytes", name) + usage
	}
	for _, w := range []string{
		"Secure=", "Secure=no", "HttpOnly", "SameSite=loose", "SameSite", "Max-Age=0", "Max-Age=-1", "Max-Age=1h", "Max-Age=34560001", "Max-Age=",
		"Path=a", "Path=", "Path=/;Domain=x", "Path=/ä", `Path=/"`, "Path=/a;b", "Path=/" + strings.Repeat("a", 255), "Domain=", "Domain=a_b", "Domain=.a",
	} {
		wants["addSession s "+w] = fmt.Sprintf("addSession: invalid cookie attribute %q, want Secure, SameSite=Lax, SameSite=Strict, "+
			"SameSite=None, Partitioned, Max-Age=SECONDS, Path=PATH or Domain=DOMAIN", w) + usage
	}
	checkErrors(t, wants)
}

func Example_addSession() {
	req := candidacytest.Request(candidacytest.Cluster("www1\nwww2"))
	req.Fields = candidacytest.Fields{Cookie: []string{"BACKHAND=m439f77c8eef55c57"}}
	explainRequest(req, "addSession")
	// Output:
	// addSession
	//   www1 (the client already has the cookie)
	//   www2 (cookie BACKHAND=m5a36c2549999ab75)
}

// The agent's session cookie must never overwrite an application cookie with the same name. In the
// test cases, "M" is a placeholder for the cookie value that identifies www1, which serves the
// request. "O" is a placeholder for the value that identifies www2.
func TestAddSessionNeverOverwritesAppCookie(t *testing.T) {
	f := candidacytest.Cluster("www1\nwww2")
	marks := strings.NewReplacer("M", sessionValue(f, "www1"), "O", sessionValue(f, "www2"))
	for _, row := range []struct {
		name, step, cookies string
		taken               bool // the response sets a cookie of that name
		want                string
	}{
		{"client without a cookie gets one", "addSession srv", "", false, "srv=M"},
		{"client with the right cookie gets none", "addSession srv", "srv=M", false, ""},
		{"client that moved gets a new cookie", "addSession srv", "srv=O", false, "srv=M"},
		{"well-known application cookie name is not used", "addSession PHPSESSID", "", false, "BACKHAND_8d112d1c=M"},
		{"well-known name is not used even if it holds the agent's value", "addSession PHPSESSID", "PHPSESSID=M", false, "BACKHAND_8d112d1c=M"},
		{"alternate cookie is not set twice", "addSession PHPSESSID", "PHPSESSID=x; BACKHAND_8d112d1c=M", false, ""},
		{"client that moved gets a new alternate cookie", "addSession PHPSESSID", "PHPSESSID=x; BACKHAND_8d112d1c=O", false, "BACKHAND_8d112d1c=M"},
		{"client has an application cookie of that name", "addSession srv", "srv=x", false, "BACKHAND_c63ccd52=M"},
		{"client has both the application's and the agent's cookie", "addSession srv", "srv=x; srv=M", false, "BACKHAND_c63ccd52=M"},
		{"response sets the same name", "addSession srv", "", true, "BACKHAND_c63ccd52=M"},
		{"response overwrites the agent's cookie", "addSession srv", "srv=M", true, "BACKHAND_c63ccd52=M"},
		{"response sets the name again and the alternate cookie exists", "addSession srv", "srv=x; BACKHAND_c63ccd52=M", true, ""},
		{"client with the alternate cookie keeps using that name", "addSession srv", "BACKHAND_c63ccd52=O", false, "BACKHAND_c63ccd52=M"},
		{"upstream cluster uses the default name", "addSession", "BACKHAND=m0000000000000000", true, "BACKHAND_aa5dee47=M"},
	} {
		t.Run(row.name, func(t *testing.T) {
			req := candidacytest.Request(f)
			req.Fields = candidacytest.Fields{Cookie: []string{marks.Replace(row.cookies)}}
			selectFrom(req, row.step)
			got, _, _ := strings.Cut(cookieBeside(req, f.Members[0], cmp.Or(strings.TrimSpace(row.step[len("addSession"):]), "BACKHAND"), row.taken), ";")
			if got != marks.Replace(row.want) {
				t.Errorf("%s: got %q, want %q", row.step, got, marks.Replace(row.want))
			}
		})
	}
}

func sessionValue(f *node.Farm, name string) string {
	req := candidacytest.Request(f)
	_, rest, _ := strings.Cut(cookieFor(req, candidacytest.Member(f, name), "addSession"), "=")
	mark, _, _ := strings.Cut(rest, ";")
	return mark
}

// Once the application has set a cookie with the name of the session cookie, the agent must never
// use that name again. Otherwise a concurrent response could overwrite the application's cookie.
func TestAddSessionRemembersNameConflict(t *testing.T) {
	f := candidacytest.Cluster("www1")
	chain := candidacytest.Chain(candidacy.Builtin(), "addSession srv")
	give := func(taken bool) string {
		req := candidacytest.Request(f)
		chain.Select(req, candidacy.AppendCandidates(nil, req, nil))
		name, _, _ := strings.Cut(cookieBeside(req, f.Members[0], "srv", taken), "=")
		return name
	}
	if got := give(false) + " " + give(true) + " " + give(false); got != "srv BACKHAND_c63ccd52 BACKHAND_c63ccd52" {
		t.Errorf("got cookie names %s, want srv, then the alternate name twice", got)
	}
}

func TestBySessionReadsAddSessionCookie(t *testing.T) {
	f := candidacytest.Cluster("www1\nwww2\nwww3")
	for _, row := range []struct{ by, add, apps string }{
		{"bySession", "addSession", ""},
		{"bySession", "addSession", "PHPSESSID=d41d8cd98f00b204e9800998ecf8427e; "},
		{"bySession", "addSession PHPSESSID", "PHPSESSID=d41d8cd98f00b204e9800998ecf8427e; "},
		{"bySession PHPSESSID", "addSession PHPSESSID", "PHPSESSID=d41d8cd98f00b204e9800998ecf8427e; "},
		{"bySession srv", "addSession srv", ""},
		{"bySession srv", "addSession srv", "srv=x; "},
		{"bySession __Host-srv", "addSession __Host-srv", ""},
	} {
		for _, m := range f.Members {
			req := candidacytest.Request(f)
			req.Fields = candidacytest.Fields{Cookie: []string{row.apps}}
			pair, _, _ := strings.Cut(cookieFor(req, m, row.add), ";")
			req = candidacytest.Request(f)
			req.Fields = candidacytest.Fields{Cookie: []string{row.apps + pair}}
			if got := candidacytest.Names(selectFrom(req, row.by)); got != m.Name {
				t.Errorf("%s with cookies %q from %s: got %s, want %s", row.by, row.apps+pair, row.add, got, m.Name)
			}
		}
	}
}

func TestCookieOwner(t *testing.T) {
	for _, name := range []string{
		"PHPSESSID", "JSESSIONID", "JSESSIONID.3f2a", "ASP.NET_SessionId", "ASPSESSIONIDQQ", "session", "SESSION", "connect.sid", "laravel_session",
		"_session_id", "_shop_session", "wordpress_logged_in_3f", "wp-settings-1", "io", "sid", "SERVERID", "sessionid", "DokuWiki",
		"phpMyAdmin_https", "SSESS3f2ab", "SESS3f2ab", "my-shop-session",
	} {
		if candidacy.CookieOwner(name) == "" {
			t.Errorf("CookieOwner(%q) is empty, want an application", name)
		}
	}
	for _, name := range []string{"BACKHAND", "srv", "member", "node", "sticky", "SRV", "host", "assess", "backhand-session-of"} {
		if owner := candidacy.CookieOwner(name); owner != "" {
			t.Errorf("CookieOwner(%q) = %q, want none", name, owner)
		}
	}
}
