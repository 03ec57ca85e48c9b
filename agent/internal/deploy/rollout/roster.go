package rollout

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// Identity is the part of a [Peer] that is stored on disk. Other versions read the keys.
type Identity struct {
	ID       string   `json:"id"`
	Name     string   `json:"name"`
	Addr     string   `json:"address"`
	Farms    []string `json:"farms,omitempty"`    // the farms that it shares with this host
	Balancer bool     `json:"balancer,omitempty"` // known to send requests to one of our farms
	Left     bool     `json:"left,omitempty"`     // has shut down gracefully

	Rebooting bool `json:"rebooting,omitempty"` // see Beat
}

// Peer is another node, according to its last beat.
type Peer struct {
	Identity
	Beat       Beat
	Heard      time.Time // local arrival time of the beat
	Silent     bool
	HasOddName bool     // a printed command must not contain it
	Proxies    bool     // its agent is able to send requests
	Drained    bool     // is not up
	Unhealthy  []string // the farms whose origin is down
	IsDown     bool     // some origin is, in any farm

	HasRelease bool // its version is this host's Record.Release
}

// For returns p as it concerns a deployment of the given farms.
func (p Peer) For(farms []string) Peer {
	p.Farms = slices.DeleteFunc(slices.Clone(p.Farms), func(f string) bool { return !slices.Contains(farms, f) })
	p.Beat = p.Beat.For(p.Farms...)
	return p
}

// isInService reports whether p is a member of the farm that is up and passes its checks.
func (p *Peer) isInService(farm string) bool {
	return !p.Silent && !p.Drained && slices.Contains(p.Farms, farm) && !slices.Contains(p.Unhealthy, farm)
}

func (v *View) hasOtherMember(farm string) bool {
	return slices.ContainsFunc(v.Peers, func(p Peer) bool { return slices.Contains(p.Farms, farm) })
}

// isMember reports whether p shares one of the farms.
func (p *Peer) isMember(farms []string) bool {
	return slices.ContainsFunc(p.Farms, func(f string) bool { return slices.Contains(farms, f) })
}

// members returns the peers that share a farm with this host.
func (v *View) members() []Peer {
	return slices.DeleteFunc(slices.Clone(v.Peers), func(p Peer) bool { return !p.isMember(v.Farms) })
}

// maySend reports whether p may send requests to this host. A silent front may, because
// the loss of beats says nothing about requests.
func (p *Peer) maySend() bool { return !p.Left && ((!p.Silent && p.Proxies) || p.Balancer) }

// maxAbsent limits the nodes that a roster keeps after the gossip table has dropped them.
const maxAbsent = 1024

// Roster remembers the members and fronts of this host's farms, and rebooting nodes. Without
// it, a partition would look like a smaller farm after an hour or a restart. The zero value is empty.
type Roster struct {
	known  map[string]Identity
	listed map[string]Step // the nodes of the table in the last update
}

// NewRoster returns a roster with the result of an earlier List.
func NewRoster(saved []Identity) *Roster {
	r := &Roster{known: map[string]Identity{}}
	for _, id := range saved {
		r.known[id.ID] = id
	}
	return r
}

// List returns the remembered nodes, sorted by ID.
func (r *Roster) List() []Identity {
	return slices.SortedFunc(maps.Values(r.known), func(a, b Identity) int {
		return strings.Compare(a.ID, b.ID)
	})
}

// Has reports whether the node with that ID is remembered.
func (r *Roster) Has(id string) bool {
	_, ok := r.known[id]
	return ok
}

// Forget removes and returns the nodes that match.
func (r *Roster) Forget(match func(Identity) bool) (removed []Identity) {
	for _, id := range r.List() {
		if match(id) {
			delete(r.known, id.ID)
			removed = append(removed, id)
		}
	}
	return removed
}

// Update merges the nodes of the gossip table into the roster. It returns them together with the
// remembered nodes that the table lacks, which are silent, and without those that were replaced
// or have shut down while idle. If one of the latter returns, its own roster still has this host.
func (r *Roster) Update(table []Peer) []Peer {
	liveAddrs := map[string]bool{}
	liveNames := map[string]bool{}
	listed := map[string]Step{}
	for _, p := range table {
		listed[p.ID] = p.Beat.Step
		if !p.Silent {
			liveAddrs[p.Addr], liveNames[p.Name] = true, true
		}
	}
	var peers []Peer
	for _, p := range table {
		if (p.Silent && liveAddrs[p.Addr]) || (p.Left && p.Beat.Step == Idle && !p.Rebooting) {
			continue
		}
		old := r.known[p.ID]
		p.Balancer = p.Proxies && (p.Balancer || old.Balancer) // an idle one shows no traffic
		if p.Beat.Step != Idle {
			// Its program may remove a farm from the configuration for a while.
			p.Farms = slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.Farms, old.Farms))))
		}
		peers = append(peers, p)
	}
	absent := 0
	for _, id := range r.List() {
		// The table has just dropped an idle node whose name a new node has taken, as with a
		// recreated container.
		step, wasListed := r.listed[id.ID]
		gone := wasListed && step == Idle && liveNames[id.Name]
		if _, ok := listed[id.ID]; !ok && !gone && !liveAddrs[id.Addr] && absent < maxAbsent {
			absent++
			peers = append(peers, Peer{Identity: id, Silent: true})
		}
	}
	r.known, r.listed = map[string]Identity{}, listed
	for _, p := range peers {
		if len(p.Farms) > 0 || p.Balancer || p.Rebooting {
			r.known[p.ID] = p.Identity
		}
	}
	return peers
}
