package athena

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
)

// The tests in this file check compatibility with mod_athena's documented HTTP interface. The
// number in a test's name identifies the compatibility requirement that it covers.

func TestAthena02ThePathIsAthenaByDefaultAndChangeable(t *testing.T) {
	for _, tt := range []struct {
		name, path, target string
		status             int
	}{
		{"the default", "", "/athena/balance?farm_one", 200},
		{"default with another request path", "", "/ath/balance?farm_one", 404},
		{"custom path", "/ath", "/ath/balance?farm_one", 200},
		{"custom path replaces the default", "/ath", "/athena/balance?farm_one", 404},
		{"trailing slash", "/my/athena/", "/my/athena/balance?farm_one", 200},
		{"no leading slash", "ath", "/ath/balance?farm_one", 200},
		{"everything", "/", "/balance?farm_one", 200},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := get(New(Config{Engine: newFakeEngine(), Path: tt.path}), tt.target)
			if w.Code != tt.status {
				t.Errorf("%s: got %d %s, want %d", tt.target, w.Code, w.Body, tt.status)
			}
		})
	}
}

func TestAthena03AnyPathBelowIsAnsweredByTheEngine(t *testing.T) {
	h, _ := newHandler()
	for _, target := range []string{
		"/athena", "/athena/", "/athena/nonsense", "/athena/status", "/athena/status/", "/athena/update/engine?h=x",
		"/athena/balance//?farm_one", "/athena/balance/farm_one", "/athena/../etc/passwd",
		"/athena/status/phys/x\n", "/athena/Balance?farm_one",
	} {
		checkErrorResponse(t, get(h, target), http.StatusNotFound, "status/farm, status/phys")
	}
}

func TestAthena04AllPathsAreRecognised(t *testing.T) {
	h, _ := newHandler()
	for _, tt := range []struct {
		path, query string
		status      int
	}{
		{"balance", "farm_one", 200},
		{"status/farm", "h=farm_one", 200},
		{"status/phys", "h=app01", 200},
		{"status/engine", "true", 200},
		{"update/farm", "h=farm_one,state=on", 200},
		{"update/phys", "h=app01,load1=0.4", 200},
		{"mirror/farm", "x", 403},
		{"mirror/phys", "x", 403},
		{"status/debug", "true", 200},
	} {
		for _, slash := range []string{"", "/"} {
			w := get(h, "/athena/"+tt.path+slash+"?"+tt.query)
			if w.Code != tt.status {
				t.Errorf("%s%s: got %d %s, want %d", tt.path, slash, w.Code, w.Body, tt.status)
			}
			if tt.status == 403 {
				checkResponse(t, w, 403, "error: mirroring is not enabled\n")
			}
		}
	}
}

func TestAthena05AllRepliesAreTextPlain(t *testing.T) {
	h, f := newHandler()
	for _, target := range []string{
		"balance?farm_one", "balance?farm_one,n=2,f=url,explain", "balance?empty", "balance?nobody", "balance", "status/farm",
		"status/phys?f=%h", "status/engine?help", "status/debug?true", "update/phys?h=app01", "update/phys?h=app01,state=out",
		"mirror/phys?x", "nonsense",
	} {
		w := get(h, "/athena/"+target)
		if kind := w.Header().Get("Content-Type"); kind != "text/plain; charset=utf-8" {
			t.Errorf("%s: got %d with Content-Type %s, want text/plain", target, w.Code, kind)
		}
		if body := w.Body.String(); (body != "" && !strings.HasSuffix(body, "\n")) || strings.Contains(body, "\r") {
			t.Errorf("%s: %q: lines do not end with LF", target, body)
		}
	}
	f.failWith = errBroken
	if w := get(h, "/athena/balance?farm_one"); w.Header().Get("Content-Type") != "text/plain; charset=utf-8" {
		t.Errorf("engine error: got %d %v, want text/plain", w.Code, w.Header())
	}
}

func TestAthena06EscapedArgumentsEqualPlainOnes(t *testing.T) {
	for _, args := range []string{
		`status/phys?h=app01,f="%h,%c"`, "status/phys?h=app*;h=db01,f=%%%-9h|", `status/farm?farm_one,f="%h\t%m\n"`,
		"balance?farm_one,n=2", "balance?farm_two;farm_one", "status/phys?h=nobody", "status/phys?h=app01,f=%Z",
		`update/phys?h=app01,state=off,why="a; b, c"`,
	} {
		path, query, _ := strings.Cut(args, "?")
		var all strings.Builder
		for i := range len(query) {
			fmt.Fprintf(&all, "%%%02x", query[i])
		}
		some := strings.NewReplacer("%", "%25", `"`, "%22", " ", "%20", ",", "%2C").Replace(query)
		plain, _ := newHandler()
		want := get(plain, "/athena/"+args)
		for _, escaped := range []string{all.String(), some} {
			h, _ := newHandler()
			got := get(h, "/athena/"+path+"?E"+escaped)
			// Do not compare the bodies of 400 responses. They contain byte positions, which depend
			// on how the query was encoded.
			if got.Code != want.Code || (got.Body.String() != want.Body.String() && want.Code != http.StatusBadRequest) {
				t.Errorf("E%s: %d %q, plain %d %q", escaped, got.Code, got.Body, want.Code, want.Body)
			}
		}
	}
}

func TestAthena07TheDocumentedExampleHasTwoArguments(t *testing.T) {
	for _, raw := range []string{
		`Eh=app01,f="%h,%c"`, `h=app01,f="%h,%c"`, `Eh=app01,f=%22%25h,%25c%22`, `Eh=app01%2Cf=%22%h%2c%c%22`,
	} {
		var q query
		if err := q.parseQueryString(raw); err != nil || len(q.requestEnds) != 1 || len(q.args) != 2 {
			t.Fatalf("%s: %v, %v", raw, q, err)
		}
		if a, b := q.args[0], q.args[1]; a.key != "h" || a.value != "app01" || b.key != "f" || b.value != "%h,%c" {
			t.Errorf("%s: %+v", raw, q.args)
		}
	}
	h, _ := newHandler()
	checkResponse(t, get(h, `/athena/status/phys/?Eh=app01,f="%h,%c"`), 200, "app01,0.25\napp01,0.25\n") // app01 is in two farms
}

func TestAthena08BalanceNamesExactlyOneMember(t *testing.T) {
	h, f := newHandler()
	for _, target := range []string{"/athena/balance/?farm_one", "/athena/balance?farm_one"} {
		checkResponse(t, get(h, target), 200, "app01\n")
	}
	if f.assigned() != 2 {
		t.Errorf("%d assignments were counted, want 2", f.assigned())
	}
}

func TestAthena15StatusNeverWritesAndHasItsOwnNetwork(t *testing.T) {
	f := newFakeEngine()
	h := New(Config{Engine: f, Now: fixedNow, Allow: func(p Part, a netip.Addr) bool {
		switch p {
		case PartStatus:
			return netip.MustParsePrefix("10.1.0.0/16").Contains(a)
		case PartUpdate:
			return netip.MustParsePrefix("10.2.0.0/16").Contains(a)
		}
		return false
	}})
	ask := func(from, path string) int {
		r := httptest.NewRequest(http.MethodGet, "/athena/"+path, nil)
		r.RemoteAddr = from + ":1234"
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}
	for _, tt := range []struct {
		from, path string
		status     int
	}{
		{"10.1.0.7", "status/phys?h=app01", 200},
		{"10.1.0.7", "status/debug?true", 200},
		{"10.1.0.7", "update/phys?h=app01,state=off", 403},
		{"10.2.0.7", "update/phys?h=app01,state=off", 200},
		{"10.2.0.7", "status/phys?h=app01", 403},
		{"10.2.0.7", "balance?farm_one", 403},
		{"10.1.0.7", "mirror/phys?h=app01", 403},
	} {
		if got := ask(tt.from, tt.path); got != tt.status {
			t.Errorf("%s requesting %s: got %d, want %d", tt.from, tt.path, got, tt.status)
		}
	}
	if len(f.updates) != 1 {
		t.Fatalf("got %d updates, want 1", len(f.updates))
	}
	for _, target := range []string{"h=app01,state=off", "h=app01,load1=9", "app01,why=x"} {
		if got := ask("10.1.0.7", "status/phys?"+target); got != 400 {
			t.Errorf("status of %s: %d, want 400", target, got)
		}
	}
	if len(f.updates) != 1 || len(f.queries) != 0 {
		t.Errorf("status requests changed the engine: %v, %v", f.updates, f.queries)
	}
}

func TestAthena16SixteenEmbeddedRequestsPassAndSeventeenDoNot(t *testing.T) {
	for _, tt := range []struct {
		path, one string
		count     func(*fakeEngine) int
	}{
		{"balance", "farm_one", func(f *fakeEngine) int { return f.assigned() }},
		{"update/phys", "h=app01,load1=0.4", func(f *fakeEngine) int { return len(f.updates) }},
		{"update/farm", "h=farm_one,state=on", func(f *fakeEngine) int { return len(f.updates) }},
		{"status/phys", "h=db01,f=%h", func(*fakeEngine) int { return 0 }},
	} {
		t.Run(tt.path, func(t *testing.T) {
			h, f := newHandler()
			all := strings.Repeat(tt.one+";", 15) + tt.one
			w := get(h, "/athena/"+tt.path+"?"+all)
			if w.Code != 200 {
				t.Fatalf("16 requests: got %d %s, want 200", w.Code, w.Body)
			}
			if lines := strings.Count(w.Body.String(), "\n"); !strings.HasPrefix(tt.path, "update") && lines != 16 {
				t.Errorf("16 requests: got %d lines, want 16", lines)
			}
			before := tt.count(f)
			if tt.path != "status/phys" && before != 16 {
				t.Errorf("16 requests: %d were executed, want 16", before)
			}
			w = get(h, "/athena/"+tt.path+"?"+all+";"+tt.one)
			checkErrorResponse(t, w, 400, fmt.Sprintf("at byte %d: request 17 exceeds the limit", len(all)+2))
			if after := tt.count(f); after != before {
				t.Errorf("17 requests: %d were executed, want 0", after-before)
			}
		})
	}
}
