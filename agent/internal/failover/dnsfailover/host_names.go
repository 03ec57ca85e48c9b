package dnsfailover

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"

	"backhand/agent/config"
)

// allAddresses returns the addresses by which a key of f.Hosts is recognized. A host from the
// setting hosts has its address within the cluster as its key.
func allAddresses(f config.DNSFailover, host string) []netip.Addr {
	if addr, err := netip.ParseAddr(host); err == nil {
		return append(slices.Clip(f.Hosts[host]), addr)
	}
	return f.Hosts[host]
}

// hostNames turns the keys that are addresses into node names, for messages. It remembers a name,
// so that a message does not change when the other agents forget a dead node.
type hostNames struct {
	findNode func(netip.Addr) string

	mu    sync.Mutex
	known map[string]string
}

// of returns the name to show for a key of [config.DNSFailover.Hosts]. n may be nil.
func (n *hostNames) of(host string) string {
	addr, err := netip.ParseAddr(host)
	if n == nil || err != nil {
		return host
	}
	name := n.findNode(addr)
	n.mu.Lock()
	defer n.mu.Unlock()
	if name != "" {
		n.known[host] = name
	}
	return cmp.Or(n.known[host], host)
}
