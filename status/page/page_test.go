package page

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/status"
)

func TestRenderErrorReturns500(t *testing.T) {
	source := func() (*node.Snapshot, status.Info) {
		return node.NewSnapshot(node.Parts{Taken: time.Now(), Live: node.NewLiveSet()}), status.Info{}
	}
	h := NewHandler(Config{Source: source}).(*handler)
	serve := func() *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, DefaultPrefix, nil)
		r.RemoteAddr = "127.0.0.1:1"
		h.ServeHTTP(w, r)
		return w
	}
	if w := serve(); w.Code != http.StatusOK {
		t.Fatalf("got status %d before the fault:\n%s", w.Code, w.Body)
	}
	tmpl, err := h.pageTemplate()
	if err != nil {
		t.Fatal(err)
	}
	tmpl.Funcs(map[string]any{"span": func(float64) (string, error) { return "", http.ErrBodyNotAllowed }})
	if w := serve(); w.Code != 500 || strings.Contains(w.Body.String(), "<h1") {
		t.Errorf("got status %d, want 500 without a partial page:\n%s", w.Code, w.Body)
	}
}

func TestRenderErrorReturnsNoPartialPage(t *testing.T) {
	// An ID that is too short makes the template fail partway.
	if body, err := Render(status.View{}, nil); err == nil || body != nil {
		t.Errorf("got %d bytes, error %v; want only an error", len(body), err)
	}
}

// FuzzOptions checks that the page's links preserve its options.
func FuzzOptions(f *testing.F) {
	for _, q := range []string{"as=table&sort=-&page=99999999999999999999", "refresh=+5&only=x", "find=%22><script>&member=%ff&all=events"} {
		f.Add(q)
	}
	f.Fuzz(func(t *testing.T, query string) {
		q, _ := url.ParseQuery(query)
		q.Del("url")
		if c := parsePageOptions(q); parsePageOptions(c.QueryWithout("")) != c {
			t.Fatalf("round trip of %+v: got %+v", c, parsePageOptions(c.QueryWithout("")))
		}
	})
}

func TestAutoIsOneStepUntilItIsExpanded(t *testing.T) {
	chain := slices.Concat([]string{"bySession"}, candidacy.DefaultChain(), []string{"addSession after=" + strings.Repeat("A,", 40)})
	r := status.RouteView{Farm: "web", Chain: chain, AutoAt: []int{1}}
	var steps []string
	for _, s := range chainFunnel(r, false) {
		steps = append(steps, s.Step)
	}
	if got := strings.Join(steps, " "); got != "candidates bySession auto addSession" || len(chainFunnel(r, true)) != 1+len(chain) {
		t.Errorf("got %q, and expanded %+v", got, chainFunnel(r, true))
	}
}

func TestRibbonsAreAsWideAsTheirShares(t *testing.T) {
	f := flow{}
	for _, share := range []float64{0.6, 0, 0.3, 0.1} {
		f.Hosts = append(f.Hosts, &mapHost{rows: []*status.Row{{Condition: status.Well}}, Condition: status.Well, share: share})
	}
	var got []string
	for _, p := range f.Ribbons(false) {
		var top, bottom float64
		_, end, _ := strings.Cut(p.D, " 90 ")
		_, _ = fmt.Sscanf(end, "%fH100V%f", &top, &bottom) // a line has no bottom
		got = append(got, fmt.Sprintf("%s %.0f", p.Class, max(0, bottom-top)))
	}
	if want := []string{"up 56", "up none 0", "up 28", "up 9"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCommandsRequireShellSafeNames(t *testing.T) {
	for name, want := range map[string]string{"www3": "backhand drain www3 --wait", "a;id": "", "$(id)": "", "--force": "", "*": "", "a b": "", "": ""} {
		if got := strings.Join(suggestedCommands(status.Row{Name: name, Farm: "web", State: status.Up}), ""); got != want {
			t.Errorf("%q: got commands %q, want %q", name, got, want)
		}
	}
}

func TestTilesTrimCommonAffixes(t *testing.T) {
	for names, want := range map[string]string{
		"web-1 web-2": "web-1", "shop-web-01.example.org shop-web-02.example.org": "01", "a.example.org .example.org": "a", "the-same-name the-same-name": "name",
	} {
		a, b, _ := strings.Cut(names, " ")
		if front, back := commonAffixLengths([]string{a, b}); a[front:len(a)-back] != want {
			t.Errorf("%s: got %s, want %s", names, a[front:len(a)-back], want)
		}
	}
}
