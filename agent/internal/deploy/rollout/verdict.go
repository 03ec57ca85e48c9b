package rollout

import (
	"slices"
	"time"
)

// Verdict says what real requests have shown about a host's release. The values are sent in beats
// and stored on disk.
type Verdict uint8

// The verdicts.
const (
	NoVerdict Verdict = iota // the release has not been judged
	Pending                  // its trial is in progress
	Good                     // it has served the pages that the site usually gets requests for
	Thin                     // there were too few requests to tell
	Bad                      // it serves clearly less than the old one, and stops other deployments
)

// Judgment is the state of a trial, according to package trial.
type Judgment struct {
	Verdict Verdict
	Reason  string // for operators
	Needs
	IsSlow bool // a Good or Thin release takes clearly longer than the old one

	// For a Bad release:
	OthersServeMore   bool     // so clients are better off without it
	OthersAreNoBetter bool     // they fail at least as much, so they may deploy
	OthersServeLess   bool     // they fail clearly more, so they need a repair first
	BrokenPages       []uint64 // that it does not serve, by their keys
}

// Needs says what a trial needs from other agents.
type Needs struct {
	HoldsTurn bool // other hosts must not drain for the time being
	// Wanted has a bit for each page that the release needs requests for; see package trial.
	Wanted uint64
}

const (
	// Probation is how long after its deployment a release can still stop other deployments.
	Probation = 10 * time.Minute
	// maxBadGrace limits Request.Grace for a host that leaves service because of a bad release. It
	// only has to deliver the scripts of the pages that it has just served.
	maxBadGrace = 2 * time.Second
)

// trialState is the part of a trial that is not saved. After a restart, the trial begins again.
type trialState struct {
	judgment    Judgment
	round       uint32
	returnedAt  time.Time // when the release entered service
	sawRepair   bool      // another member has run its program since the verdict Bad
	withdrawsAt time.Time // when a host that has Failed stops serving its existing clients
}

func (h *Host) beginTrial() {
	h.Verdict, h.Reason = Pending, ""
	h.beginRound()
	h.judgment = Judgment{Verdict: Pending, HoldsTurn: true}
}

func (h *Host) beginRound() { h.round = max(uint32(h.newToken()), 1) }

// IsSlow reports whether the verdict is that the release works, but is slow. A restart forgets that.
func (h *Host) IsSlow() bool { return h.judgment.IsSlow && h.Verdict == h.judgment.Verdict }

// holdsTurn reports whether a trial keeps other hosts from draining.
func (h *Host) holdsTurn() bool { return h.Verdict == Pending && h.judgment.HoldsTurn }

// maxHeldSilences limits, in units of View.Silence, how long a queued host holds the turn. A host
// ahead of it goes to the end of the queue after one.
const maxHeldSilences = 3

// releaseHeldTurn ends a trial that a new deployment has interrupted. That deployment is probably
// the rollback, so the trial keeps other hosts from taking their turns first.
func (h *Host) releaseHeldTurn(v *View) {
	isOverdue := v.Now.Sub(h.began) > maxHeldSilences*v.Silence
	if h.holdsTurn() && h.IsActive() && (isOverdue || !h.Step.IsQueued()) {
		h.Verdict, h.Reason = NoVerdict, ""
	}
}

// TrialRound returns the Round of the trial that needs a Judgment, or 0 if none does. The trial
// of a bad release goes on, because the other members may get worse.
func (h *Host) TrialRound() uint32 {
	if (h.Verdict == Pending && !h.IsActive()) || (h.Verdict == Bad && !h.Step.HasTurn()) {
		return h.round
	}
	return 0
}

// RecordJudgment applies a Judgment of the current TrialRound.
func (h *Host) RecordJudgment(j Judgment) {
	h.judgment = j
	if j.Verdict == Bad && h.Verdict == Bad {
		return
	}
	h.Verdict, h.Reason = j.Verdict, j.Reason
	switch j.Verdict {
	case Good:
		h.BrokenPages = nil
	case Bad:
		h.Failure, h.BrokenPages = h.Request.ID, j.BrokenPages
	}
}

// advanceTrial acts on the verdict between deployments.
func (h *Host) advanceTrial(v *View) {
	if v.Now.Sub(h.returnedAt) > Probation && h.TrialRound() == 0 {
		h.judgment = Judgment{}
	}
	if h.Verdict == Bad && h.round == 0 { // after a restart, or a failed check
		h.beginRound()
		h.judgment = Judgment{Verdict: Bad, OthersServeMore: h.Step == Failed}
	}
	if h.Request.Farm != "" && h.Step == Idle && v.Now.Sub(h.since) > Probation {
		h.Failure = 0 // a beat has no room for the history of all farms
	}
	switch {
	case h.Verdict != Bad, h.KeepDrained, v.Starting: // a starting agent knows no other member yet
	case h.Step == Idle && h.isDispensable(v):
		h.enter(Failed, v.Now)
		h.withdrawsAt = v.Now.Add(min(h.Request.Grace, maxBadGrace))
	case h.Step == Failed && !h.isDispensable(v):
		h.enter(Idle, v.Now)
	}
}

// isDispensable reports whether clients are better off without this host's bad release: other
// members are in service, and serve more. If one has the same release, the host stays in service so
// that their rollbacks can come in any order, unless it fails pages that the other serves.
func (h *Host) isDispensable(v *View) bool {
	isShared := !h.FailsPages && slices.ContainsFunc(v.members(), func(p Peer) bool { return p.HasRelease })
	if h.Request.InPlace || isShared || !h.judgment.OthersServeMore {
		return false
	}
	for _, farm := range h.requiredFarms(v.Farms) {
		if !slices.ContainsFunc(v.Peers, func(p Peer) bool { return p.isInService(farm) && p.Beat.Verdict != Bad }) {
			return false
		}
	}
	return true
}

// Withdraws reports whether the host announces the deployment's origins as down.
func (h *Host) Withdraws(now time.Time) bool {
	return h.Step.Withdraws() && !h.Request.InPlace && !(h.Step == Failed && now.Before(h.withdrawsAt))
}
