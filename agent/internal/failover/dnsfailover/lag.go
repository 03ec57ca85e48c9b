package dnsfailover

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/internal/failover/dnszone"
)

// equalReads is the number of reads in a row that confirm the return of a recent set. If half of
// the reads reach a server that lags, about one change in 300 is then seen twice.
const equalReads = 10

// lagFilter hides answers that go back in time. They come from anycast name servers, whose sites
// receive a change at different times. A set that has not been seen recently passes at once.
type lagFilter struct {
	replaced []replacedSet
	doubted  []netip.Addr
	reads    int // of doubted, in a row
}

type replacedSet struct {
	addrs  []netip.Addr
	seenAt time.Time
}

// accepts reports whether a read of addrs replaces the current set.
func (f *lagFilter) accepts(current, addrs []netip.Addr, now time.Time) bool {
	f.replaced = slices.DeleteFunc(f.replaced, func(s replacedSet) bool { return now.Sub(s.seenAt) > propagationTime })
	if !slices.Equal(addrs, f.doubted) {
		f.doubted, f.reads = addrs, 0
	}
	f.reads++
	if slices.Equal(addrs, current) {
		return true
	}
	i := slices.IndexFunc(f.replaced, func(s replacedSet) bool { return slices.Equal(s.addrs, addrs) })
	if i >= 0 && f.reads < equalReads {
		f.replaced[i].seenAt = now
		return false
	}
	f.expect(addrs)
	f.replaced = append(f.replaced, replacedSet{current, now})
	return true
}

// expect makes the next read of addrs pass, because this host has written them.
func (f *lagFilter) expect(addrs []netip.Addr) {
	f.replaced = slices.DeleteFunc(f.replaced, func(s replacedSet) bool { return slices.Equal(s.addrs, addrs) })
}

// staleRecord is an address of a host that a public name server has, but the zone does not.
type staleRecord struct {
	server string
	addr   netip.Addr
}

// findStaleRecords compares the servers in a with the current set.
func (h *history) findStaleRecords(a dnszone.Answer) (all []staleRecord) {
	for _, server := range slices.Sorted(maps.Keys(a.ByServer)) {
		for _, addr := range a.ByServer[server] {
			if h.isOurs(addr) && !h.isPublished(addr) {
				all = append(all, staleRecord{server, addr})
			}
		}
	}
	return all
}

// recordComparison updates h.stale from a read of all servers. A server that is not known to be
// stale has propagationTime to follow a change.
func (h *history) recordComparison(a dnszone.Answer, now time.Time) {
	h.comparedAt = now
	h.stale = slices.DeleteFunc(h.findStaleRecords(a), func(r staleRecord) bool {
		return now.Sub(h.changedAt) < propagationTime && !slices.Contains(h.stale, r)
	})
}

// needsComparison reports whether the next read should ask all servers.
func (h *history) needsComparison(now time.Time) bool {
	const staleInterval = 10 * time.Second
	switch {
	case h.self.Drained && !h.isOwnGone && !h.isPublished(h.own):
		return true
	case len(h.stale) > 0:
		return now.Sub(h.comparedAt) >= staleInterval
	}
	// The first comparison finds the public servers while the primary still responds.
	isAfterChange := h.comparedAt.Before(h.changedAt.Add(propagationTime)) && now.Sub(h.changedAt) >= propagationTime
	return h.hasAnswer && (isAfterChange || now.Sub(h.comparedAt) >= compareInterval)
}
