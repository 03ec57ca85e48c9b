package doctor

import (
	"fmt"
	"net/netip"
	"slices"
)

// checkRPFilter checks the kernel's reverse path filter (rp_filter in ip-sysctl). Strict mode drops
// packets whose reply would use another interface; loose mode, those with no route back.
func (f *Facts) checkRPFilter(l *Link) outcome {
	h, mode := f.beatInterface(), f.rpFilterMode(l)
	if mode == 0 || l.Refused != "" {
		return outcome{}
	}
	modeName := map[int]string{1: "strict", 2: "loose"}[mode]
	for _, a := range l.undeliveredSenders() {
		if reason, bad := f.failsReversePath(a, h, mode); bad {
			return fail(rpFilterRemedy(a, h),
				"beats from %v arrive on %s, but the kernel drops them: rp_filter is %s and %s",
				a, h.Name, modeName, reason).partialIf(len(f.acceptedPeers([]Link{*l})) > 0)
		}
	}
	for _, p := range f.Accept {
		a := p.Addr()
		if !p.IsSingleIP() {
			a = a.Next()
		}
		if h.overlaps(p) || !a.Is4() || a.IsLoopback() || p.Bits() == 0 || l.WireKnown {
			continue // a packet capture, if there is one, has shown what really arrives
		}
		if reason, bad := f.failsReversePath(a, h, mode); bad {
			return fail(rpFilterRemedy(a, h),
				"the kernel would drop beats from %v: rp_filter on %s is %s and %s",
				p, h.Name, modeName, reason).downgradeIf(f.Kernel.ReversePath == 0 && l.hasTraffic())
		}
	}
	return pass("%s on %s; no beats are dropped", modeName, h.Name)
}

// rpFilterMode returns the effective rp_filter mode for l: 0 (off), 1 (strict) or 2 (loose).
func (f *Facts) rpFilterMode(l *Link) int {
	h := f.beatInterface()
	if h == nil || !l.Addr.Addr().Is4() {
		return 0
	}
	return max(f.Kernel.RPFilter["all"], f.Kernel.RPFilter[h.Name])
}

func rpFilterRemedy(a netip.Addr, h *Interface) string {
	return fmt.Sprintf("run 'ip route add %v dev %s' (or add a route to its network), "+
		"or set the sysctls net.ipv4.conf.%s.rp_filter and net.ipv4.conf.all.rp_filter to 0", a,
		h.Name, h.Name)
}

// failsReversePath reports whether rp_filter drops packets from a that arrive on h, and why.
func (f *Facts) failsReversePath(a netip.Addr, h *Interface, mode int) (reason string, bad bool) {
	r := f.bestRoute(a)
	switch {
	case mode == 0 || h.isOnLink(a):
		return "", false
	case r == nil:
		return fmt.Sprintf("there is no route to %v", a), true
	case mode == 1 && r.Interface != h.Name:
		return fmt.Sprintf("the route to %v uses %s", a, r.Interface), true
	}
	return "", false
}

// bestRoute returns the route to a with the longest prefix and then the lowest metric, or nil.
func (f *Facts) bestRoute(a netip.Addr) *Route {
	var best *Route
	for i := range f.Kernel.Routes {
		r := &f.Kernel.Routes[i]
		if !r.Network.Contains(a) {
			continue
		}
		if best == nil || r.Network.Bits() > best.Network.Bits() || (r.Network.Bits() == best.Network.Bits() && r.Metric < best.Metric) {
			best = r
		}
	}
	return best
}

// checkFirewall reports datagrams that arrive on the interface but reach no socket.
func (f *Facts) checkFirewall(l *Link) outcome {
	hasPeers := len(f.acceptedPeers([]Link{*l})) > 0
	lost := slices.DeleteFunc(l.undeliveredSenders(), func(a netip.Addr) bool {
		_, bad := f.failsReversePath(a, f.beatInterface(), f.rpFilterMode(l))
		return bad // already reported by checkRPFilter
	})
	switch {
	case l.Refused != "" || l.ByAgent || f.beatInterface() == nil:
		return outcome{}
	case !l.WireKnown && (hasPeers || f.beatInterface().isLoopback()):
		return outcome{}
	case !l.WireKnown:
		return notice("run backhand doctor as root",
			"cannot check whether a local firewall drops incoming beats")
	case len(lost) > 0:
		return fail(fmt.Sprintf("allow incoming UDP to port %d from those hosts (list the rules "+
			"with 'nft list ruleset' or 'iptables -S')",
			l.Addr.Port()), "beats from %s arrive on %s, but a local firewall drops them",
			formatAddrs(lost), f.beatInterfaceName()).partialIf(hasPeers)
	case len(l.Wire) > len(l.undeliveredSenders()):
		return pass("datagrams that arrive on %s are delivered", f.beatInterfaceName())
	}
	return outcome{}
}
