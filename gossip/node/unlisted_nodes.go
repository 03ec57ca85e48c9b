package node

import (
	"encoding/hex"
	"time"
)

// Others aggregates the nodes that a [Snapshot] does not list individually. In a cluster of
// thousands, a front uses a few hundred nodes and needs only totals for the rest. The zero value is
// empty. Except for Nodes and Farms, the fields cover only nodes that are not silent.
type Others struct {
	Nodes  int             // total number
	States map[State]int   // nodes by announced state
	Keys   map[uint8]int   // nodes by the key that encrypted their last beat; 0 for none
	Held   map[KeyMark]int // nodes that hold each key

	Fronts     int     // nodes that balance requests
	Dispatched float64 // requests per second that they balance
	Fastest    float64 // highest speed
	Load       float64 // highest load average of the nodes without a measured speed
	SpeedLoad  float64 // highest load average divided by speed, of the remaining nodes

	Farms map[string]*OtherMembers

	Traffic map[string]*TrafficSum // by farm
	Counted int                    // nodes that contribute to Traffic
}

// OtherMembers aggregates the unlisted members of one farm.
type OtherMembers struct {
	Members    int
	Candidates int // members that are eligible and not silent
	InFlight   float64
	Capacity   float64   // requests per second that the candidates could complete
	Mus        []float64 // the candidates' known service rates
}

// Add adds a node that serves the given farms. n.Services is ignored.
func (o *Others) Add(n *Node, services []Service, now time.Time) {
	if o.Farms == nil {
		o.States = map[State]int{}
		o.Keys = map[uint8]int{}
		o.Held = map[KeyMark]int{}
		o.Farms = map[string]*OtherMembers{}
	}
	o.Nodes++
	live := !n.IsSilent(now)
	for i := range services {
		o.getOrAddFarm(services[i].Farm).add(n, &services[i], live)
	}
	if !live {
		return
	}
	o.States[n.State]++
	o.addTraffic(n)
	o.Keys[n.Key]++
	for _, k := range n.Keys {
		o.Held[k]++
	}
	st := &n.Stats
	o.Fastest = max(o.Fastest, st.Speed)
	switch {
	case !(st.Load1 <= maxPlausibleLoad):
	case st.Speed > 0:
		o.SpeedLoad = max(o.SpeedLoad, st.Load1/st.Speed)
	default:
		o.Load = max(o.Load, st.Load1)
	}
	if st.Dispatched > 0 {
		o.Fronts++
		o.Dispatched += st.Dispatched
	}
}

func (o *Others) addTraffic(n *Node) {
	if len(n.Traffic) == 0 {
		return
	}
	o.Counted++
	if o.Traffic == nil {
		o.Traffic = map[string]*TrafficSum{}
	}
	for i := range n.Traffic {
		t := &n.Traffic[i]
		if o.Traffic[t.Farm] == nil {
			o.Traffic[t.Farm] = new(TrafficSum)
		}
		o.Traffic[t.Farm].Add(t)
	}
}

func (o *Others) getOrAddFarm(name string) *OtherMembers {
	f := o.Farms[name]
	if f == nil {
		f = &OtherMembers{}
		o.Farms[name] = f
	}
	return f
}

func (f *OtherMembers) add(n *Node, s *Service, live bool) {
	f.Members++
	if !live || n.State != Up || !s.Ready {
		return
	}
	f.Candidates++
	if s.Mu > 0 {
		f.InFlight += s.Average
		f.Capacity += s.Mu * max(s.Slots, minSlots)
		f.Mus = append(f.Mus, s.Mu)
	}
}

// forFarm returns the aggregates of one farm. o may be nil.
func (o *Others) forFarm(farm string) OtherMembers {
	if o == nil || o.Farms[farm] == nil {
		return OtherMembers{}
	}
	return *o.Farms[farm]
}

// MemberHash returns the Member.Hash of the given node in the given farm.
func MemberHash(id ID, farm string) uint64 {
	var key [2*len(id) + 1 + MaxFarm]byte
	b := hex.AppendEncode(key[:0], id[:])
	b = append(append(b, '/'), farm...) // must match memberKey
	return stableHash(b)
}

// Distance ranks a member, given by its Hash, for a front, given by [Fleet.Front]. Each front gets
// a different order, lowest first. This is rendezvous hashing (Thaler and Ravishankar, 1998).
func Distance(front, member uint64) uint64 { return Mix(front ^ member) }

// FrontOf returns the [Fleet.Front] value of the node with the given ID.
func FrontOf(id ID) uint64 { return stableHash(id[:]) }
