package sharedip

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"backhand/agent/internal/process/statedir"
	"backhand/gossip/node"
)

// A copy of a front that has become another cluster still lists the site's shared address. It must
// not take the address when that is free for a moment. So an address is foreign if another host has
// answered for it, and no node of this cluster is known to have held it. A front whose peers' notes
// get lost has seen them hold it before, and so still takes over.

// ownersFile, in state_dir, holds a savedOwners.
const ownersFile = "addresses.json"

type savedOwners struct {
	Cluster string              `json:"cluster"`
	IsOwn   map[netip.Addr]bool `json:"own"` // false for a foreign address
}

// Owners remembers which shared addresses are foreign. It is safe for concurrent use.
type Owners struct {
	State *statedir.Dir
	// Settings returns the current name of the cluster and its shared addresses.
	Settings func() (cluster string, shared []netip.Addr)

	mu    sync.Mutex
	saved savedOwners // IsOwn is nil until the file has been read
}

// update calls change with savedOwners.IsOwn, and saves the result.
func (o *Owners) update(change func(isOwn map[netip.Addr]bool)) {
	cluster, shared := o.Settings()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.saved.IsOwn == nil {
		o.saved = statedir.ReadJSON[savedOwners](o.State, ownersFile)
	}
	if o.saved.IsOwn == nil || o.saved.Cluster != cluster {
		o.saved = savedOwners{cluster, map[netip.Addr]bool{}}
	}
	before := maps.Clone(o.saved.IsOwn)
	change(o.saved.IsOwn)
	maps.DeleteFunc(o.saved.IsOwn, func(a netip.Addr, _ bool) bool { return !slices.Contains(shared, a) })
	if !maps.Equal(before, o.saved.IsOwn) {
		statedir.SaveJSON(o.State, ownersFile, o.saved)
	}
}

// RemoveForeign learns from a manager's report and the known claims, and then removes the foreign
// addresses from r.Able.
func (o *Owners) RemoveForeign(r *Report, holders map[netip.Addr][]node.ID) {
	o.update(func(isOwn map[netip.Addr]bool) {
		r.Able = slices.DeleteFunc(r.Able, func(a netip.Addr) bool {
			own, isKnown := isOwn[a]
			if own || len(holders[a]) > 0 || slices.Contains(r.Holds, a) {
				isOwn[a] = true
				return false
			}
			if !isKnown && !slices.Contains(r.InUse, a) {
				return false
			}
			isOwn[a] = false
			if r.Troubles == nil {
				r.Troubles = map[netip.Addr]string{}
			}
			r.Troubles[a] = "a host that is not a known node has used it, so this host will not take it: remove it " +
				"from addresses.shared or, if it is this cluster's, run 'backhand doctor' and 'backhand addresses --take'"
			return true
		})
	})
}

// TakeAll declares that no shared address is foreign.
func (o *Owners) TakeAll() {
	_, shared := o.Settings()
	o.update(func(isOwn map[netip.Addr]bool) {
		for _, a := range shared {
			isOwn[a] = true
		}
	})
}
