package acme

import (
	"regexp"
	"strings"
	"time"
)

// tokenPattern matches base64url of at least 128 bits (RFC 8555, section 8.3). Only such tokens are
// echoed to clients.
var tokenPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{22,256}$`)

// Challenge returns the http-01 key authorization. It returns "" for an unmanaged host or invalid
// token, and while no front can be ordering for host: the challenge then belongs to another
// ACME client, such as certbot on a web server.
func (m *Manager) Challenge(host, token string) string {
	s := m.settings.Load()
	if s.keys == nil || (!s.wanted[host] && !s.covered[host]) || !tokenPattern.MatchString(token) {
		return ""
	}
	if strings.HasPrefix(token, precheckTokenPrefix) {
		return token + "." + s.keys.thumbprint
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	// A peer without the wildcard in its configuration still orders a covered host.
	r := m.records[host]
	if (r != nil && r.expectsChallenge()) || (s.covered[host] && m.hasOrderingPeer(host)) || m.mayMissOrders(s) {
		return token + "." + s.keys.thumbprint
	}
	return ""
}

// expectsChallenge reports whether an order is due, or a node has announced one. Nodes learn the
// CA's renewal window at different times, so a peer may order before this node considers it due.
func (r *record) expectsChallenge() bool {
	now := time.Now()
	return !now.Before(r.renewalTime()) || r.attempts.hasOrder() ||
		(r.attempts.Failures > 0 && now.Before(r.attempts.Next))
}

// mayMissOrders reports whether a front with the same account could order without this node
// being notified. m.mu must be held.
func (m *Manager) mayMissOrders(s *activeSettings) bool {
	if !s.sharingEnabled() {
		return false
	}
	for _, f := range m.peers {
		if f.err != nil || f.wantedNames == nil {
			return true
		}
	}
	return !m.allPeersLive
}
