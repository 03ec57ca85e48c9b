package probes

import (
	"context"
	"slices"
	"sync"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	verifyTick = time.Second
	// verifyInterval is the pause between the probes of one member. An unverified member gets as
	// long before its first probe, so that a request can make the probe unnecessary.
	verifyInterval = 3 * time.Second
	verifyBatch    = 16 // probes at a time, regardless of cluster size
)

// Verifier keeps [node.Member.Contact] true while members get no requests. It probes a member whose
// last contact failed until one succeeds, and once a physical that nothing has contacted yet.
type Verifier struct {
	Snapshot func() *node.Snapshot
	// Unchecked returns a function that reports whether this host sends requests to the physicals
	// of a farm without checking their health.
	Unchecked func(*node.Snapshot) func(farm string) bool
	Probe     func(context.Context, *node.Member) error

	due  map[string]time.Time // of the next probe, by Member.Key
	urls map[string]string    // of the physicals, by Member.Key
}

// Run sends the probes until ctx is done.
func (v *Verifier) Run(ctx context.Context) {
	for pace.Tick(ctx, verifyTick) {
		var wg sync.WaitGroup
		batch := v.beginRound(v.Snapshot(), time.Now())
		for _, m := range batch {
			wg.Go(func() { v.verify(ctx, m) })
		}
		wg.Wait()
		for _, m := range batch {
			v.due[m.Key] = time.Now().Add(verifyInterval)
		}
	}
}

func (v *Verifier) verify(ctx context.Context, m *node.Member) {
	probeCtx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	switch err := v.Probe(probeCtx, m); {
	case err == nil:
		m.Live.SetContact(node.ContactSucceeded)
	case ctx.Err() == nil && m.Contact() == node.ContactUnverified: // no request has succeeded since
		m.Live.SetContact(node.ContactFailed)
	}
}

// beginRound returns the members to probe now, preferring those that have waited longest.
func (v *Verifier) beginRound(s *node.Snapshot, now time.Time) (batch []*node.Member) {
	due, urls := map[string]time.Time{}, map[string]string{}
	isUnchecked := sync.OnceValue(func() func(string) bool { return v.Unchecked(s) })
	for _, f := range s.Farms {
		for _, m := range f.Members {
			if m.Node == nil { // a reload may have given its name to another server
				urls[m.Key] = m.URL.Scheme + " " + m.HostPort()
				if old, ok := v.urls[m.Key]; ok && old != urls[m.Key] {
					m.Live.SetContact(node.ContactUnverified)
				}
			}
			at, isKnown := v.due[m.Key]
			switch contact := m.Contact(); {
			case contact == node.ContactSucceeded, !f.Standing.Fit(), !needsProbes(m, s.Clock(now)):
				continue
			case contact == node.ContactUnverified && (m.Node != nil || !isUnchecked()(f.Name)):
				continue // beats or health checks vouch for it
			case !isKnown && contact == node.ContactUnverified:
				at = now.Add(verifyInterval)
			}
			due[m.Key] = at
			if !at.After(now) {
				batch = append(batch, m)
			}
		}
	}
	v.due, v.urls = due, urls
	slices.SortStableFunc(batch, func(a, b *node.Member) int {
		return due[a.Key].Compare(due[b.Key])
	})
	return batch[:min(len(batch), verifyBatch)]
}

// needsProbes reports whether m may be probed, and is not known to be unavailable anyway.
func needsProbes(m *node.Member, now time.Time) bool {
	if m.Node == nil {
		return m.Unfit() == ""
	}
	return !m.IsSilent(now) && IsSafeToProbe(m)
}
