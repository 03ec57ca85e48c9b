package deploy

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health"
)

// pageResult is the result of a request for one of serve.check_pages, or for its stand-in.
type pageResult struct {
	health.PageResult
	farm string
	// hasHealthCheck says that the origin's health check shows whether the application has started.
	hasHealthCheck bool
}

// pageKey is equal on all hosts with the same settings.
func pageKey(farm string, p health.Page) uint32 {
	return rollout.HashID(farm + " " + p.Host + p.Target)
}

func (r pageResult) key() uint32 { return pageKey(r.farm, r.Page) }

var pageReasons = map[string]string{
	"connect": "cannot connect", health.ReasonHang: "no response in time", "closed": "the connection was closed",
}

func (r pageResult) String() string {
	return fmt.Sprintf("%s of %s: %s", r.Label, cmp.Or(r.Host, r.farm), cmp.Or(pageReasons[r.Reason], r.Describe()))
}

// pageResults holds the results of one round of requests.
type pageResults []pageResult

// inParallel runs f for the origins of the farms, and joins the results.
func (d *Deployer) inParallel(farms []string, f func(*health.Origin) pageResults) pageResults {
	var requests sync.WaitGroup
	byFarm := make([]pageResults, len(farms))
	for i, farm := range farms {
		if origin := d.opt.Origins.Find(farm); origin != nil {
			requests.Go(func() { byFarm[i] = f(origin) })
		}
	}
	requests.Wait()
	return slices.Concat(byFarm...)
}

// requestPages requests the pages of the farms from this host's origins, and compares them with
// those from before the program.
func (d *Deployer) requestPages(ctx context.Context, farms []string, before []rollout.Page) pageResults {
	return d.inParallel(farms, func(origin *health.Origin) pageResults {
		targets := d.listTargets(origin)
		for _, p := range before {
			if p.Farm == origin.Config.Farm && p.StandIn != "" {
				targets = append(targets, p.StandIn)
			}
		}
		return d.requestTargets(ctx, origin, targets, before)
	})
}

// listTargets returns the check_pages of an origin. An open port says nothing about an application
// behind a web server, so without a health check they include the home page.
func (d *Deployer) listTargets(origin *health.Origin) []string {
	targets := slices.Clone(d.opt.Config().CheckPages[origin.Config.Farm])
	if origin.Config.Check == "" && !slices.Contains(targets, "/") {
		targets = append(targets, "/")
	}
	return targets
}

// requestTargets requests pages until one hangs. It begins with those that worked before.
func (d *Deployer) requestTargets(ctx context.Context, origin *health.Origin, targets []string, before []rollout.Page) (all pageResults) {
	pastOf := func(p health.Page) health.Past {
		if i := slices.IndexFunc(before, func(b rollout.Page) bool { return b.Key == pageKey(origin.Config.Farm, p) }); i >= 0 {
			return cmp.Or(health.Past(before[i].Past), health.Answered)
		}
		return 0
	}
	pages := health.ListPages(d.opt.Config(), origin.Config, targets)
	slices.SortStableFunc(pages, func(a, b health.Page) int { return cmp.Compare(pastOf(b), pastOf(a)) })
	var results []health.PageResult
	for r := range origin.RequestPages(ctx, pages, false) { // a deployment has its own timeouts
		results = append(results, r)
		if r.Reason == health.ReasonHang {
			break
		}
	}
	health.Interpret(results, pastOf)
	for _, r := range results {
		all = append(all, pageResult{r, origin.Config.Farm, origin.Config.Check != ""})
	}
	return all
}

// findStandIns returns a working page from the sitemap for each dead entry of check_pages, as far
// as there are any.
func (d *Deployer) findStandIns(ctx context.Context, origin *health.Origin, listed pageResults) pageResults {
	var kept, dead []string
	for _, r := range listed {
		if r.IsDead() {
			dead = append(dead, r.Target)
		} else {
			kept = append(kept, r.Target)
		}
	}
	if len(dead) == 0 {
		return nil
	}
	picked := origin.SamplePages(ctx, listed[0].Host).Pick(kept, dead)
	return d.requestTargets(ctx, origin, picked[:min(len(picked), len(dead))], nil).filter(pageResult.works)
}

func (r pageResult) works() bool { return r.Meaning == health.Works }

func (all pageResults) filter(keep func(pageResult) bool) pageResults {
	return slices.DeleteFunc(slices.Clone(all), func(r pageResult) bool { return !keep(r) })
}

func (all pageResults) ofFarm(farm string) pageResults {
	return all.filter(func(r pageResult) bool { return r.farm == farm })
}

// describe returns a line for each result.
func (all pageResults) describe(prefix string) (lines []string) {
	for _, r := range all {
		lines = append(lines, prefix+r.String())
	}
	return lines
}

// showMaintenance reports whether the pages of a farm get 503, and none of them is served.
func (all pageResults) showMaintenance() bool {
	isUnavailable := func(r pageResult) bool { return r.Status == http.StatusServiceUnavailable }
	return slices.ContainsFunc(all, isUnavailable) && !slices.ContainsFunc(all, pageResult.IsServed)
}

// countTested returns the number of pages that work. All home pages count as one, because a cache
// may answer for them.
func (all pageResults) countTested() int {
	targets := map[string]bool{}
	for _, r := range all.filter(pageResult.works) {
		targets[r.Target] = true
	}
	return len(targets)
}
