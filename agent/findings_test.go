package agent

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/agent/config"
	"backhand/agent/internal/report/diagnose"
	"backhand/candidacy"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/status"
)

func findingTexts(found []finding.Finding) (all []string) {
	for _, f := range found {
		all = append(all, f.Text)
	}
	return all
}

func TestFindingsAboutTheCluster(t *testing.T) {
	now := time.Unix(1e9, 0)
	peer := func(id byte, name string, change func(*node.Node), farms ...string) *node.Node {
		n := &node.Node{
			ID: node.ID{id}, Name: name, State: node.Up, Interval: time.Second, Heard: now, Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, 4, id}), 80),
		}
		for _, f := range farms {
			n.Services = append(n.Services, node.Service{Farm: f, Ready: true})
		}
		if change != nil {
			change(n)
		}
		return n
	}
	drains := func(n *node.Node) { n.State = node.Draining }
	silent := func(n *node.Node) { n.Heard = now.Add(-time.Minute) }
	down := func(n *node.Node) { n.Services[0] = node.Service{Farm: "web", Why: "connection refused"} }
	unanswered := func(n *node.Node) { n.Services[0] = node.Service{Farm: "web", Why: "GET /health: no answer within 1s"} }
	app := node.Physical{Name: "app01", Farm: "web", URL: &url.URL{Scheme: "http", Host: "10.58.4.21:80"}}
	for _, c := range []struct {
		name  string
		parts node.Parts
		want  []string
	}{
		{"one eligible member is enough", node.Parts{Nodes: []*node.Node{peer(1, "www1", drains, "web"), peer(2, "www2", nil, "web")}}, nil},
		{"one static server is enough", node.Parts{Physicals: []node.Physical{app}}, nil},
		{
			"no members",
			node.Parts{},
			[]string{`farm "web" of route / has no members; check that the web servers have a [[serve]] ` +
				`table for it, and run backhand doctor to see whether their beats arrive`},
		},
		{
			"a farm name that is mistyped on one side",
			node.Parts{Nodes: []*node.Node{peer(1, "www1", nil, "wbe"), peer(2, "www2", nil, "jobs")}},
			[]string{`farm "web" of route / has no members; did you mean "wbe"?`},
		},
		{
			"all members are unavailable for different reasons",
			node.Parts{Nodes: []*node.Node{peer(1, "www1", drains, "web"), peer(2, "www2", drains, "web"), peer(3, "www3", silent, "web"), peer(4, "www4", down, "web")}},
			[]string{`no member of farm "web" is available: 1 origin down: connection refused, 1 silent, ` +
				`2 draining (until backhand undrain); start, enable or undrain a member`},
		},
		{
			"all members fail only their health checks, so they still get requests",
			node.Parts{Nodes: []*node.Node{peer(1, "www1", unanswered, "web"), peer(2, "www2", drains, "web")}},
			[]string{`all members of farm "web" fail their health check ` +
				`(1 draining (until backhand undrain), 1 origin down: GET /health: no answer within 1s), ` +
				`so requests are sent to them as a last resort; check the application and its database`},
		},
		{
			"two hosts have the same name",
			node.Parts{Nodes: []*node.Node{peer(1, "www1", nil, "web"), peer(2, "www1", nil, "web")}},
			[]string{`2 nodes have the name "www1" (10.58.4.1:80, 10.58.4.2:80), so cookies, logs and ` +
				`commands cannot tell them apart; give each a unique node.name or host name`},
		},
		{"one of the two hosts is gone", node.Parts{Nodes: []*node.Node{peer(1, "www1", silent, "web"), peer(2, "www1", nil, "web")}}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.parts.Taken, c.parts.Live = now, node.NewLiveSet()
			s := node.NewSnapshot(c.parts)
			cfg := &config.Config{Route: []config.Route{{Path: "/", Farm: "web"}, {Path: "/x", Farm: "web"}}}
			noProblem := func(string) *status.PageProblem { return nil }
			if d := cmp.Diff(c.want, append(findingTexts(diagnose.UnavailableFarms(cfg, s, noProblem, now)), findingTexts(diagnose.DuplicateNames(s, now))...)); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

func TestFindingsAreLoggedWhenTheyBeginAndEnd(t *testing.T) {
	told := diagnose.Log{}
	for _, c := range []struct {
		all  []finding.Finding
		want string
	}{
		{[]finding.Finding{{Kind: "hop", Text: "www2 for 1s"}}, `msg="www2 for 1s" finding=hop`},
		{[]finding.Finding{{Kind: "hop", Text: "www2 for 6s"}}, ""},
		{[]finding.Finding{{Kind: "hop", Text: "www2"}, {Kind: "hop", Text: "www3"}}, "www3"},
		{nil, `msg="finding resolved" finding=hop`},
		{nil, ""},
	} {
		var out strings.Builder
		told.Record(slog.New(slog.NewTextHandler(&out, nil)), c.all)
		if !strings.Contains(out.String(), c.want) || (c.want == "" && out.Len() > 0) {
			t.Errorf("for %v the log has %q, want %q", c.all, &out, c.want)
		}
	}
}

func TestDeploymentFindingsBecomeEventsOnce(t *testing.T) {
	const eventKinds = 3 // with hold and retry_404
	kinds, logged := []string{
		finding.Rate.Name, finding.Users.Name, finding.Buffer.Name, finding.Redirect.Name, finding.Stalled.Name,
		finding.Service.Name, finding.Room.Name, finding.Hold.Name, finding.Retry404.Name, finding.Handshake.Name,
		finding.Overload.Name, finding.Proxy.Name, finding.Sitemap.Name, finding.RoutesDiffer.Name,
	}, diagnose.Log{}
	var all []finding.Finding
	for _, kind := range kinds {
		all = append(all, finding.Finding{Kind: kind, Text: "problem"})
	}
	for i, step := range []struct {
		findings []finding.Finding
		want     int
	}{{all, eventKinds}, {all, 0}, {nil, 0}, {all, eventKinds}} {
		if got := logged.NewEvents(step.findings); len(got) != step.want {
			t.Errorf("step %d: got the events %+v, want %d", i, got, step.want)
		}
		logged.Record(slog.New(slog.DiscardHandler), step.findings)
	}
}

func TestLoadFindingsNameTheMembers(t *testing.T) {
	parts := node.Parts{Taken: time.Now(), Live: node.NewLiveSet()}
	add := func(name string, failed float64, queued int) {
		detail := node.LoadDetail{Detailed: true, Queued: queued, Outlier: failed > 0, Mix: node.StatusMix{Failed: failed}}
		parts.Nodes = append(parts.Nodes, &node.Node{
			ID: node.ID{byte(len(parts.Nodes) + 1)}, Name: name, State: node.Up, Heard: parts.Taken, Interval: time.Hour,
			Services: []node.Service{{Farm: "web", Ready: true, LoadDetail: detail}},
		})
	}
	add("healthy", 0, 0)
	add("broken", 0.5, 0)
	add("busy", 0, 5)
	node.NewSnapshot(parts)
	parts.Taken = parts.Taken.Add(time.Minute)
	add("recent", 0.5, 0)
	snap := node.NewSnapshot(parts)
	found := diagnose.Demotions(snap)
	if len(found) != 1 || !strings.HasPrefix(found[0].Text, "demoted broken for") {
		t.Errorf("got %+v", found)
	}
	for _, m := range snap.Farms[0].Members {
		m.Live.SetContact(node.ContactFailed)
	}
	if found := diagnose.Demotions(snap); found != nil {
		t.Errorf("got %+v for an unreachable member", found)
	}
}

// PHP's default session cookie does not name a member, so bySession alone cannot make sessions
// sticky. The status page warns about this.
func TestStatusPageWarnsOfNonStickySessions(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !hasCookie(r, "PHPSESSID") {
			http.SetCookie(w, &http.Cookie{Name: "PHPSESSID", Value: "q7fb2d0cjm3ksv", Path: "/"})
		}
	}))
	t.Cleanup(srv.Close)
	for chain, warns := range map[string]bool{`["bySession", "auto"]`: true, `["bySession", "auto", "addSession"]`: false} {
		f := startAgent(t, fmt.Sprintf("{head}\n[[route]]\npath = \"/\"\nfarm = \"web\"\nchain = %s\n[[farm]]\nname = \"web\"\n"+
			"member = [{ name = \"app1\", url = %q }]\n", chain, srv.URL), Options{})
		who := newCookieClient(t, f.url)
		for range 110 {
			who.get("/")
		}
		warnings := strings.Join(f.View().Warnings, "\n")
		if strings.Contains(warnings, `route "/": "bySession" found no member in the cookies of 100 requests`) != warns {
			t.Errorf("with the chain %s, unexpected warnings: %q", chain, warnings)
		}
	}
}

func TestStatisticsThatDifferInCaseAreAFinding(t *testing.T) {
	now := time.Now()
	chain, _ := candidacy.Builtin().Parse([]string{"byStat stat.queue"})
	cfg := &config.Config{Route: []config.Route{{Farm: "web", Chain: chain}}}
	for pushed, want := range map[string]int{"load1 load1 queue Own": 0, "load1 Load1": 1, "Queue": 1} {
		farm := new(node.Farm)
		farm.Name = "web"
		for name := range strings.FieldsSeq(pushed) {
			farm.Members = append(farm.Members, &node.Member{Physical: &node.Physical{Stats: []node.Stat{{Name: name, At: now}}}})
		}
		s := &node.Snapshot{Farms: []*node.Farm{farm}}
		if got, later := diagnose.MisspelledStatistics(cfg, s, now), diagnose.MisspelledStatistics(cfg, s, now.Add(time.Hour)); len(got) != want || later != nil {
			t.Errorf("%s: %v, and an hour later %v", pushed, got, later)
		}
	}
}
