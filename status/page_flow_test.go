package status_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/html"

	"backhand/gossip/node"
	"backhand/status"
)

// hostElements returns the hosts on the map of a page.
func hostElements(page map[string][]*html.Node) []*html.Node {
	return slices.DeleteFunc(slices.Clone(page["a"]), func(a *html.Node) bool { return !strings.HasPrefix(attr(a, "class"), "host ") })
}

// mapLines returns the text of each host on the map, in order.
func mapLines(s *status.SimCluster, t *testing.T, query string) (lines []string) {
	for _, a := range hostElements(elements(t, []byte(getPage(s, query)))) {
		lines = append(lines, strings.Join(strings.Fields(textContent(a)), " "))
	}
	return lines
}

// mapLine returns the text of the named host.
func mapLine(s *status.SimCluster, t *testing.T, query, name string) string {
	t.Helper()
	lines := slices.DeleteFunc(mapLines(s, t, query), func(line string) bool { return !slices.Contains(strings.Fields(line), name) })
	if len(lines) != 1 {
		t.Fatalf("the map has %q for %s, want one host", lines, name)
	}
	return lines[0]
}

func TestMapShowsEachHostOnce(t *testing.T) {
	s := status.NewSimCluster(5)
	s.AddNode("lb2")
	s.Node("lb").Stats.Dispatched = 60
	s.Info.SharedAddresses = []status.SharedAddress{{"10.58.4.100", []string{"lb"}}}
	s.Info.Sites = []status.Site{{Name: "www.example.com", Farm: "web"}, {Name: "wiki.example.com", Farm: "wiki"}}
	s.ServeAlso("www1", "wiki", 0).Ready = false
	s.ServeAlso("www2", "wiki", 20)
	s.Node("www1").Labels = []node.Label{{Key: "version", Value: "v1"}, {Key: "version.web", Value: "v2"}}
	s.Node("www2").DiskFull = true
	s.Node("www2").Stats.Use = node.HostUse{Cores: 4}
	s.Advance(20).SetHost("www3", 6, 1).SetRates("www3", 0, 0)
	s.Node("www3").Stats.Use = node.HostUse{Cores: 4, CPU: 1, Unit: "backup.service"}
	s.Node("www4").State, s.Node("www4").Why = node.Draining, "new disks"
	s.SetRates("www4", 0, 0)
	s.Silent["www5"] = true
	const idle = " · load 0.50 · CPU 7% · memory 25%"
	if d := cmp.Diff([]string{
		"lb this host holds 10.58.4.100 100/s" + idle,
		"lb2 standby 0/s" + idle,
		"33% www1 wiki.example.com v1 down www.example.com v2 requests use 25% free 75% 20/s" + idle +
			" Down for wiki.example.com since 21:33:46: its web server fails.",
		"67% www2 www.example.com wiki.example.com requests use 25% free 75% 40/s" + idle + " Its disk is full.",
		"0% www3 www.example.com other work 100% 0/s · load 6.00 · CPU 100% · memory 25% " +
			"Avoided: backup.service takes its CPUs since 21:34:07.",
		"0% www4 www.example.com draining requests use 0% draining 0/s" + idle +
			" Draining since 21:34:06: accepts no new requests (new disks).",
		"0% www5 www.example.com silent silent 0/s Silent since 21:34:05: nothing is heard from its agent.",
	}, mapLines(s.Advance(30), t, "")); d != "" {
		t.Error(d)
	}
	status.WantTexts(t, "the page", getPage(s, ""), "4 hosts up", "Shares of the requests in the last 10 s", `<a href="?farm=wiki">wiki.example.com</a>`)
}

func TestBarShowsAllUseOfTheCPUs(t *testing.T) {
	for want, change := range map[string]func(*node.Node){
		// It has far more workers than CPUs.
		"requests use 99% 20/s": func(n *node.Node) { n.Services[0].Slots, n.Services[0].Average = 100, 5 },
		// A niced program runs.
		"requests use 25% other CPU use 74% 20/s": func(n *node.Node) { n.Stats.Use = node.HostUse{Cores: 4, CPU: 0.2} },
	} {
		s := status.NewSimCluster(2).SetHost("www1", 4, 0.99)
		change(s.Node("www1"))
		status.WantTexts(t, "the host", mapLine(s.Advance(20), t, "", "www1"), want)
	}
}

func TestLoadedHostThatKeepsItsRequestsIsNotAvoided(t *testing.T) {
	s := status.NewSimCluster(3).Advance(20).SetHost("www2", 6, 1).Advance(20)
	status.WantTexts(t, "the host", mapLine(s, t, "", "www2"), "33% www2", "Busy with other work")
}

func TestLightMemberIsNotAvoidedForAJobOnAllHosts(t *testing.T) {
	s := status.NewSimCluster(2).Advance(20).SetHost("www1", 6, 1).SetHost("www2", 6, 1)
	s.SetRates("www2", 1, 0)
	status.WantTexts(t, "the host", mapLine(s.Advance(20), t, "", "www2"), "Busy with other work")
}

func TestSharesOfAQuietSiteReachBackToTheLastChange(t *testing.T) {
	s := status.NewSimCluster(2)
	visit := func(name string) {
		s.SetRates(name, 1, 0)
		s.Advance(1).SetRates(name, 0, 0)
		s.Advance(29)
	}
	s.SetRates("www1", 0, 0)
	s.SetRates("www2", 0, 0)
	status.WantTexts(t, "the page", getPage(s.Advance(60), ""), "No requests in the last")
	for _, name := range []string{"www1", "www1", "www2", "www1"} {
		visit(name)
	}
	status.WantTexts(t, "the host", mapLine(s, t, "", "www1"), "75% www1")
	s.Silent["www1"] = true
	s.Advance(30)
	visit("www2")
	status.WantTexts(t, "the other host", mapLine(s, t, "", "www2"), "100% www2")
}

func TestDeadHostLosesItsShareWithItsBeats(t *testing.T) {
	s := status.NewSimCluster(2).Advance(20)
	s.Silent["www1"] = true
	s.Advance(12) // two late beats, and the 10 s that a share covers
	status.WantTexts(t, "the other host", mapLine(s, t, "", "www2"), "100% www2")
}

func TestSharesOfStaticServersAreThoseOfThisAgent(t *testing.T) {
	s := status.NewSimCluster(1)
	s.Physicals = []node.Physical{status.Physical("web", "app1", "http://10.58.9.1/")}
	status.WantTexts(t, "the page", getPage(s.Advance(5), ""), "lb has sent no request in the last 10 s, and cannot count those of other fronts")
	for range 12 {
		status.SendRequests(s.Snapshot, "web", "app1", 9, 0)
		status.SendRequests(s.Snapshot, "web", "www1", 3, 0) // of the 20 that it announces
		s.Advance(1)
	}
	status.WantTexts(t, "the page", getPage(s, ""), "Shares of the requests that lb sent")
	status.WantTexts(t, "the static server", mapLine(s, t, "", "app1"), "75% app1 static web capacity unknown 9.0/s")
}

func TestIdenticalHostsHaveOneSource(t *testing.T) {
	s := status.NewSimCluster(2)
	s.Nodes = s.Nodes[1:]
	for _, n := range s.Nodes {
		n.Stats.Dispatched = 20
	}
	status.WantTexts(t, "the page", getPage(s.Advance(12), ""), "Visitors arrive at www1, www2.")
	if lines := mapLines(s, t, ""); len(lines) != 2 {
		t.Errorf("the map has %q", lines)
	}
}

func TestLargeClustersShowTroubledHostsFirst(t *testing.T) {
	for _, members := range []int{13, 250} {
		s := status.NewSimCluster(members).Advance(20).SetHost("www7", 6, 1)
		s.Silent["www9"] = true
		lines := mapLines(s.Advance(20), t, "")
		status.WantTexts(t, "the first host", lines[1], "www9", "Silent since")
		status.WantTexts(t, "the second host", lines[2], "www7", "other work")
		if len(lines) != 1+members || strings.Contains(getPage(s, ""), `class="ribbons"`) {
			t.Errorf("%d members: the map has %d hosts, or ribbons", members, len(lines))
		}
	}
}
