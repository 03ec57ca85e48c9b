package trial

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"backhand/agent/internal/rollout"
	"backhand/gossip/node"
	"backhand/proxy"
)

const (
	// retention keeps a farm's counts between the deployments of a tool that goes host by host.
	retention = time.Minute

	// An agent recruits a request for each bit of Wanted at most once per recruitInterval, and none
	// while the member has its capacity, or at least minRecruitLoad, of this agent's requests.
	recruitInterval = 250 * time.Millisecond
	minRecruitLoad  = 4
	// One request in controlInterval is balanced as usual, to show whether it fails elsewhere too.
	controlInterval = 4
	// Moving a sticky session logs its user out, so an agent moves one per moveInterval, and at most
	// maxMoves in a trial.
	moveInterval = 500 * time.Millisecond
	maxMoves     = 16
)

// Observer implements [proxy.ReleaseObserver]. It is safe for concurrent use, and the zero value is
// ready.
type Observer struct {
	mu    sync.Mutex
	farms map[string]*farm // those with a recent deployment
}

// farm holds an Observer's state for one farm.
type farm struct {
	activeAt time.Time
	tallies  *tallies
	// By the IDs of the members' nodes:
	beats  map[node.ID]rollout.Deployment
	trials map[node.ID]*trial
}

// trial is an agent's part in the trial of one member.
type trial struct {
	round       uint32
	since       time.Time
	results     map[pageID]Counts // of the member
	before      map[pageID]Counts // the farm's counts at the beginning
	recruitedAt [64]time.Time     // by the bit of Wanted
	movedAt     time.Time
	moves       int
}

// Update reads the deployments from a snapshot, and reports whether the proxy should call o.
func (o *Observer) Update(s *node.Snapshot, now time.Time) (isActive bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range o.farms {
		clear(f.beats)
	}
	for _, n := range s.Nodes {
		if len(n.Deployment) == 0 || n.ID != s.Self && n.IsSilent(now) {
			continue
		}
		beat := rollout.ParseBeat(n.Deployment)
		for _, service := range n.Services {
			o.updateMember(service.Farm, n.ID, beat.For(service.Farm).Deployment, now)
		}
	}
	for name, f := range o.farms {
		maps.DeleteFunc(f.trials, func(id node.ID, _ *trial) bool { return f.beats[id].Verdict != rollout.Pending })
		if now.Sub(f.activeAt) > retention {
			delete(o.farms, name)
		}
	}
	return len(o.farms) > 0
}

func (o *Observer) updateMember(name string, id node.ID, d rollout.Deployment, now time.Time) {
	f := o.farms[name]
	switch {
	case f == nil && !d.IsActive():
		return
	case f == nil:
		f = &farm{tallies: newTallies(now), beats: map[node.ID]rollout.Deployment{}, trials: map[node.ID]*trial{}}
		if o.farms == nil {
			o.farms = map[string]*farm{}
		}
		o.farms[name] = f
	}
	f.beats[id] = d
	if d.IsActive() {
		f.activeAt = now
	}
	if t := f.trials[id]; d.Verdict == rollout.Pending && (t == nil || t.round != d.Round) {
		f.trials[id] = &trial{round: d.Round, since: now, results: map[pageID]Counts{}, before: f.tallies.copyCounts()}
	}
}

// Record implements [proxy.ReleaseObserver].
func (o *Observer) Record(s proxy.ReleaseSample) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f := o.farms[s.Member.Farm]
	if f == nil {
		return
	}
	id, p := f.tallies.find(&s)
	beat, t := f.beats[s.Member.Node.ID], f.trials[s.Member.Node.ID]
	switch {
	case p == nil:
	case t != nil:
		if !s.Start.Before(t.since) { // otherwise it may have reached the old release
			t.results[id] = t.results[id].plus(countOf(s.Result))
		}
	case beat.Step.IsInstalling(), beat.Step == rollout.Failed, beat.Verdict == rollout.Bad: // no reference
	default:
		p.counts = p.counts.plus(countOf(s.Result))
	}
}

// Reports returns the results for a trial, by the agent that has balanced the requests. For other
// agents than this one, they cover only the requests to this node.
func (o *Observer) Reports(round uint32, now time.Time) map[node.ID]Report {
	o.mu.Lock()
	defer o.mu.Unlock()
	reports := map[node.ID]Report{}
	for _, f := range o.farms {
		for _, t := range f.trials {
			if t.round == round {
				f.addToReports(reports, t, now)
			}
		}
	}
	return reports
}

func (f *farm) addToReports(reports map[node.ID]Report, t *trial, now time.Time) {
	period := now.Sub(f.tallies.since)
	reports[node.ID{}] = Report{Period: period} // even without any request
	for id, p := range f.tallies.pages {
		page := p.Page
		page.Before, page.Others, page.Trial = t.before[id], p.counts.minus(t.before[id]), t.results[id]
		reports[id.sender] = Report{Period: period, Pages: append(reports[id.sender].Pages, page)}
	}
}

// Recruit implements [proxy.ReleaseObserver].
func (o *Observer) Recruit(members *node.Farm, page uint64, owner *node.Member) *node.Member {
	o.mu.Lock()
	defer o.mu.Unlock()
	f := o.farms[members.Name]
	if f == nil || len(f.trials) == 0 {
		return nil
	}
	now := time.Now()
	for id, t := range f.trials {
		i := slices.IndexFunc(members.Candidates, func(m *node.Member) bool { return m.Node != nil && m.Node.ID == id })
		if i < 0 || f.beats[id].Wanted&wantedBit(page) == 0 {
			continue
		}
		m := members.Candidates[i]
		if hasRoom(m, now) && (owner == nil || f.mayMoveSession(owner, m)) && t.admit(page, owner != nil, now) {
			return m
		}
	}
	return nil
}

// mayMoveSession reports whether the rollout of m's release is going to move the sessions of owner.
// If a tool goes host by host, only the next host offers its sessions, but the others will follow.
func (f *farm) mayMoveSession(owner, m *node.Member) bool {
	for id, beat := range f.beats {
		if beat.OffersSessions && owner.Node != nil && (id == owner.Node.ID || owner.Version() != m.Version()) {
			return true
		}
	}
	return false
}

func hasRoom(m *node.Member, now time.Time) bool {
	return float64(m.Live.Active()) < max(m.Capacity(), minRecruitLoad) && !m.Live.Unreachable(now) &&
		!m.Full() && m.Service.Queued == 0
}

// admit applies the limits on recruiting a request.
func (t *trial) admit(page uint64, isSticky bool, now time.Time) bool {
	last := &t.recruitedAt[page%uint64(len(t.recruitedAt))]
	switch {
	case now.Sub(*last) < recruitInterval:
		return false
	case !isSticky && rand.IntN(controlInterval) == 0:
		return false
	case !isSticky:
	case t.moves == maxMoves || now.Sub(t.movedAt) < moveInterval:
		return false
	default:
		t.moves, t.movedAt = t.moves+1, now
	}
	*last = now
	return true
}
