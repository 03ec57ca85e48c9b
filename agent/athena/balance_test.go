package athena

import (
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func TestBalance(t *testing.T) {
	for _, tt := range []struct {
		name, query string
		status      int
		body        string
	}{
		{"a farm", "farm_one", 200, "app01\n"},
		{"farms in request order", "farm_two,farm_one", 200, "app01\napp01\n"},
		{"a repeated farm gets two decisions", "farm_two,farm_two", 200, "app01\nwww1\n"},
		{"several members on one line", "farm_two,n=2", 200, "app01 www1\n"},
		{"fewer members than requested", "farm_two,n=3", 200, "app01 www1\n"},
		{"URLs", "farm_two,n=2,f=url", 200, "http://app01.example:8080 http://www1.example:8080\n"},
		{"each request has its own options", "farm_two,n=2;farm_one,format=url", 200, "app01 www1\nhttp://app01.example:8080\n"},
		{"long names", "farm=farm_two,members=2,format=name", 200, "app01 www1\n"},
		{"letters", "h=farm_one,g=farm_two", 200, "app01\napp01\n"},
		{"explain", "farm_one,explain", 200, "app01\n# byAge 6  app01 app02\n# a\ufffd[31mred\ufffdline\n"},
		{"explain disabled", "farm_one,explain=false", 200, "app01\n"},
		{
			"no eligible member", "empty", 503,
			"error: no member of farm \"empty\" is eligible: nobody is in it\nhttp://sorry.example/later?x=1\n",
		},
		{
			"no eligible member in one of two farms", "empty,farm_one", 503,
			"error: no member of farm \"empty\" is eligible: nobody is in it\nhttp://sorry.example/later?x=1\napp01\n",
		},
		{"name that starts with E, with the E prefix", "EEast", 200, "db01\n"},
		{"name that starts with E, with a key", "farm=East", 200, "db01\n"},
		{"JSON", "farm_one,f=json", 200, `[{"farm":"farm_one","members":[{"name":"app01","url":"http://app01.example:8080"}]}]` + "\n"},
		{
			"no eligible member as JSON", "empty,f=json", 503,
			`[{"farm":"empty","members":[],"forward":"http://sorry.example/later?x=1","why":"nobody is in it"}]` + "\n",
		},
		{
			"JSON in one request applies to all", "farm_one;farm_two,f=json", 200,
			`[{"farm":"farm_one","members":[{"name":"app01","url":"http://app01.example:8080"}]},` +
				`{"farm":"farm_two","members":[{"name":"app01","url":"http://app01.example:8080"}]}]` + "\n",
		},
		{"done", "farm_one,done=app01", 200, ""},
		{"done for several members", "farm_one,done=app01,done=app02", 200, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, _ := newHandler()
			checkResponse(t, get(h, "/athena/balance?"+tt.query), tt.status, tt.body)
		})
	}
}

func TestBalanceRejectsInvalidQueries(t *testing.T) {
	for _, tt := range []struct {
		name, query string
		status      int
		has         string
	}{
		{"no farm", "", 400, "at byte 1: expected a farm name, as in balance?farm_one"},
		{"options without a farm", "n=2", 400, "at byte 1: expected a farm name"},
		{"no farm in the second request", "farm_one;n=2", 400, "at byte 10: expected a farm name"},
		{"unknown farm", "nobody", 404, `unknown farm "nobody"; known: farm_one, farm_two, East, empty`},
		{"name that starts with E, without the E prefix", "East", 404, "for East use ?EEast"},
		{"escaped query without the E prefix", "f%22arm", 404, "must begin with E"},
		{"none", "farm_one,n=0", 400, `at byte 12: expected a number of members from 1 to 64, not "0"`},
		{"too many", "farm_one,n=65", 400, "from 1 to 64"},
		{"member count is not a number", "farm_one,n=many", 400, "at byte 12"},
		{"invalid format", "farm_one,f=xml", 400, `at byte 12: expected name, url or json as the format, not "xml"`},
		{"twice", "farm_one,n=2,members=3", 400, `at byte 14: "members" is given twice`},
		{"explain twice", "farm_one,explain,explain", 400, `at byte 18: "explain" is given twice`},
		{"invalid client address", "farm_one,client=me", 400, `at byte 17: expected an IP address as the client, not "me"`},
		{"an unknown argument", "farm_one,weight=3", 400, `at byte 10: unknown argument "weight" for balance`},
		{"done with two farms", "farm_one,farm_two,done=app01", 400, "needs exactly one farm"},
		{"done with an unknown member", "farm_one,done=app09", 404, `unknown physical "app09"`},
		{"too many farms", strings.Repeat("farm_one,", 64) + "farm_one", 400, "too many farms: the maximum is 64"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, f := newHandler()
			checkErrorResponse(t, get(h, "/athena/balance?"+tt.query), tt.status, tt.has)
			if n := f.assigned(); n != 0 {
				t.Errorf("got %d assignments, want 0", n)
			}
		})
	}
}

func TestUnknownFarmReleasesChosenMembers(t *testing.T) {
	h, f := newHandler()
	checkErrorResponse(t, get(h, "/athena/balance?farm_two,n=2;nobody"), 404, "nobody")
	if len(f.queries) != 2 || f.assigned() != 0 {
		t.Errorf("got %d Balance calls and %d assignments, want 2 and 0", len(f.queries), f.assigned())
	}
	checkErrorResponse(t, get(h, "/athena/balance?farm_two,explain;nobody"), 404, "nobody")
	if f.assigned() != 0 {
		t.Errorf("an explained choice was released although it was never counted: %d assignments", f.assigned())
	}
}

func TestFailedQueryReportsNothingDone(t *testing.T) {
	for _, tt := range []struct {
		name, query string
		status      int
		left        int
	}{
		{"valid report", "farm_two,done=app01", 200, 2},
		{"members before their farm", "done=app01,done=www1,farm=farm_two", 200, 1},
		{"unknown member in the same request", "farm_two,done=app01,done=app09", 404, 3},
		{"an unknown member in the next request", "farm_two,done=app01;farm_one,done=app09", 404, 3},
		{"an unknown farm in the next request", "farm_two,done=app01;nobody", 404, 3},
		{"report for an unknown farm", "nobody,done=app01", 404, 3},
		{"error in the next request", "farm_two,done=app01;farm_one,n=0", 400, 3},
		{"an invalid report releases the chosen member", "farm_two;farm_two,done=app09", 404, 3},
		{"a valid report keeps the chosen member", "farm_two;farm_two,done=app01", 200, 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, f := newHandler()
			get(h, "/athena/balance?farm_two,farm_two,farm_two")
			if w := get(h, "/athena/balance?"+tt.query); w.Code != tt.status || f.assigned() != tt.left {
				t.Errorf("got %d %s with %d assignments, want %d with %d", w.Code, w.Body, f.assigned(), tt.status, tt.left)
			}
		})
	}
}

func TestBalanceQuestionPassedToEngine(t *testing.T) {
	h, f := newHandler()
	get(h, "/athena/balance?farm_one,n=3,explain;farm_two,client=::ffff:192.0.2.7")
	want := []Question{
		{Farm: "farm_one", Members: 3, Client: addr("127.0.0.1"), Explain: true},
		{Farm: "farm_two", Members: 1, Client: addr("192.0.2.7")},
	}
	if diff := cmp.Diff(want, f.queries, cmpopts.EquateComparable(want[0].Client)); diff != "" {
		t.Errorf("(- want, + got)\n%s", diff)
	}
}

func TestEngineErrorIsLoggedButNotExposed(t *testing.T) {
	h, f := newHandler()
	f.failWith = errBroken
	w := get(h, "/athena/balance?farm_one")
	checkErrorResponse(t, w, 500, "see the agent's log")
	if strings.Contains(w.Body.String(), "broken") {
		t.Errorf("the response exposes the engine's error: %s", w.Body)
	}
}

// discardWriter is a ResponseWriter that discards the body.
type discardWriter struct {
	head   http.Header
	status int
	bytes  int
}

func (s *discardWriter) Header() http.Header         { return s.head }
func (s *discardWriter) WriteHeader(status int)      { s.status = status }
func (s *discardWriter) Write(b []byte) (int, error) { s.bytes += len(b); return len(b), nil }

// constantEngine is a fake Engine that always returns the same result.
type constantEngine struct {
	*fakeEngine
	members []Chosen
}

func (q constantEngine) Balance(Question) (Choice, error) { return Choice{Members: q.members}, nil }

func newConstantQuery(query string) (http.Handler, *discardWriter, *http.Request) {
	h := New(Config{Engine: constantEngine{newFakeEngine(), []Chosen{{"app01", "http://app01:8080"}}}})
	r := httptest.NewRequest(http.MethodGet, "/athena/balance?"+query, nil)
	r.RemoteAddr = "127.0.0.1:1234"
	return h, &discardWriter{head: make(http.Header)}, r
}

func TestBalanceAllocatesNothing(t *testing.T) {
	info, _ := debug.ReadBuildInfo()
	race := slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) // sync.Pool drops items under the race detector
	for _, query := range []string{"farm_one", "Efarm_one,n=2,f=url", "farm_one,farm_two;farm_three"} {
		h, w, r := newConstantQuery(query)
		if n := testing.AllocsPerRun(100, func() { h.ServeHTTP(w, r) }); n > 0 && !race {
			t.Errorf("%s allocates %v times", query, n)
		}
		if w.status != 200 || w.bytes == 0 {
			t.Errorf("%s: got %d with %d bytes, want 200 with a body", query, w.status, w.bytes)
		}
	}
}

func BenchmarkBalance(b *testing.B) {
	for _, bb := range []struct{ name, query string }{
		{"plain", "farm_one"},
		{"escaped", "E%66arm_one,n=2,f=url"},
		{"sixteen", strings.Repeat("farm_one;", 15) + "farm_one"},
		{"json", "farm_one,f=json"},
	} {
		b.Run(bb.name, func(b *testing.B) {
			h, w, r := newConstantQuery(bb.query)
			b.ReportAllocs()
			for b.Loop() {
				h.ServeHTTP(w, r)
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "queries/s")
			if w.status != 200 {
				b.Errorf("status %d", w.status)
			}
		})
	}
}
