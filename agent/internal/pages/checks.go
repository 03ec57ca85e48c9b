package pages

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/health"
	"backhand/proxy"
)

const (
	// The pause between two rounds of checks is roundPause. It is quickPause after a change in the
	// cluster, and for the first quickTime of a failure, so that no message outlasts a short
	// outage.
	roundPause, quickPause, quickTime = 30 * time.Second, 5 * time.Second, 5 * time.Minute
	// passMemory is how long the pages of a round count as passing.
	passMemory = roundPause + 2*quickPause
)

// checks is the state of an agent's requests to the origin of one farm.
type checks struct {
	targets    []health.Page
	healthPath string
	passed     map[key]bool

	isRunning, isUrgent bool
	endedAt             time.Time
	lacksBaseline       bool // a page has never worked, perhaps because the application was starting
	hasRetried          bool
}

func checkKey(p health.Page) key { return newKey("check", p.Host, p.Target) }

// isCheckTarget reports whether the agent requests that target too.
func (f *farm) isCheckTarget(target string) bool {
	return target == f.healthPath || slices.ContainsFunc(f.targets, func(p health.Page) bool { return p.Target == target })
}

// isCheckedPage reports whether the agent can get the page of a request for that site itself.
func (f *farm) isCheckedPage(site string, o *proxy.Outcome) bool {
	return o.Method != http.MethodPost && slices.ContainsFunc(f.targets, func(p health.Page) bool {
		isOfSite := site == "" || site == siteName(p.Host)
		return p.Target == o.Target && isOfSite && f.Usual[checkKey(p)] != 0
	})
}

// setTargets replaces the pages to check, and forgets the others.
func (f *farm) setTargets(targets []health.Page) {
	f.isUrgent = f.isUrgent || !slices.Equal(f.targets, targets)
	f.targets = targets
	for k := range f.Usual {
		if !slices.ContainsFunc(targets, func(p health.Page) bool { return checkKey(p) == k }) {
			f.forgetCheck(k)
		}
	}
}

func (f *farm) forgetCheck(k key) {
	delete(f.Usual, k)
	delete(f.Failing, k)
	delete(f.passed, k)
	f.isUnsaved = true
}

// isRoundDue reports whether the pages should be requested now. inTrouble says that any agent sees
// pages of the farm fail.
func (f *farm) isRoundDue(now time.Time, inTrouble bool) bool {
	if f.isRunning || len(f.targets) == 0 {
		return false
	}
	if f.lacksBaseline && !f.hasRetried && f.servedAt.After(f.endedAt) {
		f.isUrgent, f.hasRetried = true, true
	}
	isQuick := f.isUrgent
	for _, p := range f.Failing {
		// A request that hangs keeps a worker, which the other pages need.
		isCostly := p.Reason == reasonHang && f.servedAt.After(p.Since) && p.Count >= minCheckFailures
		isNewFailure := p.Kind == checkedPage && now.Sub(p.Since) < quickTime
		isQuick = isQuick || (isNewFailure && !isCostly)
	}
	if isQuick {
		return now.Sub(f.endedAt) >= quickPause
	}
	return (inTrouble || f.isInDoubt.Load()) && now.Sub(f.endedAt) >= roundPause
}

// startRound requests the farm's pages, one at a time. c.mu must be held.
func (c *Component) startRound(ctx context.Context, f *farm, serve config.Serve) {
	f.isRunning, f.isUrgent = true, false
	f.isInDoubt.Store(false)
	targets := f.targets
	c.rounds.Go(func() {
		for _, p := range targets {
			began := time.Now()
			result := c.opt.Origins.RequestPage(ctx, c.opt.Config(), serve, p)
			c.mu.Lock()
			if result != (health.PageResult{}) && slices.Contains(f.targets, p) {
				f.addCheck(p, result, failure{Site: c.siteOf(p.Host), Since: began, At: time.Now()})
			}
			c.mu.Unlock()
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		f.isRunning, f.endedAt = false, time.Now()
	})
}

// addCheck adds the result of a request, whose site and times are in r.
func (f *farm) addCheck(p health.Page, result health.PageResult, r failure) {
	k, class := checkKey(p), result.Status/100
	before, wasFailing := f.Failing[k]
	delete(f.passed, k)
	if wasFailing && result.Reason == "closed" && f.servedAt.After(before.Since) {
		f.forgetCheck(k) // the web server has begun to block the agent, or its Host
		return
	}
	if result.IsFailure() {
		if f.Usual[k] == 0 {
			f.lacksBaseline = true
			return
		}
		if !wasFailing {
			clear(f.passed) // those results may be older than the fault
		}
		r.Kind, r.Page, r.Reason = checkedPage, p.Label, cmp.Or(result.Reason, strconv.Itoa(result.Status))
		f.addFailure(k, r)
		f.failed++
		return
	}
	// A 404 or a new redirect is no recovery, unless other pages show that this one has only moved.
	if before.isConfirmed() && class > f.Usual[k] && !f.servedAt.After(before.At) {
		return
	}
	f.addSuccess(k, r.At)
	if f.Usual[k] == 0 && result.Status >= http.StatusBadRequest && result.Status != http.StatusUnauthorized {
		f.lacksBaseline = true
		return
	}
	f.isUnsaved = f.isUnsaved || f.Usual[k] != class
	f.Usual[k] = class
	if result.IsSuccess() {
		f.passed[k], f.servedAt = true, r.At
		f.markSiteServed(p.Host, r.At)
	}
}
