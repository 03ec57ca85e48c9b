package gossip

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// SocketConfig specifies the destination, interface and source address of beats.
type SocketConfig struct {
	Destination Destination
	// Interface names the interface to send and receive on. The default is the one that has Source.
	Interface string
	// Source is the source address; the default is the first address of Interface. One of the two
	// must be set. If Source and Destination differ in address family, Source only selects the
	// interface, whose first address of the destination's family is used (not link-local, if
	// possible).
	Source netip.Addr
	// Direct also opens the destination's port at the source address, for unicast to and from peers
	// that the group does not reach. Of several sockets there, the newest receives all datagrams.
	Direct bool
}

// sendPath is the interface and source address that a SocketConfig resolves to.
type sendPath struct {
	ifi    *net.Interface
	source netip.Addr
}

// hostInterface is a local network interface with its addresses.
type hostInterface struct {
	net.Interface
	addrs []netip.Prefix
}

// findSendPath resolves cfg against the host's current interfaces.
func findSendPath(cfg SocketConfig) (sendPath, error) {
	ifaces, err := listInterfaces()
	if err != nil {
		return sendPath{}, fmt.Errorf("gossip to %v: list network interfaces: %w", cfg.Destination, err)
	}
	w, err := chooseSendPath(ifaces, cfg)
	if err != nil {
		return sendPath{}, fmt.Errorf("gossip to %v: %w", cfg.Destination, err)
	}
	return w, nil
}

func chooseSendPath(ifaces []hostInterface, cfg SocketConfig) (sendPath, error) {
	source := cfg.Source.Unmap()
	if source.IsValid() && (source.IsUnspecified() || source.IsMulticast()) {
		return sendPath{}, fmt.Errorf("cannot send beats from %v: set gossip.source to an address of "+
			"this host, one of %s", source, formatInterfaces(ifaces))
	}
	h, err := chooseInterface(ifaces, cfg.Interface, source)
	if err != nil {
		return sendPath{}, err
	}
	return h.sendPath(source, cfg.Destination.Addr.Addr().Is4())
}

// chooseInterface returns the named interface or, if name is empty, the one that has source.
func chooseInterface(ifaces []hostInterface, name string, source netip.Addr) (*hostInterface, error) {
	if name == "" && !source.IsValid() {
		return nil, fmt.Errorf("no interface or source address is set: "+
			"set gossip.interface to one of %s", formatInterfaces(ifaces))
	}
	for i := range ifaces {
		if h := &ifaces[i]; (name != "" && h.Name == name) || (name == "" && h.hasAddr(source)) {
			return h, nil
		}
	}
	if name != "" {
		return nil, fmt.Errorf("unknown interface %q: want one of %s", name, formatInterfaces(ifaces))
	}
	return nil, fmt.Errorf("no interface has the address %v: want one of %s", source, formatInterfaces(ifaces))
}

// sendPath returns the path through h from source or, if source is of the wrong family, from h's
// first address. source may belong to another interface, as is common on hosts with routed links.
func (h *hostInterface) sendPath(source netip.Addr, is4 bool) (sendPath, error) {
	first := h.firstAddr(is4)
	if !first.IsValid() {
		return sendPath{}, fmt.Errorf("interface %q has no %s address: assign one, "+
			"or change gossip.interface", h.Name, familyName(is4))
	}
	if !source.IsValid() || source.Is4() != is4 {
		source = first
	}
	if source.Is6() && source.IsLinkLocalUnicast() {
		// The kernel needs the zone. Use the index, because package net caches names for a minute.
		source = source.WithZone(strconv.Itoa(h.Index))
	}
	return sendPath{ifi: &h.Interface, source: source}, nil
}

// firstAddr returns the first address of the family. For IPv6, link-local addresses rank last, and
// just above them /128 addresses, which are often virtual IPs: the kernel lists the newest first.
func (h *hostInterface) firstAddr(is4 bool) (found netip.Addr) {
	for _, p := range h.addrs {
		switch a := p.Addr(); {
		case a.Is4() != is4:
		case is4 || (!a.IsLinkLocalUnicast() && !p.IsSingleIP()):
			return a
		case !found.IsValid(), found.IsLinkLocalUnicast() && !a.IsLinkLocalUnicast():
			found = a
		}
	}
	return found
}

func familyName(is4 bool) string {
	if is4 {
		return "IPv4"
	}
	return "IPv6"
}

// hasAddr reports whether a belongs to h. All of 127.0.0.0/8 belongs to the loopback interface.
func (h *hostInterface) hasAddr(a netip.Addr) bool {
	for _, p := range h.addrs {
		if p.Addr() == a || (a.IsLoopback() && h.Flags&net.FlagLoopback != 0 && p.Contains(a)) {
			return true
		}
	}
	return false
}

// listInterfaces returns the host's interfaces with their addresses.
func listInterfaces() ([]hostInterface, error) {
	list, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	ifaces := make([]hostInterface, 0, len(list))
	for _, ifi := range list {
		addrs, err := ifi.Addrs()
		if err != nil {
			return nil, fmt.Errorf("addresses of %q: %w", ifi.Name, err)
		}
		h := hostInterface{Interface: ifi}
		for _, a := range addrs {
			p, err := netip.ParsePrefix(a.String())
			if err == nil {
				h.addrs = append(h.addrs, p)
			}
		}
		ifaces = append(ifaces, h)
	}
	return ifaces, nil
}

// formatInterfaces formats interfaces for error messages: "lo 127.0.0.1, eth0 10.58.4.1".
func formatInterfaces(ifaces []hostInterface) string {
	var all []string
	for _, h := range ifaces {
		for _, p := range h.addrs {
			all = append(all, h.Name+" "+p.Addr().String())
		}
	}
	if all == nil {
		return "none (no interface has an address)"
	}
	return strings.Join(all, ", ")
}
