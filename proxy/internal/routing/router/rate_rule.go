package router

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/access"
	"backhand/proxy/internal/routing/rate"
)

// compileRate returns the route's rate limit, and whether it has one with one of the sources.
func (r *ruleInput) compileRate(sources ...access.KeySource) (filter.Filter, bool) {
	key, err := access.ParseRateKey(r.RateBy)
	if r.Rate.Requests <= 0 || !slices.Contains(sources, key.Source) {
		return nil, false
	}
	if err != nil {
		r.errs = append(r.errs, fmt.Errorf("rate_by is %q: %w", r.RateBy, err))
	}
	text := r.Rate.String() // the access digest of released versions has only this part
	if key.Source != access.ByAddress {
		text += ", by " + key.String()
	}
	if r.RateShared {
		text += ", in the whole cluster"
	}
	return &access.Rate{Route: r.index, Text: text, Key: key, Headers: r.RateHeaders}, true
}

// NewLimiters returns the limiters by route index. A limiter keeps its counts as long as its name,
// rate and burst stay the same.
func (rs *Routes) NewLimiters(table *rate.Table) []*rate.Limiter {
	routes, scopes := rs.All(), map[string]int{}
	for _, r := range routes {
		if r.RateShared {
			scopes[r.rateScope()]++
		}
	}
	var shared []*rate.Limiter
	limiters, seen := make([]*rate.Limiter, len(routes)), map[string]int{}
	for i, r := range routes {
		if r.Rate.Requests <= 0 {
			continue
		}
		key, _ := access.ParseRateKey(r.RateBy) // validated by compileRate
		name := "agent " + r.label
		if r.RateShared {
			name = r.rateScope()
			if scopes[name] > 1 {
				name += fmt.Sprint(slices.Sorted(slices.Values(r.Listen)))
			}
		}
		interval, burst := r.Rate.Per/time.Duration(r.Rate.Requests), cmp.Or(r.Rate.Burst, r.Rate.Requests)
		name = fmt.Sprint(key, " ", interval, burst, " ", name)
		seen[name]++ // routes that differ only in their condition have the same label
		limiters[i] = table.NewLimiter(fmt.Sprint(seen[name], " ", name), interval, burst)
		if r.RateShared {
			shared = append(shared, limiters[i])
		}
	}
	table.Cluster.Share(shared)
	return limiters
}

// rateScope describes the requests of a route in the same way on all agents. It omits the order of
// routes and lists, and the route's name and ports, because they may differ between hosts.
func (r *Route) rateScope() string {
	return fmt.Sprintf("cluster %q %q %q %q %q %q", slices.Sorted(slices.Values(r.hosts())), r.prefix,
		slices.Sorted(slices.Values(r.files)), r.ownCondition, r.PathRegex, r.HostRegex)
}
