package listeners

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"

	"backhand/agent/config"
)

// matchInherited matches each inherited socket to a [[listen]], keyed by config.Listen.Key.
func matchInherited(inherited []net.Listener, listens []config.Listen) (map[string]net.Listener, error) {
	out := map[string]net.Listener{}
	var errs []error
	for _, ln := range inherited {
		key, named := "", false
		for _, l := range listens {
			if sameAddress(l, ln.Addr()) {
				key, named = l.Key(), true
			}
		}
		switch other := out[key]; {
		case !named:
			errs = append(errs, fmt.Errorf("the service manager passed a socket for %v, "+
				"which matches no [[listen]]: add one, or stop the socket unit", ln.Addr()))
		case other != nil:
			errs = append(errs, fmt.Errorf("the service manager passed two sockets, %v and %v, "+
				"for one [[listen]]: use one socket for IPv4 and IPv6 (BindIPv6Only=both)",
				other.Addr(), ln.Addr()))
		default:
			out[key] = ln
		}
	}
	return out, errors.Join(errs...)
}

// sameAddress reports whether l would bind addr. ":80" matches both [::]:80 and 0.0.0.0:80.
func sameAddress(l config.Listen, addr net.Addr) bool {
	switch a := addr.(type) {
	case *net.UnixAddr:
		file, isUnix := l.UnixPath()
		return isUnix && path.Clean(a.Name) == file
	case *net.TCPAddr:
		got := a.AddrPort()
		got = netip.AddrPortFrom(got.Addr().Unmap(), got.Port())
		if got.String() == l.Key() {
			return true
		}
		return got.Addr().IsUnspecified() && strings.HasPrefix(l.Address, ":") && l.Address[1:] == fmt.Sprint(got.Port())
	}
	return false
}

// checkInheritedKept returns an error if wanted drops an inherited port. The service manager keeps
// that socket open, so its clients would hang.
func (ps *Ports) checkInheritedKept(wanted []*Port) error {
	for key, p := range ps.byKey {
		if p.inherited && !slices.ContainsFunc(wanted, func(w *Port) bool { return w.key() == key }) {
			return fmt.Errorf("listen %s: the service manager holds this socket: "+
				"also remove it from the socket unit, then restart",
				p.conf.Address)
		}
	}
	return nil
}
