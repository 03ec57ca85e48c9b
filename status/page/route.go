package page

import (
	"slices"

	"backhand/status"
)

// routeSelection is the route that the viewer has selected, and the members that it uses.
type routeSelection struct {
	status.RouteView
	Requests uint64 // that the shares are based on
	IsRecent bool   // they are the requests of the last 10 s, and not all of the present chain
	shares   map[string]float64
}

// SelectedRoute returns the selected route, or nil.
func (p page) SelectedRoute() *routeSelection {
	i := slices.IndexFunc(p.Routes, func(r status.RouteView) bool { return r.Name == p.Options.Route && r.Farm != "" })
	if i < 0 {
		return nil
	}
	s := &routeSelection{RouteView: p.Routes[i]}
	s.shares, s.Requests, s.IsRecent = p.history.RouteShares(p.configuredRoutes[i].Name)
	return s
}

// leadsTo reports whether the route sends requests to the farm.
func (s *routeSelection) leadsTo(farm string) bool {
	isSplitTo := false
	if s.Split != nil {
		_, isSplitTo = s.Split.Shares[farm]
	}
	return isSplitTo || farm == s.Farm
}

// shareOf returns the share of the route's requests that went to the member r, which is one of the
// rows of its farms. Requests are counted by name, so rows with one name divide its share.
func (s *routeSelection) shareOf(r *status.Row, rows []*status.Row) float64 {
	share := s.shares[r.Name]
	if share == 0 {
		return 0
	}
	var sentToName uint64
	for _, other := range rows {
		if other.Name == r.Name {
			sentToName += other.Chosen
		}
	}
	if sentToName == 0 {
		return share
	}
	return share * float64(r.Chosen) / float64(sentToName)
}

// SelectableRoutes returns the routes that lead to a farm, as far as the list of routes shows them.
func (p page) SelectableRoutes() []status.RouteView {
	return slices.DeleteFunc(p.VisibleRoutes().List, func(r status.RouteView) bool { return r.Farm == "" })
}
