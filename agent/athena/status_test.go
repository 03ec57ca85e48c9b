package athena

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"backhand/gossip/node"
)

const app01 = `name=app01 farm=farm_one url=http://app01.example:8080 kind=physical state=on health=up updates=in fit=yes ` +
	`why=- since=- capacity=4 weight=1 labels=gpu,rack=7 chosen=0 under_way=0 age=1.5 expect=10 cpu=0.25 load1=0.4` + "\n"

const app02 = `name=app02 farm=farm_one url=http://app02.example:8080 kind=physical state=on health=down updates=in fit=no ` +
	`why="disk full" since=- capacity=- weight=1 labels=- chosen=0 under_way=0 age=- expect=10` + "\n"

func TestStatus(t *testing.T) {
	for _, tt := range []struct{ name, target, body string }{
		{"all fields", "phys?h=app01,g=farm_one", app01},
		{"all fields of a member that is down", "phys?app02", app02},
		{"f=text is the default format", "phys?app02,f=text", app02},
		{"all members", `phys?f="%h@%g "`, "app01@farm_one \napp02@farm_one \napp01@farm_two \nwww1@farm_two \ndb01@East \n"},
		{"all members of a farm", "phys?g=farm_two,f=%h", "app01\nwww1\n"},
		{"a pattern", "phys?h=*0*1,f=%h", "app01\napp01\ndb01\n"},
		{"several names in request order without duplicates", "phys?h=www1,h=app*,h=app02,f=%h", "www1\napp01\napp02\napp01\n"},
		{"kind distinguishes nodes from physicals", `phys?g=farm_two,f="%h:%k"`, "app01:physical\nwww1:node\n"},
		{"several requests", "phys?db01,f=%h;www1,f=%g;db01,f=%h", "db01\nfarm_two\ndb01\n"},
		{
			"empty query", "farm", "name=farm_one state=on health=up why=- since=- members=0 fit=0 names=- " +
				"chain=\"byAge 6,byLoad\" chosen=0 forward_off=- forward_down=-\nname=farm_two",
		},
		{"a farm that is off", "farm?empty,f=%o:%t:%r:%D", "off:90:closed for the winter:http://sorry.example/later?x=1\n"},
		{"g selects a farm by name", "farm?g=East,f=%g", "East\n"},
		{
			"the engine", "engine?true",
			"name=www1 id=00ff version=1.0 uptime=60 farms=4 physicals=3 nodes=1 queries=0 taken=0 mirrored=0 mirrors=- refused=0\n",
		},
		{"the engine without arguments", `engine?f="%h %v %t"`, "www1 1.0 60\n"},
		{"everything", "debug?true", "engine name=www1 id="},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, _ := newHandler()
			w := get(h, "/athena/status/"+tt.target)
			got, whole := w.Body.String(), strings.HasSuffix(tt.body, "\n")
			if w.Code != 200 || !strings.HasPrefix(got, tt.body) || (whole && got != tt.body) {
				t.Errorf("%d, got\n%swant\n%s", w.Code, w.Body, tt.body)
			}
		})
	}
}

func TestStatusOfDrainingMember(t *testing.T) {
	h, f := newHandler()
	f.servers[4].Standing, f.servers[4].Fit, f.servers[4].Why = node.Standing{Drain: true, Why: "update"}, false, "drain: update"
	checkResponse(t, get(h, `/athena/status/phys?db01,f="%o:%u:%i:%x:%r"`), 200, "drain:up:in:no:update\n")
	f.servers[4].Standing.Off = true // an engine should never set both
	checkResponse(t, get(h, `/athena/status/phys?db01,f="%o"`), 200, "off\n")
}

func TestStatusRejectsInvalidQueries(t *testing.T) {
	for _, tt := range []struct {
		name, target string
		status       int
		has          string
	}{
		{"an unknown physical", "phys?h=app09", 404, `unknown physical "app09"; known: app01, app02, www1, db01`},
		{"an unknown physical of a farm", "phys?h=app09,g=farm_two", 404, `known: app01, www1`},
		{"an unknown farm", "phys?g=nobody", 404, `unknown farm "nobody"; known: farm_one, farm_two, East`},
		{"pattern without a match", "farm?x*", 404, `unknown farm "x*"`},
		{"an unknown engine", "engine?h=other", 404, `unknown engine "other"; known: www1`},
		{"an unknown code", "farm?%{x}=1", 400, "at byte 1: "},
		{"an unknown code in a format", "farm?h=East,f=\"%h %Z\"", 400, `at byte 15: unknown farm code "Z"`},
		{"escaped format without the E prefix", "farm?f=%22%25h%22", 400, "; a URL-encoded query string must begin with E"},
		{"two formats", "phys?f=%h,f=%o", 400, "at byte 6: the format is given twice"},
		{"two farms", "phys?g=East,g=farm_one", 400, "at byte 8: the farm is given twice"},
		{"text and JSON at once", "phys?f=json;f=%h", 400, "at byte 8: cannot combine a format with f=json"},
		{"cannot select by statistic", "phys?h=app01,load1=3", 400, `at byte 9: cannot select by "load1"`},
		{"an empty name", `phys?h=""`, 400, "at byte 4: expected the name of a physical"},
		{"a backslash in a name", `phys?h="a\n"`, 400, `at byte 5: invalid escape: only \\ and \"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h, _ := newHandler()
			checkErrorResponse(t, get(h, "/athena/status/"+tt.target), tt.status, tt.has)
		})
	}
}

func TestStatusAsJSON(t *testing.T) {
	h, _ := newHandler()
	var phys []map[string]any
	w := get(h, "/athena/status/phys?h=app01,g=farm_one;h=db01,format=json")
	if err := json.Unmarshal(w.Body.Bytes(), &phys); err != nil || w.Header().Get("Content-Type") != "application/json" {
		t.Fatalf("%v, %v: %s", err, w.Header(), w.Body)
	}
	if len(phys) != 2 || phys[0]["name"] != "app01" || phys[0]["fit"] != true ||
		phys[0]["capacity"] != 4.0 || phys[1]["capacity"] != nil {
		t.Errorf("unexpected JSON: %s", w.Body)
	}
	if stats, _ := phys[0]["stats"].(map[string]any); stats["load1"] != 0.4 || len(stats) != 2 {
		t.Errorf("statistics: %v", phys[0]["stats"])
	}
	for _, tt := range []struct{ target, kind string }{
		{"/athena/status/farm", "application/json"},
		{"/athena/status/debug?true", "application/json"},
		{"/athena/balance?farm_one", "application/json"},
		{"/athena/balance?nobody", "application/json"},
		{"/athena/status/farm?f=%h", "text/plain; charset=utf-8"},  // an explicit format overrides Accept
		{"/athena/update/phys?app01", "text/plain; charset=utf-8"}, // the body is empty
	} {
		path, raw, _ := strings.Cut(tt.target, "?")
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.URL.RawQuery, r.RemoteAddr = raw, "127.0.0.1:1"
		r.Header.Set("Accept", "application/json")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if got := w.Header().Get("Content-Type"); got != tt.kind || (tt.kind == jsonContentType && !json.Valid(w.Body.Bytes())) {
			t.Errorf("%s: %d %s %s", tt.target, w.Code, got, w.Body)
		}
	}
}

func TestRequestCounters(t *testing.T) {
	h, _ := newHandler()
	get(h, "/athena/balance?farm_one,farm_two;East")
	get(h, "/athena/update/phys?h=app01,h=app02")
	get(h, "/athena/nonsense")
	get(h, "/athena/balance?nobody")
	checkResponse(t, get(h, "/athena/status/engine?f=%q:%U:%R"), 200, "3:2:2\n")

	// A handler must add to the Counts passed in its Config, so that a new handler can continue the
	// counts of an old one.
	counts := new(Counts)
	get(New(Config{Engine: newFakeEngine(), Counts: counts}), "/athena/balance?farm_one")
	checkResponse(t, get(New(Config{Engine: newFakeEngine(), Counts: counts}), "/athena/status/engine?f=%q"), 200, "1\n")
}

func TestResponseSizeLimit(t *testing.T) {
	h, f := newHandler()
	f.servers = []Phys{{Name: "app01", Farm: "big", URL: "http://" + strings.Repeat("x", maxResponseBytes/8)}}
	checkErrorResponse(t, get(h, "/athena/status/phys?"+strings.Repeat("h=*;", 15)+"h=*"), 413, "request fewer entries")
	w := get(h, "/athena/status/phys?"+strings.Repeat("h=*;", 15)+"h=*,f=json")
	checkResponse(t, w, 413, `{"error":"the response would exceed 16777216 bytes: request fewer entries"}`+"\n")
	for range 16 {
		f.servers = append(f.servers, f.servers[0])
	}
	const instead = "the response would exceed 16777216 bytes: request status/farm, then " +
		"status/phys?g=FARM for each farm"
	checkErrorResponse(t, get(h, "/athena/status/debug?true"), 413, instead)
	r := httptest.NewRequest(http.MethodGet, "/athena/status/debug", nil)
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("Accept", "application/json")
	w = httptest.NewRecorder()
	h.ServeHTTP(w, r)
	checkResponse(t, w, 413, `{"error":"`+instead+"\"}\n")
}

func TestDebugStatusAsJSON(t *testing.T) {
	h, f := newHandler()
	r := httptest.NewRequest(http.MethodGet, "/athena/status/debug", nil)
	r.RemoteAddr = "127.0.0.1:1"
	r.Header.Set("Accept", "application/json")
	for _, members := range []int{len(f.servers), 1, 0} {
		f.servers, f.farms = f.servers[:members], f.farms[:min(len(f.farms), members)]
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		var all struct {
			Engine struct {
				Name string `json:"name"`
			} `json:"engine"`
			Farms     []map[string]any `json:"farms"`
			Physicals []map[string]any `json:"physicals"`
		}
		if err := json.Unmarshal(w.Body.Bytes(), &all); err != nil {
			t.Fatalf("%v: %s", err, w.Body)
		}
		if all.Engine.Name != "www1" || len(all.Farms) != len(f.farms) || all.Farms == nil || len(all.Physicals) != members ||
			(members > 0 && (all.Physicals[0]["name"] != "app01" || all.Farms[0]["name"] != "farm_one")) {
			t.Errorf("%d members: unexpected JSON: %s", members, w.Body)
		}
	}
}

func TestUnknownErrorListsAtMost32Names(t *testing.T) {
	h, f := newHandler()
	for i := range 40 {
		f.servers = append(f.servers, Phys{Name: fmt.Sprintf("p%02d", i), Farm: "big"})
	}
	w := get(h, "/athena/status/phys?h=x,g=big")
	checkErrorResponse(t, w, 404, "p31 and 8 more")
	if strings.Contains(w.Body.String(), "p32") {
		t.Errorf("the error lists more than 32 names: %s", w.Body)
	}
}

func TestPatterns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pattern := rapid.StringMatching(`[ab*]{0,8}`).Draw(t, "pattern")
		name := rapid.StringMatching(`[ab]{0,10}`).Draw(t, "name")
		want := regexp.MustCompile("^" + strings.ReplaceAll(pattern, "*", ".*") + "$").MatchString(name)
		if got := matchWildcard(pattern, name); got != want {
			t.Errorf("name %q, pattern %q: got %v, want %v", name, pattern, got, want)
		}
	})
}
