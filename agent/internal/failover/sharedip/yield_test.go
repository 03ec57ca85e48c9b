package sharedip

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var gateway = netip.MustParseAddr("10.58.4.254")

func (h *host) ownAddr() netip.Addr { return netip.AddrFrom4([4]byte{10, 58, 4, h.name[0] - 'a' + 1}) }

func (h *host) onLink() []*host {
	return slices.DeleteFunc(h.reachablePeers(), func(o *host) bool { return o.segment != h.segment })
}

func (h *host) Requested(a netip.Addr) bool {
	defer delete(h.requested, a)
	return h.requested[a] && !h.released
}

func (h *host) Links(of, _ []netip.Addr) []Link {
	if len(of) == 0 {
		return nil
	}
	return []Link{{
		Name: "eth0", Prefixes: []netip.Prefix{netip.PrefixFrom(h.ownAddr(), 24)},
		Witnesses: []netip.Addr{gateway},
	}}
}

// behindProxy identifies a simulated network segment with proxy ARP: a virtual switch there answers
// ARP requests on behalf of the gateway.
const behindProxy = 2

func (h *host) Solicit(_ string, _, to netip.Addr, _ bool) error {
	h.solicits[to]++
	if to == gateway && h.side == 0 {
		h.replies[to] = map[int]Reply{0: h.gatewayReply, behindProxy: NeighborReply}[h.segment]
	}
	for _, o := range h.onLink() {
		if o.ownAddr() == to {
			h.replies[to] = NeighborReply
		}
	}
	return nil
}

func (h *host) Replied(_ string, a netip.Addr) Reply {
	defer delete(h.replies, a)
	return h.replies[a]
}

// A host that cannot serve gives up its shared address, but only to a host that can. In every
// scenario, host a starts with the address and host b is its standby. The move must take at most
// two seconds, in addition to the second that the agent needs to notice the problem.
func TestHolderYieldsOnlyToAHostThatCanServe(t *testing.T) {
	// failFarm and repairFarm simulate an outage of all members and its end. The hosts notice each
	// event in the order that is most likely to cause a needless move of the address.
	failFarm := func(w *simNetwork, a, b *host) {
		a.noMembers = true
		w.wantHoldersAfter(0.5, "a")
		b.noMembers = true
		w.wantHoldersAfter(65, "a")
	}
	repairFarm := func(w *simNetwork, a, b *host) {
		b.noMembers = false
		w.wantHoldersAfter(2, "a")
		a.noMembers = false
		w.wantHoldersAfter(10, "a")
	}
	for name, tt := range map[string]struct {
		moves    int
		scenario func(w *simNetwork, a, b *host)
	}{
		"no members": {1, func(w *simNetwork, a, b *host) {
			a.noMembers = true
			w.wantHoldersAfter(1.6, "b")
			b.wantFinding("a standby reaches no member")
			a.noMembers = false
			w.wantHoldersAfter(10, "b")
			b.wantFinding("")
		}},
		"no members and no beats": {2, func(w *simNetwork, a, b *host) {
			a.noBeats = true
			w.wantHoldersAfter(1, "a")
			a.noMembers = true
			w.wantHoldersAfter(1.8, "b")
			w.wantHoldersAfter(65, "b")
			a.noMembers = false
			w.wantHoldersAfter(10, "b")
			b.noMembers = true
			w.wantHoldersAfter(4, "a")
		}},
		"no members, and it hears no claims": {1, func(w *simNetwork, a, b *host) {
			a.isDeaf = true
			w.wantHoldersAfter(5, "a")
			a.noMembers = true
			w.wantHoldersAfter(7, "b")
			w.wantHoldersAfter(65, "b")
		}},
		"the farm fails and recovers while it hears no claims": {0, func(w *simNetwork, a, b *host) {
			a.isDeaf = true
			failFarm(w, a, b)
			repairFarm(w, a, b)
		}},
		"a draining host is better": {1, func(w *simNetwork, a, b *host) {
			a.noMembers, b.readiness = true, Standby
			w.wantHoldersAfter(1.6, "b")
			w.wantHoldersAfter(65, "b")
		}},
		"a draining holder keeps it from a worse host": {0, func(w *simNetwork, a, b *host) {
			b.noMembers = true
			w.wantHoldersAfter(0.3, "a")
			a.readiness = Standby
			w.wantHoldersAfter(10, "a")
		}},
		"a host that cannot serve is better than none": {1, func(w *simNetwork, a, b *host) {
			failFarm(w, a, b)
			a.noAgent = true
			w.wantHoldersAfter(2.5, "b")
		}},
		"the farm fails and recovers": {0, func(w *simNetwork, a, b *host) {
			failFarm(w, a, b)
			repairFarm(w, a, b)
		}},
		"the private switch fails and recovers": {0, func(w *simNetwork, a, b *host) {
			w.noNotes = true
			w.wantHoldersAfter(0.5, "a")
			failFarm(w, a, b)
			repairFarm(w, a, b)
		}},
		"short faults": {0, func(w *simNetwork, a, _ *host) {
			for range 20 {
				a.noMembers = !a.noMembers
				w.wantHoldersAfter(0.8, "a")
			}
		}},
		"a single balancer": {0, func(w *simNetwork, a, b *host) {
			b.noAgent = true
			w.wantHoldersAfter(2, "a")
			a.noMembers, a.segment, b.frozen = true, 1, true
			clear(w.solicits)
			w.wantHoldersAfter(65, "a")
			if len(w.solicits) > 0 {
				w.t.Errorf("it sent requests: %v", w.solicits)
			}
		}},
		"the holder is cut off": {1, func(w *simNetwork, a, _ *host) {
			a.segment = 1
			w.wantHoldersAfter(2.6, "b")
			a.wantFinding("this host is cut off")
			w.gatewayReply = NoReply
			w.wantHoldersAfter(65, "b")
			a.segment = 0
			w.wantHoldersAfter(10, "b")
			a.wantFinding("")
		}},
		"the holder is cut off behind an ARP proxy": {1, func(w *simNetwork, a, _ *host) {
			a.segment = behindProxy
			w.wantHoldersAfter(2.6, "b")
		}},
		"the gateway stops responding to pings": {0, func(w *simNetwork, _, b *host) {
			w.gatewayReply, b.segment = NeighborReply, 1
			w.wantHoldersAfter(10, "a")
		}},
		"the standby is cut off": {0, func(w *simNetwork, a, b *host) {
			b.segment = 1
			w.wantHoldersAfter(10, "a")
			a.noMembers = true
			w.wantHoldersAfter(10, "a")
		}},
		"the gateway ignores requests": {0, func(w *simNetwork, a, b *host) {
			w.gatewayReply = NoReply
			clear(w.solicits)
			w.wantHoldersAfter(10, "a")
			if w.solicits[gateway] > 0 {
				w.t.Errorf("the gateway got %d requests while all was well", w.solicits[gateway])
			}
			for _, h := range []*host{a, b, a, b} {
				h.segment = 1
				w.wantHoldersAfter(5.1, "a")
				h.segment = 0
				w.wantHoldersAfter(5, "a")
			}
		}},
		"a released standby and a dead farm": {1, func(w *simNetwork, a, b *host) {
			b.released, a.noMembers, b.noMembers = true, true, true
			w.wantHoldersAfter(1.6, "b")
			w.wantHoldersAfter(65, "b")
		}},
		"a released standby and a silent gateway": {0, func(w *simNetwork, _, b *host) {
			b.released, w.gatewayReply = true, NoReply
			w.wantHoldersAfter(65, "a")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			for phase := range 3 {
				synctest.Test(t, func(t *testing.T) {
					w := newSimNetwork(t, 1)
					w.hosts = w.hosts[:2]
					w.advance(3*time.Second + time.Duration(phase)*RoundInterval)
					tt.scenario(w, w.hosts[0], w.hosts[1])
					if w.acquisitions != tt.moves {
						t.Errorf("the address was acquired %d times, want %d", w.acquisitions, tt.moves)
					}
				})
			}
		})
	}
}

func TestRebalancingSkipsAHostThatCannotServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSimNetwork(t, 2)
		w.hosts = w.hosts[:2]
		w.hosts[0].noMembers = true
		w.wantHoldersAfter(3, "b b")
		w.wantHoldersAfter(65, "b b")
		w.hosts[0].noMembers = false
		w.wantHoldersAfter(32, "a b")
	})
}
