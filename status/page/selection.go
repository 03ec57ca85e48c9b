package page

import (
	"cmp"
	"slices"

	"backhand/status"
)

// This file narrows the page to the site, route or host that the viewer has picked. The banner
// always describes the whole cluster, so that no view hides the worst problem.

// selection is what the viewer has picked. The zero value is everything.
type selection struct {
	route *routeSelection // may be nil
	farms []string        // of the site or route; nil for all
}

func (s selection) hasFarm(name string) bool { return s.farms == nil || slices.Contains(s.farms, name) }

// narrow sets p.View to the part of the whole view that the options select.
func (p page) narrow() page {
	p.View = p.cachedView.View
	p.route = p.findRoute()
	switch {
	case p.route != nil:
		p.farms = farmsOf(p.route.RouteView)
		p.keepFarms(p.farms)
		p.Routes = []status.RouteView{p.route.RouteView}
		p.Rate, p.Errors, p.Abandoned = p.route.Rate, p.route.Errors, 0
	case slices.ContainsFunc(p.AllFarms, func(f status.FarmFigures) bool { return f.Name == p.Options.Farm }):
		p.farms = []string{p.Options.Farm}
		p.keepFarms(p.farms)
		p.Rate, p.Errors, p.Abandoned = p.AllFarms[0].Rate, p.AllFarms[0].Errors, p.AllFarms[0].Abandoned
	}
	if p.farms != nil {
		p.Rows = p.listSelectedRows()
	}
	if rows := keep(p.Rows, func(r status.Row) bool { return p.Options.selects(&r) }); len(rows) > 0 {
		p.keepHost(rows)
	}
	return p
}

// keep returns a new list with the wanted elements.
func keep[T any](list []T, isWanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !isWanted(v) })
}

func farmsOf(r status.RouteView) []string {
	farms := []string{r.Farm}
	if r.Split != nil {
		for farm := range r.Split.Shares {
			farms = append(farms, farm)
		}
	}
	return farms
}

// keepFarms removes what is only about other farms, apart from their rows.
func (p *page) keepFarms(farms []string) {
	has := func(name string) bool { return slices.Contains(farms, name) }
	p.AllFarms = keep(p.AllFarms, func(f status.FarmFigures) bool { return has(f.Name) })
	p.Routes = keep(p.Routes, func(r status.RouteView) bool { return slices.ContainsFunc(farmsOf(r), has) })
}

// keepHost narrows the page to the farms of one host. The map keeps the other hosts, with which it
// is compared.
func (p *page) keepHost(rows []status.Row) {
	if rows[0].Farm == "" { // a front has all farms
		return
	}
	var farms []string
	for _, r := range rows {
		farms = append(farms, r.Farm)
	}
	p.keepFarms(farms)
}

// listSelectedRows returns the members of the selected farms, and the fronts that send them
// requests. Only this agent knows its routes, so their figures are its own.
func (p page) listSelectedRows() []status.Row {
	rows := keep(p.Rows, func(r status.Row) bool {
		if r.Farm != "" {
			return p.hasFarm(r.Farm)
		}
		if r.WatchOnly { // any farm may depend on it
			return true
		}
		// A front that has no requests at all may be a standby or lost.
		return (p.route == nil && (r.Host == nil || len(r.Host.Sent) == 0)) || p.sentBy(&r) > 0 || (p.route != nil && r.Self)
	})
	var all []*status.Row
	for i := range rows {
		all = append(all, &rows[i])
	}
	for _, r := range all {
		if r.Host != nil {
			host := *r.Host
			host.Dispatched, host.Sent = p.sentBy(r), nil
			r.Host = &host
		}
		if p.route != nil && r.Farm != "" {
			r.Rate = p.route.Rate * p.route.shareOf(r, all)
		}
	}
	return rows
}

// sentBy returns the rate of the selected requests that a host gets from its own clients.
func (p page) sentBy(r *status.Row) (rate float64) {
	switch {
	case p.route != nil && r.Self:
		return p.route.Rate
	case p.route != nil, r.Host == nil:
		return 0
	}
	for _, s := range r.Host.Sent {
		if p.hasFarm(s.Farm) {
			rate += s.Rate
		}
	}
	return rate
}

// Scope names the requests that the banner counts, or returns "" for all.
func (p page) Scope() string {
	switch {
	case p.route != nil:
		return "route " + p.route.Name + " at " + p.Agent.Name
	case p.farms != nil:
		return cmp.Or(p.FarmLabel(p.farms[0]), p.farms[0])
	}
	return ""
}
