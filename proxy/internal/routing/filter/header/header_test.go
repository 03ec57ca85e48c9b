package header

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
)

func newRequest(t *testing.T) *filter.Request {
	r := &filter.Request{Head: new(h1.Request), Client: new(headers.Forwarding), Host: "a.test", RequestID: t.Name}
	r.Head.Host = []byte(r.Host)
	r.Client.Init(r.Head, netip.MustParseAddr("192.0.2.7"), "http", nil, "")
	return r
}

func mustCompile(t *testing.T, fields ...Field) (rules []Rule) {
	t.Helper()
	for _, f := range fields {
		rule, err := Compile(f, false)
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, rule)
	}
	return rules
}

func TestPatternsEditRequestsAndResponses(t *testing.T) {
	for _, tc := range []struct {
		rule     Field
		in, want string
	}{
		{Field{Name: "X-A-*"}, "x-a-b: 1|X_A_C: 2|X.A.D: 3|X-A: 4|X-AB: 5|", "X-A: 4|X-AB: 5|"},
		{Field{Name: "Content-*"}, "Content-Type: a|Content-Length: 1|", "Content-Length: 1|"},
		{Field{Name: "A", Regex: "b", Value: "{host}"}, "B: b|a: b,b|A: c|", "B: b|a: a.test,a.test|A: c|"},
		{Field{Name: "A", Regex: "(x)?(?P<n>b)", Value: "<{value.1}{value.n}>"}, "A: abc|", "A: a<b>c|"},
		{Field{Name: "A", Regex: "^b$"}, "A: b|A: bb|", "A: bb|"},
		{Field{Name: "A", Regex: "^", Value: "x"}, "B: b|", "B: b|"},
		{Field{Name: "A", Regex: "b", Value: "c"}, "A: " + strings.Repeat("b", maxMatches+1) + "|", ""},
		{Field{Name: "A", Regex: "b", Value: "{value}"}, "A: " + strings.Repeat("b", maxMatches) + "|", ""},
	} {
		rules, r := mustCompile(t, tc.rule), newRequest(t)
		request := Request(rules).EditRequest(r, "", []byte(strings.ReplaceAll(tc.in, "|", "\r\n")), 0)
		head := new(h1.Response)
		for line := range strings.SplitSeq(strings.TrimSuffix(tc.in, "|"), "|") {
			name, value, _ := strings.Cut(line, ": ")
			headers.Add(head, name, value)
		}
		Response(rules).EditResponse(r, &filter.Response{Head: head})
		var response []byte
		for _, f := range head.Fields {
			if !f.Named {
				response = f.Append(response)
			}
		}
		if want := strings.ReplaceAll(tc.want, "|", "\r\n"); string(request) != want || string(response) != want {
			t.Errorf("%+v: got %q and %q, want %q", tc.rule, request, response, want)
		}
	}
}

func TestForwardedFollowsRules(t *testing.T) {
	https := Field{Name: "X-Forwarded-Proto", Value: "https"}
	for _, tc := range []struct {
		routes          []Field // one for each route
		forwarded, port string
	}{
		{[]Field{https}, "for=192.0.2.7;host=a.test;proto=https;by=_backhand-1", "443"},
		{[]Field{{Name: "X-Forwarded-Host", Value: "b:81"}}, `for=192.0.2.7;host="b:81";proto=http;by=_backhand-1`, "81"},
		{[]Field{{Name: "X-Forwarded-Port", Value: "81"}, https}, `for=192.0.2.7;host="a.test:81";proto=https;by=_backhand-1`, "81"},
		{[]Field{{Name: "X-Forwarded-For", Value: "::1, 10.0.0.1"}}, `for="[::1]";host=a.test;proto=http, for=10.0.0.1;host=a.test;proto=http;by=_backhand-1`, "80"},
		{[]Field{{Name: "Forwarded", Value: "for=_x"}, https}, "for=_x", "443"},
		{[]Field{{Name: "X-Forwarded-For"}}, "host=a.test;proto=http;by=_backhand-1", "80"},
		{[]Field{{Name: "X-Forwarded-F*"}, https}, "host=a.test;proto=https;by=_backhand-1", "443"},
		{[]Field{{Name: "X-Forwarded-For", Value: "{header.Absent}"}}, "host=a.test;proto=http;by=_backhand-1", "80"},
		{[]Field{{Name: "X-Forwarded-For", Value: "hidden"}}, "host=a.test;proto=http;by=_backhand-1", "80"},
		{[]Field{{Name: "X-Forwarded-For"}, {Name: "X-Forwarded-For", Value: "{client}"}}, "for=192.0.2.7;host=a.test;proto=http;by=_backhand-1", "80"},
	} {
		r := newRequest(t)
		for _, f := range tc.routes {
			r.Attach(Request(mustCompile(t, f)))
		}
		got := string(r.EditRequest("", r.Client.Append([]byte("X-Forwarded-Port: 80\r\n"), "backhand-1"), 0))
		if !strings.Contains(got, "\nForwarded: "+tc.forwarded+"\r") || !strings.Contains(got, "Port: "+tc.port+"\r") {
			t.Errorf("%+v: got\n%s", tc, got)
		}
	}
}

// A trusted proxy may pass on its client's headers. Removing them must clear Forwarded too.
func TestForwardedForgetsRemovedHeaders(t *testing.T) {
	for name, want := range map[string]string{
		"X-Forwarded-*": "host=a.test;", "X-Forwarded-Host": `host="a.test:81";`, "X-Forwarded-Port": "host=b.test;",
	} {
		r := newRequest(t)
		const head = "GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-Host: b.test\r\nX-Forwarded-Port: 81\r\n\r\n"
		if _, err := h1.ParseRequest([]byte(head), &h1.Limits{}, r.Head); err != nil {
			t.Fatal(err)
		}
		proxy := netip.MustParsePrefix("10.0.0.1/32")
		r.Client.Init(r.Head, proxy.Addr(), "http", []netip.Prefix{proxy}, "")
		r.Attach(Request(mustCompile(t, Field{Name: name})))
		got := string(r.EditRequest("", r.Client.Append([]byte("X-Forwarded-Port: 81\r\n"), "backhand-1"), 0))
		if !strings.Contains(got, want) {
			t.Errorf("without %s: got\n%s\nwant %s", name, got, want)
		}
	}
}

func TestVaryOfAClientCertificate(t *testing.T) {
	cert := Field{Name: "Client-Cert", Value: "{client_cert}"}
	for _, tc := range []struct {
		rule     Field
		in, want string
	}{
		{cert, "Vary: Client-Cert|", "Vary: *|"},
		{cert, "Vary: Origin|A: b|vary: Cookie, client-cert|", "A: b|Vary: *|"},
		{cert, "Vary: Origin|A: Client-Cert|", "Vary: Origin|A: Client-Cert|"},
		{Field{Name: "X-DN", Value: "{client_subject}"}, "Vary: X-DN|", "Vary: *|"},
		{Field{Name: "X-Host", Value: "{host}"}, "Vary: X-Host|", "Vary: X-Host|"},
	} {
		r, head := newRequest(t), new(h1.Response)
		text := strings.ReplaceAll("HTTP/1.1 204 X|"+tc.in+"|", "|", "\r\n")
		if _, err := h1.ParseResponse([]byte(text), &h1.Limits{}, h1.MethodGet, head); err != nil {
			t.Fatal(err)
		}
		r.Attach(NewRequest(mustCompile(t, tc.rule)))
		r.EditResponse(filter.Response{Head: head})
		var got []byte
		for _, f := range head.Fields {
			if !f.Named {
				got = f.Append(got)
			}
		}
		if want := strings.ReplaceAll(tc.want, "|", "\r\n"); string(got) != want {
			t.Errorf("%+v: got %q, want %q", tc.rule, got, want)
		}
	}
}

func TestDigestTextIsThatOfEarlierReleases(t *testing.T) {
	const want = `[]header.Field{header.Field{Name:"A", Value:"\"b", Add:true}}`
	if got := fmt.Sprintf("%#v", []Field{{Name: "A", Value: `"b`, Add: true}}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzReplacement(f *testing.F) {
	f.Add("(a)|(?P<n>b)", "{value.1}{value.n}{host}", "a b")
	f.Fuzz(func(t *testing.T, regex, with, old string) {
		rule, err := Compile(Field{Name: "A", Regex: regex, Value: with}, true)
		if err != nil || regex == "" || !h1.ValidValue([]byte(old)) {
			return
		}
		if got := rule.replace(newRequest(t), "", []byte(old)); !h1.ValidValue(got) || len(got) > len(old)+maxGrowth {
			t.Errorf("got %q", got)
		}
	})
}
