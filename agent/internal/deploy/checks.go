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
	step := h.Step
	needsBaseline := h.NeedsBaseline()
	answered := h.Answered
	farms, _ := d.listFarms(h.farm)
	required := slices.DeleteFunc(slices.Clone(farms), func(farm string) bool { return !h.Requires(farm, farms) })
	began := time.Now()
	d.mu.Unlock()
	switch {
	case needsBaseline:
		answered, _ = d.requestHomePages(ctx, farms, homePageTimeoutBefore)
		d.mu.Lock()
		h.RecordBaseline(began, answered)
		d.mu.Unlock()
	case step == rollout.Checking:
		problem := d.findUnhealthyOrigin(ctx, required, answered)
		d.mu.Lock()
		h.RecordCheck(began, problem)
		d.mu.Unlock()
		component.Sleep(ctx, min(d.opt.Config().Gossip.Interval, time.Second))
	}
	d.mu.Lock()
	h.isChecking = false
	d.mu.Unlock()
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
			problem := d.checkOrigin(ctx, s, timeout)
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

// findUnhealthyOrigin checks the farms' origins once and describes the first failure, or returns
// "".
func (d *Deployer) findUnhealthyOrigin(ctx context.Context, farms, answered []string) string {
	for _, s := range d.opt.Config().Serve {
		if !slices.Contains(farms, s.Farm) {
			continue
		}
		var homePageTimeout time.Duration
		if s.Check == "" && slices.Contains(answered, s.Farm) {
			homePageTimeout = homePageTimeoutAfter
		}
		problem := d.checkOrigin(ctx, s, homePageTimeout)
		if problem == "" && s.CheckPort != 0 { // the port for requests must be open too
			s.Check, s.CheckPort = "", 0
			problem = d.checkOrigin(ctx, s, 0)
		}
		if problem != "" {
			return fmt.Sprintf("farm %s: %s", s.Farm, problem)
		}
	}
	return ""
}

// checkOrigin runs the configured health check or, if homePageTimeout is not 0, requests the home
// page. It uses a new checker, because the regular one's result may date from before the program.
func (d *Deployer) checkOrigin(ctx context.Context, s config.Serve, homePageTimeout time.Duration) (problem string) {
	if homePageTimeout != 0 && s.Check == "" {
		s.CheckPort = 0 // the home page is on the origin's own port
	}
	check := health.OriginConfig(d.opt.Config(), s, d.opt.Origins.DNSCache, d.opt.Origins.WrapDial)
	if homePageTimeout != 0 {
		check.Check, check.Timeout = cmp.Or(s.Check, "/"), homePageTimeout
		check.Good = func(status int) bool { return status < http.StatusInternalServerError }
	}
	origin, err := sampler.NewOrigin(check)
	if err != nil {
		return err.Error()
	}
	origin.Probe(ctx)
	_, problem = origin.Ready()
	return problem
}
