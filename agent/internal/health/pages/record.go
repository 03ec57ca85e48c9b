package pages

import (
	"cmp"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"backhand/agent/internal/health"
	"backhand/status"
)

const (
	// A page is failing after minFailures in a row, or minCheckFailures of the agent's own
	// requests.
	minFailures, minCheckFailures = 3, 2
	// Clients' failures count for freshTime, because they may be those of a restart. Once they span
	// confirmTime, they count until the page succeeds.
	freshTime, confirmTime = 10 * time.Second, time.Minute
	// Without further results, a failure is forgotten after doubtTime, or expiryTime if confirmed.
	doubtTime, expiryTime = 30 * time.Minute, 24 * time.Hour

	// minOutageTime tells an outage from failures that are in a row by chance.
	minOutageTime = 3 * time.Second

	// resultMemory is the time in which the weight of a result falls to 1/e.
	resultMemory = 20 * time.Second
	// A farm with minBusyRate pages per second also has a problem while steadyShare of them fail.
	minBusyRate, steadyShare = 0.5, 0.01

	maxFailingPages = 64 // of a farm's clients
	maxNamedSites   = 4
)

// pageKind says whose requests a failure stands for. The values are saved.
type pageKind uint8

const (
	checkedPage pageKind = iota + 1 // the agent's own for one URL
	clientPage                      // those with one pagekey.Key
	anyPage                         // all of a site, because on many sites no page is requested often
)

func anyPageKey(site string) key { return newKey("any", site) }

// failure is a run of failed requests for a page that used to succeed. Its JSON keys are part of
// the state directory.
type failure struct {
	Kind   pageKind `json:"kind"`
	Site   string   `json:"site"`
	Page   string   `json:"page"`
	URL    key      `json:"url,omitempty"` // of the last one; see urlKey
	Reason string   `json:"reason"`
	Count  int      `json:"count"`

	Since       time.Time `json:"since"`
	At          time.Time `json:"at"` // of the last one
	ConfirmedAt time.Time `json:"confirmed_at,omitzero"`
	// IsLater says that the page has succeeded during an earlier problem, so its fault is another.
	IsLater bool `json:"later,omitempty"`
	// IsPersonal says that all of these requests had credentials, so strangers may get another page.
	IsPersonal bool `json:"personal,omitempty"`

	isPassing  bool // see passingReasons
	isOnlyPage bool // see health.PageResult
}

func (p failure) isConfirmed() bool { return !p.ConfirmedAt.IsZero() }

// lifetime returns how long the failure is remembered without a further result.
func (p failure) lifetime() time.Duration {
	switch {
	case p.isConfirmed():
		return expiryTime
	case p.isPassing:
		return confirmTime
	}
	return doubtTime
}

// record holds this agent's evidence about the pages of one farm.
type record struct {
	Failing     map[key]failure     `json:"failing,omitempty"`
	Past        map[key]health.Past `json:"usual,omitempty"` // of the checked pages
	OutageSince time.Time           `json:"outage_since,omitzero"`
	ExpiredAt   time.Time           `json:"expired_at,omitzero"`
	SelectiveAt time.Time           `json:"selective_at,omitzero"` // see advanceRefusals
	HasPages    bool                `json:"has_pages,omitempty"`   // farm.hasPages, only in the file

	isUnsaved   bool
	servedAt    time.Time
	recoveredAt time.Time // when the last outage of clients' pages has ended

	// Decaying numbers of requests. lostVisits counts a client once until it is served again.
	served, failed, lostVisits float64
	lastLoss                   failure
	refused                    refusals
}

// addFailure begins or continues the run of a page with p.
func (r *record) addFailure(k key, p failure) {
	before, continues := r.Failing[k]
	if !continues && p.Kind != checkedPage && !r.makeRoom() {
		return
	}
	if continues {
		p.Since, p.ConfirmedAt, p.IsLater = before.Since, before.ConfirmedAt, before.IsLater
		p.IsPersonal = p.IsPersonal && before.IsPersonal
	}
	p.Kind, p.Count = cmp.Or(p.Kind, clientPage), before.Count+1
	if p.Count >= minFailures && p.At.Sub(p.Since) >= confirmTime && !p.isPassing {
		p.ConfirmedAt = cmp.Or(p.ConfirmedAt, p.At)
	}
	if p.isConfirmed() && (!before.isConfirmed() || p.At.Hour() != before.At.Hour()) {
		r.isUnsaved = true
	}
	r.Failing[k] = p
}

// makeRoom drops a page that has failed only once, if necessary, and reports whether one more fits.
func (r *record) makeRoom() bool {
	if len(r.Failing) < maxFailingPages {
		return true
	}
	for k, p := range r.Failing {
		if p.Count == 1 {
			delete(r.Failing, k)
			return true
		}
	}
	return false
}

// addSuccess ends the run of a page. Most pages of an outage are not requested again soon, so those
// that have failed along with it must fail again to count.
func (r *record) addSuccess(k key, at time.Time) {
	p, wasFailing := r.Failing[k]
	if !wasFailing || at.Before(p.Since) { // a stream or a download may be older
		return
	}
	delete(r.Failing, k)
	if p.Kind != checkedPage && p.Count < minFailures {
		return
	}
	maps.DeleteFunc(r.Failing, func(_ key, other failure) bool {
		isOlderProblem := other.isConfirmed() && other.ConfirmedAt.Before(p.Since)
		// The page that has succeeded may never have failed.
		needsOwnSuccess := p.Kind == anyPage && (other.Count >= minFailures || other.Site != p.Site)
		return other.Kind != checkedPage && !isOlderProblem && !needsOwnSuccess
	})
	if p.At.Sub(p.Since) >= minOutageTime { // its losses are no sign of occasional errors
		r.lostVisits, r.recoveredAt = 0, at
	}
	if p.isConfirmed() {
		r.isUnsaved = true
		if p.Kind != anyPage {
			r.OutageSince, r.failed, r.lostVisits = time.Time{}, 0, 0
		}
	}
}

// addRefusal forgets the failures of a URL if a redirect or a 4xx shows that it has been removed or
// made private. Any client may be asked to log in, so a stranger says nothing about a personal
// page, and a robot may be blocked, so only a visitor's 401 or 403 counts.
func (r *record) addRefusal(url key, status int, hasCredentials, isVisitor bool) {
	var isPermanent, isTemporary bool
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		isTemporary = isVisitor
	case http.StatusMovedPermanently, http.StatusPermanentRedirect, http.StatusNotFound, http.StatusGone:
		isPermanent = true
	case http.StatusFound, http.StatusSeeOther, http.StatusTemporaryRedirect:
		isTemporary = true
	}
	for k, p := range r.Failing {
		isRemoved := isPermanent || isTemporary
		if p.IsPersonal {
			isRemoved = isPermanent && hasCredentials
		}
		if p.URL == url && isRemoved {
			delete(r.Failing, k)
			r.isUnsaved = true
		}
	}
}

// advance adds the successes of the last tickInterval, and forgets old failures.
func (r *record) advance(now time.Time, successes, hopSuccesses uint32) {
	keep := math.Exp(-tickInterval.Seconds() / resultMemory.Seconds())
	r.served = keep*r.served + float64(successes)
	r.failed *= keep
	r.lostVisits *= keep
	r.advanceRefusals(keep, successes+hopSuccesses, now)
	if successes > 0 {
		r.servedAt = now
	}
	for k, p := range r.Failing {
		if now.Sub(p.At) < p.lifetime() {
			continue
		}
		delete(r.Failing, k)
		if p.isConfirmed() {
			r.ExpiredAt, r.isUnsaved = now, true
		}
	}
}

// count returns the number of pages of a kind that have failed since then, and of their failures.
func (r *record) count(kind pageKind, since time.Time) (pages, failures int) {
	for _, p := range r.Failing {
		if p.Kind == kind && !p.At.Before(since) {
			pages++
			failures += p.Count
		}
	}
	return pages, failures
}

// listFailing returns the pages that are failing now, oldest first.
func (r *record) listFailing(now time.Time, countsChecks bool) (all []failure) {
	_, checkFailures := r.count(checkedPage, time.Time{})
	for _, p := range r.Failing {
		isFailing := p.isConfirmed() || (p.Count >= minFailures && now.Sub(p.At) <= freshTime)
		if p.Kind == checkedPage {
			isFailing = countsChecks && checkFailures >= minCheckFailures
		}
		if isFailing {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b failure) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Page, b.Page)) })
	return all
}

// judge returns the farm's problem, or nil. countsChecks says that the agent's own requests show
// what visitors get, and passedChecks is the number of pages that pass them.
func (r *record) judge(now time.Time, countsChecks bool, passedChecks int) *status.PageProblem {
	failed, refused := r.judgeFailures(now, countsChecks, passedChecks), r.judgeRefusals(now)
	if refused != nil && r.OutageSince.IsZero() { // clients can provoke refusals, so those hide no outage
		return refused
	}
	return failed
}

// judgeFailures is the part of judge that concerns failed requests.
func (r *record) judgeFailures(now time.Time, countsChecks bool, passedChecks int) *status.PageProblem {
	failing := r.listFailing(now, countsChecks)
	if len(failing) == 0 {
		r.OutageSince = time.Time{}
		return r.judgeShare(now)
	}
	// The agent's own request has the application's answer, even if clients get the agent's.
	example := slices.MinFunc(failing, func(a, b failure) int {
		if a.Kind == b.Kind && a.Reason != b.Reason {
			return b.At.Compare(a.At)
		}
		return cmp.Compare(a.Kind, b.Kind)
	})
	p := &status.PageProblem{Page: example.Page, Reason: example.Reason, Since: failing[0].Since, ServedAt: r.servedAt}
	for _, f := range failing {
		p.Sites = appendSites(p.Sites, f.Site)
		p.HitsClients = p.HitsClients || f.Kind != checkedPage
		if f.IsLater && f.isConfirmed() {
			p.LaterPage = f.Page
		}
	}

	pages, _ := r.count(clientPage, p.Since)
	if countsChecks {
		checked, _ := r.count(checkedPage, p.Since)
		pages = max(pages, checked)
	}
	switch mostFail := pages > passedChecks && r.failed > r.served; {
	case mostFail && now.Sub(p.Since) < confirmTime:
		r.OutageSince = p.Since
	case mostFail:
		r.OutageSince = cmp.Or(r.OutageSince, now)
	case now.Sub(r.OutageSince) < confirmTime: // later, a few cached pages do not end it
		r.OutageSince = time.Time{}
	}
	p.IsOutage, p.Since = !r.OutageSince.IsZero(), cmp.Or(r.OutageSince, p.Since)
	return p
}

// judgeShare returns the problem of a busy farm whose pages fail only sometimes, or nil.
func (r *record) judgeShare(now time.Time) *status.PageProblem {
	all, last := r.served+r.lostVisits, r.lastLoss
	isBusy := all >= minBusyRate*resultMemory.Seconds()
	if !isBusy || r.lostVisits < steadyShare*all || now.Sub(last.At) > freshTime {
		return nil
	}
	return &status.PageProblem{Sites: appendSites(nil, last.Site), Page: last.Page, Reason: last.Reason}
}

// appendSites appends the names that all does not have yet.
func appendSites(all []string, names ...string) []string {
	for _, name := range names {
		if name != "" && len(all) < maxNamedSites && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}
