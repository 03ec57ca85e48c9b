package gossip

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/node"
)

// peerAddressExpiry is how long the address of a peer is remembered after its last beat.
const peerAddressExpiry = 7 * 24 * time.Hour

// PeerAddress is the address at which a peer can be asked if multicast or broadcast fails. Agents
// store it as JSON, so its JSON keys must not change.
type PeerAddress struct {
	ID   node.ID    `json:"id"`
	Name string     `json:"name"` // untrusted
	Addr netip.Addr `json:"address"`
	// Heard is the day of its last beat. A finer time would change the stored list with each beat.
	Heard time.Time `json:"heard"`
}

// PeerAddresses returns the addresses that the next process should pass to
// [Gossiper.AddPeerAddresses], sorted by ID. There are at most [MaxPeers].
func (g *Gossiper) PeerAddresses() []PeerAddress {
	g.mu.Lock()
	defer g.mu.Unlock()
	all := make([]PeerAddress, 0, len(g.direct.byID))
	for id, p := range g.direct.byID {
		all = append(all, PeerAddress{ID: id, Name: p.name, Addr: p.addr, Heard: p.heardAt.UTC().Truncate(24 * time.Hour)})
	}
	slices.SortFunc(all, func(a, b PeerAddress) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	return all
}

// AddPeerAddresses adds peers, which are asked directly until their beats arrive through the group.
// It skips those that are known or have expired.
func (g *Gossiper) AddPeerAddresses(all []PeerAddress) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, a := range all {
		if a.ID == g.cfg.ID || g.direct.byID[a.ID] != nil || now.Sub(a.Heard) > peerAddressExpiry {
			continue
		}
		if p := g.direct.add(a.ID, a.Addr, now); p != nil {
			p.name = a.Name
			p.heardAt = slices.MinFunc([]time.Time{a.Heard, now}, time.Time.Compare) // the clock may have been set back
		}
	}
}

// expireAddresses removes the peers that have not been heard for too long.
func (g *Gossiper) expireAddresses(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.direct.byID, func(_ node.ID, p *directPeer) bool { return now.Sub(p.heardAt) > peerAddressExpiry })
}
