package splits

import (
	"context"
	"maps"
	"slices"
	"time"

	"backhand/agent/internal/cluster/replicated"
	"backhand/proxy/route"
)

// This file lets a split command reach a route that only some fronts have renamed.

// isSameSite reports whether two splits can be versions of one route: one has all farms of the
// other.
func isSameSite(a, b route.Split) bool { return listsFarms(a, b) || listsFarms(b, a) }

// otherNames returns the names under which some fronts have the route. It also returns
// queries that release the former names that another site uses.
func otherNames(route string, responses []splitResponse) (names []string, releases []splitQuery) {
	byName := map[string]splitQuery{}
	for _, renamed := range responses {
		for name, formerNames := range renamed.Former {
			for _, former := range formerNames {
				if name != route && former != route {
					continue
				}
				for _, r := range responses {
					switch file := r.Splits[former]; {
					case file == nil:
					case isSameSite(file, renamed.Splits[name]):
						names = append(names, name, former)
					default:
						byName[former] = splitQuery{Route: former, UsedFor: file}
					}
				}
			}
		}
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == route })
	return names[:min(len(names), maxFormerNames)], slices.Collect(maps.Values(byName))
}

// newNameOf returns the name that has replaced route on all fronts that answered, or "".
func newNameOf(route string, responses []splitResponse) (newName string) {
	for _, r := range responses {
		if r.Splits[route] != nil {
			return ""
		}
		for name, former := range r.Former {
			if slices.Contains(former, route) {
				newName = max(newName, name)
			}
		}
	}
	return newName
}

// askUnderAllNames is like askAll, but fronts that have the route under another name appear
// to have it under q.Route.
func (s *Overrides) askUnderAllNames(ctx context.Context, q splitQuery, isEnough func(splitResponse) bool) []splitResponse {
	responses := s.askAll(ctx, q, isEnough)
	names, releases := otherNames(q.Route, responses)
	for _, release := range releases[:min(len(releases), maxFormerNames)] {
		s.askAll(ctx, release, isEnough)
	}
	for _, name := range names {
		other := splitQuery{Route: name}
		if e, ok := s.table.Get(name); ok {
			other.Changes = []replicated.Record{e.Record(time.Now())}
		}
		for _, r := range s.askAll(ctx, other, isEnough) {
			i := slices.IndexFunc(responses, func(o splitResponse) bool { return o.node.ID == r.node.ID })
			if i >= 0 && r.Splits[name] != nil && responses[i].Splits[q.Route] == nil {
				r.renameRoute(name, q.Route)
				responses[i] = r
			}
		}
	}
	return responses
}

// renameRoute turns an answer about one route, which must have a split, into one about another.
func (a *splitAnswer) renameRoute(from, to string) {
	a.Splits[to] = a.Splits[from]
	if a.Traffic != nil {
		a.Traffic[to] = a.Traffic[from]
	}
	if a.Applied != nil {
		a.Applied[to] = a.Applied[from]
	}
	a.Entries = slices.DeleteFunc(a.Entries, func(e replicated.Record) bool { return e.Key != from })
	for i := range a.Entries {
		a.Entries[i].Key = to
	}
}
