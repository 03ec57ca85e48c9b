package deploy

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health"
	"backhand/gossip/sampler"
)

// An open port says nothing about an application behind a web server. So for an origin without a
// check, a deployment requests the home page before the program, and requires a response afterwards
// if there was one. A new release gets more time, because its caches are cold.
const (
	homePageTimeoutBefore = 5 * time.Second
	homePageTimeoutAfter  = 15 * time.Second
	homePageInterval      = 2 * time.Second // see watchHomePages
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
		baseline, results := d.takeBaseline(ctx, farms, record)
		d.mu.Lock()
		h.RecordBaseline(began, baseline)
		h.reportPages(results.describe("before: "))
		d.mu.Unlock()
	case record.Step == rollout.Checking:
		if check := d.findUnhealthyOrigin(ctx, required, record); check.Problem == "" && needsPages {
			d.tryPages(ctx, h, required, began)
		} else {
			d.mu.Lock()
			h.RecordCheck(began, check)
			d.mu.Unlock()
		}
		component.Sleep(ctx, min(d.opt.Config().Gossip.Interval, time.Second))
	}
	d.mu.Lock()
	h.isChecking = false
	d.mu.Unlock()
}

// takeBaseline finds out what the farms serve before the program.
func (d *Deployer) takeBaseline(ctx context.Context, farms []string, r rollout.Record) (b rollout.Baseline, results pageResults) {
	var homePages sync.WaitGroup
	homePages.Go(func() { b.Answered, _ = d.requestHomePages(ctx, farms, homePageTimeoutBefore) })
	limited, cancel := context.WithTimeout(ctx, homePageTimeoutBefore) // a hang must not delay its repair
	defer cancel()
	results = d.requestPages(limited, farms)
	homePages.Wait()
	if r.NeedsRepair {
		b.Pages = slices.Clone(r.Pages)
	}
	for _, farm := range farms {
		isBroken := r.NeedsRepair && r.WasUnavailable
		if !isBroken && d.isInMaintenance(farm, results.ofFarm(farm)) {
			b.InMaintenance = append(b.InMaintenance, farm)
			b.Pages = slices.DeleteFunc(b.Pages, func(p rollout.Page) bool { return p.Farm == farm })
		}
	}
	for _, result := range results.filter(pageResult.works) {
		if !slices.ContainsFunc(b.Pages, func(p rollout.Page) bool { return p.Key == result.key() }) {
			b.Pages = append(b.Pages, rollout.Page{Farm: result.farm, Key: result.key()})
		}
	}
	return b, results
}

// isInMaintenance reports whether a farm's pages get 503 or, if it has none, its health check does.
func (d *Deployer) isInMaintenance(farm string, pages pageResults) bool {
	if len(pages) == 0 {
		return slices.Contains(d.listUnavailableFarms(), farm)
	}
	return pages.showMaintenance()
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
	farms, _ := d.listFarms("")
	_, failing := d.requestHomePages(ctx, farms, homePageTimeoutBefore)
	for {
		publish(ctx, rollout.HomePages{Failing: failing})
		if !component.Sleep(ctx, homePageInterval) {
			return
		}
		request, cancel := context.WithCancel(ctx)
		if failing == 0 {
			d.checkers.Go(func() {
				component.Sleep(request, homePageInterval)
				publish(request, rollout.HomePages{Pending: true})
			})
		}
		_, failing = d.requestHomePages(request, farms, homePageTimeoutAfter)
		cancel()
	}
}

// requestHomePages requests the home page of each of the farms whose origin may hang unnoticed, or
// the page of its check. It returns the farms that answer, and the others in the format of
// rollout.HomePages.
func (d *Deployer) requestHomePages(
	ctx context.Context, farms []string, timeout time.Duration,
) (answered []string, failing uint64) {
	var mu sync.Mutex
	var requests sync.WaitGroup
	for i, s := range d.opt.Config().Serve {
		if !mayHangUnnoticed(s) || !slices.Contains(farms, s.Farm) {
			continue
		}
		requests.Go(func() {
			problem, _ := d.checkOrigin(ctx, s, timeout)
			mu.Lock()
			defer mu.Unlock()
			if problem == "" {
				answered = append(answered, s.Farm)
			} else {
				failing |= 1 << i
			}
		})
	}
	requests.Wait()
	return answered, failing
}

// findUnhealthyOrigin checks the farms' origins once and describes the first failure, if any.
func (d *Deployer) findUnhealthyOrigin(ctx context.Context, farms []string, r rollout.Record) rollout.Check {
	for _, s := range d.opt.Config().Serve {
		if !slices.Contains(farms, s.Farm) {
			continue
		}
		var homePageTimeout time.Duration
		if s.Check == "" && slices.Contains(r.Answered, s.Farm) {
			homePageTimeout = homePageTimeoutAfter
		}
		problem, status := d.checkOrigin(ctx, s, homePageTimeout)
		showsMaintenance := s.Check == "" || s.Check == "/" || s.CheckMaintenance
		if status == http.StatusServiceUnavailable && showsMaintenance && slices.Contains(r.InMaintenance, s.Farm) {
			problem = ""
		}
		if problem == "" && s.CheckPort != 0 { // the port for requests must be open too
			s.Check, s.CheckPort = "", 0
			problem, status = d.checkOrigin(ctx, s, 0)
		}
		if problem != "" {
			return rollout.Check{Problem: fmt.Sprintf("farm %s: %s", s.Farm, problem), Status: status}
		}
	}
	return rollout.Check{}
}

// checkOrigin runs the configured health check or, if homePageTimeout is not 0, requests the home
// page. It uses a new checker, because the regular one's result may date from before the program.
func (d *Deployer) checkOrigin(ctx context.Context, s config.Serve, homePageTimeout time.Duration) (problem string, status int) {
	if homePageTimeout != 0 && s.Check == "" {
		s.CheckPort = 0 // the home page is on the origin's own port
	}
	check := health.OriginConfig(d.opt.Config(), s, d.opt.Origins.DNSCache, d.opt.Origins.WrapDial)
	if homePageTimeout != 0 {
		check.Check, check.Timeout = cmp.Or(s.Check, "/"), homePageTimeout
		check.Good = func(status int) bool { return status < http.StatusInternalServerError }
	}
	check.OnResponse = func(res *http.Response) { status = res.StatusCode }
	origin, err := sampler.NewOrigin(check)
	if err != nil {
		return err.Error(), 0
	}
	origin.Probe(ctx)
	_, problem = origin.Ready()
	return problem, status
}
