package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/html"

	"backhand/gossip/node"
)

// hostElements returns the hosts on the map of a page.
func hostElements(page map[string][]*html.Node) []*html.Node {
	return slices.DeleteFunc(slices.Clone(page["a"]), func(a *html.Node) bool { return !strings.HasPrefix(attr(a, "class"), "host ") })
}

// mapLines returns the text of each host on the map, in order.
func (s *simCluster) mapLines(t *testing.T, query string) (lines []string) {
	for _, a := range hostElements(elements(t, []byte(s.get(query)))) {
		lines = append(lines, strings.Join(strings.Fields(textContent(a)), " "))
	}
	return lines
}

// mapLine returns the text of the named host.
func (s *simCluster) mapLine(t *testing.T, query, name string) string {
	t.Helper()
	lines := slices.DeleteFunc(s.mapLines(t, query), func(line string) bool { return !slices.Contains(strings.Fields(line), name) })
	if len(lines) != 1 {
		t.Fatalf("the map has %q for %s, want one host", lines, name)
	}
	return lines[0]
}

// serveAlso adds a farm to the named node, with a rate of requests.
func (s *simCluster) serveAlso(name, farm string, requests float64) *node.Service {
	n := s.node(name)
	n.Services = append(n.Services, node.Service{Farm: farm, Ready: true, Slots: 4, Mu: 20, Arrivals: requests})
	return &n.Services[len(n.Services)-1]
}

func TestMapShowsEachHostOnce(t *testing.T) {
	s := newSimCluster(5)
	s.addNode("lb2")
	s.node("lb").Stats.Dispatched = 60
	s.info.SharedAddresses = []SharedAddress{{"10.58.4.100", []string{"lb"}}}
	s.info.Sites = []Site{{Name: "www.example.com", Farm: "web"}, {Name: "wiki.example.com", Farm: "wiki"}}
	s.serveAlso("www1", "wiki", 0).Ready = false
	s.serveAlso("www2", "wiki", 20)
	s.node("www1").Labels = []node.Label{{Key: "version", Value: "v1"}, {Key: "version.web", Value: "v2"}}
	s.node("www2").DiskFull = true
	s.advance(20).setHost("www3", 6, 1).setRates("www3", 0, 0)
	s.node("www3").Stats.Use = node.HostUse{Cores: 4, CPU: 1, Unit: "backup.service"}
	s.node("www4").State, s.node("www4").Why = node.Draining, "new disks"
	s.setRates("www4", 0, 0)
	s.silent["www5"] = true
	const idle = " · load 0.50 · CPU 7% · memory 25%"
	if d := cmp.Diff([]string{
		"lb this host holds 10.58.4.100 60/s" + idle,
		"lb2 standby 0/s" + idle,
		"33% www1 wiki.example.com v1 down www.example.com v2 requests use 25% free 75% 20/s" + idle +
			" Down for wiki.example.com since 21:33:46: its web server fails.",
		"67% www2 www.example.com wiki.example.com requests use 25% free 75% 40/s" + idle + " Its disk is full.",
		"0% www3 www.example.com other work 100% 0/s · load 6.00 · CPU 100% · memory 25% " +
			"Avoided: backup.service takes its CPUs since 21:34:07.",
		"0% www4 www.example.com draining requests use 0% draining 0/s" + idle +
			" Draining since 21:34:06: accepts no new requests (new disks).",
		"0% www5 www.example.com silent silent 0/s Silent since 21:34:05: nothing is heard from its agent.",
	}, s.advance(30).mapLines(t, "")); d != "" {
		t.Error(d)
	}
	wantTexts(t, "the page", s.get(""), "4 hosts up", "Shares of the requests in the last 10 s", `<a href="?farm=wiki">wiki.example.com</a>`)
	if lines := s.mapLines(t, "?farm=wiki"); len(lines) != 4 || !strings.HasPrefix(lines[3], "100% www2") {
		t.Errorf("the map of the wiki has %q", lines)
	}
}

func TestBarShowsAllUseOfTheCPUs(t *testing.T) {
	for want, change := range map[string]func(*node.Node){
		// It has far more workers than CPUs.
		"requests use 99% 20/s": func(n *node.Node) { n.Services[0].Slots, n.Services[0].Average = 100, 5 },
		// A niced program runs.
		"requests use 25% other CPU use 74% 20/s": func(n *node.Node) { n.Stats.Use = node.HostUse{Cores: 4, CPU: 0.2} },
	} {
		s := newSimCluster(2).setHost("www1", 4, 0.99)
		change(s.node("www1"))
		wantTexts(t, "the host", s.advance(20).mapLine(t, "", "www1"), want)
	}
}

func TestLoadedHostThatKeepsItsRequestsIsNotAvoided(t *testing.T) {
	s := newSimCluster(3).advance(20).setHost("www2", 6, 1).advance(20)
	wantTexts(t, "the host", s.mapLine(t, "", "www2"), "33% www2", "Busy with other work")
}

func TestLightMemberIsNotAvoidedForAJobOnAllHosts(t *testing.T) {
	s := newSimCluster(2).advance(20).setHost("www1", 6, 1).setHost("www2", 6, 1)
	s.setRates("www2", 1, 0)
	wantTexts(t, "the host", s.advance(20).mapLine(t, "", "www2"), "Busy with other work")
}

func TestSharesOfAQuietSiteReachBackToTheLastChange(t *testing.T) {
	s := newSimCluster(2)
	visit := func(name string) {
		s.setRates(name, 1, 0)
		s.advance(1).setRates(name, 0, 0)
		s.advance(29)
	}
	s.setRates("www1", 0, 0)
	s.setRates("www2", 0, 0)
	wantTexts(t, "the page", s.advance(60).get(""), "No requests in the last")
	for _, name := range []string{"www1", "www1", "www2", "www1"} {
		visit(name)
	}
	wantTexts(t, "the host", s.mapLine(t, "", "www1"), "75% www1")
	s.silent["www1"] = true
	s.advance(30)
	visit("www2")
	wantTexts(t, "the other host", s.mapLine(t, "", "www2"), "100% www2")
}

func TestDeadHostLosesItsShareWithItsBeats(t *testing.T) {
	s := newSimCluster(2).advance(20)
	s.silent["www1"] = true
	s.advance(12) // two late beats, and the 10 s that a share covers
	wantTexts(t, "the other host", s.mapLine(t, "", "www2"), "100% www2")
}

func TestSharesOfStaticServersAreThoseOfThisAgent(t *testing.T) {
	s := newSimCluster(1)
	s.physicals = []node.Physical{physical("web", "app1", "http://10.58.9.1/")}
	wantTexts(t, "the page", s.advance(5).get(""), "lb has sent no request in the last 10 s, and cannot count those of other fronts")
	for range 12 {
		sendRequests(s.snapshot, "web", "app1", 9, 0)
		sendRequests(s.snapshot, "web", "www1", 3, 0) // of the 20 that it announces
		s.advance(1)
	}
	wantTexts(t, "the page", s.get(""), "Shares of the requests that lb sent")
	wantTexts(t, "the static server", s.mapLine(t, "", "app1"), "75% app1 static web capacity unknown 9.0/s")
}

func TestIdenticalHostsHaveOneSource(t *testing.T) {
	s := newSimCluster(2)
	s.nodes = s.nodes[1:]
	for _, n := range s.nodes {
		n.Stats.Dispatched = 20
	}
	wantTexts(t, "the page", s.advance(12).get(""), "Visitors arrive at www1, www2.")
	if lines := s.mapLines(t, ""); len(lines) != 2 {
		t.Errorf("the map has %q", lines)
	}
}

func TestRibbonsAreAsWideAsTheirShares(t *testing.T) {
	f := flow{}
	for _, share := range []float64{0.6, 0, 0.3, 0.1} {
		f.Hosts = append(f.Hosts, &mapHost{rows: []*Row{{Condition: Well}}, Condition: Well, share: share})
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

func TestLargeClustersShowTroubledHostsFirst(t *testing.T) {
	for _, members := range []int{13, 250} {
		s := newSimCluster(members).advance(20).setHost("www7", 6, 1)
		s.silent["www9"] = true
		lines := s.advance(20).mapLines(t, "")
		wantTexts(t, "the first host", lines[1], "www9", "Silent since")
		wantTexts(t, "the second host", lines[2], "www7", "other work")
		if len(lines) != 1+members || strings.Contains(s.get(""), `class="ribbons"`) {
			t.Errorf("%d members: the map has %d hosts, or ribbons", members, len(lines))
		}
	}
}
