package trial

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// Balancing may give a new release few requests. So an agent moves one per moveInterval, and at most
// maxMoves in a trial. Each page has its own limits, or the busy ones would leave nothing for the
// rest. A request with a sticky session never moves, because that could log its user out.
const moveInterval, maxMoves = time.Second, 16

// recruiter moves requests of one farm to a member on trial. It is immutable, apart from its
// limits.
type recruiter struct {
	farm   string
	member node.ID
	needs  rollout.Needs
	trial  *trial
}

// moveLimits holds what a trial has moved. Concurrent requests may exceed a limit slightly, which
// does no harm.
type moveLimits struct {
	lastMoveAt atomic.Pointer[time.Time]
	moves      atomic.Int32
}

// publishRecruiters lets Recruit work without a lock. o.mu must be held.
func (o *Observer) publishRecruiters() {
	var all []recruiter
	for name, f := range o.farms {
		for id, t := range f.trials {
			if beat := f.beats[id]; beat.Verdict == rollout.Pending {
				all = append(all, recruiter{name, id, beat.Needs, t})
			}
		}
	}
	o.recruiters.Store(&all)
}

// Recruit implements [proxy.ReleaseObserver].
func (o *Observer) Recruit(farm *node.Farm, page uint64) *node.Member {
	for _, r := range *o.recruiters.Load() {
		i := slices.IndexFunc(farm.Candidates, func(m *node.Member) bool { return m.Node != nil && m.Node.ID == r.member })
		if r.farm != farm.Name || i < 0 {
			continue
		}
		m := farm.Candidates[i]
		if r.admit(page) {
			return m
		}
	}
	return nil
}

// admit reports whether the member on trial gets a request for the page.
func (r *recruiter) admit(page uint64) bool {
	bit := wantedBit(page)
	return r.trial.needsControl.And(^bit)&bit == 0 && r.needs.Wanted&bit != 0 && r.trial.requests[page%wantedBits].take()
}

// take reports whether the limits allow another move, and counts it.
func (l *moveLimits) take() bool {
	last := cmp.Or(l.lastMoveAt.Load(), new(time.Time))
	if l.moves.Load() >= maxMoves || time.Since(*last) < moveInterval {
		return false
	}
	l.moves.Add(1)
	l.lastMoveAt.Store(new(time.Now()))
	return true
}
