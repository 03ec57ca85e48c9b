package status

import (
	"flag"
	"fmt"
	"math"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip/node"
)

// Now is the current time in all tests.
var Now = time.Date(2026, 11, 21, 21, 33, 45, 0, time.UTC)

// FixtureID returns a fixed ID that is easy to find in a golden file.
func FixtureID(n byte) node.ID { return node.ID{0: n, 15: n} }

// HealthyNode returns a healthy, idle node that serves the given farms and sent a beat half a
// second ago.
func HealthyNode(n byte, name string, farms ...string) *node.Node {
	out := &node.Node{
		ID: FixtureID(n), Boot: 1, Sequence: 100, Name: name, Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, 4, n}), 80),
		State: node.Up, VersionMin: 1, VersionMax: 1, ConfigHash: 0xc0ffee, Interval: time.Second,
		Heard: Now.Add(-500 * time.Millisecond),
		Stats: node.Stats{
			CPUs: 4, Speed: 1000 + float64(n), Load1: 0.5, CPUIdle: 0.93, MemTotal: 8 << 30, MemAvailable: 6 << 30,
			SendLate: 2 * time.Millisecond,
		},
	}
	for _, f := range farms {
		out.Services = append(out.Services, node.Service{
			Farm: f, Ready: true, Slots: 4, Mu: 20, Workers: 20, Busy: 5, InFlight: 3, Arrivals: 2,
			Served: 957, ServeTime: 6695 * time.Microsecond,
		})
	}
	return out
}

// leavingNodes returns the given number of nodes in the state Leaving. Their names sort before
// those of all other nodes.
func leavingNodes(size int, farms ...string) []*node.Node {
	out := make([]*node.Node, 0, size)
	for i := range size {
		n := HealthyNode(0, fmt.Sprintf("!%d", i), farms...)
		n.ID, n.State = node.ID{0: 0xff, 1: byte(i >> 8), 2: byte(i)}, node.Leaving
		n.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 66, byte(i >> 8), byte(i)}), 80)
		out = append(out, n)
	}
	return out
}

// The physical helper returns a static server, which is a member that does not run an agent.
func Physical(farm, name, to string) node.Physical {
	u, err := url.Parse(to)
	if err != nil {
		panic(err)
	}
	return node.Physical{Farm: farm, Name: name, URL: u}
}

// Snapshot returns a snapshot that node 1 took 100 ms ago.
func Snapshot(live *node.LiveSet, nodes []*node.Node, physicals ...node.Physical) *node.Snapshot {
	return node.NewSnapshot(node.Parts{
		Taken: Now.Add(-100 * time.Millisecond), Self: FixtureID(1), Nodes: nodes, Physicals: physicals, HighWater: 8, Live: live,
	})
}

// SendRequests records the given number of requests to the named member. The inFlight argument says
// how many of them are left unfinished.
func SendRequests(s *node.Snapshot, farm, name string, requests, inFlight int) {
	for _, m := range s.Farm(farm).Members {
		if m.Name == name {
			for i := range requests {
				m.Live.Start()
				if i >= inFlight {
					m.Live.End()
				}
			}
			return
		}
	}
	panic("no member " + name)
}

// SampleInfo returns the Info of the front in the sample cluster that most tests use.
func SampleInfo() Info {
	return Info{
		Cluster: "web", Name: "balancer", ID: FixtureID(1), State: node.Up, Version: "0.1.0", Build: "1a2b3c4 go1.26",
		Started: Now.Add(-26 * time.Hour), ConfigPath: "/etc/backhand/backhand.toml", ConfigHash: 0xc0ffee,
		Routes: []Route{
			{
				Name: "/", Farm: "web", Chain: []string{"removeSelf", "byAge 6", "byRandom", "byLogWindow", "byLoad"},
				WhenEmpty: "503", Requests: 1000, Empty: 2, Dropped: []uint64{0, 998, 0, 1540, 0},
			},
			{
				Name: "www.example.org/reports *.php", Farm: "reports", Chain: []string{"byRandom"}, Dropped: []uint64{0},
				WhenEmpty: "self", Requests: 17,
			},
		},
		Warnings:        []string{"gossip.accept covers 0.0.0.0/0: any host can pose as a node"},
		Unauthenticated: true, Requests: 1017, LogLost: 4,
		Beats:  Beats{Sent: 93600, Received: 280000, Rejected: []Count{{"cidr", 12}, {"cluster", 0}}},
		Viewer: "192.0.2.7",
		Listeners: []Listener{
			{Name: ":80", Open: 512, Accepted: 90210, Refused: []Count{{"listener", 3}, {"address", 17}}},
			{Name: ":443", Open: 12, Accepted: 40, Refused: []Count{{"listener", 0}, {"address", 0}}, Handshake: 5},
		},
	}
}

// SampleCluster returns the sample cluster that most tests use. It has a member in each state.
func SampleCluster() *node.Snapshot {
	nodes := []*node.Node{
		HealthyNode(1, "balancer"),
		HealthyNode(2, "www1", "web", "reports"),
		HealthyNode(3, "www2", "web"),
		HealthyNode(4, "www3", "web"),
		HealthyNode(5, "www4", "web"),
		HealthyNode(6, "www5", "web"),
		HealthyNode(7, "www6", "web"),
		HealthyNode(8, "www7", "web"),
	}
	nodes[0].Heard = Now
	nodes[2].State = node.Draining
	nodes[3].Heard = Now.Add(-258949 * time.Second) // as on mod_backhand's sample status page
	nodes[4].Services[0].Ready, nodes[4].Services[0].Why = false, "connection refused"
	nodes[5].State = node.Leaving
	nodes[6].State, nodes[6].Heard = node.Leaving, Now.Add(-9*time.Second)
	nodes[7].AnnounceOnly, nodes[7].TLS, nodes[7].Zone = true, true, "north"
	nodes[7].Labels = []node.Label{{Key: "gpu"}, {Key: "rack", Value: "r7"}}
	nodes[1].Stats.Load1, nodes[1].Stats.CPUIdle = 3.7, 0.08
	s := Snapshot(node.NewLiveSet(), nodes,
		Physical("reports", "app01", "http://10.58.4.21:8080/"), Physical("reports", "app02", "https://app02.example.org/"))
	SendRequests(s, "web", "www1", 600, 3)
	SendRequests(s, "web", "www2", 300, 1)
	SendRequests(s, "web", "www7", 98, 0)
	SendRequests(s, "reports", "app01", 17, 0)
	for _, m := range s.Farm("reports").Members {
		if m.Name == "app02" {
			m.Live.ConnectFailed(Now.Add(-200 * time.Millisecond))
		}
	}
	return s
}

// InjectionName returns a 255-byte name that attempts to inject HTML and terminal escape
// sequences.
func InjectionName() string {
	s := "</td><script>alert(1)</script>\"'><img src=x onerror=alert(2)>\x1b[2J\x1b]0;pwned\x07\x00\r\n\u202e\u009b31m\xff\xfe"
	for len(s) < node.MaxName {
		s += "\x1b"
	}
	return s[:node.MaxName]
}

// A SimCluster is a simulated cluster with a fake clock. In each simulated second, the nodes send
// beats and the first node records a sample for its status page.
type SimCluster struct {
	Now       time.Time
	Nodes     []*node.Node
	Physicals []node.Physical
	farms     []node.FarmInfo
	Silent    map[string]bool
	Info      Info
	live      *node.LiveSet
	Snapshot  *node.Snapshot
	Metrics   *Metrics
	pages     map[string]node.PageTally // per second, by node
	routing   bool                      // count requests per route, which is slow
}

// NewSimCluster returns a simulated cluster with a front named "lb" and a farm named "web".
// Each member of the farm gets 20 requests per second, a quarter of its capacity.
func NewSimCluster(members int) *SimCluster {
	s := &SimCluster{Now: Now, Silent: map[string]bool{}, live: node.NewLiveSet()}
	s.Metrics = newMetrics(s.Source, s.Clock)
	s.Info = Info{
		Cluster: "shop", Name: "lb", ID: FixtureID(1), Version: "1.3.0", Started: Now, History: s.Metrics.History(),
		Routes: []Route{{Name: "/", Farm: "web", Chain: []string{"byAge 6b", "byError 5s", "bySubset 64", "byTraffic", "orElse 2"}, WhenEmpty: "503"}},
	}
	s.AddNode("lb").ID = FixtureID(1)
	for i := range members {
		s.SetRates(s.AddNode(fmt.Sprint("www", i+1), "web").Name, 20, 0)
	}
	s.SetTraffic("lb", "web", 20*float64(members), 0, 50*time.Millisecond)
	return s
}

func (s *SimCluster) Source() (*node.Snapshot, Info) { return s.Snapshot, s.Info }
func (s *SimCluster) Clock() time.Time               { return s.Now }
func (s *SimCluster) View() View                     { return NewView(s.Snapshot, s.Info, s.Now) }

func (s *SimCluster) AddNode(name string, farms ...string) *node.Node {
	i := len(s.Nodes) + 1
	n := HealthyNode(0, name, farms...)
	n.ID, n.Counts = node.ID{0xaa, byte(i >> 8), byte(i)}, true
	n.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, byte(4 + i>>8), byte(i)}), 80)
	s.Nodes = append(s.Nodes, n)
	return n
}

func (s *SimCluster) Node(name string) *node.Node {
	return s.Nodes[slices.IndexFunc(s.Nodes, func(n *node.Node) bool { return n.Name == name })]
}

// SetRates sets the request and error rates that a member announces.
func (s *SimCluster) SetRates(name string, requests, errors float64) {
	v := &s.Node(name).Services[0]
	v.Arrivals, v.Errors, v.Completions, v.Average = requests, errors, requests-errors, requests/v.Mu
}

// SetTraffic sets the client traffic that a front announces for a farm. The front
// argument is the name of the front.
func (s *SimCluster) SetTraffic(front, farm string, requests, errors float64, wait time.Duration) *node.Traffic {
	t := node.Traffic{Farm: farm, Over: rateWindow, Requests: uint32(10 * requests), Errors: uint32(10 * errors), Reason: "500"}
	t.Waits[node.WaitBucket(wait)] = t.Requests
	n := s.Node(front)
	n.Traffic = append(slices.DeleteFunc(n.Traffic, func(t node.Traffic) bool { return t.Farm == farm }), t)
	return &n.Traffic[len(n.Traffic)-1]
}

// SetPages sets the pages per second that the front's clients get from the farm web. The slow ones
// take the given time, and the others their usual 50 ms.
func (s *SimCluster) SetPages(pages, slow uint64, took time.Duration) *SimCluster {
	return s.SetPagesAt("lb", pages, slow, took)
}

// SetPagesAt is like SetPages for the named front or member.
func (s *SimCluster) SetPagesAt(name string, pages, slow uint64, took time.Duration) *SimCluster {
	usual, level := uint64(node.LevelOf(50*time.Millisecond)), uint64(node.LevelOf(took))
	if s.pages == nil {
		s.pages = map[string]node.PageTally{}
	}
	s.pages[name] = node.PageTally{
		Pages: pages, Timed: pages, Compared: pages, Slow: slow,
		Levels: slow*level + (pages-slow)*usual, SlowLevels: slow * level, UsualLevels: slow * usual,
	}
	return s
}

// announcePages adds a second of pages to the totals in the beats.
func (s *SimCluster) announcePages() {
	for name, t := range s.pages {
		n := s.Node(name)
		if n.Pages == nil {
			n.Pages = []node.PageCount{{Farm: "web", IsMember: len(n.Services) > 0, Series: 1, IsNew: true}}
		}
		n.Pages[0].Add(t)
	}
}

func (s *SimCluster) SetDown(name, why string) {
	v := &s.Node(name).Services[0]
	v.Ready, v.Why = why == "", why
}

// Advance advances the simulated cluster by the given number of seconds.
func (s *SimCluster) Advance(seconds int) *SimCluster {
	for range seconds {
		s.Now = s.Now.Add(time.Second)
		for _, n := range s.Nodes {
			if !s.Silent[n.Name] {
				n.Heard = s.Now
			}
		}
		s.announcePages()
		s.Snapshot = node.NewSnapshot(node.Parts{Taken: s.Now, Self: FixtureID(1), Nodes: s.Nodes, Physicals: s.Physicals, Farms: s.farms, HighWater: 8, Live: s.live})
		if s.routing {
			s.recordRequests()
		}
		s.Info.History.recordSample(s.Snapshot, &s.Info, s.Now)
	}
	return s
}

// recordRequests adds one second of requests to the front's counters, at the rate that
// each member announces. A member that has stopped sending beats is counted as filtered out by the
// first step of the route's chain.
func (s *SimCluster) recordRequests() {
	s.Nodes[0].Stats.Dispatched = 0
	for i := range s.Info.Routes {
		r := &s.Info.Routes[i]
		if r.Dropped == nil {
			r.Dropped = make([]uint64, len(r.Chain))
		}
		all := s.Snapshot.Farm(r.Farm).Candidates
		heard := slices.DeleteFunc(slices.Clone(all), func(m *node.Member) bool { return s.Silent[m.Name] })
		for _, m := range heard {
			for range int(m.Service.Arrivals) {
				s.Metrics.Observe(Observation{Route: r.Name, Farm: r.Farm, Member: m.Name})
				r.Requests, r.Dropped[0] = r.Requests+1, r.Dropped[0]+uint64(len(all)-len(heard))
				if at := slices.Index(r.Chain, "byLogWindow"); at >= 0 {
					r.Dropped[at] += uint64(len(heard) - int(math.Log2(float64(len(heard)))))
				}
			}
			s.Nodes[0].Stats.Dispatched += m.Service.Arrivals
		}
	}
}

// NewEventfulCluster returns a simulated cluster with zones, several farms and members of
// different sizes. The cluster has already run for the given number of seconds, during which
// several kinds of failure occurred.
func NewEventfulCluster(members, seconds int) *SimCluster {
	s := NewSimCluster(members)
	for i, n := range s.Nodes[1:] {
		n.Zone, n.Services[0].Slots = []string{"north", "south"}[2*i/members], []float64{4, 4, 8, 4, 2}[i%5]
	}
	for i := range 4 {
		s.SetRates(s.AddNode(fmt.Sprint("api", i+1), "api").Name, 30, 0)
	}
	s.Physicals = []node.Physical{Physical("reports", "app01", "http://10.58.9.1/"), Physical("reports", "app02", "http://10.58.9.2/")}
	s.Info.Warnings = []string{"beats are not authenticated; run backhand keygen and set gossip.keys"}
	s.Info.Certificates = []Certificate{{Names: []string{"shop.example.org"}, From: Now.AddDate(0, -1, 0), Until: Now.AddDate(0, 2, 0), OrderedBy: "lb"}}
	s.Info.Routes = append(s.Info.Routes, Route{Name: "/api", Farm: "api", Chain: []string{"byAge 6", "byRandom", "byLogWindow", "byTraffic"}, WhenEmpty: "503"})
	for t := range seconds {
		s.routing = members < 50 && t > seconds-15
		part, tide := float64(t)/float64(seconds), 1+0.2*math.Sin(float64(t)/70)+0.1*math.Sin(float64(t)/9)
		for i, n := range s.Nodes[1 : 1+members] {
			s.SetRates(n.Name, n.Services[0].Slots*tide*float64(9+i%3), 0)
		}
		s.SetRates("www5", 40, 0)
		s.SetTraffic("lb", "web", 45*tide*float64(members), 0, time.Duration(tide*4e7)).Waits[node.WaitBucket(time.Duration(tide*2e8))] = uint32(20 * members)
		s.SetTraffic("lb", "api", 120*tide, 0, 7*time.Millisecond)
		s.SetDown("www4", "")
		if part > 0.1 && part < 0.2 {
			s.SetDown("www4", "connect: connection refused")
		}
		s.Silent["www6"] = part > 0.6
		if part > 0.7 {
			n := s.Node("www9")
			n.State, n.By, n.Why = node.Draining, "root@lb", "new disks"
		}
		if part > 0.85 {
			s.SetRates("api3", 30, 12)
			s.SetTraffic("lb", "api", 120*tide, 12, 7*time.Millisecond).Blamed = "api3"
		}
		s.Advance(1)
	}
	return s
}

// RecordSample adds the last snapshot to the history once more.
func (s *SimCluster) RecordSample() { s.Info.History.recordSample(s.Snapshot, &s.Info, s.Now) }

func FixedNow() time.Time { return Now }

func SampleSource() (*node.Snapshot, Info) { return SampleCluster(), SampleInfo() }

var update = flag.Bool("update", false, "rewrite the golden files")

// CheckGolden compares got with a file in testdata, or writes the file with -update.
func CheckGolden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("%v; run go test -update to create it", err)
	}
	if d := cmp.Diff(string(want), string(got)); d != "" {
		t.Errorf("%s differs (run go test -update if the change is intended):\n%s", path, d)
	}
}

// ServeAlso adds a farm to the named node, with a rate of requests.
func (s *SimCluster) ServeAlso(name, farm string, requests float64) *node.Service {
	n := s.Node(name)
	n.Services = append(n.Services, node.Service{Farm: farm, Ready: true, Slots: 4, Mu: 20, Arrivals: requests})
	return &n.Services[len(n.Services)-1]
}

// SendEachSecond records one request for the first route to each of the members, for some seconds.
func (s *SimCluster) SendEachSecond(seconds int, members ...string) *SimCluster {
	for range seconds {
		for _, name := range members {
			s.Metrics.Observe(Observation{Route: "/", Farm: "web", Member: name})
			s.Info.Routes[0].Requests++
		}
		s.Advance(1)
	}
	return s
}
