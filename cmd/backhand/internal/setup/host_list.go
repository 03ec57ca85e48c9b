package setup

import (
	"net/netip"
	"slices"

	"backhand/agent/config"
)

// parseHosts parses the values of a flag.
func parseHosts(flag string, texts []string) (hosts []config.Host, _ error) {
	for _, text := range texts {
		h, err := config.ParseHost(text)
		if err != nil {
			return nil, usagef("setup: %s: %v", flag, err)
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

// sortHosts orders hosts by their first address. Of several entries for one, it keeps the longest.
func sortHosts(hosts []config.Host) []config.Host {
	slices.SortFunc(hosts, func(a, b config.Host) int {
		if a[0] == b[0] {
			return len(b) - len(a)
		}
		return a[0].Compare(b[0])
	})
	return slices.CompactFunc(hosts, func(a, b config.Host) bool { return a[0] == b[0] })
}

// firstAddresses returns the addresses at which agents reach the hosts.
func firstAddresses(hosts []config.Host) (addrs []netip.Addr) {
	for _, h := range hosts {
		addrs = append(addrs, h[0])
	}
	return addrs
}

func shareAddress(a, b config.Host) bool {
	return slices.ContainsFunc(a, func(addr netip.Addr) bool { return slices.Contains(b, addr) })
}

func containsHost(hosts []config.Host, h config.Host) bool {
	return slices.ContainsFunc(hosts, func(other config.Host) bool { return shareAddress(h, other) })
}

// parseNetwork parses a network or a single address.
func parseNetwork(text string) (_ netip.Prefix, ok bool) {
	if addr, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(addr, addr.BitLen()), true
	}
	network, err := netip.ParsePrefix(text)
	return network, err == nil
}
