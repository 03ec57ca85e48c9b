package athena

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// mirrorSink records the entries that the handler passes to Config.Mirror.
type mirrorSink struct {
	entries     []node.MirroredState
	listed      int
	differences []string
	err         error
	by          string // sender of the last request
}

func (k *mirrorSink) receive(by string, said []node.MirroredState) (int, []string, error) {
	k.by = by
	if k.err != nil {
		return 0, nil, k.err
	}
	k.entries = append(k.entries, said...)
	return k.listed, slices.Clone(k.differences), nil
}

func newMirrorHandler() (http.Handler, *mirrorSink) {
	k := &mirrorSink{}
	return New(Config{Engine: newFakeEngine(), Now: fixedNow, Mirror: k.receive}), k
}

const (
	sampleID           = "000102030405060708090a0b0c0d0e0f"
	mirroredServerJSON = `[{"name":"app01","age":1.5,"stats":[{"name":"load1","value":0.4,"age":2}],` +
		`"up_down":{"state":"down","why":"no route","by":"10.0.0.8","age":3,"counter":1790000000001,"node":"` + sampleID + `"}}]`
	mirroredFarmJSON = `[{"name":"reports","members":["app01","app02"]},{"name":"empty","members":[]},{"name":"other"}]`
)

func TestAthena19MirrorIsRefusedUnlessEnabled(t *testing.T) {
	h, _ := newHandler()
	for _, method := range []string{"GET", "POST", "PUT"} {
		for _, path := range []string{"/athena/mirror/farm", "/athena/mirror/phys/"} {
			checkResponse(t, send(h, method, path, jsonContentType, mirroredServerJSON), 403, "error: mirroring is not enabled\n")
		}
	}
	on, k := newMirrorHandler()
	checkResponse(t, send(on, "POST", "/athena/mirror/phys", jsonContentType, mirroredServerJSON), 200, "")
	if len(k.entries) != 1 {
		t.Errorf("got %d entries, want 1", len(k.entries))
	}
}

func TestMirrorPassesEntriesToEngine(t *testing.T) {
	h, k := newMirrorHandler()
	checkResponse(t, send(h, "POST", "/athena/mirror/phys", jsonContentType, mirroredServerJSON), 200, "")
	checkResponse(t, send(h, "POST", "/athena/mirror/farm", jsonContentType+"; charset=utf-8", mirroredFarmJSON), 200, "")
	id, _ := node.ParseID(sampleID)
	want := []node.MirroredState{
		{
			Name: "app01", Updated: fixedNow().Add(-1500 * time.Millisecond),
			Stats: []node.Stat{{Name: "load1", Value: 0.4, At: fixedNow().Add(-2 * time.Second)}},
			UpDown: &node.SaidState{
				State: "down", Why: "no route", By: "10.0.0.8", Since: fixedNow().Add(-3 * time.Second), Counter: 1790000000001, Node: id,
			},
		},
		{Farm: true, Name: "reports", Members: []string{"app01", "app02"}},
		{Farm: true, Name: "empty", Members: []string{}},
		{Farm: true, Name: "other"},
	}
	if diff := cmp.Diff(want, k.entries); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
}

func TestMirrorRepliesWithDifferences(t *testing.T) {
	h, k := newMirrorHandler()
	k.listed, k.differences = 1, []string{`farm "shop" is not listed here`, "odd\x1b[2J\nname"}
	w := send(h, "POST", "/athena/mirror/phys", jsonContentType, mirroredServerJSON)
	checkResponse(t, w, 200, "difference: farm \"shop\" is not listed here\ndifference: odd\ufffd[2J\ufffdname\n")
	if kind := w.Header().Get("Content-Type"); kind != "text/plain; charset=utf-8" {
		t.Errorf("got Content-Type %q, want text/plain", kind)
	}
	r := httptest.NewRequest(http.MethodPost, "/athena/mirror/phys", strings.NewReader(mirroredServerJSON))
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("Content-Type", jsonContentType)
	r.Header.Set("Accept", jsonContentType)
	w = httptest.NewRecorder()
	h.ServeHTTP(w, r)
	var got mirrorResponse
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || got.Listed != 1 || len(got.Differences) != 2 ||
		got.Engine != "00ff-20261122T115900.000" {
		t.Errorf("as JSON: %v, %s", err, w.Body)
	}
	if got := get(h, "/athena/status/engine?f=%X").Body.String(); got != "2\n" {
		t.Errorf("got counter %q, want 2", got)
	}
}

func TestMirrorRejectsInvalidRequests(t *testing.T) {
	phys := func(fields string) string { return `[{"name":"app01",` + fields + `}]` }
	state := func(fields string) string {
		return phys(`"on_off":{"state":"off","age":1,"counter":5,"node":"` + sampleID + `",` + fields + `}`)
	}
	for what, tt := range map[string]struct {
		path, body string
		status     int
		has        string
	}{
		"empty body":                         {"phys", "", 400, "at byte 1: expected a JSON list"},
		"an object":                          {"phys", "{}", 400, "at byte 1: expected a JSON list"},
		"unterminated list":                  {"phys", "[", 400, "at byte 2: invalid JSON: unexpected end"},
		"data after the list":                {"phys", "[]  []", 400, "at byte 5: unexpected data after"},
		"a number in the list":               {"phys", "[ 3]", 400, "at byte 3: expected an object, not a number"},
		"null":                               {"phys", "[null]", 400, "expected a name"},
		"broken JSON":                        {"phys", `[{"name":"app01"},{"name":]`, 400, "at byte 19: invalid JSON"},
		"string instead of a number":         {"phys", phys(`"age":"1"`), 400, `"age" cannot be a string`},
		"no name":                            {"phys", `[{"age":1}]`, 400, "expected a name of 1 to 32 bytes"},
		"a long name":                        {"phys", `[{"name":"` + strings.Repeat("a", 33) + `"}]`, 400, "expected a name"},
		"a name with a line end":             {"phys", `[{"name":"a\nb"}]`, 400, "expected a name"},
		"a member without a name":            {"farm", `[{"name":"reports","members":[""]}]`, 400, "member"},
		"members of a physical":              {"phys", phys(`"members":[]`), 400, "only a farm can have members"},
		"an age of a farm":                   {"farm", `[{"name":"reports","age":1}]`, 400, "a farm cannot have age"},
		"statistics of a farm":               {"farm", `[{"name":"reports","stats":[]}]`, 400, "a farm cannot have age or stats"},
		"a negative age":                     {"phys", phys(`"age":-1`), 400, "expected an age"},
		"an age of many centuries":           {"phys", phys(`"age":1e300`), 400, "expected an age"},
		"a number that is too large":         {"phys", phys(`"age":1e999`), 400, "cannot be"},
		"a negative statistic":               {"phys", phys(`"stats":[{"name":"load1","value":-1,"age":0}]`), 400, "non-negative value"},
		"a statistic's name with a line end": {"phys", phys(`"stats":[{"name":"a\n","value":1,"age":0}]`), 400, "expected a name"},
		"a statistic twice":                  {"phys", phys(`"stats":[{"name":"a1","value":1,"age":0},{"name":"a1","value":1,"age":0}]`), 400, "duplicate statistic"},
		"too many statistics":                {"phys", phys(`"stats":[` + strings.Repeat(`{},`, 64) + `{}]`), 400, "at most 64 stats"},
		"missing state":                      {"phys", phys(`"on_off":{"age":1,"counter":5,"node":"` + sampleID + `"}`), 400, "on_off: expected a state"},
		"state too long":                     {"phys", state(`"state":"` + strings.Repeat("o", 17) + `"`), 400, "expected a state"},
		"a negative counter":                 {"phys", state(`"counter":-1`), 400, "cannot be a number"},
		"invalid node ID":                    {"phys", state(`"node":"www1"`), 400, "expected a node id"},
		"1001 entries":                       {"phys", "[" + strings.Repeat(`{"name":"a"},`, 1000) + `{"name":"a"}]`, 413, "more than 1000"},
		"a body that is too large":           {"phys", "[" + strings.Repeat(" ", maxBodyBytes), 413, "larger than 1048576"},
		"invalid entry after a valid one":    {"phys", `[{"name":"app01","age":1},{"name":""}]`, 400, "at byte 27: "},
	} {
		h, k := newMirrorHandler()
		w := send(h, "POST", "/athena/mirror/"+tt.path, jsonContentType, tt.body)
		if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.has) {
			t.Errorf("%s: %d %q, want %d with %q", what, w.Code, w.Body, tt.status, tt.has)
		}
		if len(k.entries) != 0 {
			t.Errorf("%s: entries of a rejected body were accepted", what)
		}
	}
	h, k := newMirrorHandler()
	checkErrorResponse(t, send(h, "POST", "/athena/mirror/phys", formContentType, "name=app01"), 415, "send application/json")
	w := send(h, "GET", "/athena/mirror/phys?h=app01", "", "")
	checkErrorResponse(t, w, 405, "is not allowed for mirror/phys: use one of POST")
	if w.Header().Get("Allow") != "POST" {
		t.Errorf("got Allow %q, want POST", w.Header().Get("Allow"))
	}
	k.err = errors.New(`physical "app01": state "x"`)
	checkErrorResponse(t, send(h, "POST", "/athena/mirror/phys", jsonContentType, mirroredServerJSON), 400, `physical "app01": state "x"`)
}

func TestMirrorAccessControl(t *testing.T) {
	k := &mirrorSink{}
	h := New(Config{Engine: newFakeEngine(), Mirror: k.receive, Allow: func(p Part, a netip.Addr) bool { return p == PartMirror && a == addr("10.58.4.1") }})
	ask := func(from, site string) int {
		r := httptest.NewRequest(http.MethodPost, "/athena/mirror/phys", strings.NewReader(mirroredServerJSON))
		r.RemoteAddr = from + ":1234"
		r.Header.Set("Content-Type", jsonContentType)
		if site != "" {
			r.Header.Set("Sec-Fetch-Site", site)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}
	if a, b, c := ask("10.58.4.1", ""), ask("10.58.4.2", ""), ask("10.58.4.1", "cross-site"); a != 200 || b != 403 || c != 403 {
		t.Errorf("got %d for an allowed client, %d for another, %d for a cross-site request; want 200, 403, 403", a, b, c)
	}
}

// startTarget serves h over HTTP and returns a Target for it, along with the requests that it
// receives.
func startTarget(t *testing.T, h http.Handler) (*Target, *[]*http.Request) {
	t.Helper()
	var sent []*http.Request
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent = append(sent, r)
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	u, err := url.Parse(s.URL + "/athena")
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return &Target{URL: u, Client: client, Token: "a-token-of-16-bytes"}, &sent
}

func TestTargetTell(t *testing.T) {
	k := &mirrorSink{listed: 2, differences: []string{"one"}}
	to, sent := startTarget(t, New(Config{Engine: newFakeEngine(), Mirror: k.receive}))
	var said []node.MirroredState
	for range 1500 {
		said = append(said, node.MirroredState{Name: "app01"}, node.MirroredState{Farm: true, Name: "reports", Members: []string{"app01"}})
	}
	told, err := to.Send(t.Context(), said)
	if err != nil || told.Listed != 8 || len(told.Differences) != 4 || told.Engine == "" {
		t.Errorf("got %+v, %v; want 8 listed and 4 differences", told, err)
	}
	var paths []string
	for _, r := range *sent {
		paths = append(paths, r.URL.Path)
		if got := r.Header.Get("Authorization"); got != "Bearer a-token-of-16-bytes" {
			t.Errorf("got Authorization %q, want the bearer token", got)
		}
	}
	farm, phys := "/athena/mirror/farm", "/athena/mirror/phys"
	if !slices.Equal(paths, []string{farm, farm, phys, phys}) || len(k.entries) != 3000 || !k.entries[0].Farm {
		t.Errorf("got %d entries through %v, want 3000 in two farm and two phys requests", len(k.entries), paths)
	}
}

func TestTargetTellErrors(t *testing.T) {
	reply := func(status int, body string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = w.Write([]byte(body))
		})
	}
	off, _ := newHandler()
	for what, tt := range map[string]struct {
		h    http.Handler
		want string
	}{
		"mirroring disabled":          {off, "status 403: mirroring is not enabled: on the target, set athena.mirror = true"},
		"access denied":               {New(Config{Engine: newFakeEngine(), Allow: func(Part, netip.Addr) bool { return false }}), "127.0.0.1 may not use mirror"},
		"different path":              {New(Config{Engine: newFakeEngine(), Path: "/ath"}), "status 404: unknown path"},
		"a web server":                {reply(200, "<html>"), "the response is not from an Athena API"},
		"a web server with JSON":      {reply(200, "{}"), "the response is not from an Athena API"},
		"a web server that redirects": {http.RedirectHandler("/elsewhere", http.StatusFound), "unexpected status 302"},
		"hostile error text":          {reply(400, `{"error":"\u001b[2J`+strings.Repeat("x", 10000)+`"}`), "status 400: \ufffd[2Jxxx"},
	} {
		to, _ := startTarget(t, tt.h)
		_, err := to.Send(t.Context(), []node.MirroredState{{Name: "app01"}})
		if err == nil || !strings.Contains(err.Error(), tt.want) || len(err.Error()) > 400 {
			t.Errorf("%s: %v, want %q", what, err, tt.want)
		}
	}
	to, _ := startTarget(t, off)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := to.Send(ctx, []node.MirroredState{{Name: "app01"}}); !errors.Is(err, context.Canceled) || strings.Contains(err.Error(), "Post") {
		t.Errorf("canceled: got %v, want a plain context.Canceled", err)
	}
}

// A mirror target is an agent that receives copies of this agent's state. Its response is untrusted
// and may list any number of configuration differences. The client must keep only a limited number
// of these and must truncate each one.
func TestTargetResponsesAreBounded(t *testing.T) {
	many := `{"engine":"x","listed":1,"differences":[` + strings.TrimSuffix(strings.Repeat(`"`+strings.Repeat("d", 300)+`",`, 3000), ",") + `]}`
	var told MirrorResult
	for range 3 {
		if err := told.addReply(newReply(200, mediaTypeJSON, []byte(many))); err != nil {
			t.Fatal(err)
		}
	}
	if len(told.Differences) != maxDifferences || len(told.Differences[0]) != maxRemoteTextBytes {
		t.Errorf("got %d differences, the first of %d bytes; want both at their limits", len(told.Differences), len(told.Differences[0]))
	}
}

// FuzzReply parses arbitrary responses from a mirror target. All text that is kept must be
// printable and within the size limits.
func FuzzReply(f *testing.F) {
	f.Add(200, []byte(`{"engine":"00ff-1","listed":2,"differences":["physical \"app09\" is not listed here"]}`))
	f.Add(403, []byte(`{"error":"mirroring is not enabled"}`))
	f.Add(502, []byte("<html>bad gateway</html>"))
	f.Fuzz(func(t *testing.T, status int, text []byte) {
		var told MirrorResult
		err := told.addReply(newReply(status, mediaTypeJSON, text))
		if (err == nil) != (status == 200 && told.Engine != "") {
			t.Fatalf("status %d: got error %v with %+v", status, err, told)
		}
		shown := append(slices.Clone(told.Differences), told.Engine)
		if err != nil {
			shown = append(shown, err.Error())
		}
		for _, s := range shown {
			if human.Printable(s) != s || len(s) > 3*maxRemoteTextBytes+200 {
				t.Fatalf("unprintable or overlong text %q", s)
			}
		}
		if len(told.Differences) > maxDifferences || told.Listed < 0 {
			t.Fatalf("%d differences, %d listed", len(told.Differences), told.Listed)
		}
	})
}
