package splits

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/agent/internal/cluster/replicated"
	"backhand/proxy/route"
)

// Overrides are stored by route name, and the default name changes with a route's hosts and path.
// So each front recognizes its edited routes, and keeps the entries of their former and
// current names equal. That also serves agents that know only one of the names. A copy has the
// version of its original, so it never replaces a later command.

const (
	maxFormerNames = 8 // per route

	// formerNameMark ends the author of a copy under a former name. Renamed routes do not follow
	// such copies, so two routes that once had the same name are independent.
	formerNameMark = " (under the route's new name)"
)

// trackedRoute is a route with a split. The JSON keys are part of RoutesFile.
type trackedRoute struct {
	Name   string      `json:"name"`
	Former []string    `json:"former_names,omitempty"` // the latest first
	File   route.Split `json:"split"`
	// Applied is the latest command that fitted File. It stays if the table's entry does not fit.
	Applied replicated.Record `json:"applied,omitzero"`

	Host      []string `json:"host,omitempty"`
	Path      string   `json:"path"`
	Files     []string `json:"files,omitempty"`
	Listen    []uint16 `json:"listen,omitempty"`
	Condition string   `json:"condition,omitempty"` // a hash, because it may contain secrets
}

// splitEntries holds the table's entries by route name.
type splitEntries map[string]replicated.Record

func newTrackedRoutes(cfg *config.Config) (routes []*trackedRoute) {
	for _, r := range cfg.Route {
		if r.Split == nil {
			continue
		}
		t := &trackedRoute{
			Name: r.Label(), File: r.Split,
			Host: r.Host, Path: r.Path, Files: r.Files, Listen: r.Listen,
		}
		if r.IsConditional() {
			sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q", r.When, r.PathRegex, r.HostRegex))
			t.Condition = fmt.Sprintf("%x", sum[:8])
		}
		routes = append(routes, t)
	}
	return routes
}

// sharesIn returns the shares of an entry, or nil for a reset or a value of a later version.
func sharesIn(e replicated.Record) route.Split {
	shares, _ := route.ParseSplit(e.Value)
	return shares
}

func isNewerRecord(a, b replicated.Record) bool {
	return cmp.Or(cmp.Compare(a.Counter, b.Counter), strings.Compare(a.Node, b.Node)) > 0
}

func (r *trackedRoute) fits(e replicated.Record) bool {
	return e.Value == "" || r.File.Allows(sharesIn(e))
}

// resolve updates r.Applied, and returns the copies of it that the table lacks.
func (r *trackedRoute) resolve(entries splitEntries) (copies []replicated.Record) {
	// A name with shares for other farms belongs to another site.
	r.Former = slices.DeleteFunc(r.Former, func(name string) bool { return !r.fits(entries[name]) })
	if !r.fits(r.Applied) {
		r.Applied = replicated.Record{}
	}
	names := append([]string{r.Name}, r.Former...)
	for _, name := range names {
		e := entries[name]
		by, isCopy := strings.CutSuffix(e.By, formerNameMark)
		if r.fits(e) && isNewerRecord(e, r.Applied) && (name == r.Name || !isCopy) {
			e.By = by
			r.Applied = e
		}
	}
	for _, name := range names {
		if e := r.Applied; r.fits(entries[name]) && isNewerRecord(e, entries[name]) {
			e.Key = name
			if name != r.Name {
				e.By = e.By[:min(len(e.By), replicated.MaxBy-len(formerNameMark))] + formerNameMark
			}
			copies = append(copies, e)
		}
	}
	return copies
}

// inheritOverrides passes the names and commands of the routes of one configuration to the same
// routes in the next. It returns the pairs, by the earlier route.
func inheritOverrides(before, after []*trackedRoute) map[*trackedRoute]*trackedRoute {
	successors := pairRoutes(before, after)
	oldNames := routesByName(before)
	newNames := routesByName(after)
	for old, r := range successors {
		if r.Name != old.Name && oldNames[r.Name] != nil {
			continue // fronts with the old file use that entry for another route
		}
		former := slices.DeleteFunc(append([]string{old.Name}, old.Former...),
			func(name string) bool { return newNames[name] != nil })
		r.Former, r.Applied = former[:min(len(former), maxFormerNames)], old.Applied
	}
	return successors
}

func routesByName(routes []*trackedRoute) map[string]*trackedRoute {
	byName := map[string]*trackedRoute{}
	for _, r := range routes {
		byName[r.Name] = r
	}
	return byName
}

// pairRoutes finds each route's successor, by ever weaker criteria. It skips ambiguous matches.
func pairRoutes(before, after []*trackedRoute) map[*trackedRoute]*trackedRoute {
	successors, isTaken := map[*trackedRoute]*trackedRoute{}, map[*trackedRoute]bool{}
	for _, matches := range []func(a, b *trackedRoute) bool{
		// The number in a name such as "/ when#2" shifts when a route is inserted.
		func(a, b *trackedRoute) bool {
			return a.Name == b.Name && (a.Condition == b.Condition || !strings.Contains(a.Name, " when#"))
		},
		func(a, b *trackedRoute) bool {
			return a.Path == b.Path && a.Condition == b.Condition && slices.Equal(a.Host, b.Host) && a.overlaps(b)
		},
		func(a, b *trackedRoute) bool { return a.Name == b.Name },
		func(a, b *trackedRoute) bool { return a.Path == b.Path && a.overlaps(b) },
		(*trackedRoute).overlaps,
	} {
		candidate, numMatches := map[*trackedRoute]*trackedRoute{}, map[*trackedRoute]int{}
		for _, a := range before {
			if successors[a] != nil {
				continue
			}
			for _, b := range after {
				if matches(a, b) && !isTaken[b] {
					candidate[a] = b
					numMatches[a]++
					numMatches[b]++
				}
			}
		}
		for a, b := range candidate {
			if numMatches[a] == 1 && numMatches[b] == 1 {
				successors[a], isTaken[b] = b, true
			}
		}
	}
	return successors
}

// overlaps reports whether two routes have requests and a farm in common.
func (r *trackedRoute) overlaps(o *trackedRoute) bool {
	isWithin := func(path, parent string) bool { return parent == "/" || strings.HasPrefix(path+"/", parent+"/") }
	return filtersOverlap(r.Host, o.Host) && filtersOverlap(r.Files, o.Files) && filtersOverlap(r.Listen, o.Listen) &&
		(isWithin(r.Path, o.Path) || isWithin(o.Path, r.Path)) &&
		(r.Condition == o.Condition || r.Condition == "" || o.Condition == "") &&
		filtersOverlap(r.File.Farms(), o.File.Farms())
}

// filtersOverlap reports whether two lists have a common value. An empty list has all values.
func filtersOverlap[T comparable](a, b []T) bool {
	return len(a) == 0 || len(b) == 0 || slices.ContainsFunc(a, func(v T) bool { return slices.Contains(b, v) })
}
