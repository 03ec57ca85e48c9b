package rate

import (
	"net/netip"
	"sync"

	"backhand/gossip/node"
)

// maxRecentLogins is the size of one generation of recentLogins. Both take less than 1 MiB.
const maxRecentLogins = 10_000

// recentLogins is the set of the accounts that have most recently logged in.
type recentLogins struct {
	mu                sync.Mutex
	current, previous map[uint64]struct{}
}

// RecordLogin records a successful login. account identifies a user name or token together with the
// address that has sent it.
func (l *Limiter) RecordLogin(account Client) {
	s := &l.table.Attempts.logins
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil || len(s.current) == maxRecentLogins {
		s.previous, s.current = s.current, map[uint64]struct{}{}
	}
	s.current[l.table.hash(l.id, account)] = struct{}{}
}

// FailureClient returns the client for which a failed login counts. An account that has logged in
// has its own, so that others at its address cannot lock it out. All other accounts share one per
// address for passwords and one for tokens, so that trying many names gains nothing.
//
// Admitting a known password at the limit instead would let its address guess without any limit.
func (l *Limiter) FailureClient(addr netip.Addr, account Client, isPassword bool) Client {
	s, key := &l.table.Attempts.logins, l.table.hash(l.id, account)
	s.mu.Lock()
	defer s.mu.Unlock()
	_, isCurrent := s.current[key]
	if _, isPrevious := s.previous[key]; isCurrent || isPrevious {
		return account
	}
	const passwords, tokens = 2, 4 // an AddrClient has 0, and a NamedClient an odd number
	if isPassword {
		return Client{passwords, node.ClientKey(addr)}
	}
	return Client{tokens, node.ClientKey(addr)}
}
