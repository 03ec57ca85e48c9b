package transports

import (
	"slices"

	"backhand/agent/internal/process/statedir"
	"backhand/gossip"
)

// PeersFile stores the addresses of the peers in state_dir, so that an agent that starts without
// multicast can ask them.
const PeersFile = "peers.json"

// loadPeerAddresses passes the stored addresses to gossip.
func (ts *Manager) loadPeerAddresses() {
	ts.savedPeers = statedir.ReadJSON[[]gossip.PeerAddress](ts.Dir, PeersFile)
	ts.Gossip.AddPeerAddresses(ts.savedPeers)
}

// savePeerAddresses stores the addresses if they have changed.
func (ts *Manager) savePeerAddresses() {
	isSame := func(a, b gossip.PeerAddress) bool {
		return a.ID == b.ID && a.Name == b.Name && a.Addr == b.Addr && a.Heard.Equal(b.Heard)
	}
	if peers := ts.Gossip.PeerAddresses(); !slices.EqualFunc(peers, ts.savedPeers, isSame) {
		ts.savedPeers = peers
		statedir.SaveJSON(ts.Dir, PeersFile, peers)
	}
}
