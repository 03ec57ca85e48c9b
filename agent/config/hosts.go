package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/gossip"
	"backhand/gossip/node"
)

// hostsKeyword stands for the cluster's hosts in a list of networks.
const hostsKeyword = "hosts"

// Host is an entry of the setting hosts. Other agents reach the host at its first address. Any
// further ones are public addresses for visitors.
type Host []netip.Addr

// ParseHost parses IP addresses that are joined by plus signs, such as "10.58.4.1+192.0.2.1".
func ParseHost(text string) (Host, error) {
	var h Host
	for word := range strings.SplitSeq(text, "+") {
		a, err := netip.ParseAddr(strings.TrimSpace(word))
		a = a.Unmap()
		if err != nil || a.Zone() != "" || (!a.IsGlobalUnicast() && !a.IsLoopback()) {
			return nil, fmt.Errorf("%q is not the IP address of a host: use one such as 192.0.2.1, "+
				"without a port, or a private and a public one, as in 10.58.4.1+192.0.2.1", text)
		}
		if len(h) > 0 && !node.IsPublicAddr(a) {
			return nil, fmt.Errorf("%q has the private address %v after a +: put the address for "+
				"other agents first, and only public addresses after it", text, a)
		}
		h = append(h, a)
	}
	return h, nil
}

// String returns the form that [ParseHost] reads.
func (h Host) String() string {
	words := make([]string, len(h))
	for i, a := range h {
		words[i] = a.String()
	}
	return strings.Join(words, "+")
}

// published returns the addresses for DNS: the last public one of each IP version or, for an
// internal site, the only address.
func (h Host) published() (addrs []netip.Addr) {
	for _, a := range slices.Backward(h) {
		hasVersion := slices.ContainsFunc(addrs, func(o netip.Addr) bool { return o.Is4() == a.Is4() })
		if (node.IsPublicAddr(a) || len(h) == 1) && !hasVersion {
			addrs = append(addrs, a)
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs
}

// readHosts reads hosts, and supplies the settings of [node] and [gossip] that follow from it.
func (p *parser) readHosts(top *section) {
	items := top.SplitStrings("hosts", `"192.0.2.1"`)
	p.hostsLine = top.LineOf("hosts")
	seen := map[netip.Addr]bool{}
	for _, it := range items {
		h, err := ParseHost(it.Text)
		switch repeated := slices.IndexFunc(h, func(a netip.Addr) bool { return seen[a] }); {
		case err != nil:
			p.Errorf(it.Line, "hosts: %v", err)
		case repeated >= 0:
			p.Errorf(it.Line, "hosts has %v twice: remove one", h[repeated])
		case len(p.cfg.Hosts) > 0 && h[0].Is4() != p.cfg.Hosts[0][0].Is4():
			p.Errorf(it.Line, "hosts has %v and %v, but agents use one IP version among themselves: "+
				"begin each entry with an address of that version", p.cfg.Hosts[0][0], h[0])
		default:
			p.cfg.Hosts = append(p.cfg.Hosts, h)
			for _, a := range h {
				seen[a] = true
			}
		}
	}
	if top.IsEmptyList("hosts") {
		p.Errorf(p.hostsLine, `hosts is empty: list this host's address, as in hosts = ["192.0.2.1"]`)
	}
	if !top.Has("hosts") {
		return
	}
	var peers []string
	for _, h := range p.cfg.Hosts {
		peers = append(peers, netip.AddrPortFrom(h[0], gossip.DefaultPort).String())
	}
	p.hasHosts = true
	p.nodeTable.Imply("address", p.hostsLine, ":80")
	p.gossipTable.ImplyList("peers", p.hostsLine, peers)
	p.gossipTable.ImplyList("accept", p.hostsLine, []string{hostsKeyword})
}

// findOwnHost returns the address at which hosts lists this host. It records any error.
func (p *parser) findOwnHost() (_ netip.Addr, ok bool) {
	var own []netip.Addr
	for _, h := range p.cfg.Hosts {
		if p.env.isLocalAddr(h[0]) {
			own = append(own, h[0])
		}
	}
	switch {
	case len(own) == 1:
		return own[0], true
	case len(own) > 1:
		p.Errorf(p.hostsLine, "hosts lists this host at both %v and %v: remove one, or set node.address",
			own[0], own[1])
	case len(p.cfg.Hosts) > 0: // otherwise its entries have errors
		p.reportAbsentAddress("node.address", p.hostsLine, "from hosts",
			"hosts does not list this host: on all hosts, add one of %s", formatInterfaces(p.env.Interfaces))
	}
	return netip.Addr{}, false
}

// hasPublicHost reports whether requests between agents cross a public network.
func (p *parser) hasPublicHost() bool {
	return slices.ContainsFunc(p.cfg.Hosts, func(h Host) bool { return node.IsPublicAddr(h[0]) })
}

// hostNetworks returns the value of hostsKeyword in the setting key.
func (p *parser) hostNetworks(key string, line int) (networks []netip.Prefix) {
	if !p.hasHosts {
		p.Errorf(line, `%s has %q, but there is no such list: add hosts = ["192.0.2.1"] above the `+
			"first table", key, hostsKeyword)
	}
	for _, h := range p.cfg.Hosts {
		networks = append(networks, netip.PrefixFrom(h[0], h[0].BitLen()))
	}
	return networks
}

// impliedFailoverHosts returns the default of dns_failover.hosts. Each host is named for its first
// address, by which it also finds itself behind NAT.
func (p *parser) impliedFailoverHosts(s *section) map[string][]netip.Addr {
	hosts := map[string][]netip.Addr{}
	var private []netip.Addr
	for _, h := range p.cfg.Hosts {
		hosts[h[0].String()] = h.published()
		if !slices.ContainsFunc(h, node.IsPublicAddr) {
			private = append(private, h[0])
		}
	}
	if len(private) > 0 && len(private) < len(hosts) {
		p.Errorf(s.Line(), "DNS failover would publish the private address %v beside public ones: list that "+
			"host with its public address too, as in %[1]v+192.0.2.1, or list only the others in "+
			"dns_failover.hosts", private[0])
	}
	if len(hosts) > maxFailoverHosts {
		p.Errorf(s.Line(), "hosts has %d entries, and DNS failover publishes at most %d: list some of "+
			"them in dns_failover.hosts; they also forward to the others", len(hosts), maxFailoverHosts)
	}
	return hosts
}
