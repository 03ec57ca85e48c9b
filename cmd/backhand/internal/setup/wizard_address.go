package setup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/gossip/node"
)

const beatPort = 4445

// chooseAddress decides how the hosts of the cluster reach each other.
func (w *wizard) chooseAddress() error {
	w.config.Standalone = w.opt.isStandalone()
	if w.config.Standalone {
		w.config.Address = netip.AddrPortFrom(loopback, uint16(w.opt.Port))
		return nil
	}
	all, err := interfaceAddresses()
	if err != nil {
		return err
	}
	peers, err := parseHosts("--peer", w.opt.Peers)
	if err != nil {
		return err
	}
	if err := w.chooseInterface(all, firstAddresses(peers)); err != nil {
		return err
	}
	self, hasMulticast := config.Host{w.address.Addr()}, w.address.Multicast && !w.address.IsSingleIP()
	switch {
	case len(peers) > 0:
	case w.isFirstOfList():
		peers = []config.Host{self}
	case w.opt.DNSProvider != "": // it publishes the list
		peers, w.config.Multicast = []config.Host{self}, hasMulticast && !node.IsPublicAddr(self[0])
	case !hasMulticast:
		if w.input == nil && len(w.opt.Domains) == 0 {
			return usagef(
				"setup: cannot use multicast from %v on %s: list each host of the cluster with --peer",
				w.address.Prefix, w.address.Interface)
		}
		answer, err := w.prompt("This network has no multicast. Which IP addresses do the other hosts have, if any?", "")
		if err != nil {
			return err
		}
		peers, err = parseHosts("--peer", append(splitList(answer), self.String()))
		if err != nil {
			return err
		}
	}
	w.configureNetwork(all, peers)
	return nil
}

// isFirstOfList reports whether a host without --peer begins a list of hosts, although its
// interface claims to support multicast. A rented server's public network does not deliver it.
func (w *wizard) isFirstOfList() bool {
	isRented := len(w.opt.Domains) > 0 && node.IsPublicAddr(w.address.Addr()) && len(w.opt.Shared) == 0
	return isRented && !w.opt.HasKeys && !w.network.IsValid()
}

// chooseInterface sets w.address to one of all.
func (w *wizard) chooseInterface(all []interfaceAddress, peers []netip.Addr) (err error) {
	if len(all) == 0 {
		return usagef("setup: this host has only loopback and link-local addresses: " +
			"give an interface another address, and run setup again")
	}
	var names []string
	for _, a := range all {
		names = append(names, fmt.Sprintf("%v (%s)", a.Addr(), a.Interface))
	}
	available, wanted := strings.Join(names, ", "), w.opt.Address
	if wanted == "" && len(peers) == 0 {
		peers = w.findOwnAddress(all)
	}
	guess, _ := guessAddress(leadingTo(peers, all))
	if wanted == "" && len(all) > 1 {
		wanted, err = w.prompt("This host has "+available+". Which address do other hosts use to reach it?",
			guess.Addr().String())
		if err != nil {
			return err
		}
	}
	if wanted != "" {
		w.network, _ = netip.ParsePrefix(wanted)
		addr, _ := netip.ParseAddr(wanted)
		all = filterAddresses(all, func(a netip.Addr) bool { return a == addr || w.network.Contains(a) })
	}
	var ok bool
	w.address, ok = guessAddress(leadingTo(peers, all))
	if !ok {
		return usagef("setup: set --address to one of this host's addresses: %s", available)
	}
	return nil
}

// internetAddr is reached through the default route. It belongs to nobody (RFC 7526).
var internetAddr = netip.MustParseAddr("192.88.99.1")

// findOwnAddress is pickOwnAddress with this host's name server and routes.
func (w *wizard) findOwnAddress(all []interfaceAddress) []netip.Addr {
	if len(all) < 2 {
		return nil
	}
	var records []netip.Addr
	for _, name := range w.opt.Domains {
		ctx, cancel := context.WithTimeout(w.ctx, lookupTimeout)
		addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name) // reportDNS prints the failure
		cancel()
		for _, a := range addrs {
			records = append(records, a.Unmap())
		}
	}
	return w.pickOwnAddress(all, records, leadingTo([]netip.Addr{internetAddr}, all))
}

// pickOwnAddress returns the address of a host that is given neither an address nor peers, or nil to
// leave that to guessAddress. A site's host takes the one in the records of its names, or else the
// only one of the default route's sources. Other hosts prefer a private network, for multicast.
func (w *wizard) pickOwnAddress(all []interfaceAddress, records []netip.Addr, sources []interfaceAddress) []netip.Addr {
	guess, isClear := guessAddress(all)
	isFirstHostOfSite := len(w.opt.Domains) > 0 && len(w.opt.Shared) == 0 && !w.opt.HasKeys
	hasPrivateNetwork := guess.Addr().IsPrivate() && !guess.IsSingleIP()
	isGoodGuess := hasPrivateNetwork || (isClear && guess.Addr().Is4())
	if !isFirstHostOfSite && isGoodGuess {
		return nil
	}
	hasIPv4 := slices.ContainsFunc(records, netip.Addr.Is4)
	named := filterAddresses(all, func(a netip.Addr) bool { return slices.Contains(records, a) && a.Is4() == hasIPv4 })
	switch {
	case len(named) > 0 && isFirstHostOfSite:
		return []netip.Addr{named[0].Addr()}
	case len(sources) == 1:
		return []netip.Addr{sources[0].Addr()}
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
func (w *wizard) configureNetwork(all []interfaceAddress, peers []config.Host) {
	cfg, subnet := &w.config, w.address.Masked()
	cfg.Address = netip.AddrPortFrom(w.address.Addr(), uint16(w.opt.Port))
	if len(peers) > 0 {
		cfg.Hosts = sortHosts(append(slices.Clone(peers), config.Host{w.address.Addr()}))
		w.hosts = firstAddresses(cfg.Hosts)
	}
	hasPublicHost := slices.ContainsFunc(w.hosts, node.IsPublicAddr)
	cfg.HopTLS = hasPublicHost && !w.opt.NoKeys
	containsHosts := func(p netip.Prefix) bool {
		return !p.IsSingleIP() && !slices.ContainsFunc(w.hosts, func(a netip.Addr) bool { return !p.Contains(a) })
	}
	w.network = w.network.Masked()
	if w.network.Bits() > subnet.Bits() || !containsHosts(w.network) {
		w.network = netip.Prefix{}
	}
	if !hasPublicHost && containsHosts(subnet) { // a public subnet has other tenants
		cfg.Subnet = subnet
		if len(cfg.Hosts) == 0 || cfg.Multicast {
			w.network = cmp.Or(w.network, subnet)
		}
	}
	cfg.AddressFilter = w.addressFilter(all)
	listed := filterAddresses(all, func(a netip.Addr) bool { return slices.Contains(w.hosts, a) })
	cfg.AddressListed = cfg.AddressFilter == "" && len(listed) == 1
}

// addressFilter returns a go-sockaddr filter that selects each host's own address in w.network, or
// "" if it would not match exactly one on this host.
func (w *wizard) addressFilter(all []interfaceAddress) string {
	filter, matches := fmt.Sprintf(`include "network" "%v"`, w.network), filterAddresses(all, w.network.Contains)
	if !w.address.IsSingleIP() { // keepalived may add a virtual address later
		filter += fmt.Sprintf(` | exclude "size" "%d"`, w.address.Addr().BitLen())
		matches = slices.DeleteFunc(matches, interfaceAddress.IsSingleIP)
	}
	if len(matches) != 1 {
		return ""
	}
	return filter
}

// describeEncryption reports whether requests between public addresses are encrypted.
func (w *wizard) describeEncryption() error {
	const clearText = "\nwarning: requests between the hosts will cross public networks in clear text: "
	for _, server := range w.config.Servers {
		u, err := url.Parse(server)
		if err != nil {
			continue
		}
		addr, _ := netip.ParseAddr(u.Hostname())
		if u.Scheme != "https" && node.IsPublicAddr(addr) && addr != w.address.Addr() {
			fmt.Fprintf(w.out, "\nwarning: requests to %s will cross public networks in clear text: use "+
				"https://, a private network, or an agent on that host\n", server)
		}
	}
	switch {
	case len(w.hosts) < 2 || !slices.ContainsFunc(w.hosts, node.IsPublicAddr):
		return nil
	case w.config.Announce:
		fmt.Fprintln(w.out, clearText+"use --origin instead of --announce")
	case !w.config.HopTLS:
		fmt.Fprintln(w.out, clearText+"omit --no-keys")
	default:
		fmt.Fprintln(w.out, "\nThe cluster has public addresses, so requests between agents will use TLS.")
	}
	if !node.IsPublicAddr(w.address.Addr()) {
		fmt.Fprintf(w.out, "The other hosts must reach this one at %v. If it is behind NAT, see "+
			"cluster.md in the manual.\n", w.address.Addr())
	}
	return nil
}
