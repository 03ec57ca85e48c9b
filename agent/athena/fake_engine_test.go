package athena

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"backhand/gossip/node"
)

func fixedNow() time.Time { return time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC) }

// fakeEngine is an Engine for tests, with four farms. It chooses the member that currently has
// the fewest requests assigned to it.
type fakeEngine struct {
	mu       sync.Mutex
	farms    []Farm
	servers  []Phys
	chosen   map[string]int // open assignments by farm and name
	queries  []Question
	updates  []node.Update
	by       string
	failWith error // returned by Balance and Update
}

func newFakeEngine() *fakeEngine {
	sorry, _ := url.Parse("http://sorry.example/later?x=1")
	f := &fakeEngine{chosen: make(map[string]int)}
	for _, name := range []string{"farm_one", "farm_two", "East", "empty"} {
		f.farms = append(f.farms, Farm{Name: name, Chain: []string{"byAge 6", "byLoad"}})
	}
	f.farms[3].Forwards.Down = node.Forward{URL: sorry}
	f.farms[3].Standing = node.Standing{Off: true, Why: "closed for the winter", Since: fixedNow().Add(-90 * time.Second)}
	add := func(farm, name string, stats ...node.Stat) {
		f.servers = append(f.servers, Phys{
			Name: name, Farm: farm, URL: "http://" + name + ".example:8080", Stats: stats, Fit: true, Weight: 1, Expect: 10 * time.Second,
		})
	}
	add("farm_one", "app01", node.Stat{Name: "cpu", Value: 0.25}, node.Stat{Name: "load1", Value: 0.4})
	add("farm_one", "app02")
	add("farm_two", "app01", node.Stat{Name: "cpu", Value: 0.25}, node.Stat{Name: "load1", Value: 0.4})
	add("farm_two", "www1")
	add("East", "db01")
	f.servers[0].Labels = []node.Label{{Key: "gpu"}, {Key: "rack", Value: "7"}}
	f.servers[0].Capacity, f.servers[0].Updated = 4, fixedNow().Add(-1500*time.Millisecond)
	f.servers[1].Standing = node.Standing{Down: true, Why: "disk full"}
	f.servers[1].Fit, f.servers[1].Why = false, "down: disk full"
	f.servers[3].Node = true
	return f
}

func (f *fakeEngine) farmNames() (names []string) {
	for i := range f.farms {
		names = append(names, f.farms[i].Name)
	}
	return names
}

func (f *fakeEngine) Balance(q Question) (Choice, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queries = append(f.queries, q)
	if f.failWith != nil {
		return Choice{}, f.failWith
	}
	if !slices.Contains(f.farmNames(), q.Farm) {
		return Choice{}, &UnknownError{What: "farm", Name: q.Farm, Known: f.farmNames()}
	}
	c := Choice{Why: "nobody is in it"}
	for i := range f.servers {
		if p := &f.servers[i]; p.Farm == q.Farm && p.Fit {
			c.Members = append(c.Members, Chosen{p.Name, p.URL})
		}
	}
	slices.SortStableFunc(c.Members, func(a, b Chosen) int { return f.chosen[q.Farm+"/"+a.Name] - f.chosen[q.Farm+"/"+b.Name] })
	c.Members = c.Members[:min(len(c.Members), q.Members)]
	for _, m := range c.Members {
		if !q.Explain {
			f.chosen[q.Farm+"/"+m.Name]++
		}
	}
	if len(c.Members) > 0 {
		c.Why = ""
	}
	if q.Farm == "empty" {
		c.Forward = "http://sorry.example/later?x=1"
	}
	if q.Explain {
		c.Explain = []string{"byAge 6  app01 app02", "a\x1b[31mred\nline"}
	}
	return c, nil
}

func (f *fakeEngine) Done(ended []Ended) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, e := range ended {
		if !slices.ContainsFunc(f.servers, func(p Phys) bool { return p.Farm == e.Farm && p.Name == e.Member }) {
			return &UnknownError{What: "physical", Name: e.Member, Known: []string{"app01"}}
		}
	}
	for _, e := range ended {
		f.chosen[e.Farm+"/"+e.Member]--
	}
	return nil
}

func (f *fakeEngine) Farms(time.Time) []Farm {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.farms)
}

func (f *fakeEngine) Physes(time.Time) []Phys {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.servers)
}

func (f *fakeEngine) Self(time.Time) Self {
	return Self{
		Name: "www1", ID: "00ff", Version: "1.0", Started: fixedNow().Add(-time.Minute), Farms: 4, Physicals: 3, Nodes: 1, Queries: 99,
	}
}

func (f *fakeEngine) Update(by string, updates []node.Update) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failWith != nil {
		return f.failWith
	}
	for _, u := range updates {
		known := f.farmNames()
		what := "farm"
		if !u.Farm {
			what, known = "physical", nil
			for i := range f.servers {
				known = append(known, f.servers[i].Name)
			}
		}
		if !slices.Contains(known, u.Name) {
			return &UnknownError{What: what, Name: u.Name, Known: known}
		}
	}
	f.by, f.updates = by, append(f.updates, updates...)
	return nil
}

// The assigned method returns the total number of requests that are currently assigned to members.
func (f *fakeEngine) assigned() (n int) {
	for _, c := range f.chosen {
		n += c
	}
	return n
}

// get sends a GET request from a loopback address. The target has the form path?query and is sent
// without escaping.
func get(h http.Handler, target string) *httptest.ResponseRecorder {
	return send(h, http.MethodGet, target, "", "")
}

func send(h http.Handler, method, target, kind, body string) *httptest.ResponseRecorder {
	path, raw, _ := strings.Cut(target, "?")
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
	r.Method, r.URL.Path, r.URL.RawQuery = method, path, raw
	r.RemoteAddr = "127.0.0.1:1234"
	if kind != "" {
		r.Header.Set("Content-Type", kind)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

const (
	formContentType = "application/x-www-form-urlencoded"
	jsonContentType = "application/json"
)

// newHandler returns a handler over a fake engine.
func newHandler() (http.Handler, *fakeEngine) {
	f := newFakeEngine()
	return New(Config{Engine: f, Now: fixedNow}), f
}

// checkResponse checks the status and the exact body.
func checkResponse(t *testing.T, w *httptest.ResponseRecorder, status int, body string) {
	t.Helper()
	if w.Code != status || w.Body.String() != body {
		t.Errorf("got %d %q, want %d %q", w.Code, w.Body, status, body)
	}
}

// checkErrorResponse checks that the response has the given status, and that its body is a one-line
// error that contains the given text.
func checkErrorResponse(t *testing.T, w *httptest.ResponseRecorder, status int, has string) {
	t.Helper()
	body := w.Body.String()
	if w.Code != status || !strings.Contains(body, has) {
		t.Errorf("got %d %q, want %d with %q", w.Code, body, status, has)
	}
	if !strings.HasPrefix(body, "error: ") || strings.Count(body, "\n") != 1 || !strings.HasSuffix(body, "\n") {
		t.Errorf("%q is not one line that begins with error:", body)
	}
}

var errBroken = errors.New("the engine is broken\nbadly")

func addr(s string) netip.Addr { return netip.MustParseAddr(s) }
