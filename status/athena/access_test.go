package athena

import (
	"crypto/sha256"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// field is a header field.
type field struct{ name, value string }

func TestAccessControl(t *testing.T) {
	allow := func(p Part, a netip.Addr) bool {
		return a.IsLoopback() || p == PartStatus && netip.MustParsePrefix("10.0.0.0/8").Contains(a)
	}
	for _, tt := range []struct {
		name, from, path string
		head             field
		status           int
		has              string
	}{
		{"a neighbour", "127.0.0.1:1", "balance?farm_one", field{}, 200, "app01"},
		{"a neighbour by IPv6", "[::1]:1", "balance?farm_one", field{}, 200, "app01"},
		{"IPv4 in IPv6", "[::ffff:127.0.0.1]:1", "balance?farm_one", field{}, 200, "app01"},
		{"IPv4 in IPv6 is in the networks of IPv4", "[::ffff:10.0.0.7]:1", "status/farm?f=%h", field{}, 200, "farm_one"},
		{"the same by a proxy", "127.0.0.1:1", "status/farm?f=%h", field{"X-Forwarded-For", "::ffff:10.0.0.7"}, 200, "farm_one"},
		{"one who may see the status", "10.0.0.7:1", "status/farm?f=%h", field{}, 200, "farm_one"},
		{"and nothing else", "10.0.0.7:1", "balance?farm_one", field{}, 403, "10.0.0.7 may not use balance: see athena.allow and athena.allow_balance"},
		{"and is told what there is not", "10.0.0.7:1", "nonsense", field{}, 404, "unknown path"},
		{"a stranger", "192.0.2.7:1", "status/farm", field{}, 403, "192.0.2.7 may not use status"},
		{"a stranger is not told what there is", "192.0.2.7:1", "nonsense", field{}, 403, "192.0.2.7 may not use the Athena API"},
		{"a stranger gets no answer to another method", "192.0.2.7:1", "nonsense?x", field{}, 403, "may not"},
		{"a stranger by a proxy", "127.0.0.1:1", "balance?farm_one", field{"X-Forwarded-For", "127.0.0.1, 192.0.2.7"}, 403, "192.0.2.7"},
		{"a stranger by another proxy", "127.0.0.1:1", "balance?farm_one", field{"X-Real-Ip", "192.0.2.7:80"}, 403, "192.0.2.7"},
		{"a stranger by RFC 7239", "127.0.0.1:1", "balance?farm_one", field{"Forwarded", `for="[2001:db8::7]:80";a=b`}, 403, "2001:db8::7"},
		{"a neighbour by RFC 7239", "127.0.0.1:1", "balance?farm_one", field{"Forwarded", `For=127.0.0.2;By="[::1]"`}, 200, "app01"},
		{"a hidden client", "127.0.0.1:1", "balance?farm_one", field{"Forwarded", "for=unknown"}, 403, "cannot determine the client address"},
		{"half a field", "127.0.0.1:1", "balance?farm_one", field{"Forwarded", "for"}, 403, "cannot determine the client address"},
		{"nonsense as an address", "127.0.0.1:1", "balance?farm_one", field{"X-Forwarded-For", "\x1b"}, 403, "cannot determine the client address"},
		{"many addresses", "127.0.0.1:1", "balance?farm_one", field{"X-Forwarded-For", strings.Repeat("::1,", 40) + "::1"}, 403, "more than 32"},
		{"no address", "@", "balance?farm_one", field{}, 403, "cannot determine the client address"},
		{"a page of another site", "127.0.0.1:1", "update/phys?app01", field{"Sec-Fetch-Site", "cross-site"}, 403, "another site"},
		{"a page of another port", "127.0.0.1:1", "update/phys?app01", field{"Sec-Fetch-Site", "same-site"}, 403, "another site"},
		{"a page in an old browser", "127.0.0.1:1", "update/phys?app01", field{"Origin", "http://evil.example"}, 403, "another site"},
		{"an image of another site's page, over http", "127.0.0.1:1", "update/phys?app01", field{"User-Agent", "Mozilla/5.0 (X11; Linux x86_64)"}, 403, "another site"},
		{"a program", "127.0.0.1:1", "update/phys?app01", field{"User-Agent", "curl/8.0"}, 200, ""},
		{"the address bar of a browser", "127.0.0.1:1", "update/phys?app01", field{"Sec-Fetch-Site", "none"}, 200, ""},
		{"a page of another site looks", "127.0.0.1:1", "status/farm?f=%h", field{"Sec-Fetch-Site", "cross-site"}, 200, "farm_one"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFake()
			path, raw, _ := strings.Cut(tt.path, "?")
			r := httptest.NewRequest(http.MethodGet, "/athena/"+path, nil)
			r.URL.RawQuery, r.RemoteAddr = raw, tt.from
			if tt.head.name != "" {
				r.Header.Set(tt.head.name, tt.head.value)
			}
			w := httptest.NewRecorder()
			New(Config{Engine: f, Allow: allow}).ServeHTTP(w, r)
			if tt.status == 200 {
				if w.Code != 200 || !strings.Contains(w.Body.String(), tt.has) {
					t.Errorf("%d %s", w.Code, w.Body)
				}
				return
			}
			refuses(t, w, tt.status, tt.has)
			if len(f.told) > 0 || len(f.asked) > 0 {
				t.Error("something was done")
			}
		})
	}
}

func TestDefaultAccessIsLoopbackOnly(t *testing.T) {
	for from, want := range map[string]int{"127.0.0.1:1": 200, "[::1]:1": 200, "10.58.4.1:1": 403} {
		r := httptest.NewRequest(http.MethodGet, "/athena/balance?farm_one", nil)
		r.RemoteAddr = from
		w := httptest.NewRecorder()
		New(Config{Engine: newFake()}).ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("%s: %d, want %d", from, w.Code, want)
		}
	}
}

func TestUpdateRecordsSender(t *testing.T) {
	f := newFake()
	r := httptest.NewRequest(http.MethodGet, "/athena/update/phys?app01", nil)
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("X-Forwarded-For", "127.0.0.7")
	New(Config{Engine: f}).ServeHTTP(httptest.NewRecorder(), r)
	if f.by != "127.0.0.1 for 127.0.0.7" {
		t.Errorf("by %q", f.by)
	}
}

// token returns one whose text is its name and what makes it long enough.
func token(name string, opens ...Part) Token {
	return Token{Name: name, Hash: sha256.Sum256([]byte(name + secretEnd)), Parts: opens}
}

const secretEnd = "-0123456789abcdef"

// withTokens returns a handler of which update and mirror are guarded, and the others are not.
func withTokens(f *fake) http.Handler {
	return New(Config{Engine: f, Now: fixed, Tokens: []Token{
		token("deploy", PartUpdate), token("twin", PartMirror, PartUpdate), token("apps", PartMirror),
	}})
}

// prove sends a request with these values of Authorization.
func prove(h http.Handler, target, from string, values ...string) *httptest.ResponseRecorder {
	path, raw, _ := strings.Cut(target, "?")
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.URL.Path, r.URL.RawQuery, r.RemoteAddr = "/athena/"+path, raw, from
	r.Header["Authorization"] = values
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestTokenScopes(t *testing.T) {
	const challenge = `Bearer realm="athena"`
	for _, tt := range []struct {
		name, target, from string
		sent               []string
		status             int
		has, challenge     string
	}{
		{"a part that no token opens needs none", "balance?farm_one", "127.0.0.1:1", nil, 200, "app01", ""},
		{"and minds none that is sent", "status/farm?f=%h", "127.0.0.1:1", []string{"Basic eDp5"}, 200, "farm_one", ""},
		{"a token", "update/phys?app01", "127.0.0.1:1", []string{"Bearer deploy" + secretEnd}, 200, "", ""},
		{"the word before it may be small", "update/phys?app01", "127.0.0.1:1", []string{"bearer  deploy" + secretEnd}, 200, "", ""},
		{"another one for the same part", "update/farm?farm_two,o=off", "127.0.0.1:1", []string{"Bearer twin" + secretEnd}, 200, "", ""},
		{"none", "update/phys?app01", "127.0.0.1:1", nil, 401, "a token is required: send Authorization: Bearer TOKEN", challenge},
		{"one that nobody knows", "update/phys?app01", "127.0.0.1:1", []string{"Bearer nobody" + secretEnd}, 401, "unknown token", challenge + `, error="invalid_token"`},
		{"another case", "update/phys?app01", "127.0.0.1:1", []string{"Bearer DEPLOY" + secretEnd}, 401, "unknown token", challenge + `, error="invalid_token"`},
		{"one for other parts", "update/phys?app01", "127.0.0.1:1", []string{"Bearer apps" + secretEnd}, 403, "the token of apps does not cover this path", challenge + `, error="insufficient_scope"`},
		{"one too short to be one", "update/phys?app01", "127.0.0.1:1", []string{"Bearer deploy"}, 401, "a token is required", challenge},
		{"a password", "update/phys?app01", "127.0.0.1:1", []string{"Basic ZGVwbG95Og=="}, 401, "a token is required", challenge},
		{"two fields, one of them good", "update/phys?app01", "127.0.0.1:1", []string{"Bearer deploy" + secretEnd, "Bearer x"}, 401, "a token is required", challenge},
		{"the address still counts", "update/phys?app01", "192.0.2.7:1", []string{"Bearer deploy" + secretEnd}, 403, "192.0.2.7 may not use update", ""},
		{"and whoever may not by it hears of no token", "update/phys?app01", "192.0.2.7:1", nil, 403, "192.0.2.7 may not use update", ""},
		{"where there is nothing, as long as some part is open", "nonsense", "127.0.0.1:1", nil, 404, "unknown path", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFake()
			w := prove(withTokens(f), tt.target, tt.from, tt.sent...)
			if got := w.Header().Get("WWW-Authenticate"); got != tt.challenge {
				t.Errorf("the challenge is %q, want %q", got, tt.challenge)
			}
			if tt.status != 200 {
				refuses(t, w, tt.status, tt.has)
				if len(f.told) > 0 {
					t.Error("something was done")
				}
				return
			}
			if w.Code != 200 || !strings.Contains(w.Body.String(), tt.has) {
				t.Errorf("%d %s", w.Code, w.Body)
			}
		})
	}
}

func TestUnknownPathNeedsTokenIfAllPartsDo(t *testing.T) {
	h := New(Config{Engine: newFake(), Tokens: []Token{token("all", PartBalance, PartStatus, PartUpdate, PartMirror)}})
	refuses(t, prove(h, "nonsense", "127.0.0.1:1"), 401, "a token is required")
	refuses(t, prove(h, "nonsense", "127.0.0.1:1", "Bearer all"+secretEnd), 404, "unknown path")
	refuses(t, prove(h, "balance?farm_one", "127.0.0.1:1"), 401, "a token is required")
	says(t, prove(h, "balance?farm_one", "127.0.0.1:1", "Bearer all"+secretEnd), 200, "app01\n")
}

func TestUpdateRecordsTokenName(t *testing.T) {
	f := newFake()
	h := New(Config{Engine: f, Tokens: []Token{token("deploy", PartUpdate), token("twin", PartUpdate)}, Allow: everybody})
	for _, tt := range []struct{ target, sent, by string }{
		{"update/phys?app01,o=off", "Bearer deploy" + secretEnd, "deploy at 10.0.0.7"},
		{"update/phys?app01,o=on", "Bearer twin" + secretEnd, "twin at 10.0.0.7"},
	} {
		if w := prove(h, tt.target, "10.0.0.7:1", tt.sent); w.Code != 200 || f.by != tt.by {
			t.Errorf("%s: %d, by %q, want %q", tt.target, w.Code, f.by, tt.by)
		}
	}
	// Exchanges are used again: what one request has proven is not the next one's.
	if prove(New(Config{Engine: f, Allow: everybody}), "update/phys?app01", "10.0.0.7:1"); f.by != "10.0.0.7" {
		t.Errorf("without tokens it is by %q", f.by)
	}
	if w := prove(h, "update/phys?app01", "10.0.0.7:1"); w.Code != 401 {
		t.Errorf("the request after one with a token: %d", w.Code)
	}
	if w := prove(h, "status/farm?f=%h", "10.0.0.7:1"); w.Header().Get("WWW-Authenticate") != "" {
		t.Error("the challenge of the request before is sent again")
	}
}

func everybody(Part, netip.Addr) bool { return true }

// FuzzBearer reads any field: whatever is taken for a token can be sent as one, and stays the same.
func FuzzBearer(f *testing.F) {
	for _, s := range []string{
		"", "Bearer", "Bearer ", "Bearer deploy" + secretEnd, "bearer   deploy" + secretEnd + "  ", "Basic x", "Bearer a b" + secretEnd,
		"Bearer \x7f" + secretEnd, "BEARER\t" + secretEnd, "Bearer " + strings.Repeat("x", MaxToken+1),
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, field string) {
		text, ok := parseBearerToken([]string{field})
		if !ok {
			return
		}
		if !ValidToken(text) || !strings.Contains(field, text) {
			t.Errorf("%q: %q is taken for a token", field, text)
		}
		again, ok := parseBearerToken([]string{"Bearer " + text})
		if d := cmp.Diff(text, again); !ok || d != "" {
			t.Errorf("%q: sent again it is another one: %s", field, d)
		}
	})
}
