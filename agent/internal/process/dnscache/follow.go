package dnscache

import (
	"net"
	"net/netip"
	"slices"
	"time"
)

// srvPrefix marks the entries of SRV records. A host name cannot contain a space.
const srvPrefix = "SRV "

// Answer holds the last known records of a name. Its slices are sorted and must not be modified.
type Answer struct {
	Addrs    []netip.Addr
	Services []net.SRV
	// Version changes with the records. It is 0 until a name server has returned some, or has
	// confirmed that there are none.
	Version uint64
	Pending bool // the first lookup has not ended
}

// Follow returns the addresses of name, or its SRV records if srv is set. It does not block. While
// Follow is called regularly, the name is refreshed as often as one that is dialed.
func (c *Cache) Follow(name string, srv bool) Answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, now := c.entryFor(entryName(name, srv)), time.Now()
	isNew := !n.isFollowed(now)
	n.lastFollowed = now
	if isNew {
		c.startDueLookups()
	}
	a := n.answer
	a.Pending = n.lastLookup.IsZero()
	return a
}

// Refresh starts a lookup of a followed name whose servers all fail, in case they have moved. It
// does nothing if the last lookup was very recent.
func (c *Cache) Refresh(name string, srv bool) { c.refresh(entryName(name, srv)) }

func entryName(name string, srv bool) string {
	if srv {
		return srvPrefix + name
	}
	return name
}

// Changed returns a channel for a single reader that is signaled when the records of a followed
// name change. Signals are coalesced.
func (c *Cache) Changed() <-chan struct{} { return c.changed }

func (n *entry) isFollowed(now time.Time) bool {
	return now.Sub(n.lastFollowed) < pinnedRefreshInterval
}

// setAnswer publishes n's addresses and the given SRV records if they have changed.
func (c *Cache) setAnswer(n *entry, services []net.SRV) {
	addrs := slices.SortedFunc(slices.Values(n.addrs), netip.Addr.Compare)
	if a := &n.answer; a.Version != 0 && slices.Equal(a.Addrs, addrs) && slices.Equal(a.Services, services) {
		return
	}
	c.lastVersion++
	n.answer = Answer{Addrs: addrs, Services: services, Version: c.lastVersion}
	if n.isFollowed(time.Now()) {
		select {
		case c.changed <- struct{}{}:
		default:
		}
	}
}
