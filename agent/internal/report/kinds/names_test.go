package kinds

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"
	"unsafe"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/status/history"
)

// site feeds requests to a component.
type site struct {
	*Component
	random *rand.Rand
	now    time.Time
}

func newSite() *site {
	cfg := new(config.Config)
	cfg.Node.Name = "www1"
	c := New(Options{Config: func() *config.Config { return cfg }})
	c.meter.sites.add("example.com")
	return &site{c, rand.New(rand.NewPCG(1, 2)), time.Unix(1e9, 0)}
}

// request adds a request of a client, which takes about the given time.
func (s *site) request(client int, line string, status int, took time.Duration) {
	// As in the proxy, the strings are overwritten after the call.
	buffer := []byte("web www.example.com " + line)
	defer clear(buffer)
	fields := strings.Fields(unsafe.String(&buffer[0], len(buffer)))
	s.now = s.now.Add(time.Duration(s.random.IntN(1e6)))
	s.Record(&proxy.Outcome{
		Start: s.now, Cost: time.Duration(float64(took) * math.Exp(0.3*s.random.NormFloat64())), Self: true, Farm: fields[0], Status: status,
		Method: fields[2], Host: fields[1], Target: fields[3], Client: netip.AddrFrom4([4]byte{20, 0, 0, byte(client)}),
	})
}

// visit adds a success of any visitor, which is counted exactly.
func (s *site) visit(line string, millis int) {
	s.meter.restartSampling()
	s.request(s.random.IntN(200), line, 200, time.Duration(millis)*time.Millisecond)
}

// word returns one of n words, whose popularity falls as 1/rank.
func (s *site) word(n int) string { return spell(int(math.Pow(float64(n+1), s.random.Float64()))) }

func spell(n int) string {
	return strings.Map(func(r rune) rune { return r - '0' + 'a' }, fmt.Sprint(n))
}

// takeCosts returns the costs since its last call, by name.
func (s *site) takeCosts() map[string]history.Cost {
	s.addToLedger("www1", s.meter.take(math.MaxInt), s.now)
	byName := map[string]history.Cost{}
	for kind, c := range s.ledger.settle(s.now) {
		if kind.Name != "" && (kind.Farm != "web" || (kind.Site != "example.com" && isPage(kind))) {
			panic(fmt.Sprintf("the kind is %q", kind))
		}
		c.Add(byName[kind.Name])
		byName[kind.Name] = c
	}
	return byName
}

func TestKinds(t *testing.T) {
	type page struct {
		want   string
		millis int
		line   func(*site) string
	}
	fixed := func(line string) func(*site) string { return func(*site) string { return line } }
	oneOf := func(format string, n int) func(*site) string {
		return func(s *site) string { return fmt.Sprintf(format, s.word(n)) }
	}
	for name, pages := range map[string][]page{
		"a blog": {
			{"/*/", 150, oneOf("GET /about-%s/", 100)},
			{"/*/", 150, oneOf("HEAD /top-10-%s/?utm_source=mail&fbclid=x", 100)},
			{"/", 90, fixed("GET /")},
			{"/?s=", 900, oneOf("GET /?s=%s&page=2", 1000)},
			{"/category/*/", 200, oneOf("GET /category/%s/", 12)},
			{"/checkout/", 800, fixed("GET /checkout/")},
			{"POST /wp-admin/admin-ajax.php", 100, fixed("POST /wp-admin/admin-ajax.php")},
		},
		"an API": {
			{"/api/*", 20, oneOf("GET /api/%s", 20)},
			{"/api/report", 400, fixed("GET /api/report")},
			{"/users/*/posts", 50, oneOf("GET /users/%s/posts", 100_000)},
			{"PUT /orders/*", 50, oneOf("PUT /orders/7%s", 100)},
			{"/download?*=", 50, oneOf("GET /download?%s", 3)},
			{"/share/*", 50, fixed("GET http://user:password@example.com/share/AbCdEfGh")},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite()
			var got map[string]history.Cost
			var want map[string]float64
			for _, slowdown := range []int{1, 1, 3} { // the first round is for learning, and the last is a slow release
				want = map[string]float64{}
				for range 1000 {
					for _, p := range pages {
						s.visit(p.line(s), slowdown*p.millis)
						want[p.want]++
					}
				}
				got = s.takeCosts()
			}
			for name, n := range want {
				// A few popular users have a kind of their own.
				if c := got[name]; c.Pages < 0.85*n || c.Pages > 1.05*n || !c.IsCommon {
					t.Errorf("%s has %+v, want %v pages of %v", name, c, n, got)
				}
			}
		})
	}
}

func TestKindShowsItsViewAndNoPrivateName(t *testing.T) {
	for target, want := range map[string]string{
		"/index.php?title=Jam&action=history":      "/index.php?action=history",
		"/index.php?title=Special%3ASearch&q=a":    "/index.php?title=Special:Search",
		"/index.php?id=7&option=com_content":       "/index.php?option=com_content",
		"/index.php?title=Jam&action=k7zQw4bXe9mJ": "/index.php?title=",
		"/wiki/Special:RecentChanges":              "/wiki/Special:RecentChanges",
		"/index.php?view=kTzQwHbXeRmJ":             "/index.php?view=*",
		"/wiki/User:Alice":                         "/wiki/*",
		"/wp-comments-post.php":                    "/wp-comments-post.php",
		"/my-account/edit-address":                 "/my-account/edit-address",
		"/oauth2/%D0%B2%D1%85%D0%BE%D0%B4":         "/oauth2/вход",
		"/s/otter":                                 "/s/*",
		"/doc/blue-otter-ladder-fig":               "/doc/*",
		"/staff/alice.smith/invoices":              "/staff/*/invoices",
		"/users/alice/invoices":                    "/users/*/invoices",
		"/user/login":                              "/user/login",
		"/explore/repos":                           "/explore/repos",
		"/alice/plans/issues":                      "/*/*/issues",
		"/alice/plans.git/info/refs":               "/*/*/info/refs",
		"/api/v1/repos/alice/plans/pulls":          "/api/v1/repos/*/*/pulls",
		"/api/v1/tags":                             "/api/v1/tags",
	} {
		s := newSite()
		for range 8 {
			s.visit("GET "+target, 100)
		}
		if got := s.takeCosts(); got[want].Pages != 6 {
			t.Errorf("%s: got %v, want %s", target, got, want)
		}
	}
}

func TestOwnerOnAForgeIsHiddenEverywhere(t *testing.T) {
	s := newSite()
	for range 8 {
		for _, target := range []string{"/alice/plans/issues", "/alice/plans", "/alice", "/about"} {
			s.visit("GET "+target, 100)
		}
	}
	if got := s.takeCosts(); strings.Contains(fmt.Sprint(got), "alice") || got["/*/*"].Pages == 0 || got["/about"].Pages == 0 {
		t.Errorf("got %v", got)
	}
}

func TestOnlyListedSitesHaveAName(t *testing.T) {
	var l listedSites
	front := &node.Node{Pages: []node.PageCount{{Name: "shop.example (api)"}, {Name: "www9", IsMember: true}}}
	l.update(&config.Config{Sites: []config.Site{{Names: []string{"www.a.example", "*.preview.example"}}}}, &node.Snapshot{Nodes: []*node.Node{front}})
	for site, want := range map[string]string{
		"a.example": "a.example", "shop.example": "shop.example", "x4q9.preview.example": "*.preview.example", "x4q9.a.example": "", "www9": "",
	} {
		if got := l.find(site); got != want {
			t.Errorf("%s is shown as %q, want %q", site, got, want)
		}
	}
}

func TestRepeatedCallsCostNothingOnAnIdleHost(t *testing.T) {
	for idle, want := range map[float64]int{0.9: 0, 0.1: 1} {
		s, m := newSite(), &node.Member{Node: new(node.Node)}
		m.Node.Stats.CPUIdle = idle
		s.Record(&proxy.Outcome{Cost: 12 * time.Second, IsRepeat: true, Self: true, Member: m, Farm: "web", Status: 404})
		if got := s.takeCosts(); len(got) != want {
			t.Errorf("on a host that is %v idle, the costs are %v", idle, got)
		}
	}
}

func TestThirdSuccessCreatesAKind(t *testing.T) {
	s := newSite()
	for range 5 {
		s.visit("GET /wp-json/wp/v2/posts?per_page=40", 100)
	}
	if got := s.takeCosts(); len(got) != 2 || got[""].Pages != 2 || got["/wp-json/wp/v2/posts?per_page="].Pages != 3 {
		t.Errorf("got %v", got)
	}
}

func TestScannerCreatesNoKinds(t *testing.T) {
	for _, status := range []int{404, 403, 301, 500, 200} {
		s := newSite()
		for range 20 {
			s.visit("GET /about", 100)
		}
		s.takeCosts()
		for i := range 50_000 {
			s.meter.restartSampling()
			s.request(1, fmt.Sprintf([]string{"GET /%s", "GET /%s/index.php", "GET /?%s=1"}[i%3], spell(i)), status, time.Millisecond)
		}
		s.visit("GET /about", 100)
		got := s.takeCosts()
		for name, c := range got {
			// A site that answers everything with 200 has pages there, but one client shows them to nobody.
			isHarmless := status == 200 && !c.IsCommon && strings.Contains(name, wildcard)
			if name != "" && name != notFoundName && name != "/about" && !isHarmless {
				t.Errorf("with %d, there is the kind %q: %+v", status, name, c)
			}
		}
		if got["/about"].Pages != 1 || len(got) > 6 || len(s.meter.namer.parts) > maxParts {
			t.Errorf("with %d, there are %d parts and the kinds %v", status, len(s.meter.namer.parts), got)
		}
	}
}

func TestKindsAreBounded(t *testing.T) {
	s := newSite()
	for range 100_000 {
		s.visit(fmt.Sprintf("GET /%s/%s/%s/%s", spell(s.random.IntN(20)), spell(s.random.IntN(20)), spell(s.random.IntN(20)), s.word(5)), 10)
	}
	pages := 0.0
	for _, c := range s.takeCosts() {
		pages += c.Pages
	}
	if m := &s.meter; len(m.kinds) > maxKinds || len(m.namer.parts) > maxParts || len(s.ledger.kinds) > history.MaxKinds+1 || pages != 100_000 {
		t.Errorf("there are %d kinds, %d parts, %d accounts and %v pages", len(m.kinds), len(m.namer.parts), len(s.ledger.kinds), pages)
	}
}

func TestKindIsCommonFromFiveClientsOn(t *testing.T) {
	s := newSite()
	for client := range commonClients {
		for range 10 {
			s.request(client, "GET /campaign/abcdefg", 200, time.Second)
			s.request(100+client, "GET /campaign/abcdefg", 403, time.Second)
		}
		if c := s.takeCosts()["/campaign/abcdefg"]; c.Pages == 0 || c.IsCommon != (client == commonClients-1) {
			t.Errorf("after %d clients, it has %+v", client+1, c)
		}
	}
}

func TestSamplingKeepsTheShares(t *testing.T) {
	s := newSite()
	for i := range 2_000_000 {
		if i%100_000 == 0 {
			s.meter.restartSampling()
		}
		if i%2000 == 0 {
			s.request(i%199, "GET /report", 200, 4*time.Second)
		}
		s.request(i%199, "GET /", 200, 2*time.Millisecond)
	}
	got := s.takeCosts()
	if ratio := got["/report"].Millis / got["/"].Millis; math.Abs(ratio-1) > 0.1 || math.Abs(got["/"].Pages/2e6-1) > 0.1 {
		t.Errorf("got %v", got)
	}
}

func FuzzName(f *testing.F) {
	f.Add("GET", "example.com:80", "/a/b.php/?x[]=1&y")
	f.Add("\x00", "[::1]", "http://a:b@c//\xff?=")
	f.Fuzz(func(t *testing.T, method, host, target string) {
		n, r := newNamer(), request{method: method, site: host, target: target, isSuccess: true}
		for range 20 {
			k := n.name(&r)
			if text := k.Site + k.Name; k.Name == "" || len(text) > 300 || strings.ContainsAny(text, "\x00\n\x1b") {
				t.Fatalf("got %q", k)
			}
		}
	})
}
