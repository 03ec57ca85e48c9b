package rollout

import (
	"cmp"
	"fmt"
	"net/http"
	"time"
)

// Baseline is what a host's applications have answered just before the program.
type Baseline struct {
	InMaintenance []string // see Record
	Locked        []string
	DeadPages     int
	Pages         []Page
}

// Page is an entry of serve.check_pages that the new release must serve. Other versions read the
// keys.
type Page struct {
	Farm    string `json:"farm"`
	Key     uint32 `json:"key"`
	Past    int    `json:"past,omitempty"`     // a health.Past
	StandIn string `json:"stand_in,omitempty"` // the target, if it comes from the sitemap
}

// Check is the result of checking a host's origins after the program.
type Check struct {
	Problem string // "" if they have passed
	Status  int    // of the response with either problem, or 0
	// PageProblem describes the pages that it no longer serves, although its health check passes.
	PageProblem string
	ServedPages int
}

const (
	// requiredPasses is the number of consecutive health checks that a new version must pass.
	requiredPasses = 3
	// errorTimeoutShare is the part of Request.HealthTimeout that an application gets once it has
	// started. In place, visitors get its errors meanwhile.
	errorTimeoutShare = 4
	// WarmUp is how long a new release may fail pages in any case.
	WarmUp = 10 * time.Second
)

// ErrorTimeout returns how long an application that has started may keep failing.
func (r Request) ErrorTimeout() time.Duration { return max(r.HealthTimeout/errorTimeoutShare, WarmUp) }

// IsApplicationError reports whether a status comes from an application that has started. Until
// then, its server sends 502, 503 or even 404.
func IsApplicationError(status int) bool {
	return status == http.StatusInternalServerError || status == http.StatusBadRequest
}

// NeedsBaseline reports whether the program is waiting for RecordBaseline.
func (h *Host) NeedsBaseline() bool { return h.Step == Stopped && !h.hasBaseline }

// RecordBaseline records what works before the program.
func (h *Host) RecordBaseline(began time.Time, b Baseline) {
	if h.NeedsBaseline() && !began.Before(h.since) {
		h.InMaintenance, h.Locked, h.Pages = b.InMaintenance, b.Locked, b.Pages
		h.DeadPages, h.hasBaseline = b.DeadPages, true
	}
}

// NeedsPages reports whether the next Check must include the pages. They come last, because the old
// release may answer for a moment after a graceful reload.
func (h *Host) NeedsPages() bool { return h.passes >= requiredPasses-1 }

// RecordCheck records a check, and reports whether it belongs to the current step.
func (h *Host) RecordCheck(began time.Time, c Check) bool {
	if h.Step != Checking || began.Before(h.since) {
		return false
	}
	h.passes, h.Delay, h.ServedPages = h.passes+1, Delay{}, c.ServedPages
	if c.Problem != "" {
		h.passes = 0
	}
	if problem := cmp.Or(c.Problem, c.PageProblem); problem != "" {
		h.Delay = Delay{problem, "see the application's log"}
	}
	if c.Status == http.StatusBadRequest {
		h.Delay.Remedy = "if the application refuses this host name, allow it there, or set check_host"
	}
	h.WasUnavailable = c.Status == http.StatusServiceUnavailable
	h.errorsSince = cmp.Or(h.errorsSince, began)
	if !IsApplicationError(c.Status) {
		h.errorsSince = time.Time{}
	}
	return true
}

func (h *Host) advanceCheck(v *View) {
	isHealthy := h.passes >= requiredPasses && !h.Delay.IsSet() && !h.isUnhealthy(v)
	limit, since := h.Request.HealthTimeout, h.since
	if h.Request.InPlace && !h.errorsSince.IsZero() {
		limit, since = h.Request.ErrorTimeout(), h.errorsSince
	}
	switch {
	case isHealthy && h.KeepDrained:
		h.NeedsRepair = false
		h.enter(Idle, v.Now)
	case isHealthy:
		h.NeedsRepair = false
		h.enter(Introducing, v.Now)
		h.returnedAt = v.Now
		h.beginTrial()
	case h.passes >= requiredPasses && h.Delay.IsSet(): // RejectPages ends this wait
		return
	case limit > 0 && v.Now.Sub(since) > limit:
		h.failChecks(joinReasons(fmt.Sprintf("the application is not healthy after %v", limit), h.Delay.Cause), v.Now)
	}
}

// RejectPages ends the step Checking with the verdict Bad, because the release keeps failing pages.
// The host stays out of service if the others serve more.
func (h *Host) RejectPages(j Judgment, now time.Time) {
	j.BrokenPages = h.BrokenPages
	h.RecordJudgment(j)
	h.beginRound()
	h.FailsPages, h.NeedsRepair = true, true
	h.returnedAt, h.withdrawsAt = now, time.Time{}
	if j.OthersServeMore && !h.Request.InPlace {
		h.enter(Failed, now)
	} else {
		h.enter(Idle, now)
	}
}
