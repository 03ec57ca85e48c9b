package pages

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"backhand/agent/internal/health"
	"backhand/gossip/finding"
	"backhand/gossip/pagekey"
)

// The pauses between two rounds of checks.
const (
	// quickPause follows a change in the cluster. It also applies for the first quickTime of a
	// failure, so that no message outlasts a short outage.
	quickPause, quickTime = 5 * time.Second, 5 * time.Minute
	// roundPause applies while pages fail.
	roundPause = 30 * time.Second
	// slowPause applies while a page has only had errors, as when its application is starting, or
	// while the site is locked. It also limits the rounds for clients' redirects and 4xx, which a
	// busy site has all the time.
	slowPause = 5 * time.Minute
	// calmPause finds the entries that have been deleted.
	calmPause = time.Hour
	// A page that works, but only after its timeout, may take the only worker. So the pause after
	// such a round is at least slowFactor times its duration, up to slowPause.
	slowFactor = 10

	// passMemory is how long the pages of a round count as passing.
	passMemory = roundPause + 2*quickPause
)

// checks is the state of an agent's requests to the origin of one farm.
type checks struct {
	targets    []health.Page
	healthPath string
	results    map[key]health.PageResult // the last of each target
	passed     map[key]bool

	isRunning, isUrgent bool
	doubtPause          time.Duration // applies to a doubt: roundPause if the last round was for one too
	leastPause          time.Duration // see slowFactor
	endedAt             time.Time
	refusalAt           time.Time // when a client's refusal has last caused a round
	hurriedAt           time.Time // see takeHurry
	sampledAt           time.Time // when the sitemap was last read
}

func checkKey(p health.Page) key { return newKey("check", p.Host, p.Target) }

// isCheckTarget reports whether the agent requests that target too.
func (f *farm) isCheckTarget(target string) bool {
	return target == f.healthPath || slices.ContainsFunc(f.targets, func(p health.Page) bool { return p.Target == target })
}

// isCheckedPage reports whether the agent can get the page of a request for that site itself.
func (f *farm) isCheckedPage(site, target string) bool {
	return slices.ContainsFunc(f.targets, func(p health.Page) bool {
		return p.Target == target && health.IsSameSite(cmp.Or(site, p.Host), p.Host) && f.pastOf(p) != 0
	})
}

func (f *farm) pastOf(p health.Page) health.Past { return f.Past[checkKey(p)] }

// setTargets replaces the pages to check, and forgets the others.
func (f *farm) setTargets(targets []health.Page) {
	if !slices.Equal(f.targets, targets) {
		f.targets, f.isUrgent = targets, true
		clear(f.results)
	}
	for k := range f.Past {
		if !slices.ContainsFunc(targets, func(p health.Page) bool { return checkKey(p) == k }) {
			f.forgetCheck(k)
		}
	}
}

func (f *farm) forgetCheck(k key) {
	delete(f.Past, k)
	delete(f.Failing, k)
	delete(f.passed, k)
	f.isUnsaved = true
}

// findPause returns the time between the last round and the next. inTrouble says that any agent
// sees pages of the farm fail.
func (f *farm) findPause(now time.Time, inTrouble bool) time.Duration {
	if now.Sub(f.refusalAt) >= slowPause && f.hasRefused.Swap(false) {
		f.refusalAt, f.isUrgent = now, true
	}
	isNewFailure := func(p health.Page) bool { return now.Sub(f.Failing[checkKey(p)].Since) < quickTime }
	isUnknown := func(p health.Page) bool {
		return f.results[checkKey(p)].Meaning == health.Unknown || f.results[checkKey(p)].IsLost
	}
	switch {
	case f.isUrgent, slices.ContainsFunc(f.targets, isNewFailure):
		return quickPause
	case f.isInDoubt.Load():
		return f.doubtPause
	case inTrouble:
		return roundPause
	case slices.ContainsFunc(f.targets, isUnknown):
		return slowPause
	}
	return calmPause
}

// takeHurry reports whether a round is due at once, because the checks have failed and the origin
// works again. That happens at most once per roundPause.
func (f *farm) takeHurry(now time.Time) bool {
	isDue := f.hasRecovered.Swap(false) && f.own.Failed > 0 && now.Sub(f.hurriedAt) >= roundPause
	if isDue {
		f.hurriedAt = now
	}
	return isDue
}

// round holds the results of requesting all pages once. A page that hangs has several.
type round struct {
	began   time.Time
	results []health.PageResult
	added   int
	hasHung bool
}

// startRound requests the farm's pages. c.mu must be held.
func (c *Component) startRound(ctx context.Context, f *farm, origin *health.Origin) {
	f.isRunning, f.isUrgent, f.doubtPause = true, false, quickPause
	if f.isInDoubt.Swap(false) {
		f.doubtPause = roundPause
	}
	targets := f.targets
	c.rounds.Go(func() {
		r := round{began: time.Now()}
		for result := range origin.RequestPages(ctx, targets, true) {
			r.results = append(r.results, result)
			if result.Reason == health.ReasonHang { // the round may not end for long
				r.hasHung = true
				c.addResults(f, &r)
			}
		}
		c.forgetDeletedPages(ctx, f, origin, r.results)
		c.addResults(f, &r)
		c.mu.Lock()
		defer c.mu.Unlock()
		f.isRunning, f.endedAt, f.leastPause = false, time.Now(), 0
		if failing, _ := f.count(checkedPage, time.Time{}); r.hasHung && failing == 0 {
			f.leastPause = min(slowFactor*time.Since(r.began), slowPause)
		}
	})
}

// forgetDeletedPages tells an edit from the loss of most pages, if the results show that. The owner
// of a new blog may delete all its sample posts, which then leave the sitemap too.
func (c *Component) forgetDeletedPages(ctx context.Context, f *farm, origin *health.Origin, results []health.PageResult) {
	c.mu.Lock()
	health.Interpret(results, f.pastOf)
	c.mu.Unlock()
	i := slices.IndexFunc(results, func(r health.PageResult) bool { return r.IsLost })
	if i < 0 || time.Since(f.sampledAt) < slowPause {
		return
	}
	f.sampledAt = time.Now() // only a round uses it
	listed := slices.Concat(origin.SamplePages(ctx, results[i].Host)...)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range results {
		if r.IsLost && len(listed) > 0 && !slices.Contains(listed, r.Target) {
			f.Past[checkKey(r.Page)], f.isUnsaved = health.Answered, true
		}
	}
}

// addResults adds the results that a round has gained.
func (c *Component) addResults(f *farm, round *round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	health.Interpret(round.results, f.pastOf)
	if round.added == 0 {
		clear(f.passed) // those of an earlier round may be older than a fault
	}
	for _, r := range round.results[round.added:] {
		round.added++
		if !slices.Contains(f.targets, r.Page) {
			continue
		}
		if r.Meaning == health.Works { // so a client's error or refusal for it is news
			c.markServed(f, key(pagekey.Of(f.name, http.MethodGet, r.Host, r.Target).OnSite))
			c.markServed(f, checkKey(r.Page))
		}
		isLater := c.wasServedInProblem(f, checkKey(r.Page))
		f.addCheck(r, failure{Site: c.siteOf(r.Host), Since: round.began, At: time.Now(), IsLater: isLater})
	}
}

// addCheck adds an interpreted result, whose site and times are in p.
func (f *farm) addCheck(r health.PageResult, p failure) {
	k := checkKey(r.Page)
	before, wasFailing := f.Failing[k]
	f.results[k] = r
	switch {
	case r.Meaning == health.Unknown:
	case wasFailing && r.Reason == "closed" && f.servedAt.After(before.Since):
		f.forgetCheck(k) // the web server has begun to block the agent, or its Host
	case r.IsFault() && r.Meaning != health.Locked:
		p.Kind, p.Page, p.Reason = checkedPage, r.Label, r.Describe()
		p.isOnlyPage = r.IsOnlyPage
		if r.IsLost {
			p.Reason += " (most check_pages are gone; if that is intended, edit the list)"
		}
		f.addFailure(k, p)
		f.failed++
	default:
		f.addSuccess(k, p.At)
		if past := r.Past(f.Past[k]); past != f.Past[k] {
			f.Past[k], f.isUnsaved = past, true
		}
		if r.IsServed() {
			f.passed[k], f.servedAt = true, p.At
			f.sites.Load().find(r.Host).markServed(p.At)
		}
	}
}

// excuseOnlyPage takes the loss of a site's only checked page for an edit, because a client has got
// another. served is the anyPageKey of that site.
func (f *farm) excuseOnlyPage(served key) {
	for k, p := range f.Failing {
		if p.isOnlyPage && anyPageKey(p.Site) == served {
			delete(f.Failing, k)
			f.Past[k], f.isUnsaved = health.Answered, true
		}
	}
}

// listCheckFindings reports the entries of check_pages that test nothing. A site need not have a
// home page.
func (f *farm) listCheckFindings(name string) (all []finding.Finding) {
	var dead, locked []string
	for _, p := range f.targets {
		switch r := f.results[checkKey(p)]; {
		case r.IsLost && r.Meaning == health.Locked:
			locked = append(locked, p.Label+": "+r.Describe())
		case r.IsDead():
			dead = append(dead, p.Label+": "+r.Describe())
		}
	}
	add := func(pages []string, problem, remedy string) {
		if len(pages) > 0 {
			problem = fmt.Sprintf(problem, name, strings.Join(pages, ", "))
			all = append(all, finding.New(finding.CheckPages, problem, remedy, time.Time{}).About(name))
		}
	}
	add(locked, "most check_pages of farm %q now ask for a password (%s)",
		"if that is intended, list pages that need none in check_pages, or set it to []")
	add(dead, "check_pages of farm %q has entries that test nothing (%s)",
		"repeat 'backhand setup' with the site's --domain or --farm to replace them, or edit check_pages")
	return all
}
