package sharedip

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

const maxNeighborWitnesses = 3

// Links implements [Network].
func (h *Host) Links(of, shared []netip.Addr) (links []Link) {
	h.closeIdleWitnesses()
	for _, a := range of {
		n := h.conns[a]
		if n != nil && !slices.ContainsFunc(links, func(l Link) bool { return l.Name == n.ifi.Name }) {
			links = append(links, describeLink(n.ifi, shared, h.clientsOn(n.ifi.Name, of)))
		}
	}
	return links
}

// describeLink reads a link's addresses and witnesses from the kernel. After an error it omits
// some, which at worst delays a conclusion until the next call.
func describeLink(ifi *net.Interface, shared, clients []netip.Addr) Link {
	l := Link{Name: ifi.Name}
	device := &netlink.Device{Index: ifi.Index}
	own, _ := netlink.AddrList(device, netlink.FAMILY_ALL)
	for _, have := range own {
		bits, _ := have.Mask.Size()
		if !slices.Contains(shared, toAddr(have.IP)) {
			l.Prefixes = append(l.Prefixes, netip.PrefixFrom(toAddr(have.IP), bits))
		}
	}
	add := func(ip net.IP) {
		a := toAddr(ip)
		if _, ok := l.sourceFor(a); ok && !slices.Contains(shared, a) && !slices.Contains(l.Witnesses, a) {
			l.Witnesses = append(l.Witnesses, a)
		}
	}
	// Looking up a route to a documentation address sends nothing, and avoids listing all routes.
	for _, far := range []string{"203.0.113.1", "2001:db8:ffff::1"} {
		routes, _ := netlink.RouteGetWithOptions(net.ParseIP(far), &netlink.RouteGetOptions{OifIndex: ifi.Index})
		for _, r := range routes {
			if r.LinkIndex == ifi.Index {
				add(r.Gw)
			}
		}
	}
	if l.Witnesses != nil {
		return l // a neighbor may be a virtual machine that is cut off along with this one
	}
	neighbors, _ := netlink.NeighList(ifi.Index, netlink.FAMILY_ALL)
	slices.SortFunc(neighbors, func(a, b netlink.Neigh) int { return cmp.Compare(a.Confirmed, b.Confirmed) })
	const resolved = netlink.NUD_REACHABLE | netlink.NUD_STALE | netlink.NUD_DELAY | netlink.NUD_PROBE | netlink.NUD_PERMANENT
	for _, n := range neighbors {
		if n.State&resolved != 0 && n.IP.IsGlobalUnicast() && len(l.Witnesses) < maxNeighborWitnesses {
			add(n.IP)
		}
	}
	for _, a := range clients {
		if len(l.Witnesses) < maxNeighborWitnesses+maxClientWitnesses {
			add(a.AsSlice())
		}
	}
	return l
}

func toAddr(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}
