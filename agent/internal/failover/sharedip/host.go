package sharedip

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// addrLifetime is how long the kernel keeps an address that is not renewed.
const addrLifetime = 3 * time.Second

// kernelTimeout limits each call to the kernel, so that none lets a held address expire.
const kernelTimeout = 500 * time.Millisecond

// Host implements [Network] for the local host.
type Host struct {
	conns     map[netip.Addr]*neighborConn
	witnesses map[witnessKey]*witnessConn
}

// OpenHost returns a Host, or an error if the process lacks the required capabilities. It removes
// what an earlier process has left.
func OpenHost() (*Host, error) {
	const wanted = 1<<unix.CAP_NET_ADMIN | 1<<unix.CAP_NET_RAW
	var has [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &has[0]); err == nil && has[0].Effective&wanted != wanted {
		return nil, errors.New("holding shared addresses requires CAP_NET_ADMIN and CAP_NET_RAW: " +
			"start backhand-addresses.service or run as root, or use --list to only show them")
	}
	if err := netlink.SetSocketTimeout(kernelTimeout); err != nil {
		return nil, err
	}
	removeTables()
	return &Host{conns: map[netip.Addr]*neighborConn{}, witnesses: map[witnessKey]*witnessConn{}}, nil
}

// Close closes all sockets.
func (h *Host) Close() {
	for _, n := range h.conns {
		n.close()
	}
	for _, w := range h.witnesses {
		w.close()
	}
}

// Prepare implements [Network].
func (h *Host) Prepare(a netip.Addr, device string) error {
	old := h.conns[a]
	ifi, err := interfaceFor(a, device)
	switch {
	case errors.Is(err, netlink.ErrDumpInterrupted) && old != nil:
		return nil // the address list changed during the dump
	case err != nil:
		return err
	case old != nil && old.isBoundTo(ifi):
		return nil
	}
	n, err := openNeighborConn(ifi, a, sharedAddressFilter)
	if err != nil {
		return fmt.Errorf("listen for ARP or neighbor discovery on %s: %w", ifi.Name, err)
	}
	if old != nil {
		old.close()
	}
	n.acceptLookups()
	h.conns[a] = n
	return nil
}

var errPermanent = errors.New("the address is already configured on this host, " +
	"so it cannot move: remove it from the network configuration, or stop keepalived")

// isPermanent reports whether a lasts too long to have been added by [Host.Hold].
func isPermanent(a netlink.Addr) bool { return time.Duration(a.ValidLft)*time.Second > addrLifetime }

// Lookup returns the index of the interface that has a, or 0 if none is known to, and whether a was
// configured by something other than a [Manager]. It needs no capabilities.
func Lookup(a netip.Addr) (index int, permanent bool) {
	all, _ := netlink.AddrList(nil, netlink.FAMILY_ALL) // Prepare reports errors
	for _, have := range all {
		if toAddr(have.IP) == a {
			index, permanent = have.LinkIndex, permanent || isPermanent(have)
		}
	}
	return index, permanent
}

// CheckInterface returns an error if setting addresses.interface to device would take a from the
// interface with the given index.
func CheckInterface(a netip.Addr, device string, index int) error {
	ifi, err := interfaceFor(a, device)
	if err == nil && ifi.Index != index {
		return fmt.Errorf("it would move to %s: check addresses.interface", ifi.Name)
	}
	if errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil
	}
	return err
}

// interfaceFor returns the interface for a, or an error if there is no usable one.
func interfaceFor(a netip.Addr, device string) (*net.Interface, error) {
	all, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this host: %w", err)
	}
	index, longest := 0, -1
	for _, have := range all {
		bits, _ := have.Mask.Size()
		switch same := have.IP.Equal(a.AsSlice()); {
		case same && isPermanent(have):
			return nil, errPermanent
		case !same && bits > longest && have.Contains(a.AsSlice()):
			index, longest = have.LinkIndex, bits
		}
	}
	var link netlink.Link
	switch {
	case device != "":
		link, err = netlink.LinkByName(device)
	case index != 0:
		link, err = netlink.LinkByIndex(index)
	default:
		return nil, errors.New("no interface of this host is in the address's subnet: " +
			"correct the address, or set addresses.interface")
	}
	if err != nil {
		return nil, fmt.Errorf("interface %s: %w: correct addresses.interface", cmp.Or(device, fmt.Sprint(index)), err)
	}
	l := link.Attrs()
	switch {
	case len(l.HardwareAddr) != macSize || l.RawFlags&(unix.IFF_NOARP|unix.IFF_LOOPBACK) != 0:
		return nil, fmt.Errorf("%s is not an Ethernet interface with ARP: "+
			"set addresses.interface to another one", l.Name)
	case l.RawFlags&unix.IFF_LOWER_UP == 0:
		return nil, fmt.Errorf("%s is down or has no carrier: check the link", l.Name)
	}
	return &net.Interface{Index: l.Index, Name: l.Name, HardwareAddr: l.HardwareAddr}, nil
}

// netlinkAddr returns a as a single-address prefix, deprecated for IPv6, so that the kernel does
// not use it as the source of outgoing connections.
func (h *Host) netlinkAddr(a netip.Addr) (netlink.Link, *netlink.Addr) {
	e := &netlink.Addr{IPNet: netlink.NewIPNet(a.AsSlice()), ValidLft: int(addrLifetime / time.Second)}
	if a.Is4() {
		e.PreferedLft = e.ValidLft
	} else {
		e.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE // the manager has already probed
	}
	return &netlink.Device{Index: h.conns[a].ifi.Index}, e
}

// Hold implements [Network].
func (h *Host) Hold(a netip.Addr) error {
	if _, permanent := Lookup(a); permanent {
		return errPermanent // renewing it would make it expire
	}
	if err := netlink.AddrReplace(h.netlinkAddr(a)); err != nil {
		return fmt.Errorf("add the address to %s: %w", h.conns[a].ifi.Name, err)
	}
	return nil
}

// Drop implements [Network].
func (h *Host) Drop(a netip.Addr) error {
	if _, permanent := Lookup(a); permanent {
		return nil
	}
	if err := netlink.AddrDel(h.netlinkAddr(a)); !errors.Is(err, unix.EADDRNOTAVAIL) && !errors.Is(err, unix.ENODEV) {
		return err
	}
	return nil
}

// Probe implements [Network].
func (h *Host) Probe(a netip.Addr, canServe bool) error { return h.conns[a].probe(canServe) }

// Requested implements [Network].
func (h *Host) Requested(a netip.Addr) (requested bool) {
	if n := h.conns[a]; n != nil {
		n.poll()
		requested, n.requested = n.requested, false
	}
	return requested
}

// Announce implements [Network].
func (h *Host) Announce(a netip.Addr) error { return h.conns[a].announce() }

// Conflict implements [Network].
func (h *Host) Conflict(a netip.Addr) (mac string, lower bool) {
	n := h.conns[a]
	if n == nil {
		return "", false
	}
	n.poll()
	mac, n.claimedBy = n.claimedBy, ""
	return mac, mac < n.ifi.HardwareAddr.String()
}
