package splits

import (
	"fmt"
	"maps"
	"slices"

	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/replicated"
	"backhand/gossip/node"
	"backhand/proxy/route"
)

// Package agent has public counterparts of these types and of Command, and documents their fields.

// buildReports returns the report of one route or, for "", of all that have a split or an override.
func (s *Overrides) buildReports(name string, responses []splitResponse) (all []control.SplitReport) {
	routes := []string{name}
	if name == "" {
		routes = slices.Collect(maps.Keys(*s.byRoute.Load()))
		for _, r := range responses {
			routes = slices.AppendSeq(routes, maps.Keys(r.Splits))
		}
		routes = slices.DeleteFunc(routes, func(name string) bool { return newNameOf(name, responses) != "" })
		slices.Sort(routes)
	}
	for _, name := range slices.Compact(routes) {
		latest, _ := s.table.Get(name)
		report := control.SplitReport{Route: name, By: latest.By, Sides: sumSides(name, responses), Nodes: []control.SplitNode{}}
		report.Override, _ = route.ParseSplit(latest.Value) // nil after a reset
		for _, r := range responses {
			isRouted := func(side control.SplitSideLoad) bool { return slices.Contains(r.Farms, side.Farm) }
			switch {
			case r.err != nil && !cluster.MayBeLoadBalancer(r.node):
				report.Unreached = append(report.Unreached, r.node.Name)
			case r.err != nil:
				report.Nodes = append(report.Nodes, control.SplitNode{Name: r.node.Name, Problem: r.err.Error()})
			case r.HasRoute || slices.ContainsFunc(report.Sides, isRouted): // not just other sites
				report.Nodes = append(report.Nodes, describeSplitNode(name, latest, r))
			}
		}
		all = append(all, report)
	}
	return all
}

func describeSplitNode(name string, latest replicated.Entry, r splitResponse) control.SplitNode {
	file := r.Splits[name]
	n := control.SplitNode{Name: r.node.Name, Shares: file, File: file}
	value := ""
	if i := slices.IndexFunc(r.Entries, func(e replicated.Record) bool { return e.Key == name }); i >= 0 {
		value = r.Entries[i].Value
	}
	override, _ := route.ParseSplit(value) // nil after a reset
	switch {
	case file == nil:
		n.Problem = "its file has no split in a route with this name"
	case file.Allows(override):
		n.Shares = overriddenShares(file, override)
	case override != nil:
		if kept := r.Applied[name]; kept != nil {
			n.Shares = overriddenShares(file, kept)
		}
		n.Problem = fmt.Sprintf("its file lists other farms, so it keeps %v", n.Shares)
	}
	if n.Problem == "" && value != latest.Value {
		n.Problem = fmt.Sprintf("it has not received the latest change, and uses %v", n.Shares)
	}
	return n
}

// sumSides adds up the traffic of a route by farm.
func sumSides(route string, responses []splitResponse) []control.SplitSideLoad {
	sums := map[string]*node.TrafficSum{}
	sumOf := func(farm string) *node.TrafficSum {
		if sums[farm] == nil {
			sums[farm] = new(node.TrafficSum)
		}
		return sums[farm]
	}
	for _, r := range responses {
		for farm := range r.Splits[route] {
			sumOf(farm)
		}
		for _, t := range r.Traffic[route] {
			sumOf(t.Farm).Add(&t)
		}
	}
	sides := []control.SplitSideLoad{}
	for _, farm := range slices.Sorted(maps.Keys(sums)) {
		sum := sums[farm]
		side := control.SplitSideLoad{Farm: farm, Rate: sum.Requests, P50: sum.Wait(0.5).Seconds(), P99: sum.Wait(0.99).Seconds()}
		if sum.Requests > 0 {
			side.ErrorRate = sum.Errors / sum.Requests
		}
		sides = append(sides, side)
	}
	return sides
}
