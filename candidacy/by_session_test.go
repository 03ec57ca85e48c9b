package candidacy_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"backhand/candidacy"
	"backhand/candidacy/candidacytest"
	"backhand/gossip/node"
)

func TestBySession(t *testing.T) {
	const farm = `
		self www1 addr=10.0.0.1:80
		www2 addr=10.0.0.2:8080
		www3 addr=[2001:db8::3]:80
		www4 addr=10.0.0.4:80 state=draining
		www5 addr=10.0.0.5:80 down=refused
		www6 addr=10.0.0.6:80 state=draining age=7s
		www7 addr=10.0.0.7:80 state=leaving
		physical app8 url=http://10.0.0.8:8080
		physical app9 url=http://app9.example.com`
	const all = "www1 www2 www3 app8 app9"
	type withPath struct {
		candidacy.Fields
		path string
	}
	cookies := func(lines ...string) candidacy.Fields { return candidacytest.Fields{Cookie: lines} }
	query := func(args string) candidacy.Fields { return candidacytest.Fields{Args: args} }
	path := func(path string) withPath { return withPath{candidacytest.Fields{}, path} }
	markOf := func(name string) string {
		f := candidacytest.Cluster(farm)
		req := candidacytest.Request(f)
		selectFrom(req, "addSession")
		_, rest, _ := strings.Cut(cookieBeside(req, candidacytest.Member(f, name), "", false), "=")
		value, _, _ := strings.Cut(rest, ";")
		return value
	}
	for _, row := range []struct {
		name   string
		fields candidacy.Fields
		step   string
		want   string
	}{
		{"no request fields", nil, "bySession", all},
		{"no session", cookies(), "bySession", all},
		{"cookie with a member's address", cookies("PHPSESSID=0a000002"), "bySession", "www2"},
		{"session on self", cookies("PHPSESSID=0a000001"), "bySession", "www1"},
		{"text after the address is ignored", cookies("PHPSESSID=0a000002f00-bar"), "bySession", "www2"},
		{"upper-case hex digits", cookies("PHPSESSID=0A000002"), "bySession", "www2"},
		{"other cookies do not matter", cookies("a=0a000001; PHPSESSID=0a000002; b=0a000001"), "bySession", "www2"},
		{"every Cookie header is read", cookies("a=b", "PHPSESSID=0a000002"), "bySession", "www2"},
		{"first cookie that matches a member wins", cookies("PHPSESSID=0aff0001; PHPSESSID=0a000002", "PHPSESSID=0a000001"), "bySession", "www2"},
		{"query parameter", query("PHPSESSID=0a000002"), "bySession", "www2"},
		{"cookie takes precedence over the query", candidacytest.Fields{Cookie: []string{"PHPSESSID=0a000002"}, Args: "PHPSESSID=0a000001"}, "bySession", "www2"},
		{"unmatched cookie falls back to the query", candidacytest.Fields{Cookie: []string{"PHPSESSID=x"}, Args: "PHPSESSID=0a000001"}, "bySession", "www1"},
		{"unknown address", cookies("PHPSESSID=0aff0001"), "bySession", all},
		{"seven hex digits are too few", cookies("PHPSESSID=0a00000"), "bySession", all},
		{"octets without leading zeros do not match", cookies("PHPSESSID=a002"), "bySession", all},
		{"invalid hex digit", cookies("PHPSESSID=0a00000g"), "bySession", all},
		{"empty value", cookies("PHPSESSID="), "bySession", all},

		{"32 digits are an IPv6 address", cookies("PHPSESSID=20010db8000000000000000000000003rest"), "bySession", "www3"},
		{"first 8 of 32 digits are an IPv4 address", cookies("PHPSESSID=0a000002d41d8cd98f00b204e9800998"), "bySession", "www2"},
		{"IPv4-mapped address", cookies("PHPSESSID=00000000000000000000ffff0a000002"), "bySession", "www2"},

		{"custom cookie name", cookies("sid=0a000002"), "bySession sid", "www2"},
		{"custom name with an equals sign", cookies("sid=0a000002"), "bySession sid=", "www2"},
		{"custom name replaces the default", cookies("PHPSESSID=0a000002"), "bySession sid", all},

		{"path parameter", path("/a/b;PHPSESSID=0a000002"), "bySession", "www2"},
		{"path parameter in any segment, among others", path("/a;x=1;PHPSESSID=0a000002;y/b;z"), "bySession", "www2"},
		{"path parameter ends with its segment", path("/a;PHPSESSID=0a00000/2"), "bySession", all},
		{"first path parameter that matches a member wins", path("/a;PHPSESSID=0aff0001;PHPSESSID=0a000002/b;PHPSESSID=0a000001"), "bySession", "www2"},
		{"path segment without a semicolon is ignored", path("/PHPSESSID=0a000002"), "bySession", all},
		{"path parameters with other names are ignored", path("/;XPHPSESSID=0a000002;phpsessid=0a000001;PHPSESSID"), "bySession", all},
		{"query takes precedence over the path", withPath{query("PHPSESSID=0a000001"), "/;PHPSESSID=0a000002"}, "bySession", "www1"},
		{"unmatched query falls back to the path", withPath{query("PHPSESSID=x"), "/;PHPSESSID=0a000002"}, "bySession", "www2"},
		{"path parameter without request fields", withPath{nil, "/;PHPSESSID=0a000002"}, "bySession", "www2"},

		{"addSession value selects its member", cookies("PHPSESSID=" + markOf("www3")), "bySession", "www3"},
		{"addSession value of a draining member", cookies("PHPSESSID=" + markOf("www4")), "bySession", "www4"},
		{"addSession value of a physical without an IP address", cookies("PHPSESSID=" + markOf("app9")), "bySession", "app9"},
		{"addSession value of an unknown member", cookies("PHPSESSID=m0000000000000000"), "bySession", all},
		{"truncated addSession value", cookies("PHPSESSID=" + markOf("www3")[:16]), "bySession", all},
		{"overlong addSession value", cookies("PHPSESSID=" + markOf("www3") + "0"), "bySession", all},
		{"addSession value with the wrong prefix", cookies("PHPSESSID=x" + markOf("www3")[1:]), "bySession", all},

		{"a draining member keeps its sessions", cookies("PHPSESSID=0a000004"), "bySession", "www4"},
		{"a draining member with a stale beat loses its sessions", cookies("PHPSESSID=0a000006"), "bySession", all},
		{"a member whose origin is down loses its sessions", cookies("PHPSESSID=0a000005"), "bySession", all},
		{"a leaving member loses its sessions", cookies("PHPSESSID=0a000007"), "bySession", all},
		{"session on a physical", cookies("PHPSESSID=0a000008"), "bySession", "app8"},
	} {
		t.Run(row.name, func(t *testing.T) {
			req := candidacytest.Request(candidacytest.Cluster(farm))
			req.Fields = row.fields
			if a, ok := row.fields.(withPath); ok {
				req.Fields, req.Path = a.Fields, a.path
			}
			if got := candidacytest.Names(selectFrom(req, row.step)); got != row.want {
				t.Errorf("%s: got %q, want %q", row.step, got, row.want)
			}
		})
	}
}

func TestBySessionChoosesAmongCandidates(t *testing.T) {
	req := candidacytest.Request(candidacytest.Cluster("www1\nwww2 age=9s\nwww3"))
	req.Fields = candidacytest.Fields{Cookie: []string{"PHPSESSID=0a000002"}}
	if got := candidacytest.Names(selectFrom(req, "byAge 6", "bySession")); got != "www1 www3" {
		t.Errorf("session of a dead member: got %q, want www1 www3, which byAge kept", got)
	}
}

func TestBySessionSkipsTriedMembers(t *testing.T) {
	f := candidacytest.Cluster("www1\nwww2 state=draining")
	req := candidacytest.Request(f)
	req.Fields = candidacytest.Fields{Cookie: []string{"PHPSESSID=0a000002"}}
	c := candidacytest.Chain(candidacy.Builtin(), "bySession")
	got := c.Select(req, candidacy.AppendCandidates(nil, req, []*node.Member{f.Draining[0]}))
	if candidacytest.Names(got) != "www1" {
		t.Errorf("retry: got %q, want www1", candidacytest.Names(got))
	}
}

// If a client's session is on an ineligible static server, the request goes to the fallback that is
// configured for that server. The fallbacks of other servers are never used.
func TestBySessionUsesFallback(t *testing.T) {
	const forwards = " forward_off=http://sorry.example.com/off forward_down=spare"
	for _, row := range []struct {
		name, state, want string
		keeps             bool // the physical keeps the session
	}{
		{name: "off", state: "off" + forwards, want: "http://sorry.example.com/off"},
		{name: "down", state: "down" + forwards, want: "spare"},
		{name: "out", state: "out" + forwards, want: "spare"},
		{name: "off takes precedence over down", state: "down off" + forwards, want: "http://sorry.example.com/off"},
		{name: "down and draining", state: "down drain" + forwards, want: "spare"},
		{name: "draining needs no fallback", state: "drain" + forwards, keeps: true},
		{name: "healthy needs no fallback", state: forwards, keeps: true},
		{name: "no fallback configured", state: "off"},
		{name: "forward_off does not apply when down", state: "down forward_off=http://sorry.example.com/off"},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := candidacytest.Cluster("www1\nphysical app2 " + row.state + "\nphysical app3 off forward_off=wrong")
			for value, want := range map[string]string{"0a000002": row.want, "0a000001": "", "0aff0002": ""} {
				req := candidacytest.Request(f)
				req.Fields = candidacytest.Fields{Cookie: []string{"PHPSESSID=" + value}}
				left := selectFrom(req, "bySession")
				got := req.Forward.Farm
				if to := req.Forward.URL; to != nil {
					got = to.String()
				}
				if got != want {
					t.Errorf("session %s: got fallback %q, want %q", value, got, want)
				}
				if got != "" && candidacytest.Names(left) != "www1" {
					t.Errorf("got candidates %s, want www1 for callers that cannot use the fallback", candidacytest.Names(left))
				}
				if keeps := row.keeps && value == "0a000002"; keeps != (candidacytest.Names(left) == "app2") {
					t.Errorf("session %s: got candidates %s, want only app2 = %v", value, candidacytest.Names(left), keeps)
				}
			}
		})
	}
}

// A client's session is on a draining static server that is unreachable. The retry must go to
// another member of the farm, not to the same server or to its fallback.
func TestBySessionWithUnreachableDrainingPhysical(t *testing.T) {
	f := candidacytest.Cluster("www1\nphysical app2 drain forward_off=spare forward_down=spare")
	req := candidacytest.Request(f)
	req.Fields = candidacytest.Fields{Cookie: []string{"PHPSESSID=0a000002"}}
	c := candidacytest.Chain(candidacy.Builtin(), "bySession")
	if got := candidacytest.Names(c.Select(req, candidacy.AppendCandidates(nil, req, nil))); got != "app2" {
		t.Errorf("first attempt: got %q, want app2", got)
	}
	got := c.Select(req, candidacy.AppendCandidates(nil, req, []*node.Member{f.Draining[0]}))
	if candidacytest.Names(got) != "www1" || !req.Forward.IsZero() {
		t.Errorf("retry: got %q and fallback %+v, want www1 and no fallback", candidacytest.Names(got), req.Forward)
	}
}

func TestBySessionRejectsInvalidNames(t *testing.T) {
	const want = ", want a cookie name of at most 64 bytes (usage: bySession [NAME])"
	long := "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	checkErrors(t, map[string]string{
		"bySession =":       `bySession: NAME is ""` + want,
		"bySession a=b":     `bySession: NAME is "a=b"` + want,
		"bySession a;b":     `bySession: NAME is "a;b"` + want,
		"bySession a==":     `bySession: NAME is "a="` + want,
		"bySession a b":     `bySession: unexpected argument "b" (usage: bySession [NAME])`,
		"bySession " + long: `bySession: NAME is "` + long + `"` + want,
	})
}

// FuzzBySession runs bySession on requests with arbitrary cookie values and URL paths.
func FuzzBySession(f *testing.F) {
	for _, seed := range []string{
		"0a000001", "0A000002rest", "20010db8000000000000000000000003", "m439f77c8eef55c57", "m439f77c8eef55c5\xff", "0a00000", ";", "=", "",
	} {
		f.Add(seed, "/a;srv="+seed+"/b")
	}
	f.Fuzz(func(t *testing.T, cookie, path string) {
		farm := candidacytest.Cluster("www1\nwww2\nwww3 addr=[2001:db8::3]:80\nwww4 state=draining\nphysical app1\nphysical app2 off forward_off=x")
		req := candidacytest.Request(farm)
		req.Path, req.Fields = path, candidacytest.Fields{Cookie: []string{"srv=" + cookie}}
		got := selectFrom(req, "bySession srv", "addSession srv")
		if len(got) != 1 && len(got) != len(farm.Candidates) {
			t.Errorf("cookie %q, path %q: got %s, want one member or all", cookie, path, candidacytest.Names(got))
		}
		line := cookieBeside(req, got[0], "", false)
		if set, err := http.ParseSetCookie(line); line != "" && (err != nil || (set.Name != "srv" && set.Name != "BACKHAND_c63ccd52")) {
			t.Errorf("cookie %q: got invalid Set-Cookie %q", cookie, line)
		}
	})
}

func Example_bySession() {
	req := candidacytest.Request(candidacytest.Cluster("www1 addr=10.0.0.4:80\nwww2 addr=10.0.0.5:80"))
	req.Fields = candidacytest.Fields{Cookie: []string{"PHPSESSID=0a0000057c2bd5f1"}}
	explainRequest(req, "bySession")
	// Output:
	// bySession
	//   www2 (session matches 10.0.0.5)
	//   dropped www1 (the session is on another member)
}

func TestPreferenceForCrashedNodeFallsBack(t *testing.T) {
	const cluster = `
		crashed addr=10.0.0.2:80 zone=a age=7s
		alive   addr=10.0.0.3:80 zone=b`
	for _, c := range []struct {
		chain []string
		want  string
	}{
		{[]string{"bySession", "auto", "addSession"}, "alive"},
		{[]string{"byZone a", "auto"}, "alive"},
		{[]string{"bySession", "byAge 10"}, "crashed"}, // within this chain's limit
		{[]string{"bySession"}, "crashed"},
	} {
		farm := candidacytest.Cluster(cluster)
		chain := candidacytest.Chain(candidacy.Builtin(), c.chain...)
		chain.Prepare(farm, candidacytest.Now())
		req := candidacytest.Request(farm)
		req.Fields = candidacytest.Fields{Cookie: []string{"PHPSESSID=0a000002"}}
		got := chain.Select(req, chain.AppendCandidates(nil, req, nil))
		if len(got) != 1 || got[0].Name != c.want {
			t.Errorf("%q: got %d members, want only %s", c.chain, len(got), c.want)
		}
	}
}

func TestUnmatchedSessionsAreReported(t *testing.T) {
	for _, row := range []struct {
		name, cookie string
		requests     int
		before       string // a cookie sent before the others
		want         []string
	}{
		{"default PHP session IDs", "PHPSESSID=q7fb2", 100, "", []string{"bySession"}},
		{"too few to be certain", "PHPSESSID=q7fb2", 99, "", nil},
		{"no client has a session", "lang=en", 200, "", nil},
		{"application puts the member in the session ID", "PHPSESSID=0a0000027c2b", 200, "", nil},
		{"sessions of a removed member after one match", "PHPSESSID=0aff00027c2b", 200, "PHPSESSID=0a000001", nil},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := candidacytest.Cluster("www1\nwww2")
			chain := candidacytest.Chain(candidacy.Builtin(), "byRandom", "bySession")
			ask := func(cookie string) {
				req := candidacytest.Request(f)
				req.Fields = candidacytest.Fields{Cookie: []string{cookie}}
				chain.Select(req, candidacy.AppendCandidates(nil, req, nil))
			}
			if row.before != "" {
				ask(row.before)
			}
			for range row.requests {
				ask(row.cookie)
			}
			if d := cmp.Diff(row.want, chain.FindsNobody()); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}
