package status_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"
	"pgregory.net/rapid"

	"backhand/candidacy"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/status"
	"backhand/status/page"
	"backhand/status/term"
)

// All status outputs must agree with the balancer on which members are available. A member is
// available if the chain step byAge keeps it and it is not marked as unreachable.
func TestAllOutputsAgreeWithBalancer(t *testing.T) {
	chain, errs := candidacy.Builtin().Parse([]string{"byAge 6b"})
	if errs != nil {
		t.Fatal(errs)
	}
	var s *node.Snapshot
	src := func() (*node.Snapshot, status.Info) { return s, status.SampleInfo() }
	h := page.NewHandler(page.Config{Source: src, Metrics: status.NewMetricsWithClock(src, status.FixedNow).Handler(), Now: status.FixedNow})
	rapid.Check(t, func(rt *rapid.T) {
		s = status.DrawCluster(rt)
		var v status.View
		var terminal strings.Builder
		if err := json.Unmarshal(serveRequest(h, "GET", "/backhand/view.json").Body.Bytes(), &v); err != nil || term.WriteTable(v, &terminal, 0) != nil {
			rt.Fatal(err)
		}
		page, metrics := elements(t, serveRequest(h, "GET", "/backhand/").Body.Bytes()), serveRequest(h, "GET", "/backhand/metrics").Body.String()
		if textContent(page["h1"][0]) != v.Verdict.Text || !strings.HasPrefix(terminal.String(), v.Verdict.Text+"\n") ||
			!strings.Contains(metrics, fmt.Sprintf("\nbackhand_verdict_level %d\n", v.Verdict.Level)) {
			rt.Fatalf("the page, terminal and metrics do not all show the verdict %+v", v.Verdict)
		}
		for _, f := range s.Farms {
			if len(f.Members) == 0 {
				continue
			}
			req := &candidacy.Request{Farm: f, Now: status.Now}
			left := chain.Select(req, candidacy.AppendCandidates(nil, req, nil))
			want := len(slices.DeleteFunc(left, func(m *node.Member) bool { return m.Live.Unreachable(status.Now) }))
			of := fmt.Sprintf("%d of %d", want, len(f.Members))
			section := page["section"][slices.IndexFunc(page["section"], func(n *html.Node) bool { return attr(n, "data-farm") == f.Name })]
			shown := 0
			for _, a := range hostElements(elements(t, serveRequest(h, "GET", "/backhand/?farm="+f.Name).Body.Bytes())) {
				for n := range a.Descendants() {
					isInService := attr(n, "class") == string(status.Well) || attr(n, "class") == string(status.Failing)
					if isInService && slices.Contains(strings.Fields(textContent(n)), f.Name) {
						shown++
					}
				}
			}
			_, users, _ := strings.Cut(terminal.String(), "TRAFFIC TO")
			for where, right := range map[string]bool{
				"page":     strings.Contains(textContent(section), "Available"+of) && shown == want,
				"JSON":     slices.ContainsFunc(v.AllFarms, func(g status.FarmFigures) bool { return g.Name == f.Name && g.CanServe == want }),
				"metrics":  strings.Contains(metrics, fmt.Sprintf("backhand_farm_members_serving{farm=%q} %d\n", f.Name, want)),
				"terminal": strings.Contains(regexp.MustCompile(`\n`+f.Name+` .*`).FindString(users), " "+of+" "),
				"verdict":  want > 0 || f.Name != "web" || v.Verdict.Level > finding.LevelWell,
			} {
				if !right {
					rt.Fatalf("%s: %s members are available, but the %s disagrees:\n%s", f.Name, of, where, &terminal)
				}
			}
		}
	})
}
