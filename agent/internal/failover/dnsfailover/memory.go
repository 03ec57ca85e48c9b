package dnsfailover

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"backhand/agent/config"
)

// Saved is the state that outlives a restart. Its JSON keys are part of the state directory.
type Saved struct {
	// Host is this host's key in dns_failover.hosts.
	Host string `json:"host,omitempty"`
	// Expected has the addresses that were published, until their hosts are drained or forgotten.
	Expected []netip.Addr `json:"expected,omitempty"`
}

// memory holds the [Saved] state of all keepers. It is safe for concurrent use.
type memory struct {
	save func(Saved)

	mu    sync.Mutex
	state Saved
}

// identify returns this host's key in f.Hosts, or "". An address on an interface counts more than
// the node's name. Behind NAT, a renamed host keeps its previous key.
func (m *memory) identify(f config.DNSFailover, nodeName string, local []netip.Addr) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	candidates := slices.Sorted(maps.Keys(f.Hosts))
	byAddress := slices.DeleteFunc(slices.Clone(candidates), func(host string) bool {
		return !slices.ContainsFunc(allAddresses(f, host), func(a netip.Addr) bool { return slices.Contains(local, a) && !a.IsLoopback() })
	})
	host := ""
	if len(byAddress) > 0 {
		candidates, host = byAddress, byAddress[0]
	}
	for _, name := range []string{m.state.Host, nodeName} {
		if slices.Contains(candidates, name) {
			host = name
		}
	}
	if host != "" && host != m.state.Host {
		m.state.Host = host
		m.save(m.state)
	}
	return host
}

func (m *memory) expects(addr netip.Addr) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Contains(m.state.Expected, addr)
}

func (m *memory) expect(addr netip.Addr) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Contains(m.state.Expected, addr) {
		m.state.Expected = append(m.state.Expected, addr)
		m.save(m.state)
	}
}

// forget stops expecting the addresses that match, and reports whether there were any.
func (m *memory) forget(matches func(netip.Addr) bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.ContainsFunc(m.state.Expected, matches) {
		return false
	}
	m.state.Expected = slices.DeleteFunc(m.state.Expected, matches)
	m.save(m.state)
	return true
}
