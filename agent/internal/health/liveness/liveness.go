// Package liveness keeps silence alone from emptying a farm.
//
// If no other member of a farm has fresh beats, as when a firewall drops all UDP, each silent one
// is probed once per beat interval, and stays in use while its agent answers.
package liveness

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"backhand/agent/internal/process/component"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	maxProbes = 64 // concurrent
	// probeTimeout is short, because a member that dies stays in use until its probe fails.
	probeTimeout = time.Second
	// quietAfterBeats is the number of missed beats after which a member is probed. The answer
	// arrives before chains drop the member.
	quietAfterBeats = 2
)

// Options holds what a [Tracker] needs from its agent.
type Options struct {
	Log      *slog.Logger
	Interval func() time.Duration // this node's beat interval
	// RoutedFarms returns a function that reports whether this host sends requests to a farm.
	RoutedFarms func(*node.Snapshot) func(farm string) bool
	// Probe returns nil if a request would reach the member.
	Probe func(context.Context, *node.Member) error
	// OnChange is called when the result of a node's probes has changed.
	OnChange func()
}

// Tracker is the component that tracks which silent members still answer.
type Tracker struct {
	component.Base
	opt         Options
	probeWanted chan struct{} // signals that there are members to probe

	mu      sync.Mutex
	needed  map[node.ID]*node.Member // the quiet members of farms without a fresh one
	answers map[node.ID]time.Time    // since when the probes of a needed node have succeeded
}

// New returns a tracker, which probes only while [Tracker.Run] runs.
func New(opt Options) *Tracker {
	return &Tracker{opt: opt, probeWanted: make(chan struct{}, 1), answers: map[node.ID]time.Time{}}
}

func isQuiet(n *node.Node, now time.Time) bool { return now.Sub(n.Heard) > n.Beats(quietAfterBeats) }

// Observe finds the members to probe in a new snapshot.
func (k *Tracker) Observe(s *node.Snapshot, now time.Time) {
	var needed map[node.ID]*node.Member
	isRouted := sync.OnceValue(func() func(string) bool { return k.opt.RoutedFarms(s) })
	// This host does not count, because a chain may remove it, and sessions are on the others too.
	isPeer := func(m *node.Member) bool { return m.Node != nil && !m.Self && !m.Node.Untrusted }
	isFresh := func(m *node.Member) bool { return isPeer(m) && !isQuiet(m.Node, now) }
	for _, f := range s.Farms {
		if slices.ContainsFunc(f.Candidates, isFresh) {
			continue
		}
		for _, m := range f.Candidates {
			if !isPeer(m) || !isRouted()(f.Name) {
				continue
			}
			if needed == nil {
				needed = map[node.ID]*node.Member{}
			}
			needed[m.Node.ID] = m
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.needed = needed
	maps.DeleteFunc(k.answers, func(id node.ID, _ time.Time) bool { return needed[id] == nil })
	if needed != nil {
		select {
		case k.probeWanted <- struct{}{}:
		default:
		}
	}
}

// KeepAnswering replaces the quiet nodes that are needed and answer by copies with Kept set.
func (k *Tracker) KeepAnswering(nodes []*node.Node, now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i, n := range nodes {
		if _, ok := k.answers[n.ID]; ok && isQuiet(n, now) {
			kept := *n
			kept.Kept = true
			nodes[i] = &kept
		}
	}
}

// Run implements [component.Component].
func (k *Tracker) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.probeWanted:
		}
		began := time.Now()
		k.ProbeAll(ctx)
		if !pace.Sleep(ctx, k.opt.Interval()-time.Since(began)) {
			return
		}
	}
}

// ProbeAll probes each needed member once, and reports whether there was any.
func (k *Tracker) ProbeAll(ctx context.Context) bool {
	k.mu.Lock()
	needed := k.needed // Observe replaces the map and never changes it
	k.mu.Unlock()
	slots := make(chan struct{}, maxProbes)
	var wg sync.WaitGroup
	for id, m := range needed {
		slots <- struct{}{}
		wg.Go(func() {
			answers := k.probe(ctx, m)
			if !answers { // one lost packet or slow answer must not empty the farm
				answers = k.probe(ctx, m)
			}
			<-slots
			if k.recordProbe(id, answers) {
				k.opt.OnChange()
			}
		})
	}
	wg.Wait()
	return needed != nil
}

func (k *Tracker) probe(ctx context.Context, m *node.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return k.opt.Probe(ctx, m) == nil
}

// recordProbe records a probe result and reports whether it has changed.
func (k *Tracker) recordProbe(id node.ID, answers bool) (changed bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	m := k.needed[id] // nil if a beat has arrived meanwhile
	if _, answered := k.answers[id]; m == nil || answered == answers {
		return false
	}
	delete(k.answers, id)
	if answers {
		k.answers[id] = time.Now()
		k.opt.Log.Info("keeping a member whose beats are missing, because its agent answers", "name", m.Name)
	}
	return true
}

// AddStatus reports the members that are in use although they are silent. Its finding replaces
// that of package gossip, which does not know that they answer.
func (k *Tracker) AddStatus(info *status.Info, now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var names []string
	since := now
	for id, at := range k.answers {
		if n := k.needed[id].Node; now.Sub(n.Heard) > n.Beats(node.SilentBeats) {
			names = append(names, n.Name)
			since = slices.MinFunc([]time.Time{since, at}, time.Time.Compare)
		}
	}
	if names == nil {
		return
	}
	slices.Sort(names)
	info.Findings = slices.DeleteFunc(info.Findings, func(f finding.Finding) bool { return f.Kind == finding.Alone.Name })
	info.Findings = append(info.Findings, finding.New(finding.Alone,
		"silent members ("+human.ListClauses(names)+") answer requests and stay in use, but their load is unknown",
		"allow UDP to the gossip port in the firewalls, and run backhand doctor", since))
}
