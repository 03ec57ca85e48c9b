package athena

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"unicode"

	"pgregory.net/rapid"
)

func TestBodies(t *testing.T) {
	for _, tt := range []struct{ name, kind, body, want string }{
		{"a form", formContentType, "h=app01&load1=0.4&state=off&why=new+disk", "app01 off (new disk) load1=0.4"},
		{"a form with several requests", formContentType, "h=app01&load1=0.4&h=app02&load1=0.7", "app01 load1=0.4; app02 load1=0.7"},
		{"a form with several names in a request", formContentType, "h=app01&h=app02&load1=1&h=db01", "app01 load1=1; app02 load1=1; db01"},
		{"a form with a word", formContentType, "app01&load1=1", "app01 load1=1"},
		{"a form with escapes", formContentType + "; charset=utf-8", "h=app%301&state=off&why=%22a%2Cb%26%22", `app01 off ("a,b&")`},
		{"an object", jsonContentType, `{"h": "app01", "load1": 0.4}`, "app01 load1=0.4"},
		{
			"a list", jsonContentType, `[{"h":"app01","load1":"0.4"},{"name":"app02","state":"off","why":"a \"b\""}]`,
			`app01 load1=0.4; app02 off (a "b")`,
		},
		{"a list as a name", jsonContentType, `{"name":["app01","app02"],"health":"down"}`, "app01 down; app02 down"},
		{"nested stats object", jsonContentType, `{"name":"app01","stats":{"load1":1e1,"db":17}}`, "app01 load1=10 db=17"},
		{"form with a BOM and CRLF", formContentType, "\ufeffh=app01&load1= 0.4\r\n", "app01 load1=0.4"},
		{"JSON sent as a form", formContentType, `{"h":"app01"}`, "app01"},
		{"PowerShell's UTF-16", jsonContentType, "\xff\xfe" + strings.Join(strings.Split(`{"h":"app01"}`, ""), "\x00") + "\x00", "app01"},
		{"only statistic names are case-sensitive", jsonContentType, `{"Name":"app01","State":"OFF","Load1":1}`, "app01 off Load1=1"},
		{"a pattern", jsonContentType, `{"name":"app*"}`, "app01; app02"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, f := newHandler()
			checkResponse(t, send(h, http.MethodPost, "/athena/update/phys", tt.kind, tt.body), 200, "")
			if got := formatUpdates(f.updates); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestInvalidBodiesAreRejected(t *testing.T) {
	for _, tt := range []struct {
		name, kind, body string
		status           int
		has              string
	}{
		{"an empty form", formContentType, "", 400, "expected the name of a physical"},
		{"a form that does not begin with a name", formContentType, "load1=1&h=app01", 400, "at byte 1: expected the name"},
		{"a form with an empty pair", formContentType, "h=app01&&load1=1", 400, "at byte 9: expected key=value"},
		{"a form with a bad escape", formContentType, "h=app01&why=%zz", 400, "at byte 9: expected two hexadecimal digits"},
		{"a form with a newline", formContentType, "h=app01&state=off&why=a%0ab", 400, "at byte 19: expected UTF-8 text"},
		{"a form with a bad value", formContentType, "h=app01&load1=-1", 400, "at byte 15: expected a non-negative number"},
		{"Latin-1", jsonContentType, `{"h":"app01","state":"off","why":"L` + "\xfcfter\"}", 400, "invalid UTF-8 in the body at byte 36"},
		{"not JSON", jsonContentType, "h=app01", 400, "at byte 1: invalid JSON"},
		{"JSON that ends early", jsonContentType, `{"h":"app01"`, 400, "at byte 13: invalid JSON"},
		{"data after the JSON value", jsonContentType, `{"h":"app01"} {}`, 400, "at byte 15: unexpected data after"},
		{"neither object nor list", jsonContentType, `"app01"`, 400, "at byte 1: expected an object"},
		{"string in the list", jsonContentType, `[{"h":"app01"}, "app02"]`, 400, "at byte 17: expected an object"},
		{"an empty list", jsonContentType, `[]`, 400, "expected the name of a physical"},
		{"an empty object", jsonContentType, `[{"h":"app01"},{}]`, 400, "expected the name of a physical in each request"},
		{"null", jsonContentType, `{"h":"app01","load1":null}`, 400, `at byte 22: expected a string, a number, true or false for "load1"`},
		{"an object in an object", jsonContentType, `{"h":"app01","load1":{"x":1}}`, 400, "at byte 22: expected a string"},
		{"a list in a list", jsonContentType, `{"h":["app01",["app02"]]}`, 400, "at byte 15: expected a string"},
		{"name key inside stats", jsonContentType, `{"h":"app01","stats":{"db":17,"h":"app02"}}`, 400, `at byte 31: "h" is a reserved name`},
		{"state key inside stats", jsonContentType, `{"h":"app01","stats":{"state":"off"}}`, 400, `at byte 23: "state" is a reserved name`},
		{"lists of statistics", jsonContentType, `{"h":"app01","stats":{"load1":[1,2]}}`, 400, "at byte 31: expected a string"},
		{"a key twice", jsonContentType, `{"h":"app01","load1":1,"load1":2}`, 400, `at byte 24: "load1" is given twice`},
		{"a number that is too large", jsonContentType, `{"h":"app01","load1":1e999}`, 400, "at byte 22: expected a non-negative number"},
		{"a key without a name", jsonContentType, `{"":"app01"}`, 400, "at byte 2: expected a name"},
		{"control characters", jsonContentType, `{"h":"app01\n"}`, 400, "expected UTF-8 text"},
		{"one unknown physical among others", jsonContentType, `[{"h":"app01"},{"h":"app09"}]`, 404, `unknown physical "app09"`},
		{"unsupported content type", "text/plain", "h=app01", 415, "send application/x-www-form-urlencoded or application/json"},
		{"no content type", "", "h=app01", 415, "send application/x-www-form-urlencoded"},
		{"too large", formContentType, "h=app01&why=" + strings.Repeat("x", maxBodyBytes), 413, "larger than 1048576 bytes"},
		{"too many requests", formContentType, strings.Repeat("h=app01&load1=1&", 1001) + "h=app01", 413, "more than 1000"},
		{"too many arguments", jsonContentType, `{"h":[` + strings.Repeat(`"app01",`, 128) + `"app01"]}`, 400, "at most 128 arguments"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, f := newHandler()
			checkErrorResponse(t, send(h, http.MethodPost, "/athena/update/phys", tt.kind, tt.body), tt.status, tt.has)
			if len(f.updates) != 0 {
				t.Errorf("got updates %s, want none", formatUpdates(f.updates))
			}
		})
	}
}

func TestAPOSTHasItsArgumentsInItsBody(t *testing.T) {
	h, f := newHandler()
	checkErrorResponse(t, send(h, http.MethodPost, "/athena/update/phys?h=app01", formContentType, "load1=1"), 400, "in the body")
	if len(f.updates) != 0 {
		t.Errorf("got updates %s, want none", formatUpdates(f.updates))
	}
}

func TestAThousandUpdatesFitIntoOneBody(t *testing.T) {
	h, f := newHandler()
	body := strings.TrimSuffix(strings.Repeat("h=app01&load1=0.25&db=17&", 1000), "&")
	checkResponse(t, send(h, http.MethodPost, "/athena/update/phys", formContentType, body), 200, "")
	if len(f.updates) != 1000 {
		t.Errorf("got %d updates, want 1000", len(f.updates))
	}
}

func TestABodyHoldsAtMostAThousandRequests(t *testing.T) {
	var q query
	if err := q.parseForm(strings.Repeat("a&n=2&", 999)+"a", isFarmArg); err != nil || len(q.requestEnds) != 1000 {
		t.Errorf("got %d requests, error %v; want 1000", len(q.requestEnds), err)
	}
	for name, err := range map[string]error{
		"form": new(query).parseForm(strings.Repeat("a&n=2&", 1000)+"a", isFarmArg),
		"JSON": new(query).parseJSON([]byte("[" + strings.Repeat("{},", 1000) + "{}]")),
	} {
		if err == nil || errorStatusCode(err) != http.StatusRequestEntityTooLarge {
			t.Errorf("%s with 1001 requests: got %v, want a 413 error", name, err)
		}
	}
}

func TestBalanceByPOST(t *testing.T) {
	for _, tt := range []struct{ name, kind, body, want string }{
		{"a form", formContentType, "farm=farm_two&n=2&farm=farm_one&f=url", "app01 www1\nhttp://app01.example:8080\n"},
		{"a form of words", formContentType, "farm_two&farm_one&explain&East", "app01\n# byAge 6  app01 app02\n# a\ufffd[31mred\ufffdline\n" +
			"app01\n# byAge 6  app01 app02\n# a\ufffd[31mred\ufffdline\ndb01\n"},
		{"JSON", jsonContentType, `[{"farm":["farm_two","farm_one"],"n":2,"explain":false},{"farm":"East"}]`, "app01 www1\napp01\ndb01\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, _ := newHandler()
			checkResponse(t, send(h, http.MethodPost, "/athena/balance", tt.kind, tt.body), 200, tt.want)
		})
	}
}

func TestQueryFormAndJSONAreEquivalent(t *testing.T) {
	name := rapid.SampledFrom([]string{"app01", "app02", "db01"})
	rapid.Check(t, func(t *rapid.T) {
		var grammar, form []string
		var objects []map[string]any
		for range rapid.IntRange(1, 5).Draw(t, "requests") {
			h, why := name.Draw(t, "name"), rapid.StringMatching(`[ -~ä]{1,10}`).Draw(t, "why")
			load := rapid.Float64Range(0, 1e9).Draw(t, "load")
			text := string(appendNumber(nil, load))
			grammar = append(grammar, formatQuery([][]arg{{
				{key: "h", value: h}, {key: "load1", value: text}, {key: "state", value: "off"}, {key: "why", value: why},
			}}))
			form = append(form, fmt.Sprintf("h=%s&load1=%s&state=off&why=%s", h, text, url.QueryEscape(why)))
			objects = append(objects, map[string]any{"h": h, "load1": load, "state": "off", "why": why})
		}
		asJSON, err := json.Marshal(objects)
		if err != nil {
			t.Fatal(err)
		}
		apply := func(method, query, kind, body string) string {
			h, f := newHandler()
			if w := send(h, method, "/athena/update/phys"+query, kind, body); w.Code != 200 {
				t.Fatalf("%s %s: %d %s", query, body, w.Code, w.Body)
			}
			return formatUpdates(f.updates)
		}
		want := apply("GET", "?E"+url.QueryEscape(strings.Join(grammar, ";")), "", "")
		for kind, body := range map[string]string{formContentType: strings.Join(form, "&"), jsonContentType: string(asJSON)} {
			if got := apply("POST", "", kind, body); got != want {
				t.Errorf("%s: %s, want %s", body, got, want)
			}
		}
	})
}

// checkReply checks the rules that hold for every response: for example, the status code must be a
// known one, and a failed request must not update the engine.
func checkReply(t *testing.T, path string, w *httptest.ResponseRecorder, engine *fakeEngine, most int) {
	t.Helper()
	body := w.Body.String()
	switch w.Code {
	case 200, 400, 403, 404, 413, 503:
	default:
		t.Errorf("%s: status %d: %s", path, w.Code, body)
	}
	odd := func(r rune) bool { return r != '\n' && r != '\t' && !unicode.IsPrint(r) }
	if i := strings.IndexFunc(body, odd); i >= 0 && !strings.Contains(path, "status") { // a status format may contain any character
		t.Errorf("%s: %q has an unprintable character at %q", path, body, body[i:])
	}
	if w.Code != 200 && w.Code != 503 && (!strings.HasPrefix(body, "error: ") || strings.Count(body, "\n") != 1) {
		t.Errorf("%s: got %d %q, want a one-line error", path, w.Code, body)
	}
	if (w.Code != 200 && len(engine.updates) > 0) || len(engine.updates) > most {
		t.Errorf("%s: status %d with %d updates, which are too many", path, w.Code, len(engine.updates))
	}
	if n := engine.assigned(); w.Code != 200 && w.Code != 503 && n > 0 {
		t.Errorf("%s: status %d with %d assignments, want none", path, w.Code, n)
	}
	for _, u := range engine.updates {
		for _, s := range u.Stats {
			if !isFinite(s.Value) || s.Value < 0 {
				t.Errorf("%s: %s is %v", path, s.Name, s.Value)
			}
		}
		if indexInvalidChar(u.Name) >= 0 || indexInvalidChar(u.Why) >= 0 {
			t.Errorf("%s: update with invalid characters: %+v", path, u)
		}
	}
}

func fuzzBody(f *testing.F, kind string) {
	f.Fuzz(func(t *testing.T, body string) {
		for _, path := range []string{"balance", "update/farm", "update/phys"} {
			h, engine := newHandler()
			checkReply(t, path, send(h, http.MethodPost, "/athena/"+path, kind, body), engine, maxRequests)
		}
	})
}

// FuzzForm sends arbitrary text as a form-encoded request body.
func FuzzForm(f *testing.F) {
	for _, s := range []string{
		"", "h=app01&load1=0.4&h=app02&state=off&why=x+y", "&", "=", "h=%", "h=app01&load1=NaN", "farm=farm_one&n=2&explain",
		"farm_one&done=app01",
		"h=*&state=off", "h=app01&h=app02", "%00=%00",
	} {
		f.Add(s)
	}
	fuzzBody(f, formContentType)
}

// FuzzJSON sends arbitrary text as a JSON request body.
func FuzzJSON(f *testing.F) {
	for _, s := range []string{
		"", "[]", "{}", `[{"h":"app01","load1":0.4},{"name":["app02"],"stats":{"db":17}}]`, `{"farm":"farm_one","n":2,"explain":true}`,
		`{"h":"app01","load1":1e999}`, `{"stats":{"stats":{}}}`, `[[[[[[`, `{"h":null}`, `{"h":"\ud800"}`, `{"h":"app01"}x`,
		`{"h":"app01",}`,
	} {
		f.Add(s)
	}
	fuzzBody(f, jsonContentType)
}
