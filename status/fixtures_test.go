package status

import (
	"fmt"
	"math"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"backhand/gossip/node"
)

// now is the current time in all tests.
var now = time.Date(2026, 11, 21, 21, 33, 45, 0, time.UTC)

// id returns a fixed ID that is easy to find in a golden file.
func id(n byte) node.ID { return node.ID{0: n, 15: n} }

// healthyNode returns a healthy, idle node that serves the given farms and sent a beat half a
// second ago.
func healthyNode(n byte, name string, farms ...string) *node.Node {
	out := &node.Node{
		ID: id(n), Boot: 1, Sequence: 100, Name: name, Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, 4, n}), 80),
		State: node.Up, VersionMin: 1, VersionMax: 1, ConfigHash: 0xc0ffee, Interval: time.Second,
		Heard: now.Add(-500 * time.Millisecond),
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
		n := healthyNode(0, fmt.Sprintf("!%d", i), farms...)
		n.ID, n.State = node.ID{0: 0xff, 1: byte(i >> 8), 2: byte(i)}, node.Leaving
		n.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 66, byte(i >> 8), byte(i)}), 80)
		out = append(out, n)
	}
	return out
}

// The physical helper returns a static server, which is a member that does not run an agent.
func physical(farm, name, to string) node.Physical {
	u, err := url.Parse(to)
	if err != nil {
		panic(err)
	}
	return node.Physical{Farm: farm, Name: name, URL: u}
}

// snapshot returns a snapshot that node 1 took 100 ms ago.
func snapshot(live *node.LiveSet, nodes []*node.Node, physicals ...node.Physical) *node.Snapshot {
	return node.NewSnapshot(node.Parts{
		Taken: now.Add(-100 * time.Millisecond), Self: id(1), Nodes: nodes, Physicals: physicals, HighWater: 8, Live: live,
	})
}

// sendRequests records the given number of requests to the named member. The inFlight argument says
// how many of them are left unfinished.
func sendRequests(s *node.Snapshot, farm, name string, requests, inFlight int) {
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

// sampleInfo returns the Info of the load balancer in the sample cluster that most tests use.
func sampleInfo() Info {
	return Info{
		Cluster: "web", Name: "balancer", ID: id(1), State: node.Up, Version: "0.1.0", Build: "1a2b3c4 go1.26",
		Started: now.Add(-26 * time.Hour), ConfigPath: "/etc/backhand/backhand.toml", ConfigHash: 0xc0ffee,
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

// sampleCluster returns the sample cluster that most tests use. It has a member in each state.
func sampleCluster() *node.Snapshot {
	nodes := []*node.Node{
		healthyNode(1, "balancer"),
		healthyNode(2, "www1", "web", "reports"),
		healthyNode(3, "www2", "web"),
		healthyNode(4, "www3", "web"),
		healthyNode(5, "www4", "web"),
		healthyNode(6, "www5", "web"),
		healthyNode(7, "www6", "web"),
		healthyNode(8, "www7", "web"),
	}
	nodes[0].Heard = now
	nodes[2].State = node.Draining
	nodes[3].Heard = now.Add(-258949 * time.Second) // as on mod_backhand's sample status page
	nodes[4].Services[0].Ready, nodes[4].Services[0].Why = false, "connection refused"
	nodes[5].State = node.Leaving
	nodes[6].State, nodes[6].Heard = node.Leaving, now.Add(-9*time.Second)
	nodes[7].Direct, nodes[7].TLS, nodes[7].Zone = true, true, "north"
	nodes[7].Labels = []node.Label{{Key: "gpu"}, {Key: "rack", Value: "r7"}}
	nodes[1].Stats.Load1, nodes[1].Stats.CPUIdle = 3.7, 0.08
	s := snapshot(node.NewLiveSet(), nodes,
		physical("reports", "app01", "http://10.58.4.21:8080/"), physical("reports", "app02", "https://app02.example.org/"))
	sendRequests(s, "web", "www1", 600, 3)
	sendRequests(s, "web", "www2", 300, 1)
	sendRequests(s, "web", "www7", 98, 0)
	sendRequests(s, "reports", "app01", 17, 0)
	for _, m := range s.Farm("reports").Members {
		if m.Name == "app02" {
			m.Live.ConnectFailed(now.Add(-200 * time.Millisecond))
		}
	}
	return s
}

// injectionName returns a 255-byte name that attempts to inject HTML and terminal escape
// sequences.
func injectionName() string {
	s := "</td><script>alert(1)</script>\"'><img src=x onerror=alert(2)>\x1b[2J\x1b]0;pwned\x07\x00\r\n\u202e\u009b31m\xff\xfe"
	for len(s) < node.MaxName {
		s += "\x1b"
	}
	return s[:node.MaxName]
}

// A simCluster is a simulated cluster with a fake clock. In each simulated second, the nodes send
// beats and the first node records a sample for its status page.
type simCluster struct {
	now       time.Time
	nodes     []*node.Node
	physicals []node.Physical
	farms     []node.FarmInfo
	silent    map[string]bool
	info      Info
	live      *node.LiveSet
	snapshot  *node.Snapshot
	metrics   *Metrics
	routing   bool // count requests per route, which is slow
}

// newSimCluster returns a simulated cluster with a load balancer named "lb" and a farm named "web".
// Each member of the farm gets 20 requests per second, a quarter of its capacity.
func newSimCluster(members int) *simCluster {
	s := &simCluster{now: now, silent: map[string]bool{}, live: node.NewLiveSet()}
	s.metrics = newMetrics(s.source, s.clock)
	s.info = Info{
		Cluster: "shop", Name: "lb", ID: id(1), Version: "1.3.0", Started: now, History: s.metrics.History(),
		Routes: []Route{{Name: "/", Farm: "web", Chain: []string{"byAge 6b", "byError 5s", "bySubset 64", "byTraffic", "orElse 2"}, WhenEmpty: "503"}},
	}
	s.addNode("lb").ID = id(1)
	for i := range members {
		s.setRates(s.addNode(fmt.Sprint("www", i+1), "web").Name, 20, 0)
	}
	s.setTraffic("lb", "web", 20*float64(members), 0, 50*time.Millisecond)
	return s
}

func (s *simCluster) source() (*node.Snapshot, Info) { return s.snapshot, s.info }
func (s *simCluster) clock() time.Time               { return s.now }
func (s *simCluster) view() View                     { return NewView(s.snapshot, s.info, s.now) }

func (s *simCluster) addNode(name string, farms ...string) *node.Node {
	i := len(s.nodes) + 1
	n := healthyNode(0, name, farms...)
	n.ID, n.Counts = node.ID{0xaa, byte(i >> 8), byte(i)}, true
	n.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, byte(4 + i>>8), byte(i)}), 80)
	s.nodes = append(s.nodes, n)
	return n
}

func (s *simCluster) node(name string) *node.Node {
	return s.nodes[slices.IndexFunc(s.nodes, func(n *node.Node) bool { return n.Name == name })]
}

// setRates sets the request and error rates that a member announces.
func (s *simCluster) setRates(name string, requests, errors float64) {
	v := &s.node(name).Services[0]
	v.Arrivals, v.Errors, v.Completions, v.Average = requests, errors, requests-errors, requests/v.Mu
}

// setTraffic sets the client traffic that a load balancer announces for a farm. The front
// argument is the name of the load balancer.
func (s *simCluster) setTraffic(front, farm string, requests, errors float64, wait time.Duration) *node.Traffic {
	t := node.Traffic{Farm: farm, Over: rateWindow, Requests: uint32(10 * requests), Errors: uint32(10 * errors), Reason: "500"}
	t.Waits[node.WaitBucket(wait)] = t.Requests
	n := s.node(front)
	n.Traffic = append(slices.DeleteFunc(n.Traffic, func(t node.Traffic) bool { return t.Farm == farm }), t)
	return &n.Traffic[len(n.Traffic)-1]
}

func (s *simCluster) setDown(name, why string) {
	v := &s.node(name).Services[0]
	v.Ready, v.Why = why == "", why
}

// advance advances the simulated cluster by the given number of seconds.
func (s *simCluster) advance(seconds int) *simCluster {
	for range seconds {
		s.now = s.now.Add(time.Second)
		for _, n := range s.nodes {
			if !s.silent[n.Name] {
				n.Heard = s.now
			}
		}
		s.snapshot = node.NewSnapshot(node.Parts{Taken: s.now, Self: id(1), Nodes: s.nodes, Physicals: s.physicals, Farms: s.farms, HighWater: 8, Live: s.live})
		if s.routing {
			s.recordRequests()
		}
		s.info.History.recordSample(s.snapshot, &s.info, s.now)
	}
	return s
}

// recordRequests adds one second of requests to the load balancer's counters, at the rate that
// each member announces. A member that has stopped sending beats is counted as filtered out by the
// first step of the route's chain.
func (s *simCluster) recordRequests() {
	s.nodes[0].Stats.Dispatched = 0
	for i := range s.info.Routes {
		r := &s.info.Routes[i]
		if r.Dropped == nil {
			r.Dropped = make([]uint64, len(r.Chain))
		}
		all := s.snapshot.Farm(r.Farm).Candidates
		heard := slices.DeleteFunc(slices.Clone(all), func(m *node.Member) bool { return s.silent[m.Name] })
		for _, m := range heard {
			for range int(m.Service.Arrivals) {
				s.metrics.Observe(Observation{Route: r.Name, Farm: r.Farm, Member: m.Name})
				r.Requests, r.Dropped[0] = r.Requests+1, r.Dropped[0]+uint64(len(all)-len(heard))
				if at := slices.Index(r.Chain, "byLogWindow"); at >= 0 {
					r.Dropped[at] += uint64(len(heard) - int(math.Log2(float64(len(heard)))))
				}
			}
			s.nodes[0].Stats.Dispatched += m.Service.Arrivals
		}
	}
}

// newEventfulCluster returns a simulated cluster with zones, several farms and members of
// different sizes. The cluster has already run for the given number of seconds, during which
// several kinds of failure occurred.
func newEventfulCluster(members, seconds int) *simCluster {
	s := newSimCluster(members)
	for i, n := range s.nodes[1:] {
		n.Zone, n.Services[0].Slots = []string{"north", "south"}[2*i/members], []float64{4, 4, 8, 4, 2}[i%5]
	}
	for i := range 4 {
		s.setRates(s.addNode(fmt.Sprint("api", i+1), "api").Name, 30, 0)
	}
	s.physicals = []node.Physical{physical("reports", "app01", "http://10.58.9.1/"), physical("reports", "app02", "http://10.58.9.2/")}
	s.info.Warnings = []string{"beats are not authenticated; run backhand keygen and set gossip.keys"}
	s.info.Certificates = []Certificate{{Names: []string{"shop.example.org"}, From: now.AddDate(0, -1, 0), Until: now.AddDate(0, 2, 0), OrderedBy: "lb"}}
	s.info.Routes = append(s.info.Routes, Route{Name: "/api", Farm: "api", Chain: []string{"byAge 6", "byRandom", "byLogWindow", "byTraffic"}, WhenEmpty: "503"})
	for t := range seconds {
		s.routing = members < 50 && t > seconds-15
		part, tide := float64(t)/float64(seconds), 1+0.2*math.Sin(float64(t)/70)+0.1*math.Sin(float64(t)/9)
		for i, n := range s.nodes[1 : 1+members] {
			s.setRates(n.Name, n.Services[0].Slots*tide*float64(9+i%3), 0)
		}
		s.setRates("www5", 40, 0)
		s.setTraffic("lb", "web", 45*tide*float64(members), 0, time.Duration(tide*4e7)).Waits[node.WaitBucket(time.Duration(tide*2e8))] = uint32(20 * members)
		s.setTraffic("lb", "api", 120*tide, 0, 7*time.Millisecond)
		s.setDown("www4", "")
		if part > 0.1 && part < 0.2 {
			s.setDown("www4", "connect: connection refused")
		}
		s.silent["www6"] = part > 0.6
		if part > 0.7 {
			n := s.node("www9")
			n.State, n.By, n.Why = node.Draining, "root@lb", "new disks"
		}
		if part > 0.85 {
			s.setRates("api3", 30, 12)
			s.setTraffic("lb", "api", 120*tide, 12, 7*time.Millisecond).Blamed = "api3"
		}
		s.advance(1)
	}
	return s
}
