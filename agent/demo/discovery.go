package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"backhand/gossip"
	"backhand/gossip/pace"
)

const pollInterval = 20 * time.Millisecond

// multicastGroup returns the destination of beats. Its TTL of 0 keeps them on this machine.
func multicastGroup(port int) gossip.Destination {
	return gossip.Destination{Addr: netip.AddrPortFrom(netip.MustParseAddr("239.255.221.20"), uint16(port))}
}

// tryMulticast sends a datagram as an agent would, and returns an error unless one arrives.
func tryMulticast(port int) error {
	t, err := gossip.ListenMulticast(gossip.SocketConfig{
		Destination: multicastGroup(port), Source: netip.MustParseAddr(hostIP(0)),
	})
	if err != nil {
		return err
	}
	defer t.Close()
	return checkEcho(t)
}

// checkEcho sends a datagram on t and waits for it. It closes t if nothing arrives within a second.
func checkEcho(t gossip.Transport) error {
	probe := []byte("backhand demo")
	if err := t.Send(probe); err != nil {
		return err
	}
	defer time.AfterFunc(time.Second, func() { _ = t.Close() }).Stop()
	_, _, err := t.Receive(probe)
	if errors.Is(err, net.ErrClosed) {
		return errors.New("a test datagram did not arrive")
	}
	return err
}

// transportSettings returns the settings in [gossip] that say where h sends its beats.
func (c *cluster) transportSettings(h *host) string {
	if c.multicastErr == nil {
		return fmt.Sprintf(`send   = ["%v,0"] # TTL 0: nothing leaves this machine`,
			multicastGroup(c.gossipPort).Addr)
	}
	// A unicast port cannot be shared. The number of the proxy port differs between demos.
	var peers []string
	for _, peer := range c.hosts {
		peers = append(peers, fmt.Sprintf(`"%s:%s"`, peer.ip, c.port))
	}
	return fmt.Sprintf("peers  = [%s]\nlisten = \"%s:%s\"", strings.Join(peers, ", "), h.ip, c.port)
}

// describeDiscovery tells the user how the agents find each other.
func (c *cluster) describeDiscovery() string {
	if c.multicastErr == nil {
		return "Each agent multicasts its load on lo once per second. No host lists the others."
	}
	return fmt.Sprintf("Multicast on lo does not work here, so each agent sends its load by unicast "+
		"to gossip.peers.\n  (%v)", c.multicastErr)
}

// waitForDiscovery waits until all agents know each other, so that no request meets an empty farm
// or a member that does not yet trust its sender, and then sends clients to all fronts. It gives up
// after a timeout and leaves the diagnosis to checkResult.
func (c *cluster) waitForDiscovery(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	hosts := c.startedHosts()
	fronts, servers := 0, 0
	for _, h := range hosts {
		if h.isFront {
			fronts++
		}
		if h.isServer {
			servers++
		}
	}
	lacksPeers := func(h *host) bool {
		s := h.agent.Snapshot()
		farm := s.Farm(farmName)
		return len(s.Nodes) != len(hosts) || farm == nil || len(farm.Candidates) != servers
	}
	for slices.ContainsFunc(hosts, lacksPeers) && pace.Sleep(ctx, pollInterval) {
	}
	c.load.numFronts.Store(int32(fronts))
}
