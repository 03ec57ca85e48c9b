package acme

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/text/human"
)

const (
	maxPeerWait        = 10 * time.Minute
	peerCheckInterval  = 2 * time.Second // shorter than Settings.DiscoveryDelay
	nameLookupInterval = 15 * time.Second
	lookupTimeout      = 2 * time.Second
)

// peerWait delays the first order of a name that resolves to a peer without a running agent. The CA
// may send its challenge there, and failed validations count against a rate limit.
type peerWait struct {
	addrs      []netip.Addr // of the name
	nextLookup time.Time
	absent     []netip.Addr // the addrs that belong to absent peers
	since      time.Time    // zero until the order has been delayed
}

// mayWaitForPeers reports whether the next order is the first, uses port 80, and has time left to
// wait. r may be nil.
func (s *activeSettings) mayWaitForPeers(name string, r *record) bool {
	return r != nil && r.cert == nil && r.attempts.Count == 0 && s.sharingEnabled() && !s.usesDNS[name] &&
		(r.wait.since.IsZero() || time.Since(r.wait.since) < maxPeerWait)
}

// delayForAbsentPeers reports whether the due order for name must wait. m.mu must be held.
func (m *Manager) delayForAbsentPeers(s *activeSettings, name string, r *record, now time.Time) bool {
	if len(r.wait.absent) == 0 || !s.mayWaitForPeers(name, r) || now.Sub(r.dueSince) < s.DiscoveryDelay {
		return false
	}
	r.dueSince = now // otherwise it would be every node's turn when the wait ends
	if r.wait.since.IsZero() {
		r.wait.since = now
		m.cfg.Log.Info("delaying a certificate order, because the name resolves to peers that send no beats",
			"name", name, "peers", r.wait.absent, "at_most", maxPeerWait)
	}
	return true
}

// findAbsentPeers updates each name's peerWait. It runs apart from the orders, so that a slow or
// broken resolver delays none.
func (m *Manager) findAbsentPeers(ctx context.Context) {
	if m.cfg.AbsentPeers == nil || time.Now().Before(m.nextPeerCheck) {
		return
	}
	m.nextPeerCheck = time.Now().Add(peerCheckInterval - m.pollInterval/2)
	waits := map[string]peerWait{}
	m.mu.Lock()
	s := m.settings.Load()
	for name, r := range m.records {
		if s.mayWaitForPeers(name, r) {
			waits[name] = r.wait
		}
	}
	m.mu.Unlock()
	if len(waits) == 0 {
		return
	}
	peersCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
	absent := m.cfg.AbsentPeers(peersCtx)
	cancel()
	for _, name := range s.Names {
		w, ok := waits[name]
		if !ok {
			continue
		}
		if len(absent) > 0 && !time.Now().Before(w.nextLookup) {
			w.addrs, w.nextLookup = m.resolveName(ctx, name, w.addrs), time.Now().Add(nameLookupInterval)
		}
		w.absent = slices.DeleteFunc(slices.Clone(w.addrs), func(a netip.Addr) bool { return !slices.Contains(absent, a) })
		m.mu.Lock()
		if r := m.records[name]; r != nil {
			w.since = r.wait.since
			r.wait = w
		}
		m.mu.Unlock()
	}
}

// resolveName returns the addresses of name, or previous if the lookup fails.
func (m *Manager) resolveName(ctx context.Context, name string, previous []netip.Addr) (addrs []netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := m.cfg.Lookup(ctx, "ip", name)
	if err != nil {
		return previous
	}
	for _, a := range found {
		addrs = append(addrs, a.Unmap())
	}
	return addrs
}

// peerWaitFindings returns one finding for all delayed orders, or none. m.mu must be held.
func (m *Manager) peerWaitFindings(s *activeSettings) []finding.Finding {
	var names, peers []string
	var until time.Time
	for _, name := range s.Names {
		if r := m.records[name]; len(r.wait.absent) > 0 && !r.wait.since.IsZero() && s.mayWaitForPeers(name, r) {
			names, until = append(names, name), later(until, r.wait.since.Add(maxPeerWait))
			for _, a := range r.wait.absent {
				peers = append(peers, a.String())
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(peers)
	problem := fmt.Sprintf("the first certificate order for %s waits until %s at most, because the CA "+
		"may contact peers that send no beats (%s)", human.ListClauses(names),
		until.UTC().Format("15:04 UTC"), human.ListClauses(slices.Compact(peers)))
	const remedy = "start their agents, or remove their addresses from DNS"
	return []finding.Finding{finding.New(finding.Certificate, problem, remedy, time.Time{})}
}
