package trial

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

const (
	// An agent recruits a request for each bit of Wanted at most once per recruitInterval, and none
	// while the member has its capacity, or at least minRecruitLoad, of this agent's requests.
	recruitInterval = 250 * time.Millisecond
	minRecruitLoad  = 4
	// One request in controlInterval is balanced as usual, to show whether it fails elsewhere too.
	// So is the next request for a page that the release has just failed.
	controlInterval = 4
	// Moving a sticky session logs its user out, so an agent moves one per moveInterval, and at
	// most maxMoves in a trial.
	moveInterval = time.Second
	maxMoves     = 16
)

// recruiter directs the requests of one farm to a member on trial. It is immutable, apart from its
// limits.
type recruiter struct {
	farm     string
	member   node.ID
	needs    rollout.Needs
	offering []node.ID // the members that offer their sessions
	limits   *recruitLimits
}

// recruitLimits holds what a trial has recruited. Times are in node.Nanos. Concurrent requests may
// exceed a limit slightly, which does no harm.
type recruitLimits struct {
	nextRequestAt [64]atomic.Int64 // by the bit of Wanted
	needsControl  atomic.Uint64    // has the same bits
	nextMoveAt    atomic.Int64
	moves         atomic.Int32
}

// publishRecruiters lets Recruit work without a lock. o.mu must be held.
func (o *Observer) publishRecruiters() {
	var all []recruiter
	for name, f := range o.farms {
		var offering []node.ID
		for id, beat := range f.beats {
			if beat.OffersSessions {
				offering = append(offering, id)
			}
		}
		for id, t := range f.trials {
			if beat := f.beats[id]; beat.Verdict == rollout.Pending {
				all = append(all, recruiter{name, id, beat.Needs, offering, &t.limits})
			}
		}
	}
	if all == nil {
		o.recruiters.Store(nil)
	} else {
		o.recruiters.Store(new(all))
	}
}

// Recruit implements [proxy.ReleaseObserver].
func (o *Observer) Recruit(farm *node.Farm, page uint64, owner *node.Member) *node.Member {
	all := o.recruiters.Load()
	if all == nil {
		return nil
	}
	for _, r := range *all {
		wanted := r.needs.Wanted
		if owner != nil {
			wanted = r.needs.WantedSessions
		}
		if r.farm != farm.Name || wanted&wantedBit(page) == 0 {
			continue
		}
		i := slices.IndexFunc(farm.Candidates, func(m *node.Member) bool { return m.Node != nil && m.Node.ID == r.member })
		if i < 0 {
			continue
		}
		m, now := farm.Candidates[i], time.Now()
		if hasRoom(m, now) && (owner == nil || r.mayMoveSession(owner, m)) && r.limits.admit(page, owner != nil, now) {
			return m
		}
	}
	return nil
}

// mayMoveSession reports whether the rollout of m's release is going to move the sessions of owner.
// If a tool goes host by host, only the next host offers its sessions, but the others will follow.
func (r *recruiter) mayMoveSession(owner, m *node.Member) bool {
	return owner.Node != nil && len(r.offering) > 0 &&
		(slices.Contains(r.offering, owner.Node.ID) || owner.Version() != m.Version())
}

func hasRoom(m *node.Member, now time.Time) bool {
	return float64(m.Live.Active()) < max(m.Capacity(), minRecruitLoad) && !m.Live.Unreachable(now) &&
		!m.Full() && m.Service.Queued == 0
}

// admit reports whether the limits allow another request, and counts it.
func (l *recruitLimits) admit(page uint64, isSticky bool, now time.Time) bool {
	next := &l.nextRequestAt[page%uint64(len(l.nextRequestAt))]
	isEarly := func(at *atomic.Int64) bool { return at.Load() != 0 && node.Nanos(now) < at.Load() }
	needsControl := l.needsControl.And(^wantedBit(page))&wantedBit(page) != 0
	switch {
	case needsControl, isEarly(next), !isSticky && rand.IntN(controlInterval) == 0:
		return false
	case !isSticky:
	case l.moves.Load() >= maxMoves || isEarly(&l.nextMoveAt):
		return false
	default:
		l.moves.Add(1)
		l.nextMoveAt.Store(node.Nanos(now.Add(moveInterval)))
	}
	next.Store(node.Nanos(now.Add(recruitInterval)))
	return true
}
