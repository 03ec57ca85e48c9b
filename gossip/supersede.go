package gossip

import (
	"slices"
	"time"

	"backhand/gossip/node"
)

// Forget removes a silent peer and its stored address, and reports whether it did. The peer returns
// with its next beat.
func (g *Gossiper) Forget(id node.ID, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.table.isSilent(id, now) {
		g.table.remove(id)
	} else if g.table.nodes[id] != nil || g.direct.byID[id] == nil {
		return false
	}
	delete(g.direct.byID, id)
	return true
}

// supersedeSilentNodes removes and logs the nodes that have been replaced.
func (g *Gossiper) supersedeSilentNodes(now time.Time) {
	g.mu.Lock()
	removed := g.table.removeSuperseded(now)
	g.mu.Unlock()
	if len(removed) > 0 {
		g.cfg.Log.Info("forgot a silent node because a new node has its name",
			"name", removed[0].name, "address", removed[0].addr.String(), "others", len(removed)-1)
	}
}

// removeSuperseded removes the silent nodes that a live node of the same name has replaced, as when
// a container is recreated without its state.
//
// Names need not be unique, and the loss of one of two hosts named localhost must stay visible. So
// a node supersedes only the last namesake that stopped before it appeared. It then takes over that
// node's firstHeardAt, which lets it clear a series of restarts but never two concurrent hosts.
func (t *Table) removeSuperseded(now time.Time) (removed []*tableEntry) {
	for _, ids := range t.namesakesOfSilentNodes(now) {
		slices.SortFunc(ids, func(a, b node.ID) int {
			return t.nodes[a].receivedAt.Compare(t.nodes[b].receivedAt)
		})
		for _, id := range slices.Clone(ids) {
			successor := t.nodes[id]
			if successor == nil || successor.leaving || t.isSilent(id, now) {
				continue
			}
			for {
				i, _ := slices.BinarySearchFunc(ids, successor.firstHeardAt, func(id node.ID, at time.Time) int {
					return t.nodes[id].receivedAt.Compare(at)
				})
				if i == 0 || !t.isSilent(ids[i-1], now) {
					break
				}
				old := t.nodes[ids[i-1]]
				if old.keyID != 0 && successor.keyID == 0 { // any sender can claim a name
					break
				}
				successor.firstHeardAt = old.firstHeardAt
				t.remove(ids[i-1])
				ids, removed = slices.Delete(ids, i-1, i), append(removed, old)
			}
		}
	}
	return removed
}

// namesakesOfSilentNodes returns all nodes, live or silent, for each name that a silent node has.
func (t *Table) namesakesOfSilentNodes(now time.Time) map[string][]node.ID {
	byName := map[string][]node.ID{}
	for _, e := range t.nodes {
		if e.isSilent(now) {
			byName[e.name] = nil
		}
	}
	for id, e := range t.nodes {
		if ids, ok := byName[e.name]; ok {
			byName[e.name] = append(ids, id)
		}
	}
	return byName
}
