package agent

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/rollout"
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

// checkOrigins runs the checks that the current step needs, if any.
func (d *deployer) checkOrigins(ctx context.Context) {
	d.mu.Lock()
	step, needsBaseline, answered := d.host.Step, d.host.NeedsBaseline(), d.host.Answered
	began := time.Now()
	d.mu.Unlock()
	switch a := d.agent; {
	case needsBaseline:
		answered, _ = a.requestHomePages(ctx)
		d.mu.Lock()
		d.host.RecordBaseline(began, answered)
		d.mu.Unlock()
	case step == rollout.Checking:
		problem := a.findUnhealthyOrigin(ctx, answered)
		d.mu.Lock()
		d.host.RecordCheck(began, problem)
		d.mu.Unlock()
		component.Sleep(ctx, min(a.config.Load().Gossip.Interval, time.Second))
	}
}

// watchHomePages keeps d.homePages current while a member is about to leave one of this host's
// farms, so that it does not rely on a dead application. d.mu must be held.
func (d *deployer) watchHomePages(ctx context.Context, v *rollout.View) {
	own := d.host.Beat()
	isNeeded := !own.Step.IsInstalling() &&
		slices.ContainsFunc(d.agent.config.Load().Serve, func(s config.Serve) bool { return s.Check == "" }) &&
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
		d.checkers.Go(func() {
			for more := true; more; more = component.Sleep(ctx, homePageInterval) {
				_, failing := d.agent.requestHomePages(ctx)
				d.mu.Lock()
				if ctx.Err() == nil {
					d.homePages = rollout.HomePages{Failing: failing}
				}
				d.mu.Unlock()
			}
		})
	}
}

// requestHomePages requests the home page of each origin without a check. It returns the farms
// that answer, and the others in the format of rollout.HomePages.
func (a *Agent) requestHomePages(ctx context.Context) (answered []string, failing uint64) {
	var mu sync.Mutex
	var requests sync.WaitGroup
	for i, s := range a.config.Load().Serve {
		if s.Check != "" {
			continue
		}
		requests.Go(func() {
			problem := a.checkOrigin(ctx, s, homePageTimeoutBefore)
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

// findUnhealthyOrigin checks all origins once and describes the first failure, or returns "".
func (a *Agent) findUnhealthyOrigin(ctx context.Context, answered []string) string {
	for _, s := range a.config.Load().Serve {
		var homePageTimeout time.Duration
		if s.Check == "" && slices.Contains(answered, s.Farm) {
			homePageTimeout = homePageTimeoutAfter
		}
		if problem := a.checkOrigin(ctx, s, homePageTimeout); problem != "" {
			return fmt.Sprintf("farm %s: %s", s.Farm, problem)
		}
	}
	return ""
}

// checkOrigin runs the configured health check or, if homePageTimeout is not 0, requests the home
// page. It uses a new checker, because the regular one's result may date from before the program.
func (a *Agent) checkOrigin(ctx context.Context, s config.Serve, homePageTimeout time.Duration) (problem string) {
	check := newOriginConfig(a.config.Load(), s, a.dnsCache, a.trackCheckDials)
	if homePageTimeout != 0 {
		check.Check, check.Timeout = "/", homePageTimeout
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
