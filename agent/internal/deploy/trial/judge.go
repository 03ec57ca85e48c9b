package trial

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/deploy/rollout"
)

// DefaultTimeout is the default of Progress.Timeout.
const DefaultTimeout = 30 * time.Second

// Times in units of Progress.Beat.
const (
	// warmUpBeats lets a release recover from errors in its first moments.
	warmUpBeats = 3
	// holdBeats is how long the next host waits before it drains, unless there is a suspicion.
	holdBeats = 1
	// settleBeats lets all load balancers begin to recruit requests, and report the first that hang.
	// Until then, a page that hangs looks like a page that gets no requests.
	settleBeats = 4
	// minPeriodBeats of counting show which pages are in regular use.
	minPeriodBeats = 10
	// idleBeats is the wait on a site without any requests.
	idleBeats = 8
	// pageBeats is the wait for a page in regular use.
	pageBeats = 15
	// maxUnhealthyBeats is how long the health check may fail.
	maxUnhealthyBeats = 6
)

const (
	// minSuccesses is the number of requests that a good release must have served.
	minSuccesses = 10
	// A page is in regular use with minRegularRequests, at regularRate per second or more.
	minRegularRequests, regularRate = 3, 0.25
	// Further requests would not help once maxFutileRequests of the farm have not become successes
	// of the release, or maxFutilePageRequests for one page have all gone elsewhere. Then sessions
	// or the chain keep them away.
	maxFutileRequests, maxFutilePageRequests = 20, 8
	// maxLoginRedirects is how many moved users may be asked to log in before one gets the page.
	maxLoginRedirects = 2
	// repeatedSuspicionFactor multiplies Progress.Timeout for a suspicion with several failures.
	repeatedSuspicionFactor = 4
	maxNamedPages           = 3
)

// Progress describes a trial, apart from the results of its requests.
type Progress struct {
	Elapsed      time.Duration
	Timeout      time.Duration // of the wait for requests
	Beat         time.Duration // the beat interval, at most a second
	UnhealthyFor time.Duration // how long a health check has been failing; 0 if none is
}

func (t Progress) hasPassed(beats time.Duration) bool { return t.Elapsed >= beats*t.Beat }

// wantedBit returns the page's bit in rollout.Needs.
func wantedBit(page uint64) uint64 { return 1 << (page % 64) }

const allPages = ^uint64(0)

// Judge returns the state of a trial, given the merged reports.
func Judge(r Report, t Progress) rollout.Judgment {
	if t.UnhealthyFor >= maxUnhealthyBeats*t.Beat {
		return rollout.Judgment{Verdict: rollout.Bad, Reason: "it passed its health checks and then failed them"}
	}
	groups := groupPages(r.Pages)
	failing := slices.IndexFunc(groups, func(g group) bool { return g.chance() < badChance })
	if failing >= 0 && t.hasPassed(warmUpBeats) {
		return rollout.Judgment{Verdict: rollout.Bad, Reason: groups[failing].describeFailures()}
	}
	j := judgeSuccesses(r, t)
	suspects := slices.DeleteFunc(groups, func(g group) bool { return !g.isSuspect() })
	switch {
	case len(suspects) > 0:
		return judgeSuspects(suspects, j, t)
	case t.UnhealthyFor > 0 && t.Elapsed < repeatedSuspicionFactor*t.Timeout:
		return holdTurn(j, "its health check is failing")
	}
	return j
}

// judgeSuspects keeps the trial open until the suspects succeed, fail clearly, or get no requests
// in time. j is the result of judgeSuccesses.
func judgeSuspects(suspects []group, j rollout.Judgment, t Progress) rollout.Judgment {
	limit := t.Timeout
	for _, g := range suspects {
		if g.Trial.Failed+g.Trial.Slow > 1 {
			limit = repeatedSuspicionFactor * t.Timeout
		}
		switch {
		case !g.isKnownToWork(): // only the other members can show whether it should
		case g.isSinglePage:
			j.Wanted |= wantedBit(g.Key)
			j.WantedSessions |= g.wantedSessions()
		default:
			j.Wanted = allPages
		}
	}
	worst := slices.MinFunc(suspects, func(a, b group) int { return cmp.Compare(a.chance(), b.chance()) })
	switch {
	case t.Elapsed < limit:
		return holdTurn(j, "the new release has failed or delayed requests for "+worst.name())
	case worst.chance() < finalBadChance && worst.isKnownToWork() && worst.Trial.Failed > worst.Trial.answered():
		return rollout.Judgment{Verdict: rollout.Bad, Reason: worst.describeFailures()}
	}
	return rollout.Judgment{Verdict: rollout.Thin, Reason: worst.describeFailures() + ", which is too few to tell"}
}

// holdTurn returns j as the judgment of a release under suspicion.
func holdTurn(j rollout.Judgment, reason string) rollout.Judgment {
	j.Verdict, j.Reason, j.HoldsTurn, j.MayResume = rollout.Pending, reason, true, false
	return j
}

func (g *group) describeFailures() string {
	if g.Trial.Failed == 0 {
		return "requests for " + g.name() + " have had no response yet"
	}
	return fmt.Sprintf("it failed %d of %s for %s", g.Trial.Failed, formatRequests(g.Trial.total()), g.name())
}

func formatRequests(n int) string {
	if n == 1 {
		return "1 request"
	}
	return fmt.Sprint(n, " requests")
}

// judgeSuccesses decides whether the release has served enough, or can still do so.
func judgeSuccesses(r Report, t Progress) rollout.Judgment {
	// A web server delivers files without its application.
	pages := slices.DeleteFunc(slices.Clone(r.Pages), func(p Page) bool { return p.Class.IsFile() })
	if len(pages) == 0 {
		pages = r.Pages
	}
	var sum Page
	var unserved, broken []string
	var needs rollout.Needs
	isStarved, hasSettled := false, t.hasPassed(settleBeats)
	for _, p := range pages {
		sum.add(&p)
		if p.wasBroken() && p.Trial.Failed > 0 && p.Trial.answered() == 0 {
			broken = append(broken, p.Label)
		}
		if !p.isRegular(r.Period) || p.isServed() {
			continue
		}
		unserved, isStarved = append(unserved, p.Label), isStarved || p.Others.total() > 0
		isFutile := hasSettled && p.Trial == (Counts{}) && p.Others.total() >= maxFutilePageRequests
		if !isFutile && !t.hasPassed(pageBeats) {
			needs.Wanted |= wantedBit(p.Key)
			needs.WantedSessions |= p.wantedSessions()
		}
	}
	lacksSuccesses := sum.Trial.Succeeded < minSuccesses
	isFutile := hasSettled && sum.Others.total()+sum.Trial.Rejected+sum.Trial.Failed >= maxFutileRequests
	isIdle := t.hasPassed(idleBeats) && sum.reference().total()+sum.Trial.total() == 0
	switch {
	case isFutile && sum.Trial.total() == 0, isIdle:
		needs = rollout.Needs{}
	case sum.Trial.total() == 0:
		needs.Wanted, needs.WantedSessions = allPages, allPages
	case lacksSuccesses && !isFutile:
		needs.Wanted = allPages
	}
	isLearning := r.Period < minPeriodBeats*t.Beat
	if (needs.Wanted != 0 || isLearning) && t.Elapsed < t.Timeout {
		needs.HoldsTurn = !t.hasPassed(holdBeats)
		return rollout.Judgment{Verdict: rollout.Pending, Reason: "the new release has not served enough requests yet", Needs: needs}
	}
	j := rollout.Judgment{Verdict: rollout.Good, Reason: "it served " + formatRequests(sum.Trial.Succeeded)}
	if lacksSuccesses || len(unserved) > 0 {
		j.Verdict, j.MayResume = rollout.Thin, isStarved || lacksSuccesses && sum.Others.total() > 0
	}
	if len(unserved) > 0 && sum.Trial.Succeeded > 0 {
		j.Reason += ", but none for " + joinLabels(unserved)
	}
	if len(broken) > 0 {
		j.Reason += "; " + joinLabels(broken) + " failed, as without this release"
	}
	return j
}

// wantedSessions returns the bits of the requests whose sticky sessions should move, so that the
// release gets a page that it has not served. A user who has moved will probably request it again.
// A failed request moves no session, because it gets no cookie.
func (p *Page) wantedSessions() uint64 {
	switch {
	case p.Trial.Succeeded > 0, p.Trial.Rejected >= maxLoginRedirects:
		return 0
	case strings.HasPrefix(p.Label, "GET "):
		return wantedBit(p.Key)
	}
	return allPages // only a GET can move the session
}

// isRegular reports whether a good release is expected to serve the page during its trial. The
// names of files change with each release.
func (p *Page) isRegular(period time.Duration) bool {
	requests := p.reference().total() + p.Trial.total()
	return !p.Class.IsFile() && p.reference().answered() > 0 &&
		requests >= minRegularRequests && float64(requests) >= regularRate*period.Seconds()
}

// isServed reports whether the release has responded to the page as the reference usually does. A
// redirect to the login page says nothing about the page behind it.
func (p *Page) isServed() bool {
	return p.Trial.Succeeded > 0 || p.Trial.Rejected > 0 && p.reference().Rejected >= p.reference().Succeeded
}

func joinLabels(labels []string) string {
	slices.Sort(labels)
	if more := len(labels) - maxNamedPages; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(labels[:maxNamedPages], ", "), more)
	}
	return strings.Join(labels, ", ")
}
