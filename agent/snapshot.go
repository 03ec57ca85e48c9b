package agent

import (
	"context"
	"fmt"
	"time"

	"backhand/agent/internal/athenaapi"
	"backhand/agent/internal/component"
	"backhand/gossip/node"
)

// How often a snapshot is made: at most, while beats come in, and at least, so that the page's ages and the nodes that
// have been silent for an hour stay right.
const (
	minSnapshotInterval = 50 * time.Millisecond
	maxSnapshotInterval = 100 * time.Millisecond
	// sweepInterval is how often what we know of members that are gone is forgotten.
	sweepInterval = time.Minute
	// snapshotDelayFactor is how many times as long as a merge takes none is made: thousands of nodes, which beat every few seconds, cost
	// a fiftieth of a core. But what a merge takes is also the time for which others had the processor, or the whole host stood
	// still: so the rest ends after restMost in any case.
	snapshotDelayFactor = 50
	maxSnapshotDelay    = 500 * time.Millisecond
)

// snapshotLoop publishes snapshots until the context ends.
func (a *Agent) snapshotLoop(ctx context.Context) {
	defer close(a.mergeStopped)
	ticker := time.NewTicker(maxSnapshotInterval)
	defer ticker.Stop()
	swept := time.Now()
	due := swept // when the next merge is made, at the latest
	var memberLog availabilityLog
	var waiting []chan struct{} // of those who want to know that it was done
	for {
		for more := true; more; {
			select {
			case w := <-a.mergeRequests:
				waiting = append(waiting, w)
			default:
				more = false
			}
		}
		if paused := time.Since(due); paused > minPauseDuration {
			a.recoverFromPause(ctx, paused)
		}
		now := a.publishSnapshot()
		memberLog.logChanges(a.log, a.snapshot.Load())
		for _, w := range waiting {
			close(w)
		}
		waiting = nil
		if now.Sub(swept) > sweepInterval {
			a.live.Sweep()
			swept = now
		}
		delay := min(max(minSnapshotInterval, snapshotDelayFactor*time.Since(now)), maxSnapshotDelay)
		due = time.Now().Add(delay + maxSnapshotInterval)
		component.Sleep(ctx, delay)
		select {
		case <-ctx.Done():
			return
		case <-a.gossip.Changed():
		case <-a.mergeWanted:
		case w := <-a.mergeRequests:
			waiting = append(waiting, w)
		case <-ticker.C:
		}
	}
}

// publishSnapshot makes one snapshot of what gossip heard, of ourselves, and of the farms and physicals in the file with what is said of
// them. Only New and then mergeLoop call it.
func (a *Agent) publishSnapshot() time.Time {
	now := time.Now()
	a.describeIfStandalone(now)
	a.athenaAPI.ExpireAssignments(now)
	lastHeard := a.gossipGap.lastHeard(now)
	cfg, listed, farms := a.farms.current(lastHeard)
	known := gossipFocus(cfg, a.snapshot.Load(), a.state.id)
	known.Addrs = a.heartbeat.Addrs() // a node wins over the heartbeat that comes from its address
	nodes, others := a.gossip.Survey(now, known)
	nodes = a.keepReachablePeers(nodes, now)
	if self := a.self.Load(); self != nil {
		nodes = append(nodes, self)
	}
	nodes = a.heartbeat.AppendNodes(nodes, now, configuredPhysicals(cfg))
	if lastHeard.Before(now) {
		markLiveNodesKept(nodes, lastHeard)
	}
	s := node.NewSnapshot(node.Parts{
		Taken: now, Self: a.state.id, Nodes: nodes, Others: others, Physicals: listed, Farms: farms,
		HighWater: a.highWater.Update(nodes, others, now), Live: a.live,
	})
	// A site of the configuration before has other chains; until it goes, they begin with all candidates.
	for r := range farmRoutes(cfg) {
		precomputeChain(s, r.Chain, r.Farm, now)
	}
	if cfg.Athena.On() {
		for _, f := range s.Farms {
			athenaapi.ChainFor(cfg, f.Name).Prepare(f, now)
		}
	}
	a.snapshot.Store(s)
	return now
}

// waitForSnapshot returns when there is a snapshot that was made after the call, or none is made any more.
func (a *Agent) waitForSnapshot() {
	done := make(chan struct{})
	select {
	case a.mergeRequests <- done:
		<-done
	case <-a.mergeStopped:
	}
}

// describeIfStandalone does what gossip does for a node that beats: it takes the figures once an interval, and at once after a
// change.
func (a *Agent) describeIfStandalone(now time.Time) {
	cfg := a.config.Load()
	if !cfg.Gossip.Alone() {
		return
	}
	if self := a.self.Load(); a.selfStale.Swap(false) || self == nil || self.Age(now) >= cfg.Gossip.Interval {
		a.describeSelf(now)
	}
}

// A process may stand still: stopped by a signal, with its virtual machine while that is moved or saved, with the whole host in
// suspend, or since it gets no CPU at all. When it goes on, its clock has moved and nobody seems to have said anything for all that
// time. But what they said waits in the sockets. So it is read first, and nobody is judged by a time in which we heard nothing.
const (
	minPauseDuration  = time.Second            // from then on it counts as standing still
	pauseCatchUpDelay = 100 * time.Millisecond // in which what has waited is read
	pauseFindingTTL   = 10 * time.Minute       // for which people are told
)

// recoverFromPause is called when the agent notices that it stood still, before it makes another snapshot.
func (a *Agent) recoverFromPause(ctx context.Context, d time.Duration) {
	now := time.Now()
	a.farmStore.StoodStill(d, now)
	problem := fmt.Sprintf("this agent was paused for %v and served no requests", d.Round(100*time.Millisecond))
	const remedy = "check for a migrated or suspended virtual machine, SIGSTOP, or CPU starvation"
	a.problems.ReportUntil(now.Add(pauseFindingTTL), findingPaused, problem, remedy, now.Add(-d))
	a.log.Warn(problem + "; " + remedy)
	component.Sleep(ctx, pauseCatchUpDelay)
}
