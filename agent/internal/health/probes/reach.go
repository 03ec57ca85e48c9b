package probes

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	reachInterval = 400 * time.Millisecond // between rounds of probes
	reachTTL      = 900 * time.Millisecond // of a success; allows for one lost probe
	reachTimeout  = 2 * time.Second        // rounds overlap, so a distant member is no problem
	reachBatch    = 8                      // probes per round after a round without success
	// recentResponse is the age up to which a response to a client's request replaces a probe. An
	// overloaded member may drop new connections while it still responds on others.
	recentResponse = 100 * time.Millisecond
)

// Reachability determines whether this host reaches any member. It probes only while it is polled,
// and only one member as long as that one responds.
type Reachability struct {
	members func() (all []*node.Member, certain bool)
	probe   func(context.Context, *node.Member) error
	polled  chan struct{}

	mu        sync.Mutex
	reachedAt time.Time
	reached   string // key of the member to probe next; empty if the last round had no success
}

// NewReach returns a Reach. members returns a new slice of the members that may be probed, or
// reports that the host is certain to be able to serve without any of them.
func NewReach(
	members func() (all []*node.Member, certain bool), probe func(context.Context, *node.Member) error,
) *Reachability {
	return &Reachability{members: members, probe: probe, polled: make(chan struct{}, 1)}
}

// Poll reports whether a member was reached a moment ago, and requests another round of probes.
func (r *Reachability) Poll() bool {
	select {
	case r.polled <- struct{}{}:
	default:
	}
	return r.Recent()
}

// Recent is like Poll, but requests no probes.
func (r *Reachability) Recent() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.reachedAt) <= reachTTL
}

// Assume records a success without a probe.
func (r *Reachability) Assume() { r.recordSuccess("") }

func (r *Reachability) recordSuccess(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reachedAt = time.Now()
	if r.reached == "" {
		r.reached = key // the fastest of its round
	}
}

// Run sends the requested probes until ctx is done.
func (r *Reachability) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.polled:
		}
		for _, m := range r.beginRound(time.Now()) {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, reachTimeout)
				defer cancel()
				if r.probe(ctx, m) == nil {
					r.recordSuccess(m.Key)
				}
			})
		}
		pace.Sleep(ctx, reachInterval)
	}
}

// beginRound returns the members to probe. If it has other evidence, it records a success instead.
func (r *Reachability) beginRound(now time.Time) []*node.Member {
	all, certain := r.members()
	if certain || slices.ContainsFunc(all, func(m *node.Member) bool {
		return m.Live.InTimeSince(now.Add(-recentResponse)) || (!IsSafeToProbe(m) && seemsUp(m, now))
	}) {
		r.Assume()
		return nil
	}
	all = slices.DeleteFunc(all, func(m *node.Member) bool { return !IsSafeToProbe(m) })
	r.mu.Lock()
	last := r.reached
	r.reached = ""
	r.mu.Unlock()
	if i := slices.IndexFunc(all, func(m *node.Member) bool { return m.Key == last }); i >= 0 {
		return all[i : i+1]
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	var likely, unlikely []*node.Member
	for _, m := range all {
		if seemsUp(m, now) {
			likely = append(likely, m)
		} else {
			unlikely = append(unlikely, m)
		}
	}
	return append(likely, unlikely...)[:min(len(all), reachBatch)]
}

// seemsUp reports whether beats, health checks and requests give no reason to doubt m.
func seemsUp(m *node.Member, now time.Time) bool {
	return m.Unfit() == "" && !m.Live.Unreachable(now) &&
		(m.Node == nil || m.Age(now) <= m.Node.Beats(confirmBeats))
}
