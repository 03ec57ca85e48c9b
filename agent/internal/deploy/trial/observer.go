package trial

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
	"backhand/proxy"
)

// retention keeps a farm's counts between the deployments of a tool that goes host by host.
const retention = time.Minute

// Observer implements [proxy.ReleaseObserver]. It is safe for concurrent use, and the zero value is
// ready.
type Observer struct {
	recruiters atomic.Pointer[[]recruiter] // nil without a trial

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
	round   uint32
	since   time.Time
	results map[pageID]Counts // of the member
	before  map[pageID]Counts // the farm's counts at the beginning
	limits  recruitLimits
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
	o.publishRecruiters()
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
