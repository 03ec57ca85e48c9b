package agent

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/agent/internal/sharedip"
	"backhand/agent/internal/statedir"
)

// A copy of a front that has become another cluster still lists the site's shared address. It must
// not take the address when that is free for a moment. So an address is foreign if another host has
// answered for it, and no node of this cluster is known to have held it. A front whose peers' notes
// get lost has seen them hold it before, and so still takes over.

// addressOwnersFile, in state_dir, holds an addressOwners.
const addressOwnersFile = "addresses.json"

type addressOwners struct {
	Cluster string              `json:"cluster"`
	IsOwn   map[netip.Addr]bool `json:"own"` // false for a foreign address
}

// foreignAddresses knows whose the shared addresses are. It is safe for concurrent use.
type foreignAddresses struct {
	mu     sync.Mutex
	owners addressOwners // IsOwn is nil until the file has been read
}

// changeOwners calls change with addressOwners.IsOwn, and saves the result.
func (s *sharedAddresses) changeOwners(change func(isOwn map[netip.Addr]bool)) {
	f, cfg := &s.foreign, s.agent.config.Load()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.owners.IsOwn == nil {
		f.owners = statedir.ReadJSON[addressOwners](s.agent.state, addressOwnersFile)
	}
	if f.owners.IsOwn == nil || f.owners.Cluster != cfg.Cluster {
		f.owners = addressOwners{cfg.Cluster, map[netip.Addr]bool{}}
	}
	before := maps.Clone(f.owners.IsOwn)
	change(f.owners.IsOwn)
	maps.DeleteFunc(f.owners.IsOwn, func(a netip.Addr, _ bool) bool { return !slices.Contains(cfg.Addresses.Shared, a) })
	if !maps.Equal(before, f.owners.IsOwn) {
		statedir.SaveJSON(s.agent.state, addressOwnersFile, f.owners)
	}
}

// removeForeign learns from the manager's report, and then removes the foreign addresses from those
// that this host could hold.
func (s *sharedAddresses) removeForeign(r *sharedip.Report, now time.Time) {
	holders := s.claims.Holders(now)
	s.changeOwners(func(isOwn map[netip.Addr]bool) {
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

func (s *sharedAddresses) serveTake(w http.ResponseWriter, r *http.Request) {
	s.changeOwners(func(isOwn map[netip.Addr]bool) {
		for _, a := range s.agent.config.Load().Addresses.Shared {
			isOwn[a] = true
		}
	})
	s.serveList(w, r)
}

// TakeAddresses declares that the configured shared addresses belong to the agent's cluster, even if
// other hosts have used them. Its host still takes only those that are free.
func (c *Client) TakeAddresses(ctx context.Context) (list []SharedAddress, err error) {
	err = c.call(ctx, http.MethodPost, "/addresses/take", nil, &list)
	return list, err
}
