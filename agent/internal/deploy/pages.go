package deploy

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"backhand/agent/internal/deploy/rollout"
	"backhand/agent/internal/health"
)

// maxPageRequests limits the concurrent requests to one origin.
const maxPageRequests = 5

// pageResult is the result of a request for one of serve.check_pages.
type pageResult struct {
	health.Page
	health.PageResult
	farm string
	// hasHealthCheck says that the origin's health check shows whether the application has started.
	hasHealthCheck bool
}

// key is equal on all hosts with the same settings.
func (r pageResult) key() uint32 { return rollout.HashID(r.farm + " " + r.Host + r.Target) }

func (r pageResult) works() bool { return r.IsSuccess() && !r.IsLoop }

func (r pageResult) hangs() bool { return r.Reason == "timeout" }

// isServed is like works, but a redirect to the login page says nothing about the page behind it.
func (r pageResult) isServed() bool { return r.Status/100 == 2 }

// isBroken reports whether no removal or redirect of the page explains the result. Applications
// send 400 for a host name that they do not allow.
func (r pageResult) isBroken() bool {
	refusesHost := r.Status == http.StatusBadRequest && r.Host != ""
	return r.IsFailure() || r.IsLoop || refusesHost
}

var pageReasons = map[string]string{
	"connect": "cannot connect", "timeout": "no response in time", "closed": "the connection was closed",
}

func (r pageResult) String() string {
	result := cmp.Or(pageReasons[r.Reason], strconv.Itoa(r.Status))
	if r.PageResult == (health.PageResult{}) {
		result = pageReasons["timeout"]
	}
	if r.IsLoop {
		result += " to the same URL"
	}
	return fmt.Sprintf("%s of %s: %s", r.Label, cmp.Or(r.Host, r.farm), result)
}

// pageResults holds the results of one round of requests.
type pageResults []pageResult

// requestPages requests the pages of the farms from this host's origins.
func (d *Deployer) requestPages(ctx context.Context, farms []string) pageResults {
	var byFarm []pageResults
	var requests sync.WaitGroup
	cfg := d.opt.Config()
	for _, s := range cfg.Serve {
		if !slices.Contains(farms, s.Farm) {
			continue
		}
		pages, slots := health.ListPages(cfg, s), make(chan struct{}, maxPageRequests)
		results := make(pageResults, len(pages))
		byFarm = append(byFarm, results)
		for i, p := range pages {
			requests.Go(func() {
				slots <- struct{}{}
				defer func() { <-slots }()
				results[i] = pageResult{p, d.opt.Origins.RequestPage(ctx, cfg, s, p), s.Farm, s.Check != ""}
			})
		}
	}
	requests.Wait()
	return slices.Concat(byFarm...)
}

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

// showMaintenance reports whether the pages of a farm get 503, and none of them works.
func (all pageResults) showMaintenance() bool {
	isUnavailable := func(r pageResult) bool { return r.Status == http.StatusServiceUnavailable }
	return slices.ContainsFunc(all, isUnavailable) && !slices.ContainsFunc(all, pageResult.works)
}

// findLost returns the required pages that a release does not serve. It may remove, redirect or
// protect some, but must not refuse most of a farm.
func (all pageResults) findLost(required []rollout.Page) pageResults {
	all = all.filter(func(r pageResult) bool {
		return slices.ContainsFunc(required, func(p rollout.Page) bool { return p.Key == r.key() })
	})
	isRefused := func(r pageResult) bool { return r.Status/100 == 4 && r.Status != http.StatusTooManyRequests }
	return all.filter(func(r pageResult) bool {
		farm := all.ofFarm(r.farm)
		return r.isBroken() || (isRefused(r) && len(farm.filter(isRefused)) > max(len(farm)/2, 1))
	})
}
