package headers

import (
	"slices"
	"strings"
	"testing"

	"backhand/proxy/h1"
)

func TestHasLoop(t *testing.T) {
	for _, tc := range []struct {
		what  string
		want  bool
		lines []string
	}{
		{"nothing", false, nil},
		{"others alone", false, []string{"Via: 1.1 x", "CDN-Loop: cloudflare; loops=1", "Forwarded: for=192.0.2.1;by=_x"}},
		{"our name in CDN-Loop", true, []string{"CDN-Loop: backhand-feedface"}},
		{"behind others, in another line", true, []string{"CDN-Loop: a", "CDN-Loop: b;x=1 , Backhand-FeedFace ; y"}},
		{"though Connection names the field", true, []string{"Connection: CDN-Loop", "CDN-Loop: backhand-feedface"}},
		{"an earlier pass", false, []string{"CDN-Loop: backhand-feedface; pass=01234567", "Via: 1.1 backhand-feedface"}},
		{"one pass to spare", false, slices.Repeat([]string{"CDN-Loop: backhand-feedface; pass=01234567"}, MaxPasses-1)},
		{"too many passes", true, slices.Repeat([]string{"CDN-Loop: backhand-feedface; pass=01234567"}, MaxPasses)},
		{"a longer name", false, []string{"CDN-Loop: backhand-feedface0"}},
		{"our name in a parameter", false, []string{"CDN-Loop: a;backhand-feedface"}},
		{"our name in Forwarded", true, []string{"Forwarded: for=192.0.2.1;by=_backhand-feedface, for=192.0.2.2"}},
		{"in quotes", true, []string{`Forwarded: for=192.0.2.1;by="_backhand-feedface";proto=http`}},
		{"at its end", true, []string{"Forwarded: for=192.0.2.1;by=1.2.3.4, for=192.0.2.2;proto=http;by=_backhand-feedface"}},
		{"a longer one there", false, []string{"Forwarded: by=_backhand-feedface0"}},
		{"as the client's", false, []string{"Forwarded: for=_backhand-feedface"}},
		{"our name in Via", true, []string{"Via: 1.0 a (b, c), HTTP/1.1 BACKHAND-feedface (d)"}},
		{"in a comment", false, []string{"Via: 1.1 a (b, 1.1 backhand-feedface)"}},
		{"a comment that does not end", false, []string{"Via: 1.1 a (b, 1.1 backhand-feedface"}},
		{"in a line that was not meant for us", false, []string{"Connection: Via", "Via: 1.1 backhand-feedface"}},
	} {
		if got := HasLoop(&requestOf(tc.lines...).Section, "backhand-feedface"); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.what, got, tc.want)
		}
	}
}

// FuzzCDNLoop checks that an agent always finds the entry that it appended to CDN-Loop, whatever
// the header contained before.
func FuzzCDNLoop(f *testing.F) {
	f.Add(`a; b="c, backhand-feedface;pass=`, "web")
	f.Fuzz(func(t *testing.T, value, farm string) {
		if !h1.ValidValue([]byte(value)) || len(value) > 1000 {
			return
		}
		const name = "backhand-feedface"
		p := NewPass(":80", farm)
		line := AppendCDNLoop(nil, &requestOf("CDN-Loop: "+value).Section, name, p)
		s := &requestOf(strings.TrimSuffix(string(line), "\r\n")).Section
		if !HasPass(s, name, p) || (!strings.Contains(strings.ToLower(value), name) && HasLoop(s, name)) {
			t.Errorf("%q does not record exactly one pass", line)
		}
	})
}

func TestViaWithoutAgents(t *testing.T) {
	for in, want := range map[string]string{
		"1.1 backhand-01234567":                                    "",
		"1.1 backhand-01234567, HTTP/2.0 Backhand-89ABCDEF x":      "",
		"1.0 fred, 1.1 backhand-01234567, 1.1 p.example:80 (a, b)": "1.0 fred, 1.1 p.example:80 (a, b)",
		"1.1 backhand-0123456":                                     "1.1 backhand-0123456",
		"1.1 backhand-0123456g":                                    "1.1 backhand-0123456g",
		" , 1.1 x,":                                                "1.1 x",
		`1.1 x (\), 1.1 backhand-01234567)`:                        `1.1 x (\), 1.1 backhand-01234567)`,
	} {
		if want != "" {
			want = "VIA: " + want + "\r\n"
		}
		if got := AppendViaWithoutAgents([]byte("a"), &h1.Field{Name: []byte("VIA"), Value: []byte(in)}); string(got) != "a"+want {
			t.Errorf("%q becomes %q, want %q", in, got[1:], want)
		}
	}
}

// FuzzVia checks the removal of agents from a Via header. The remaining entries must keep their
// order and name no agent, and filtering them again must change nothing.
func FuzzVia(f *testing.F) {
	f.Add("1.1 a (b, c), 1.1 backhand-01234567")
	f.Fuzz(func(t *testing.T, s string) {
		if !h1.ValidValue([]byte(s)) {
			return
		}
		once := AppendViaWithoutAgents(nil, &h1.Field{Name: []byte("Via"), Value: []byte(s)})
		value, _ := strings.CutPrefix(strings.TrimSuffix(string(once), "\r\n"), "Via: ")
		if !h1.ValidValue([]byte(value)) || viaContains(value, "backhand-01234567") {
			t.Errorf("%q becomes %q", s, value)
		}
		if value == "" {
			return
		}
		if twice := AppendViaWithoutAgents(nil, &h1.Field{Name: []byte("Via"), Value: []byte(value)}); string(twice) != string(once) {
			t.Errorf("%q becomes %q, and then %q", s, once, twice)
		}
		_ = forwardedByContains(s, "x")
	})
}
