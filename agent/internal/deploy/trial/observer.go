package trial

import (
	"cmp"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
	"backhand/proxy"
)

// retention keeps a farm's counts between the deployments of a tool that goes host by host.
const retention = time.Minute

// Observer implements [proxy.ReleaseObserver]. It is safe for concurrent use. The zero value is
// ready for Update.
type Observer struct {
	HasServed  func(host string) bool      // whether any page has succeeded for that name; may be nil
	recruiters atomic.Pointer[[]recruiter] // set by Update

	mu    sync.Mutex
	farms map[string]*farm // those with a recent deployment
	// enteredAt is when each release in probation was first seen in service.
	enteredAt map[releaseID]time.Time
}

// farm holds an Observer's state for one farm.
type farm struct {
	activeAt time.Time
	tallies  *tallies
	// By the IDs of the members' nodes:
	beats    map[node.ID]rollout.Deployment
	trials   map[node.ID]*trial
	releases map[node.ID]releaseID // of those in probation
	// pasts has the counts from before each member's program, which may break the other members. They
	// also serve for the releases that replace a bad one.
	pasts map[node.ID]moment
}

// trial is an agent's part in the trial of one member, which goes on while its release is bad.
type trial struct {
	round   uint32
	since   time.Time
	results map[pageID]Counts // of the member
	start   moment            // of the farm

	requests [wantedBits]moveLimits
	// needsControl has the bits of the pages that the release has just failed. Their next request
	// is balanced as usual, to show whether it fails elsewhere too.
	needsControl atomic.Uint64
}

// Update reads the deployments from a snapshot, and reports whether the proxy should call o.
func (o *Observer) Update(s *node.Snapshot, now time.Time) (isActive bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range o.farms {
		clear(f.beats)
		clear(f.releases)
	}
	var enteredAt map[releaseID]time.Time
	for _, n := range s.Nodes {
		if len(n.Deployment) == 0 || n.IsSilent(now) {
			continue
		}
		beat := rollout.ParseBeat(n.Deployment)
		for _, service := range n.Services {
			d := beat.For(service.Farm).Deployment
			o.updateMember(service.Farm, n.ID, d, now)
			release, isRecent := findRelease(s.Farm(service.Farm), n, d)
			if !isRecent {
				continue
			}
			if enteredAt == nil {
				enteredAt = map[releaseID]time.Time{}
			}
			enteredAt[release] = cmp.Or(o.enteredAt[release], now)
			if f := o.farms[service.Farm]; f != nil {
				f.releases[n.ID] = release
			}
		}
	}
	o.enteredAt = enteredAt
	for name, f := range o.farms {
		maps.DeleteFunc(f.trials, func(id node.ID, _ *trial) bool { return !isJudged(f.beats[id]) })
		maps.DeleteFunc(f.pasts, func(id node.ID, _ moment) bool { return !needsPast(f.beats[id]) })
		if now.Sub(f.activeAt) > retention {
			delete(o.farms, name)
		}
	}
	o.publishRecruiters()
	return len(o.farms) > 0
}

func isJudged(d rollout.Deployment) bool {
	return d.Verdict == rollout.Pending || d.Verdict == rollout.Bad
}

func needsPast(d rollout.Deployment) bool {
	return d.Step == rollout.Stopped || d.Step.IsInstalling() || isJudged(d)
}

func (o *Observer) updateMember(name string, id node.ID, d rollout.Deployment, now time.Time) {
	f, isActive := o.farms[name], d.IsActive() || isJudged(d)
	switch {
	case f == nil && !isActive:
		return
	case f == nil:
		f = &farm{
			tallies: newTallies(now), beats: map[node.ID]rollout.Deployment{},
			trials: map[node.ID]*trial{}, pasts: map[node.ID]moment{}, releases: map[node.ID]releaseID{},
		}
		if o.farms == nil {
			o.farms = map[string]*farm{}
		}
		o.farms[name] = f
	}
	f.beats[id] = d
	if isActive {
		f.activeAt = now
	}
	if needsPast(d) && f.pasts[id] == nil {
		f.pasts[id] = f.tallies.now()
	}
	if t := f.trials[id]; isJudged(d) && (t == nil || t.round != d.Round) {
		start := f.tallies.now()
		// This round may begin long after the program. The usual errors of the other members in that
		// time would look like an outage without their successes, and bring the release back.
		if d.Verdict == rollout.Bad {
			start = f.pasts[id]
		}
		f.trials[id] = &trial{round: d.Round, since: now, results: map[pageID]Counts{}, start: start}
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
	if s.Result != node.Completed && o.HasServed != nil && !o.HasServed(s.Host) {
		s.NeverServed, s.Succeeds = true, false // the history of its path is that of another site
	}
	id, p := f.tallies.find(&s)
	if p == nil {
		return
	}
	p.Requests++
	p.Has500 = p.Has500 || s.Status == http.StatusInternalServerError
	beat, t := f.beats[s.Member.Node.ID], f.trials[s.Member.Node.ID]
	switch {
	case t != nil && s.Start.Before(t.since): // it may have reached the old release
	case t != nil:
		t.results[id] = t.results[id].plus(countOf(&s.Sample))
		switch s.Result {
		case node.Failed:
			t.needsControl.Or(wantedBit(s.Page))
		case node.Completed:
			p.run = 0
		}
	case beat.Step.IsInstalling(), beat.Step == rollout.Failed: // no reference
	default:
		p.add(countOf(&s.Sample))
		if s.Pinned {
			p.counts.Pinned++
		}
		if release, isRecent := f.releases[s.Member.Node.ID]; isRecent {
			p.addForRelease(release, countOf(&s.Sample))
		}
	}
}

// Reports returns the results for a trial, by the agent that has balanced the requests. For other
// agents than this one, they cover only the requests to this node.
func (o *Observer) Reports(round uint32, now time.Time) map[node.ID]Report {
	o.mu.Lock()
	defer o.mu.Unlock()
	reports := map[node.ID]Report{}
	for _, f := range o.farms {
		for id, t := range f.trials {
			if t.round == round {
				f.addToReports(reports, id, o.enteredAt[f.releases[id]], now)
			}
		}
	}
	return reports
}

// addToReports adds the results for the trial of a member, whose release has been in service on
// any host since enteredAt.
func (f *farm) addToReports(reports map[node.ID]Report, member node.ID, enteredAt, now time.Time) {
	t, past, period := f.trials[member], f.pasts[member], now.Sub(f.tallies.since)
	reports[node.ID{}] = Report{Period: period} // even without any request
	for id, p := range f.tallies.pages {
		page := p.Page
		page.Before = past[id].Counts
		page.Others = p.counts.since(t.start[id].Counts)
		// If the program has broken the other members, their users may be gone by now.
		page.Others.Failed = p.counts.since(past[id].Counts).Failed
		page.Trial, page.Same = t.results[id], p.countSame(f.releases[member], enteredAt)
		if page.Before.total() > 0 {
			page.WasFailing = past[id].isFailing
		}
		reports[id.sender] = Report{Period: period, Pages: append(reports[id.sender].Pages, page)}
	}
}
