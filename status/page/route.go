package page

import (
	"slices"
	"time"

	"backhand/status"
)

// routeSelection is the route that the viewer has selected, and the members that it uses.
type routeSelection struct {
	status.RouteView
	requests int           // that the shares are based on
	over     time.Duration // the time that those cover
	shares   map[string]float64
}

// findRoute returns the route that the options select, or nil. p.View must not be narrowed yet.
func (p page) findRoute() *routeSelection {
	i := slices.IndexFunc(p.Routes, func(r status.RouteView) bool { return r.Name == p.Options.Route && r.Farm != "" })
	if i < 0 {
		return nil
	}
	s := &routeSelection{RouteView: p.Routes[i]}
	var rows []*status.Row
	for j, farms := 0, farmsOf(s.RouteView); j < len(p.Rows); j++ {
		if slices.Contains(farms, p.Rows[j].Farm) {
			rows = append(rows, &p.Rows[j])
		}
	}
	if p.history != nil {
		s.shares, s.requests, s.over = p.history.RouteShares(p.configuredRoutes[i].Name, p.findShareLimit(rows))
	}
	return s
}

// shareOf returns the share of the route's requests that went to the member r, which is one of the
// rows of its farms. Requests are counted by name, so rows with one name divide its share.
func (s *routeSelection) shareOf(r *status.Row, rows []*status.Row) float64 {
	share := s.shares[r.Name]
	if share == 0 || r.Condition == status.Lost {
		return 0
	}
	var sentToName uint64
	for _, other := range rows {
		if other.Name == r.Name && other.Farm != "" {
			sentToName += other.Chosen
		}
	}
	if sentToName == 0 {
		return share
	}
	return share * float64(r.Chosen) / float64(sentToName)
}
