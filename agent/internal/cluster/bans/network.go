package bans

import (
	"fmt"
	"net/netip"
	"strings"

	"backhand/agent/control"
)

// Format returns the text from which [control.ParseBanNetwork] gets p. It omits the length of an IPv4 address.
func Format(p netip.Prefix) string {
	if p.Addr().Is4() {
		return strings.TrimSuffix(p.String(), "/32")
	}
	return p.String()
}

// Protected holds the addresses to which no ban applies, each with a description such as
// "a trusted proxy". It is immutable once it is shared.
type Protected struct {
	addresses map[netip.Addr]string
	networks  []protectedNetwork
}

type protectedNetwork struct {
	netip.Prefix
	description string
}

// AddAddress protects addr, unless it is invalid.
func (p *Protected) AddAddress(addr netip.Addr, description string) {
	if p.addresses == nil {
		p.addresses = map[netip.Addr]string{}
	}
	if addr.IsValid() {
		p.addresses[control.NormalizeAddr(addr)] = description
	}
}

// AddNetworks protects the networks.
func (p *Protected) AddNetworks(networks []netip.Prefix, description string) {
	for _, n := range networks {
		p.networks = append(p.networks, protectedNetwork{n, description})
	}
}

// Contains reports whether a client's address is protected.
func (p *Protected) Contains(client netip.Addr) bool {
	addr := control.NormalizeAddr(client)
	for _, n := range p.networks {
		if n.Contains(addr) || n.Contains(client) {
			return true
		}
	}
	return p.addresses[addr] != ""
}

// Overlap describes one protected address in network, or returns "" if there is none.
func (p *Protected) Overlap(network netip.Prefix) string {
	for _, n := range p.networks {
		if n.Overlaps(network) {
			return fmt.Sprintf("%s (%s)", n.description, Format(n.Prefix))
		}
	}
	if network.IsSingleIP() && p.addresses[network.Addr()] == "" {
		return ""
	}
	var lowest netip.Addr
	for addr := range p.addresses {
		if network.Contains(addr) && (!lowest.IsValid() || addr.Less(lowest)) {
			lowest = addr
		}
	}
	if !lowest.IsValid() {
		return ""
	}
	return fmt.Sprintf("%s (%v)", p.addresses[lowest], lowest)
}
