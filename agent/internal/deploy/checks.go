package deploy

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health"
	"backhand/gossip/pace"
)

// Before the program, an application gets homePageTimeout to show that it answers. While a member
// is about to leave, it gets more, because the load of that member may slow it down.
const (
	homePageTimeout     = 5 * time.Second
	busyHomePageTimeout = 15 * time.Second
	homePageInterval    = 2 * time.Second // see watchHomePages
)

// checkOrigins runs the checks that the deployment's step needs, if any, and clears h.isChecking.
func (d *Deployer) checkOrigins(ctx context.Context, h *deployment) {
	d.mu.Lock()
	record, needsBaseline, needsPages := h.Record, h.NeedsBaseline(), h.NeedsPages()
	farms, _ := d.listFarms(h.farm)
	required := slices.DeleteFunc(slices.Clone(farms), func(farm string) bool { return !h.Requires(farm, farms) })
	began := time.Now()
	d.mu.Unlock()
	switch {
	case needsBaseline:
		baseline, lines := d.takeBaseline(ctx, farms, record)
		d.mu.Lock()
		h.RecordBaseline(began, baseline)
		h.reportPages(lines)
		d.mu.Unlock()
	case record.Step == rollout.Checking:
		if check := d.findUnhealthyOrigin(ctx, required, record); check.Problem == "" && needsPages {
			d.tryPages(ctx, h, required, record.Pages, began)
		} else {
			d.mu.Lock()
			h.RecordCheck(began, check)
			d.mu.Unlock()
		}
		pace.Sleep(ctx, min(d.opt.Config().Gossip.Interval, time.Second))
	}
	d.mu.Lock()
	h.isChecking = false
	d.mu.Unlock()
}

// takeBaseline finds out what the farms serve before the program, and describes that. The repair of
// a failed deployment must also restore what they served before the failure.
func (d *Deployer) takeBaseline(ctx context.Context, farms []string, r rollout.Record) (b rollout.Baseline, lines []string) {
	var mu sync.Mutex
	if r.NeedsRepair {
		b.Pages, b.Locked = slices.Clone(r.Pages), r.Locked
	}
	d.inParallel(farms, func(origin *health.Origin) pageResults {
		farm := origin.Config.Farm
		if origin.CheckHangs() && slices.Contains(r.WasDown, farm) {
			return nil // waiting for it again would only delay the repair
		}
		_, status := origin.CheckApplication(ctx, homePageTimeout)
		listed := d.requestTargets(ctx, origin, d.listTargets(origin), nil)
		standIns := d.findStandIns(ctx, origin, listed)

		mu.Lock()
		defer mu.Unlock()
		lines = slices.Concat(lines, listed.describe("before: "), standIns.describe("from the sitemap, for a dead entry of check_pages: "))
		b.DeadPages += len(listed.filter(pageResult.IsDead)) - len(standIns)
		if health.IsLock(status) && !r.NeedsRepair {
			b.Locked = append(b.Locked, farm)
		}
		isUnavailable := listed.showMaintenance() || (len(listed) == 0 && origin.ShowsMaintenance(status))
		if isBroken := r.NeedsRepair && r.WasUnavailable; isUnavailable && !isBroken {
			b.InMaintenance = append(b.InMaintenance, farm)
			b.Pages = slices.DeleteFunc(b.Pages, func(p rollout.Page) bool { return p.Farm == farm })
		}
		for _, result := range listed {
			b.Pages = addPage(b.Pages, result, "")
		}
		for _, result := range standIns {
			b.Pages = addPage(b.Pages, result, result.Target)
		}
		return nil
	})
	return b, lines
}

// addPage adds a page that has had an answer, unless all has it.
func addPage(all []rollout.Page, r pageResult, standIn string) []rollout.Page {
	if r.Meaning == health.Unknown || slices.ContainsFunc(all, func(p rollout.Page) bool { return p.Key == r.key() }) {
		return all
	}
	return append(all, rollout.Page{Farm: r.farm, Key: r.key(), Past: int(r.Past(health.Answered)), StandIn: standIn})
}

// watchHomePages keeps d.homePages current while a member is about to leave one of this host's
// farms, so that it does not rely on a dead application. d.mu must be held.
func (d *Deployer) watchHomePages(ctx context.Context, v *rollout.View) {
	own := d.announced.Load().beat
	isNeeded := !own.Step.IsInstalling() &&
		slices.ContainsFunc(d.opt.Config().Serve, mayHangUnnoticed) &&
		slices.ContainsFunc(v.Peers, func(p rollout.Peer) bool {
			return len(p.Farms) > 0 && !p.Silent && (own.IsAboutToLeave() || p.Beat.IsAboutToLeave())
		})
	switch {
	case isNeeded == (d.stopHomePages != nil):
	case !isNeeded:
		d.stopHomePages()
		d.stopHomePages, d.homePages = nil, rollout.HomePages{}
	default:
		ctx, d.stopHomePages = context.WithCancel(ctx)
		d.homePages.Pending = true
		d.checkers.Go(func() { d.pollHomePages(ctx) })
	}
}

// mayHangUnnoticed reports whether the regular health check would not notice a hang soon.
func mayHangUnnoticed(s config.Serve) bool {
	return s.Check == "" || max(s.CheckTimeout, s.CheckInterval) > homePageInterval
}

// pollHomePages updates d.homePages until ctx is done. An application that has answered may become
// slow under the load of the leaving member. That delays the command, but is not yet a failure.
func (d *Deployer) pollHomePages(ctx context.Context) {
	publish := func(ctx context.Context, result rollout.HomePages) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if ctx.Err() == nil {
			d.homePages = result
		}
	}
	failing := d.requestHomePages(ctx, homePageTimeout)
	for {
		publish(ctx, rollout.HomePages{Failing: failing})
		if !pace.Sleep(ctx, homePageInterval) {
			return
		}
		request, cancel := context.WithCancel(ctx)
		if failing == 0 {
			d.checkers.Go(func() {
				pace.Sleep(request, homePageInterval)
				publish(request, rollout.HomePages{Pending: true})
			})
		}
		failing = d.requestHomePages(request, busyHomePageTimeout)
		cancel()
	}
}

// requestHomePages checks the applications that may hang unnoticed, and returns the ones that fail
// in the format of rollout.HomePages.
func (d *Deployer) requestHomePages(ctx context.Context, timeout time.Duration) uint64 {
	var failing atomic.Uint64
	var requests sync.WaitGroup
	for i, origin := range d.opt.Origins.List() {
		if mayHangUnnoticed(origin.Config) {
			requests.Go(func() {
				if problem, _ := origin.CheckApplication(ctx, timeout); problem != "" {
					failing.Or(1 << i)
				}
			})
		}
	}
	requests.Wait()
	return failing.Load()
}

// findUnhealthyOrigin checks the farms' origins once and describes the first failure, if any. A
// farm may stay locked or in maintenance.
func (d *Deployer) findUnhealthyOrigin(ctx context.Context, farms []string, r rollout.Record) rollout.Check {
	for _, origin := range d.opt.Origins.List() {
		farm := origin.Config.Farm
		if !slices.Contains(farms, farm) {
			continue
		}
		switch problem, status := origin.Check(ctx); {
		case problem == "":
		case health.IsLock(status) && slices.Contains(r.Locked, farm):
		case origin.ShowsMaintenance(status) && slices.Contains(r.InMaintenance, farm):
		default:
			return rollout.Check{Problem: fmt.Sprintf("farm %s: %s", farm, problem), Status: status}
		}
	}
	return rollout.Check{}
}
