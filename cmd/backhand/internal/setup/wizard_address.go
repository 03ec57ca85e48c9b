package setup

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip/node"
)

const beatPort = 4445

// chooseAddress decides how the hosts of the cluster reach each other.
func (w *wizard) chooseAddress() error {
	if w.config.Standalone = w.opt.isStandalone(); w.config.Standalone {
		w.config.Address = netip.AddrPortFrom(loopback, uint16(w.opt.Port))
		return nil
	}
	all, err := interfaceAddresses()
	if err != nil {
		return err
	}
	peers, err := parsePeers(w.opt.Peers)
	if err != nil {
		return err
	}
	if err := w.chooseInterface(all, peers); err != nil {
		return err
	}
	if len(peers) == 0 && (!w.address.Multicast || w.address.IsSingleIP()) {
		if w.input == nil && len(w.opt.Domains) == 0 {
			return usagef(
				"setup: cannot use multicast from %v on %s: list each host of the cluster with --peer",
				w.address.Prefix, w.address.Interface)
		}
		answer, err := w.prompt("This network has no multicast. Which IP addresses do the other hosts have, if any?", "")
		if err != nil {
			return err
		}
		if peers, err = parsePeers(append(splitList(answer), w.address.Addr().String())); err != nil {
			return err
		}
	}
	w.configureNetwork(all, peers)
	return nil
}

func parsePeers(texts []string) (peers []netip.Addr, err error) {
	for _, text := range texts {
		peer, err := netip.ParseAddr(text)
		if err != nil || peer.Zone() != "" {
			return nil, usagef("setup: --peer is %q, want an IP address; you can add host names to "+
				"the configuration later", text)
		}
		peers = append(peers, peer.Unmap())
	}
	return peers, nil
}

// chooseInterface sets w.address to one of all.
func (w *wizard) chooseInterface(all []interfaceAddress, peers []netip.Addr) (err error) {
	var names []string
	for _, a := range all {
		names = append(names, fmt.Sprintf("%v (%s)", a.Addr(), a.Interface))
	}
	available, wanted := cmp.Or(strings.Join(names, ", "), "only loopback"), w.opt.Address
	if guess, _ := guessAddress(leadingTo(peers, all)); wanted == "" && len(all) > 1 {
		if wanted, err = w.prompt("This host has "+available+". Which address do other hosts use to reach it?",
			guess.Addr().String()); err != nil {
			return err
		}
	}
	if wanted != "" {
		w.network, _ = netip.ParsePrefix(wanted)
		addr, _ := netip.ParseAddr(wanted)
		all = filterAddresses(all, func(a netip.Addr) bool { return a == addr || w.network.Contains(a) })
	}
	var ok bool
	if w.address, ok = guessAddress(leadingTo(peers, all)); !ok {
		return usagef("setup: set --address to one of this host's addresses: %s", available)
	}
	return nil
}

func filterAddresses(all []interfaceAddress, keep func(netip.Addr) bool) []interfaceAddress {
	return slices.DeleteFunc(slices.Clone(all), func(a interfaceAddress) bool { return !keep(a.Addr()) })
}

// leadingTo returns the addresses that are among the peers, or else those from which the kernel
// would send to the peers, or else all.
func leadingTo(peers []netip.Addr, all []interfaceAddress) []interfaceAddress {
	if listed := filterAddresses(all, func(a netip.Addr) bool { return slices.Contains(peers, a) }); len(listed) > 0 {
		return listed
	}
	isSource := map[netip.Addr]bool{}
	for _, peer := range peers {
		// Connecting a UDP socket looks up the route and sends nothing.
		if c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(peer, beatPort))); err == nil {
			isSource[c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()] = true
			c.Close()
		}
	}
	if sources := filterAddresses(all, func(a netip.Addr) bool { return isSource[a] }); len(sources) > 0 {
		return sources
	}
	return all
}

// configureNetwork derives settings that are the same on every host, whatever the order of the
// peers, and whether or not they include this host.
func (w *wizard) configureNetwork(all []interfaceAddress, peers []netip.Addr) {
	cfg, subnet := &w.config, w.address.Masked()
	cfg.Address = netip.AddrPortFrom(w.address.Addr(), uint16(w.opt.Port))
	if len(peers) > 0 {
		w.hosts = append(slices.Clone(peers), w.address.Addr())
		slices.SortFunc(w.hosts, netip.Addr.Compare)
		w.hosts = slices.Compact(w.hosts)
	}
	for _, host := range w.hosts {
		cfg.Peers = append(cfg.Peers, netip.AddrPortFrom(host, beatPort).String())
		cfg.Accept = append(cfg.Accept, netip.PrefixFrom(host, host.BitLen()))
	}
	hasPublicHost := slices.ContainsFunc(w.hosts, node.IsPublicAddr)
	cfg.HopTLS = hasPublicHost && !w.opt.NoKeys
	containsHosts := func(p netip.Prefix) bool {
		return !p.IsSingleIP() && !slices.ContainsFunc(w.hosts, func(a netip.Addr) bool { return !p.Contains(a) })
	}
	if w.network = w.network.Masked(); w.network.Bits() > subnet.Bits() || !containsHosts(w.network) {
		w.network = netip.Prefix{}
	}
	if !hasPublicHost && containsHosts(subnet) { // a public subnet has other tenants
		cfg.Accept, w.network = []netip.Prefix{subnet}, cmp.Or(w.network, subnet)
	}
	cfg.AddressFilter = w.addressFilter(all)
}

// addressFilter returns a go-sockaddr filter that selects each host's own address, or "" if it would
// match several on this host.
func (w *wizard) addressFilter(all []interfaceAddress) string {
	filter, matches := fmt.Sprintf(`include "network" "%v"`, w.network), filterAddresses(all, w.network.Contains)
	if !w.address.IsSingleIP() { // keepalived may add a virtual address later
		filter += fmt.Sprintf(` | exclude "size" "%d"`, w.address.Addr().BitLen())
		matches = slices.DeleteFunc(matches, interfaceAddress.IsSingleIP)
	}
	if len(matches) == 1 {
		return filter
	}
	if len(filterAddresses(all, func(a netip.Addr) bool { return slices.Contains(w.hosts, a) })) == 1 {
		// The pattern sees the prefix length too. Its dots can match only the dots of an address.
		return `include "address" "^(` + strings.Join(formatAddresses(w.hosts), "|") + `)(/|$)"`
	}
	return ""
}

func formatAddresses(all []netip.Addr) (texts []string) {
	for _, a := range all {
		texts = append(texts, a.String())
	}
	return texts
}

// describeEncryption reports whether requests between public addresses are encrypted.
func (w *wizard) describeEncryption() error {
	const clearText = "\nwarning: requests between the hosts will cross public networks in clear text: "
	switch {
	case !slices.ContainsFunc(w.hosts, node.IsPublicAddr):
		return nil
	case w.config.Announce:
		fmt.Fprintln(w.out, clearText+"use --origin instead of --announce")
	case !w.config.HopTLS:
		fmt.Fprintln(w.out, clearText+"omit --no-keys")
	default:
		fmt.Fprintln(w.out, "\nThe cluster has public addresses, so requests between agents will use TLS.\n"+
			"Agents of version 1.4 or older do not accept them: upgrade those first.")
	}
	if !node.IsPublicAddr(w.address.Addr()) {
		fmt.Fprintf(w.out, "The other hosts must reach this one at %v. If it is behind NAT, see "+
			"networking.md in the manual.\n", w.address.Addr())
	}
	return nil
}
