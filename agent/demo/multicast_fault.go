package demo

import (
	"net/netip"
	"sync/atomic"

	"backhand/agent/internal/process/hostnet"
	"backhand/gossip"
)

// snoopingNetwork is the real network behind a simulated switch, which can stop forwarding
// multicast. Unicast is not affected.
type snoopingNetwork struct {
	hostnet.Network
	self           netip.Addr
	dropsMulticast *atomic.Bool
}

// OpenGroup implements [hostnet.Network].
func (n snoopingNetwork) OpenGroup(cfg gossip.SocketConfig) (gossip.Transport, error) {
	t, err := n.Network.OpenGroup(cfg)
	if err != nil {
		return nil, err
	}
	return snoopedGroup{t.(*gossip.Watched), n}, nil
}

// snoopedGroup is a multicast group on a snoopingNetwork.
type snoopedGroup struct {
	*gossip.Watched
	network snoopingNetwork
}

// Receive implements [gossip.Transport]. A host's own datagrams do not pass through the switch.
func (g snoopedGroup) Receive(b []byte) (int, netip.AddrPort, error) {
	for {
		n, from, err := g.Watched.Receive(b)
		if err != nil || from.Addr() == g.network.self || !g.network.dropsMulticast.Load() {
			return n, from, err
		}
	}
}
