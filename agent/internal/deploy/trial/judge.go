package trial

import (
	"fmt"
	"slices"
	"time"

	"backhand/agent/internal/deploy/rollout"
)

// DefaultTimeout is the default of Options.Timeout.
const DefaultTimeout = 30 * time.Second

// Times in units of Options.Beat.
const (
	// warmUpBeats after a release's first response, its failures do not count.
	warmUpBeats = 3
	// maxUnhealthyBeats is how long the health check may fail on this host alone.
	maxUnhealthyBeats = 6
	// minDoubtBeats extends a shorter Options.Timeout for a release that fails requests. It allows
	// for hanging requests to count as failures, and for a short outage of all hosts to end.
	minDoubtBeats = 30
	// recentBeats after a failure, its cause is presumed to last.
	recentBeats = 10
)

// hangFactor extends the wait once a request has hung, because that keeps others away from the
// release, and each takes long to fail.
const hangFactor = 4

// Options describes a trial.
type Options struct {
	Timeout time.Duration // of the wait for requests
	Beat    time.Duration // the beat interval, at most a second
	// HealthPaths are the paths of health pages, which work even if the site does not.
	HealthPaths []string
	// BrokenPages is the Judgment.BrokenPages of the bad release that this one replaces.
	BrokenPages  []uint64
	CheckedPages int  // of serve.check_pages that the release has served to its agent
	HasPages     bool // the farms serve more than files
	FailsPages   bool // the release is bad because it has failed its agent's requests for pages
}

// Situation describes the hosts at one moment of a trial.
type Situation struct {
	Elapsed         time.Duration
	IsAlone         bool // no other host could serve as a reference
	IsUnhealthy     bool // a health check of this host is failing
	OthersUnhealthy bool // and so is that of all others
	OthersFailAll   bool // the health of all others says that they serve no pages
	Speed           Speed
}

// Judge follows the trial of one release. It is not safe for concurrent use.
type Judge struct {
	opt      Options
	evidence evidence
	// The last Situation.Elapsed at which the health check passed, or failed everywhere.
	healthyAt  time.Duration
	seemedSlow bool // at some time

	fault *fault // nil unless the release is bad
}

// fault is a reason why a release is bad.
type fault struct {
	reason string
	// isWorse says that other hosts serve what the release does not. Otherwise only the past does,
	// and the cause may be something else that has changed.
	isWorse bool
}

// NewJudge returns the Judge of a new release.
func NewJudge(opt Options) *Judge {
	return &Judge{opt: opt, evidence: newEvidence(opt)}
}

// ResumeJudge returns the Judge of a release that is known to be bad. isOut says that its host has
// left service for that reason.
func ResumeJudge(opt Options, isOut bool) *Judge {
	j := NewJudge(opt)
	j.fault = &fault{isWorse: isOut}
	return j
}

// Update returns the state of the trial, given the merged reports of all requests so far. Calls go
// on after the verdict Bad.
func (j *Judge) Update(r Report, s Situation) rollout.Judgment {
	j.evidence.update(r, s)
	if !s.IsUnhealthy || s.OthersUnhealthy {
		j.healthyAt = s.Elapsed
	}
	deadline := max(j.opt.Timeout, minDoubtBeats*j.opt.Beat)
	if j.fault == nil {
		j.fault = j.findClearFault(s)
	}
	if j.fault == nil && s.Elapsed >= deadline {
		j.fault = j.findLastingFault(s)
	}
	if j.fault != nil {
		return j.reviewBadRelease(s)
	}
	result := j.judgeCoverage(r.Period, s)
	if slices.ContainsFunc(j.evidence.groups, (*group).hasHung) {
		deadline *= hangFactor
	}
	d := j.findDoubt(s)
	switch {
	case d == nil:
		return j.judgeSpeed(result, s)
	case s.Elapsed >= deadline:
		if i := slices.IndexFunc(j.evidence.groups, j.evidence.hasOnlyFailed); i >= 0 {
			j.fault = j.evidence.groups[i].newFault(!s.IsAlone)
			return j.reviewBadRelease(s)
		}
		result.Verdict, result.Reason = rollout.Thin, d.reason+", which is too little to tell"
		return j.judgeSpeed(result, s) // a slow release often has an open request
	}
	return rollout.Judgment{
		Verdict:   rollout.Pending,
		Reason:    fmt.Sprintf("%s; the verdict takes at most %v", d.progress, deadline),
		HoldsTurn: true, Wanted: d.Wanted | result.Wanted,
	}
}

// judgeSpeed completes the judgment of a release that is not known to fail. One that seems slow
// gets the whole wait to warm its caches. The next host must not drain meanwhile, because it shows
// how quick the old release is, and its visitors would crowd this host.
func (j *Judge) judgeSpeed(result rollout.Judgment, s Situation) rollout.Judgment {
	if j.opt.Timeout < minSpeedBeats*j.opt.Beat {
		return result
	}
	j.seemedSlow = j.seemedSlow || s.Speed.IsSuspect
	switch {
	case !s.Speed.IsSuspect:
		if result.Verdict == rollout.Pending && (s.Speed.isEarly() || j.seemedSlow) {
			result.HoldsTurn = true
		}
	case s.Elapsed < j.opt.Timeout:
		needs := rollout.Needs{HoldsTurn: true, Wanted: result.Wanted}
		if s.Speed.lacksPages(s.Elapsed) {
			needs.Wanted = allPages
		}
		return rollout.Judgment{
			Verdict: rollout.Pending, Needs: needs,
			Reason: fmt.Sprintf("some pages take longer than before, perhaps until the caches are warm; the verdict takes at most %v", j.opt.Timeout),
		}
	case s.Speed.Shortage != "": // without this host, the others would have even less
		j.fault = &fault{reason: s.Speed.Slowness + "; " + s.Speed.Shortage}
		return j.reviewBadRelease(s)
	case s.Speed.Slowness != "":
		result.IsSlow, result.Reason = true, s.Speed.Slowness+"; "+result.Reason
	}
	return result
}

// findClearFault applies the rules for a release that does clearly worse than the other hosts in
// the same seconds or, without other hosts, than the past.
func (j *Judge) findClearFault(s Situation) *fault {
	if s.Elapsed-j.healthyAt >= maxUnhealthyBeats*j.opt.Beat {
		return &fault{reason: "it passed its health checks and then failed them", isWorse: true}
	}
	if !j.evidence.isWarm {
		return nil
	}
	for _, g := range j.evidence.groups {
		if g.chance() < badChance && (s.IsAlone || g.strikes >= minStrikes) {
			return g.newFault(!s.IsAlone)
		}
	}
	return nil
}

// findLastingFault applies the rules for the end of the wait: a release is bad if it has not once
// served what worked before it, even if the other hosts fail too. A migration can do that.
func (j *Judge) findLastingFault(s Situation) *fault {
	for _, g := range j.evidence.groups {
		// An outage of all hosts may have ended without another request for the page.
		mayBeOver := j.evidence.othersHaveFailed && (s.Elapsed-g.failedAt > recentBeats*j.opt.Beat || g.failures() < minStrikes)
		if j.evidence.isWarm && g.hasStoppedWorking() && !mayBeOver {
			return g.newFault(!s.IsAlone)
		}
	}
	if r := j.evidence.findRefusal(); r.isProven() {
		if r.others.total() > 0 && !r.othersServe() {
			return &fault{reason: r.describe() + OnAllHosts}
		}
		return &fault{reason: r.describe(), isWorse: !s.IsAlone}
	}
	if class := j.evidence.findDenial(); class != nil && class.isDenialProven() {
		return &fault{reason: j.evidence.describeDenial(class).reason, isWorse: true}
	}
	if s.OthersUnhealthy && j.evidence.site.own().answered() == 0 {
		return &fault{reason: "its health check fails" + OnAllHosts}
	}
	return nil
}

// doubt is a reason to keep a trial open.
type doubt struct {
	progress string // for the wait
	reason   string // for a Thin verdict
	rollout.Needs
}

// findDoubt returns what may still turn out to be a fault, or nil.
func (j *Judge) findDoubt(s Situation) *doubt {
	if d := j.evidence.findSuspects(); d != nil {
		return d
	}
	if r := j.evidence.findRefusal(); r.isSuspect() {
		return &doubt{"the new release refuses or redirects most requests", r.describe(), r.needs()}
	}
	if class := j.evidence.findDenial(); class != nil && !s.IsAlone {
		return j.evidence.describeDenial(class)
	}
	if s.IsUnhealthy {
		return &doubt{progress: "its health check is failing", reason: "its health check has just failed"}
	}
	return nil
}

// reviewBadRelease says whether the host should be in service.
func (j *Judge) reviewBadRelease(s Situation) rollout.Judgment {
	f := j.fault
	if now := j.findClearFault(s); now != nil && now.isWorse {
		f.isWorse = true
	}
	gain, othersFail := j.evidence.compareService(s.OthersFailAll)
	result := rollout.Judgment{
		Verdict: rollout.Bad, Reason: f.reason, BrokenPages: j.evidence.listBrokenPages(),
		OthersAreNoBetter: othersFail && gain >= 0, OthersServeLess: othersFail && gain >= minClearGain,
	}
	result.OthersServeMore = f.isWorse && !result.OthersAreNoBetter
	if result.OthersServeLess {
		result.Reason += "; the other hosts serve even less, so deploy a fix to one of them first"
	}
	return result
}
