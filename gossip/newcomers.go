package gossip

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/gossip/wire"
)

// The source address of a datagram can be forged, so replies are limited in proportion to the
// accepted beats from that address, with the factor that QUIC uses (RFC 9000, section 8).
const (
	newcomerReplyFactor = 3
	maxNewcomerCredit   = wire.MaxParts * wire.MaxDatagram // the largest beat
	maxNewcomers        = 256
)

// newcomerSet holds the senders of accepted beats that DNS does not list yet. They receive our
// beats without waiting for the next lookup. The zero value is ready and safe for concurrent use.
type newcomerSet struct {
	mu     sync.Mutex
	byAddr map[netip.AddrPort]newcomer
}

type newcomer struct {
	credit  int // bytes that may still be sent to it
	expires time.Time
}

// recordBeat credits addr for an accepted datagram of the given size.
func (s *newcomerSet) recordBeat(addr netip.AddrPort, size int, expires time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, known := s.byAddr[addr]
	if !known && len(s.byAddr) >= maxNewcomers {
		return
	}
	if s.byAddr == nil {
		s.byAddr = map[netip.AddrPort]newcomer{}
	}
	s.byAddr[addr] = newcomer{addReplyCredit(n.credit, size), expires}
}

// addReplyCredit returns the bytes that a sender may be sent after its datagram of the given size.
func addReplyCredit(credit, size int) int {
	return min(credit+newcomerReplyFactor*size, maxNewcomerCredit)
}

// addRecipients returns the listed addresses, followed by the newcomers that have credit for a
// datagram of the given size, and charges them. It forgets those that are silent or now listed.
func (s *newcomerSet) addRecipients(listed *peerAddrs, size int, now time.Time) []netip.AddrPort {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byAddr, func(addr netip.AddrPort, n newcomer) bool {
		return listed.contains[addr] || now.After(n.expires)
	})
	all := slices.Clip(listed.list)
	for addr, n := range s.byAddr {
		if n.credit >= size {
			s.byAddr[addr] = newcomer{n.credit - size, n.expires}
			all = append(all, addr)
		}
	}
	return all
}

func (s *newcomerSet) len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byAddr)
}
