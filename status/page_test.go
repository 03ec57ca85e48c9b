package status_test

import (
	"bytes"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/html"
	"pgregory.net/rapid"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/internal/cell"
	"backhand/status/page"
	"backhand/status/term"
)

// render returns the page for a view and a query string.
func render(t interface {
	Helper()
	Fatal(...any)
}, v status.View, query string,
) []byte {
	t.Helper()
	q, _ := url.ParseQuery(query) // ignore errors, as net/http does
	body, err := page.Render(v, q)
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func TestGolden(t *testing.T) {
	inRotation, rotatingInfo := status.KeyRotationCluster()
	demo := status.SampleInfo()
	demo.Note, demo.Viewer, demo.Routes = "The load figures of the five nodes are made up.", "127.0.0.1 for 10.58.4.99", nil
	for name, v := range map[string]status.View{
		"seed":  status.NewView(status.SampleCluster(), status.SampleInfo(), status.Now),
		"empty": status.NewView(status.Snapshot(node.NewLiveSet(), nil), status.Info{}, status.Now),
		"demo":  status.NewView(status.Snapshot(node.NewLiveSet(), []*node.Node{status.HealthyNode(1, "balancer", "web")}), demo, status.Now),
		"keys":  status.NewView(inRotation, rotatingInfo, status.Now),
	} {
		t.Run(name, func(t *testing.T) {
			status.CheckGolden(t, name+".html", render(t, v, ""))
			text, err := json.MarshalIndent(v, "", "  ")
			if err != nil {
				t.Fatal(err)
			}
			status.CheckGolden(t, name+".json", append(text, '\n'))
			for width, file := range map[int]string{0: name + ".txt", 80: name + "-80.txt"} {
				var b bytes.Buffer
				if err := term.WriteTable(v, &b, width); err != nil {
					t.Fatal(err)
				}
				status.CheckGolden(t, file, b.Bytes())
			}
		})
	}
}

// elements returns all elements of a page by tag name.
func elements(t *testing.T, page []byte) map[string][]*html.Node {
	t.Helper()
	root, err := html.Parse(bytes.NewReader(page))
	if err != nil {
		t.Fatal(err)
	}
	out := map[string][]*html.Node{}
	for n := range root.Descendants() {
		if n.Type == html.ElementNode {
			out[n.Data] = append(out[n.Data], n)
		}
	}
	return out
}

func attr(n *html.Node, name string) string {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}

func textContent(n *html.Node) string {
	var b strings.Builder
	for d := range n.Descendants() {
		if d.Type == html.TextNode {
			b.WriteString(d.Data)
		}
	}
	return b.String()
}

// injectionView returns a view in which every string from an untrusted source is an injection
// attempt.
func injectionView() status.View {
	n := status.HealthyNode(2, status.InjectionName(), status.InjectionName()[:node.MaxFarm])
	n.Zone = status.InjectionName()[:node.MaxZone]
	n.Labels = []node.Label{{Key: status.InjectionName()[:node.MaxLabel], Value: status.InjectionName()[node.MaxLabel : 2*node.MaxLabel]}}
	n.Services[0].Ready, n.Services[0].Why = false, status.InjectionName()[:node.MaxWhy]
	info := status.SampleInfo()
	info.Warnings, info.Note, info.Viewer = []string{status.InjectionName()}, status.InjectionName(), status.InjectionName()
	info.Routes = []status.Route{{Name: status.InjectionName(), Farm: status.InjectionName(), Chain: []string{status.InjectionName()}, WhenEmpty: status.InjectionName()}}
	info.Beats.Rejected = []status.Count{{status.InjectionName(), 1}}
	info.Keys, info.Findings = &status.Keys{Mode: status.InjectionName(), Sealing: 1, Held: status.Fingerprints(1)}, []finding.Finding{{Kind: status.InjectionName(), Text: status.InjectionName()}}
	n.Services[0].Pushed = []node.Stat{{Name: status.InjectionName()[:node.MaxStatName], Value: 1}}
	n.Traffic = []node.Traffic{{Farm: status.InjectionName(), Over: status.RateWindow, Requests: 1, Errors: 1, Blamed: status.InjectionName(), Reason: status.InjectionName()}}
	n.Release, n.By, n.Why = status.InjectionName(), status.InjectionName(), status.InjectionName()
	info.Certificates = []status.Certificate{{Names: []string{status.InjectionName()}, Source: status.InjectionName(), OrderedBy: status.InjectionName(), Error: status.InjectionName()}}
	info.History = new(status.History)
	info.History.Add(status.Event{At: status.Now, Member: status.InjectionName(), Farm: status.InjectionName(), State: status.InjectionName(), Why: status.InjectionName(), Who: status.InjectionName()})
	app := status.Physical("web", status.InjectionName(), "http://h/")
	app.Standing = node.Standing{Off: true, Down: true, Why: status.InjectionName()[:node.MaxWhy]}
	app.Labels, app.Stats = n.Labels, n.Services[0].Pushed
	app.Forwards = node.Forwards{Off: node.Forward{Farm: status.InjectionName()}, Down: node.Forward{URL: &url.URL{Scheme: "http", Host: status.InjectionName(), Path: "/" + status.InjectionName()}}}
	return status.NewView(node.NewSnapshot(node.Parts{
		Taken: status.Now, Self: status.FixtureID(1), Nodes: []*node.Node{n}, Physicals: []node.Physical{app}, Live: node.NewLiveSet(),
		Farms: []node.FarmInfo{{Name: status.InjectionName(), Standing: app.Standing, Forwards: app.Forwards}},
	}), info, status.Now)
}

func TestUntrustedNamesAreEscaped(t *testing.T) {
	v, name := injectionView(), url.QueryEscape(status.InjectionName())
	for _, query := range []string{"", "as=table", "member=" + name + "&find=" + name + "&all=" + name} {
		checkEscaped(t, render(t, v, query))
	}
}

func checkEscaped(t *testing.T, page []byte) {
	t.Helper()
	all := elements(t, page)
	if n := len(all["script"]); n != 1 || attr(all["script"][0], "src") != "page.js" || textContent(all["script"][0]) != "" {
		t.Errorf("%d scripts, want page.js alone", n)
	}
	if len(all["img"]) > 0 {
		t.Error("a name became an image")
	}
	for tag, list := range all {
		for _, n := range list {
			for _, a := range n.Attr {
				if strings.HasPrefix(a.Key, "on") || a.Key == "style" {
					t.Errorf("<%s> has the attribute %s", tag, a.Key)
				}
			}
		}
	}
	if i := bytes.IndexFunc(page, func(r rune) bool { return (r != '\n' && r < ' ') || r == 0x9b || r == 0x202e }); i >= 0 {
		t.Errorf("a control character at byte %d: %q", i, page[max(0, i-20):i+5])
	}
	if !strings.Contains(textContent(all["main"][0]), "</td><script>alert(1)</script>") {
		t.Error("the name is not shown")
	}
}

func TestPageHasNoExternalResources(t *testing.T) {
	all := elements(t, render(t, status.NewView(status.SampleCluster(), status.SampleInfo(), status.Now), ""))
	for _, tag := range []string{"link", "script", "a"} {
		for _, n := range all[tag] {
			to := attr(n, "href") + attr(n, "src")
			if attr(n.Parent.Parent, "id") == "old" && strings.HasSuffix(to, ":80/backhand/") {
				continue // link to another agent's status page
			}
			if strings.Contains(to, ":") || strings.HasPrefix(to, "/") {
				t.Errorf("<%s> points to %q, want a path relative to the page", tag, to)
			}
		}
	}
	if len(all["style"]) > 0 {
		t.Error("the page has an inline style, which the Content-Security-Policy forbids")
	}
}

func TestTableIsAccessibleToScreenReaders(t *testing.T) {
	checkTablesAccessible(t, status.NewView(status.SampleCluster(), status.SampleInfo(), status.Now))
	s, info := status.FarmsCluster()
	checkTablesAccessible(t, status.NewView(s, info, status.Now))
}

func checkTablesAccessible(t *testing.T, v status.View) {
	t.Helper()
	all := elements(t, render(t, v, "as=table"))
	if len(all["table"]) != len(all["caption"]) {
		t.Errorf("%d tables, %d captions", len(all["table"]), len(all["caption"]))
	}
	for _, th := range all["th"] {
		if s := attr(th, "scope"); s != "col" && s != "row" {
			t.Errorf("heading %q has scope %q", textContent(th), s)
		}
	}
	for _, tr := range all["tr"] {
		state, condition := attr(tr, "data-state"), cell.ConditionLabel(status.Condition(attr(tr, "class")))
		if state != "" && !strings.Contains(textContent(tr), status.State(state).Label()) && !strings.Contains(textContent(tr), condition) {
			t.Errorf("row %q shows the state %s only by colour", attr(tr, "data-name"), state)
		}
	}
}

func TestRowsExposeStateToCSS(t *testing.T) {
	rows := elements(t, render(t, status.NewView(status.SampleCluster(), status.SampleInfo(), status.Now), "as=table"))["tr"]
	got := map[string]string{}
	for _, tr := range rows {
		if name := attr(tr, "data-name"); name != "" {
			got[name] = attr(tr, "class")
		}
	}
	want := map[string]string{
		"balancer": "up", "www1": "up", "www2": "aside", "www3": "lost", "www4": "lost", "www5": "aside", "www6": "aside",
		"www7": "up", "app01": "up", "app02": "lost",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}

func TestThePageMarksTheSameCandidatesAsTheView(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		v := status.NewView(status.DrawCluster(rt), status.Info{}, status.Now)
		var want, got []string
		for _, r := range v.Rows {
			if r.Candidate {
				want = append(want, r.Farm+" "+r.Name)
			}
		}
		for _, tr := range elements(t, render(rt, v, "as=table"))["tr"] {
			if attr(tr, "data-candidate") == "true" {
				got = append(got, attr(tr, "data-farm")+" "+attr(tr, "data-name"))
			}
		}
		if d := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got))); d != "" {
			rt.Fatal(d)
		}
	})
}

func TestRefreshForBrowsersWithoutScript(t *testing.T) {
	for query, want := range map[string]string{
		"": "2", "5": "5", "0": "", "-1": "2", "1": "1", "3600": "3600", "3601": "2", "5%3Burl=http://evil/": "2", "x": "2", "5&url=/": "",
	} {
		page := render(t, status.View{Agent: status.Agent{ID: "0123456789", ConfigHash: "0123456789"}}, "refresh="+query)
		_, got, _ := strings.Cut(string(page), `<noscript><meta http-equiv="refresh" content="`)
		got, _, _ = strings.Cut(got, `"`)
		got, to, _ := strings.Cut(got, "; url=")
		if got != want || (got != "" && !strings.HasPrefix(to, "./")) || strings.Contains(to, "evil") {
			t.Errorf("?refresh=%s is %q, want %q", query, got, want)
		}
	}
}
