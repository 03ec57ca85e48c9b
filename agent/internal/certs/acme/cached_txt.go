package acme

import (
	"encoding/json"
	"errors"
	"maps"
	"time"

	"backhand/agent/internal/failover/dnszone"
)

const (
	maxCacheWait = time.Hour        // whatever the TTL is
	cacheMargin  = time.Second      // resolvers count whole seconds
	lookupMargin = 10 * time.Second // for the CA to look up a record once it is asked to
)

// errTXTCached postpones an order.
var errTXTCached = errors.New("the CA's resolver may have cached another value of the TXT record")

// cachedTXT is a challenge record that the CA's resolver may have cached. Until it expires, the CA
// would not see another value under the same name. A domain shares that name with its wildcard, and
// CNAME records can give it to any number of domains.
type cachedTXT struct {
	dnszone.Record
	Until time.Time `json:"until"`
	// FromPeer entries are not sent on, because each transfer extends them by its latency.
	FromPeer bool `json:"from_peer,omitempty"`
}

// rebase is like [orderAttempts.rebase].
func (c cachedTXT) rebase(from, to time.Time) cachedTXT {
	c.Until = to.Add(min(max(c.Until.Sub(from), 0), maxCacheWait+lookupMargin))
	c.Name = truncate(c.Name)
	c.Zone = truncate(c.Zone)
	c.Value = truncate(c.Value)
	return c
}

// cacheExpiry returns when the CA can see the challenge record of r. It returns the zero time if
// the current certificate would expire during the wait, since many CAs cache for less than the TTL.
// m.mu must be held.
func (m *Manager) cacheExpiry(r *record) (at time.Time) {
	if r.challenge.Name == "" {
		return at
	}
	for _, c := range m.cachedTXT {
		if c.Name == r.challenge.Name && c.Value != r.challenge.Value {
			at = later(at, c.Until)
		}
	}
	if c := r.current(); c != nil && time.Now().Before(c.pair.Leaf.NotAfter) && at.After(c.pair.Leaf.NotAfter) {
		return time.Time{}
	}
	return at
}

// checkCache returns errTXTCached if the CA cannot see txt, the challenge record for name, yet.
func (m *Manager) checkCache(name string, txt dnszone.Record) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.records[name]; r != nil {
		r.challenge = txt
		if time.Now().Before(m.cacheExpiry(r)) {
			return errTXTCached
		}
	}
	return nil
}

// markCached saves and replicates that txt, the challenge record for name, may be cached for d.
func (m *Manager) markCached(name string, txt dnszone.Record, d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.cachedTXT[name] = cachedTXT{Record: txt, Until: now.Add(d)}.rebase(now, now)
	m.queueCachedTXT()
	m.write(cachedTXTFile)
	m.scheduleSyncAll()
}

// exportCachedTXT returns the entry for name in a sync message, or nil. m.mu must be held.
func (m *Manager) exportCachedTXT(name string, now time.Time) *cachedTXT {
	if c := m.cachedTXT[name]; !c.FromPeer && now.Before(c.Until) {
		return new(c.rebase(now, wireEpoch))
	}
	return nil
}

// mergeCachedTXT adopts a peer's entries, also those for names that this node does not have. m.mu
// must be held.
func (m *Manager) mergeCachedTXT(theirs syncList) {
	m.pruneCachedTXT()
	for name, e := range theirs {
		if e.Cached != nil {
			c := e.Cached.rebase(wireEpoch, time.Now())
			c.FromPeer = true
			m.cachedTXT[name] = c
		}
	}
}

func (m *Manager) pruneCachedTXT() {
	maps.DeleteFunc(m.cachedTXT, func(_ string, c cachedTXT) bool { return time.Now().After(c.Until) })
}

// queueCachedTXT adds the unexpired entries, if any, to m.unsaved. m.mu must be held.
func (m *Manager) queueCachedTXT() {
	m.pruneCachedTXT()
	if len(m.cachedTXT) > 0 {
		m.unsaved[cachedTXTFile], _ = json.Marshal(m.cachedTXT) // has only strings and valid times
	}
}

// parseCachedTXT returns an empty map if text is invalid.
func parseCachedTXT(text []byte) (all map[string]cachedTXT) {
	if json.Unmarshal(text, &all) != nil || all == nil {
		return map[string]cachedTXT{}
	}
	now := time.Now()
	for name, c := range all {
		all[name] = c.rebase(now, now)
	}
	return all
}
