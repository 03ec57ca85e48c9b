package status

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
)

// stage is a cluster whose time is made up: each second its nodes beat, and the first of them looks.
type stage struct {
	now       time.Time
	nodes     []*node.Node
	physicals []node.Physical
	farms     []node.FarmInfo
	silent    map[string]bool
	info      Info
	live      *node.LiveSet
	snapshot  *node.Snapshot
	metrics   *Metrics
	routing   bool // the front counts the requests of its routes, which takes time
}

// newStage has a front, lb, whose clients send 20 requests a second for each of so many members of the farm web, which is a quarter of
// what they can do.
func newStage(members int) *stage {
	s := &stage{now: now, silent: map[string]bool{}, live: node.NewLiveSet()}
	s.metrics = newMetrics(s.source, s.clock)
	s.info = Info{
		Cluster: "shop", Name: "lb", ID: id(1), Version: "1.3.0", Started: now, History: s.metrics.History(),
		Routes: []Route{{Name: "/", Farm: "web", Chain: []string{"byAge 6b", "byError 5s", "bySubset 64", "byTraffic", "orElse 2"}, WhenEmpty: "503"}},
	}
	s.add("lb").ID = id(1)
	for i := range members {
		s.work(s.add(fmt.Sprint("www", i+1), "web").Name, 20, 0)
	}
	s.clients("lb", "web", 20*float64(members), 0, 50*time.Millisecond)
	return s
}

func (s *stage) source() (*node.Snapshot, Info) { return s.snapshot, s.info }
func (s *stage) clock() time.Time               { return s.now }
func (s *stage) view() View                     { return NewView(s.snapshot, s.info, s.now) }

func (s *stage) add(name string, farms ...string) *node.Node {
	i := len(s.nodes) + 1
	n := aNode(0, name, farms...)
	n.ID, n.Counts = node.ID{0xaa, byte(i >> 8), byte(i)}, true
	n.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 58, byte(4 + i>>8), byte(i)}), 80)
	s.nodes = append(s.nodes, n)
	return n
}

func (s *stage) node(name string) *node.Node {
	return s.nodes[slices.IndexFunc(s.nodes, func(n *node.Node) bool { return n.Name == name })]
}

// work sets what a member announces of its origin.
func (s *stage) work(name string, requests, errors float64) {
	v := &s.node(name).Services[0]
	v.Arrivals, v.Errors, v.Completions, v.Average = requests, errors, requests-errors, requests/v.Mu
}

// clients sets what a front announces of its clients.
func (s *stage) clients(front, farm string, requests, errors float64, wait time.Duration) *node.Traffic {
	t := node.Traffic{Farm: farm, Over: lately, Requests: uint32(10 * requests), Errors: uint32(10 * errors), Reason: "500"}
	t.Waits[node.WaitBucket(wait)] = t.Requests
	n := s.node(front)
	n.Traffic = append(slices.DeleteFunc(n.Traffic, func(t node.Traffic) bool { return t.Farm == farm }), t)
	return &n.Traffic[len(n.Traffic)-1]
}

func (s *stage) down(name, why string) {
	v := &s.node(name).Services[0]
	v.Ready, v.Why = why == "", why
}

// play lets so many seconds pass.
func (s *stage) play(seconds int) *stage {
	for range seconds {
		s.now = s.now.Add(time.Second)
		for _, n := range s.nodes {
			if !s.silent[n.Name] {
				n.Heard = s.now
			}
		}
		s.snapshot = node.NewSnapshot(node.Parts{Taken: s.now, Self: id(1), Nodes: s.nodes, Physicals: s.physicals, Farms: s.farms, HighWater: 8, Live: s.live})
		if s.routing {
			s.route()
		}
		s.info.History.look(s.snapshot, &s.info, s.now)
	}
	return s
}

// route counts a second of the requests that members announce, as if the first step of each chain had dropped the silent ones.
func (s *stage) route() {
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

// eventful is a stage in zones, with members of different sizes and a second farm, on which much goes wrong within so many seconds.
func eventful(members, seconds int) *stage {
	s := newStage(members)
	for i, n := range s.nodes[1:] {
		n.Zone, n.Services[0].Slots = []string{"north", "south"}[2*i/members], []float64{4, 4, 8, 4, 2}[i%5]
	}
	for i := range 4 {
		s.work(s.add(fmt.Sprint("api", i+1), "api").Name, 30, 0)
	}
	s.physicals = []node.Physical{physical("reports", "app01", "http://10.58.9.1/"), physical("reports", "app02", "http://10.58.9.2/")}
	s.info.Warnings = []string{"beats are not authenticated; run backhand keygen and set gossip.keys"}
	s.info.Certificates = []Certificate{{Names: []string{"shop.example.org"}, Until: now.AddDate(0, 2, 0), OrderedBy: "lb"}}
	s.info.Routes = append(s.info.Routes, Route{Name: "/api", Farm: "api", Chain: []string{"byAge 6", "byRandom", "byLogWindow", "byTraffic"}, WhenEmpty: "503"})
	for t := range seconds {
		s.routing = members < 50 && t > seconds-15
		part, tide := float64(t)/float64(seconds), 1+0.2*math.Sin(float64(t)/70)+0.1*math.Sin(float64(t)/9)
		for i, n := range s.nodes[1 : 1+members] {
			s.work(n.Name, n.Services[0].Slots*tide*float64(9+i%3), 0)
		}
		s.work("www5", 40, 0)
		s.clients("lb", "web", 45*tide*float64(members), 0, time.Duration(tide*4e7)).Waits[node.WaitBucket(time.Duration(tide*2e8))] = uint32(20 * members)
		s.clients("lb", "api", 120*tide, 0, 7*time.Millisecond)
		if s.down("www4", ""); part > 0.1 && part < 0.2 {
			s.down("www4", "connect: connection refused")
		}
		s.silent["www6"] = part > 0.6
		if n := s.node("www9"); part > 0.7 {
			n.State, n.By, n.Why = node.Draining, "root@lb", "new disks"
		}
		if part > 0.85 {
			s.work("api3", 30, 12)
			s.clients("lb", "api", 120*tide, 12, 7*time.Millisecond).Blamed = "api3"
		}
		s.play(1)
	}
	return s
}
