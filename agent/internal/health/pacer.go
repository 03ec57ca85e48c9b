package health

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	// maxFastChecks is how many members of a farm are checked every healthcheck.SoonAgain while the
	// whole farm is down.
	maxFastChecks = 8
	// maxRecoveryChecks limits the extra checks of each member when the farm comes back.
	maxRecoveryChecks = 10
)

// checkPacer schedules the health checks of one farm. While the whole farm is down, a few members
// are checked more often. When one recovers, all others get enough extra checks to rise too, so
// that it does not bear the load alone.
type checkPacer struct {
	mu         sync.Mutex
	allDown    func() bool // called with mu held
	fastChecks int
	inOutage   bool          // the farm was down, and no member has recovered since
	recovered  chan struct{} // closed and replaced when an outage ends
}

func newCheckPacer(allDown func() bool) *checkPacer {
	return &checkPacer{allDown: allDown, recovered: make(chan struct{})}
}

// allDownFunc returns a function that reports whether a farm has only last-resort members, and
// the checks of some get no response. Extra checks would only add to the load of a farm that
// responds with errors. The function examines each snapshot once, and is not safe for concurrent
// use.
func allDownFunc(snapshot func() *node.Snapshot, farm string) func() bool {
	var taken time.Time
	var down bool
	return func() bool {
		if s := snapshot(); !s.Taken.Equal(taken) {
			f := s.Farm(farm)
			isUnresponsive := func(m *node.Member) bool { return m.Health(s.Taken).NoAnswer }
			taken, down = s.Taken, f != nil && slices.ContainsFunc(f.LastResort(time.Now()), isUnresponsive)
		}
		return down
	}
}

// run calls check, which reports whether its member is down, until ctx is done. A random initial
// delay spreads the checks of many members; an urgent member gets one check before it.
func (p *checkPacer) run(ctx context.Context, cfg config.Check, urgent bool, check func() (down bool)) {
	down := urgent && check()
	pace.Sleep(ctx, rand.N(min(cfg.Interval, time.Second)))
	tick := time.NewTicker(cfg.Interval)
	defer tick.Stop()
	fast, extraChecks := false, 0
	defer func() { p.updateSpeed(fast, false) }()
	for ctx.Err() == nil {
		recovered, wasDown := p.nextRecovery(), down
		down = check()
		if !down {
			recovered, extraChecks = nil, 0
			if wasDown && ctx.Err() == nil {
				p.endOutage()
			}
		}
		var soon <-chan time.Time
		fast = p.updateSpeed(fast, down)
		if fast || extraChecks > 0 {
			soon = time.After(healthcheck.SoonAgain)
			extraChecks = max(extraChecks-1, 0)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-soon:
		case <-recovered:
			extraChecks = min(cfg.Rise, maxRecoveryChecks) - 1
			if !fast {
				pace.Sleep(ctx, rand.N(healthcheck.SoonAgain))
			}
		}
	}
}

// updateSpeed reports whether a member is among those that are checked more often. wasFast is the
// result of the member's previous call.
func (p *checkPacer) updateSpeed(wasFast, down bool) (fast bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if wasFast {
		p.fastChecks--
	}
	if !down || !p.allDown() {
		return false
	}
	p.inOutage = true
	if p.fastChecks == maxFastChecks {
		return false
	}
	p.fastChecks++
	return true
}

// nextRecovery returns a channel that is closed when the current or next outage ends.
func (p *checkPacer) nextRecovery() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.recovered
}

// endOutage wakes the members that are down, if the whole farm was.
func (p *checkPacer) endOutage() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inOutage {
		close(p.recovered)
		p.inOutage, p.recovered = false, make(chan struct{})
	}
}
