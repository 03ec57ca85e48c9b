package doctor

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
)

const (
	// minMTU is the IPv6 minimum MTU (RFC 8200, section 5), which 1,200-byte beats are sized for.
	minMTU = 1280
	// wantedReceiveBuffer is the socket buffer size that an agent requests: about 8,000 beats.
	wantedReceiveBuffer = 4 << 20
)

func (i *Interface) isLoopback() bool { return i.Flags&net.FlagLoopback != 0 }

// hasAddr reports whether i has address a. lo owns all of 127.0.0.0/8 but lists only 127.0.0.1.
func (i *Interface) hasAddr(a netip.Addr) bool {
	return slices.ContainsFunc(i.Addrs, func(p netip.Prefix) bool {
		return p.Addr() == a || (a.IsLoopback() && i.isLoopback() && p.Contains(a))
	})
}

// isOnLink reports whether a is in one of the interface's networks.
func (i *Interface) isOnLink(a netip.Addr) bool {
	return slices.ContainsFunc(i.Addrs, func(p netip.Prefix) bool { return p.Contains(a) })
}

// overlaps reports whether one of the interface's networks overlaps n.
func (i *Interface) overlaps(n netip.Prefix) bool {
	return slices.ContainsFunc(i.Addrs, n.Overlaps)
}

func (i *Interface) broadcastAddrs() (all []netip.Addr) {
	for _, p := range i.Addrs {
		if a := p.Masked().Addr(); a.Is4() && p.Bits() < 31 {
			b := a.As4()
			binary.BigEndian.PutUint32(b[:], binary.BigEndian.Uint32(b[:])|(1<<(32-p.Bits())-1))
			all = append(all, netip.AddrFrom4(b))
		}
	}
	return all
}

func (f *Facts) isLocalAddr(a netip.Addr) bool {
	return slices.ContainsFunc(f.Interfaces, func(h Interface) bool { return h.hasAddr(a) })
}

// interfaceWithAddr returns the interface that has the address a, or nil.
func (f *Facts) interfaceWithAddr(a netip.Addr) *Interface {
	for i := range f.Interfaces {
		if f.Interfaces[i].hasAddr(a) {
			return &f.Interfaces[i]
		}
	}
	return nil
}

// beatInterface returns the interface used for beats, or nil if it does not exist.
func (f *Facts) beatInterface() *Interface {
	if f.Interface == "" {
		return f.interfaceWithAddr(f.Source)
	}
	for i := range f.Interfaces {
		if f.Interfaces[i].Name == f.Interface {
			return &f.Interfaces[i]
		}
	}
	return nil
}

func (f *Facts) beatInterfaceName() string {
	if h := f.beatInterface(); h != nil {
		return h.Name
	}
	return "no interface"
}

// checkInterface checks that the interface used for beats exists and is usable.
func (f *Facts) checkInterface() outcome {
	h := f.beatInterface()
	switch {
	case h == nil && f.Interface != "":
		return fail("set gossip.interface to one of "+f.formatInterfaceAddrs(), "interface %q does not exist",
			f.Interface)
	case h == nil:
		return fail("assign the address to an interface, or set node.address to one of "+f.formatInterfaceAddrs(),
			"no interface has the source address %v", f.Source)
	case h.Flags&net.FlagUp == 0:
		return fail("ip link set "+h.Name+" up", "%s is down", h.Name)
	case h.Flags&net.FlagRunning == 0:
		return fail("check its cable and switch port", "%s is up but has no carrier", h.Name)
	case len(h.Addrs) == 0:
		return fail("assign an address, or change gossip.interface", "%s has no address", h.Name)
	case f.usesMulticast() && h.Flags&(net.FlagMulticast|net.FlagLoopback) == 0:
		return fail("ip link set "+h.Name+" multicast on; or use a broadcast address in "+
			"gossip.send, or list the hosts in gossip.peers",
			"multicast is disabled on %s", h.Name)
	}
	if other := f.interfaceWithAddr(f.Address.Addr()); other != nil && other.Name != h.Name {
		return fail("remove gossip.interface, or set it to "+other.Name,
			"beats use %s, but node.address %v is on %s",
			h.Name, f.Address.Addr(), other.Name).downgradeIf(len(f.acceptedPeers(f.Links)) > 0).partialIf(slices.ContainsFunc(f.Links, Link.hasTraffic))
	}
	return pass("%s has %v and is up", h.Name, f.Source)
}

func (f *Facts) usesMulticast() bool {
	return slices.ContainsFunc(f.Links, Link.isMulticast)
}

func (f *Facts) checkMTU() outcome {
	h := f.beatInterface()
	switch {
	case h == nil:
		return outcome{}
	case h.MTU < minMTU:
		return fail("ip link set "+h.Name+" mtu 1500",
			"%s has MTU %d, below the %d that beats are sized for, "+
				"so large beats are fragmented and more easily lost", h.Name, h.MTU, minMTU)
	}
	return pass("%s has MTU %d", h.Name, h.MTU)
}

func (f *Facts) checkReceiveBuffer() outcome {
	limit := f.Kernel.BufferMax
	const remedy = "sysctl net.core.rmem_max=4194304"
	switch {
	case f.Kernel.Overrun > 0:
		return notice(remedy,
			"%s dropped on this host during the check because UDP receive buffers were full",
			pluralizeWithWas(f.Kernel.Overrun, "datagram"))
	case limit == 0:
		return outcome{}
	case limit < wantedReceiveBuffer:
		return notice(remedy,
			"unprivileged processes get at most %d KiB of UDP receive buffer, "+
				"which may be too small for a large cluster", limit>>10)
	}
	return pass("the UDP receive buffer limit is %d KiB", limit>>10)
}

// formatInterfaceAddrs lists interfaces with their addresses: "lo 127.0.0.1, eth0 10.58.4.1".
func (f *Facts) formatInterfaceAddrs() string {
	var all []string
	for _, h := range f.Interfaces {
		for _, p := range h.Addrs {
			all = append(all, h.Name+" "+p.Addr().String())
		}
	}
	if all == nil {
		return "none: no interface has an address"
	}
	return formatList(all)
}
