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

// field is an HTTP header.
type field struct{ name, value string }

func TestAccessControl(t *testing.T) {
	allow := func(p Part, a netip.Addr) bool {
		return a.IsLoopback() || (p == PartStatus && netip.MustParsePrefix("10.0.0.0/8").Contains(a))
	}
	for _, tt := range []struct {
		name, from, path string
		head             field
		status           int
		has              string
	}{
		{"allowed client", "127.0.0.1:1", "balance?farm_one", field{}, 200, "app01"},
		{"allowed IPv6 client", "[::1]:1", "balance?farm_one", field{}, 200, "app01"},
		{"IPv4-mapped address", "[::ffff:127.0.0.1]:1", "balance?farm_one", field{}, 200, "app01"},
		{"IPv4-mapped address matches an IPv4 network", "[::ffff:10.0.0.7]:1", "status/farm?f=%h", field{}, 200, "farm_one"},
		{"IPv4-mapped address through a proxy", "127.0.0.1:1", "status/farm?f=%h", field{"X-Forwarded-For", "::ffff:10.0.0.7"}, 200, "farm_one"},
		{"status client reads the status", "10.0.0.7:1", "status/farm?f=%h", field{}, 200, "farm_one"},
		{"status client cannot use balance", "10.0.0.7:1", "balance?farm_one", field{}, 403, "10.0.0.7 may not use balance: see athena.allow and athena.allow_balance"},
		{"status client gets 404 for an unknown path", "10.0.0.7:1", "nonsense", field{}, 404, "unknown path"},
		{"outside client", "192.0.2.7:1", "status/farm", field{}, 403, "192.0.2.7 may not use status"},
		{"outside client gets 403 for an unknown path", "192.0.2.7:1", "nonsense", field{}, 403, "192.0.2.7 may not use the Athena API"},
		{"outside client gets 403 for an unknown path with a query", "192.0.2.7:1", "nonsense?x", field{}, 403, "may not"},
		{"outside client in X-Forwarded-For", "127.0.0.1:1", "balance?farm_one", field{"X-Forwarded-For", "127.0.0.1, 192.0.2.7"}, 403, "192.0.2.7"},
		{"outside client in X-Real-Ip", "127.0.0.1:1", "balance?farm_one", field{"X-Real-Ip", "192.0.2.7:80"}, 403, "192.0.2.7"},
		{"outside client in Forwarded", "127.0.0.1:1", "balance?farm_one", field{"Forwarded", `for="[2001:db8::7]:80";a=b`}, 403, "2001:db8::7"},
		{"allowed client in Forwarded", "127.0.0.1:1", "balance?farm_one", field{"Forwarded", `For=127.0.0.2;By="[::1]"`}, 200, "app01"},
		{"unknown client in Forwarded", "127.0.0.1:1", "balance?farm_one", field{"Forwarded", "for=unknown"}, 403, "cannot determine the client address"},
		{"incomplete Forwarded header", "127.0.0.1:1", "balance?farm_one", field{"Forwarded", "for"}, 403, "cannot determine the client address"},
		{"invalid address", "127.0.0.1:1", "balance?farm_one", field{"X-Forwarded-For", "\x1b"}, 403, "cannot determine the client address"},
		{"too many addresses", "127.0.0.1:1", "balance?farm_one", field{"X-Forwarded-For", strings.Repeat("::1,", 40) + "::1"}, 403, "more than 32"},
		{"no address", "@", "balance?farm_one", field{}, 403, "cannot determine the client address"},
		{"cross-site update", "127.0.0.1:1", "update/phys?app01", field{"Sec-Fetch-Site", "cross-site"}, 403, "another site"},
		{"same-site update", "127.0.0.1:1", "update/phys?app01", field{"Sec-Fetch-Site", "same-site"}, 403, "another site"},
		{"cross-site update with only Origin", "127.0.0.1:1", "update/phys?app01", field{"Origin", "http://evil.example"}, 403, "another site"},
		{"browser update without fetch metadata", "127.0.0.1:1", "update/phys?app01", field{"User-Agent", "Mozilla/5.0 (X11; Linux x86_64)"}, 403, "another site"},
		{"non-browser client", "127.0.0.1:1", "update/phys?app01", field{"User-Agent", "curl/8.0"}, 200, ""},
		{"the address bar of a browser", "127.0.0.1:1", "update/phys?app01", field{"Sec-Fetch-Site", "none"}, 200, ""},
		{"cross-site status request is allowed", "127.0.0.1:1", "status/farm?f=%h", field{"Sec-Fetch-Site", "cross-site"}, 200, "farm_one"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFakeEngine()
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
					t.Errorf("got %d %s, want 200 with %q", w.Code, w.Body, tt.has)
				}
				return
			}
			checkErrorResponse(t, w, tt.status, tt.has)
			if len(f.updates) > 0 || len(f.queries) > 0 {
				t.Error("a rejected request reached the engine")
			}
		})
	}
}

func TestDefaultAccessIsLoopbackOnly(t *testing.T) {
	for from, want := range map[string]int{"127.0.0.1:1": 200, "[::1]:1": 200, "10.58.4.1:1": 403} {
		r := httptest.NewRequest(http.MethodGet, "/athena/balance?farm_one", nil)
		r.RemoteAddr = from
		w := httptest.NewRecorder()
		New(Config{Engine: newFakeEngine()}).ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("%s: %d, want %d", from, w.Code, want)
		}
	}
}

func TestUpdateRecordsSender(t *testing.T) {
	f := newFakeEngine()
	r := httptest.NewRequest(http.MethodGet, "/athena/update/phys?app01", nil)
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("X-Forwarded-For", "127.0.0.7")
	New(Config{Engine: f}).ServeHTTP(httptest.NewRecorder(), r)
	if f.by != "127.0.0.1 for 127.0.0.7" {
		t.Errorf("got sender %q, want \"127.0.0.1 for 127.0.0.7\"", f.by)
	}
}

// The token helper returns a Token that grants access to the given parts of the API. Its secret is
// the token's name followed by the constant secretSuffix.
func token(name string, opens ...Part) Token {
	return Token{Name: name, Hash: sha256.Sum256([]byte(name + secretSuffix)), Parts: opens}
}

const secretSuffix = "-0123456789abcdef"

// withTokens returns a handler that requires a token only for the update and mirror endpoints.
func withTokens(f *fakeEngine) http.Handler {
	return New(Config{Engine: f, Now: fixedNow, Tokens: []Token{
		token("deploy", PartUpdate), token("twin", PartMirror, PartUpdate), token("apps", PartMirror),
	}})
}

// getWithAuth sends a GET request with the given Authorization values.
func getWithAuth(h http.Handler, target, from string, values ...string) *httptest.ResponseRecorder {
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
		{"unprotected part needs no token", "balance?farm_one", "127.0.0.1:1", nil, 200, "app01", ""},
		{"unprotected part ignores credentials", "status/farm?f=%h", "127.0.0.1:1", []string{"Basic eDp5"}, 200, "farm_one", ""},
		{"valid token", "update/phys?app01", "127.0.0.1:1", []string{"Bearer deploy" + secretSuffix}, 200, "", ""},
		{"lower-case scheme", "update/phys?app01", "127.0.0.1:1", []string{"bearer  deploy" + secretSuffix}, 200, "", ""},
		{"second token for the same part", "update/farm?farm_two,o=off", "127.0.0.1:1", []string{"Bearer twin" + secretSuffix}, 200, "", ""},
		{"none", "update/phys?app01", "127.0.0.1:1", nil, 401, "a token is required: send Authorization: Bearer TOKEN", challenge},
		{"unknown token", "update/phys?app01", "127.0.0.1:1", []string{"Bearer nobody" + secretSuffix}, 401, "unknown token", challenge + `, error="invalid_token"`},
		{"token is case-sensitive", "update/phys?app01", "127.0.0.1:1", []string{"Bearer DEPLOY" + secretSuffix}, 401, "unknown token", challenge + `, error="invalid_token"`},
		{"token for other parts", "update/phys?app01", "127.0.0.1:1", []string{"Bearer apps" + secretSuffix}, 403, "the token of apps does not cover this path", challenge + `, error="insufficient_scope"`},
		{"token too short", "update/phys?app01", "127.0.0.1:1", []string{"Bearer deploy"}, 401, "a token is required", challenge},
		{"basic authentication", "update/phys?app01", "127.0.0.1:1", []string{"Basic ZGVwbG95Og=="}, 401, "a token is required", challenge},
		{"two headers, one valid", "update/phys?app01", "127.0.0.1:1", []string{"Bearer deploy" + secretSuffix, "Bearer x"}, 401, "a token is required", challenge},
		{"valid token from an outside address", "update/phys?app01", "192.0.2.7:1", []string{"Bearer deploy" + secretSuffix}, 403, "192.0.2.7 may not use update", ""},
		{"outside address gets no challenge", "update/phys?app01", "192.0.2.7:1", nil, 403, "192.0.2.7 may not use update", ""},
		{"unknown path needs no token if some part is unprotected", "nonsense", "127.0.0.1:1", nil, 404, "unknown path", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFakeEngine()
			w := getWithAuth(withTokens(f), tt.target, tt.from, tt.sent...)
			if got := w.Header().Get("WWW-Authenticate"); got != tt.challenge {
				t.Errorf("the challenge is %q, want %q", got, tt.challenge)
			}
			if tt.status != 200 {
				checkErrorResponse(t, w, tt.status, tt.has)
				if len(f.updates) > 0 {
					t.Error("a rejected update reached the engine")
				}
				return
			}
			if w.Code != 200 || !strings.Contains(w.Body.String(), tt.has) {
				t.Errorf("got %d %s, want 200 with %q", w.Code, w.Body, tt.has)
			}
		})
	}
}

func TestUnknownPathNeedsTokenIfAllPartsDo(t *testing.T) {
	h := New(Config{Engine: newFakeEngine(), Tokens: []Token{token("all", PartBalance, PartStatus, PartUpdate, PartMirror)}})
	checkErrorResponse(t, getWithAuth(h, "nonsense", "127.0.0.1:1"), 401, "a token is required")
	checkErrorResponse(t, getWithAuth(h, "nonsense", "127.0.0.1:1", "Bearer all"+secretSuffix), 404, "unknown path")
	checkErrorResponse(t, getWithAuth(h, "balance?farm_one", "127.0.0.1:1"), 401, "a token is required")
	checkResponse(t, getWithAuth(h, "balance?farm_one", "127.0.0.1:1", "Bearer all"+secretSuffix), 200, "app01\n")
}

func TestUpdateRecordsTokenName(t *testing.T) {
	f := newFakeEngine()
	h := New(Config{Engine: f, Tokens: []Token{token("deploy", PartUpdate), token("twin", PartUpdate)}, Allow: allowAll})
	for _, tt := range []struct{ target, sent, by string }{
		{"update/phys?app01,o=off", "Bearer deploy" + secretSuffix, "deploy at 10.0.0.7"},
		{"update/phys?app01,o=on", "Bearer twin" + secretSuffix, "twin at 10.0.0.7"},
	} {
		if w := getWithAuth(h, tt.target, "10.0.0.7:1", tt.sent); w.Code != 200 || f.by != tt.by {
			t.Errorf("%s: %d, by %q, want %q", tt.target, w.Code, f.by, tt.by)
		}
	}
	// The handler reuses its per-request memory. A request without a token must not be attributed
	// to the token of the previous request.
	getWithAuth(New(Config{Engine: f, Allow: allowAll}), "update/phys?app01", "10.0.0.7:1")
	if f.by != "10.0.0.7" {
		t.Errorf("without tokens: got sender %q, want 10.0.0.7", f.by)
	}
	if w := getWithAuth(h, "update/phys?app01", "10.0.0.7:1"); w.Code != 401 {
		t.Errorf("request without a token after one with a token: got %d, want 401", w.Code)
	}
	if w := getWithAuth(h, "status/farm?f=%h", "10.0.0.7:1"); w.Header().Get("WWW-Authenticate") != "" {
		t.Error("the previous request's challenge was sent again")
	}
}

func allowAll(Part, netip.Addr) bool { return true }

// FuzzBearer checks that any token parsed from a header is valid and survives a round trip.
func FuzzBearer(f *testing.F) {
	for _, s := range []string{
		"", "Bearer", "Bearer ", "Bearer deploy" + secretSuffix, "bearer   deploy" + secretSuffix + "  ", "Basic x", "Bearer a b" + secretSuffix,
		"Bearer \x7f" + secretSuffix, "BEARER\t" + secretSuffix, "Bearer " + strings.Repeat("x", MaxToken+1),
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, field string) {
		text, ok := parseBearerToken([]string{field})
		if !ok {
			return
		}
		if !ValidToken(text) || !strings.Contains(field, text) {
			t.Errorf("%q: accepted the invalid token %q", field, text)
		}
		again, ok := parseBearerToken([]string{"Bearer " + text})
		if d := cmp.Diff(text, again); !ok || d != "" {
			t.Errorf("%q: the round trip changed the token: %s", field, d)
		}
	})
}
