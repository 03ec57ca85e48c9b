package config

import (
	"fmt"
	"slices"
)

// The checks look up farms and routes by key, because a file may have thousands of each.

// farmIndex covers the first numFarms of Config.Farm and the first numRoutes of Config.Route, which
// only grow while the file is read.
type farmIndex struct {
	numFarms, numRoutes int
	positions           map[string]int  // in Config.Farm, by name
	inRoutes            map[string]bool // the farms of route.farm and route.split
}

// farmPosition returns the index in p.cfg.Farm of the first farm with that name, or -1.
func (p *parser) farmPosition(name string) int {
	ix := &p.farms
	if ix.positions == nil {
		ix.positions = map[string]int{}
	}
	for ; ix.numFarms < len(p.cfg.Farm); ix.numFarms++ {
		name := p.cfg.Farm[ix.numFarms].Name
		if _, known := ix.positions[name]; !known {
			ix.positions[name] = ix.numFarms
		}
	}
	if i, known := ix.positions[name]; known {
		return i
	}
	return -1
}

// isRouteFarm reports whether route.farm or route.split names the farm in any route.
func (p *parser) isRouteFarm(name string) bool {
	ix := &p.farms
	if ix.inRoutes == nil {
		ix.inRoutes = map[string]bool{}
	}
	for ; ix.numRoutes < len(p.cfg.Route); ix.numRoutes++ {
		if r := &p.cfg.Route[ix.numRoutes]; r.To == "" || r.Split != nil {
			for _, farm := range r.Farms() {
				ix.inRoutes[farm] = true
			}
		}
	}
	return ix.inRoutes[name]
}

// checkDuplicateRoutes reports routes that match the same requests with equal priority.
func (p *parser) checkDuplicateRoutes() {
	first := map[string]int{}
	for i, r := range p.cfg.Route {
		earliest := i
		for _, key := range r.matchKeys() {
			if j, seen := first[key]; seen {
				earliest = min(earliest, j)
			} else {
				first[key] = i
			}
		}
		if earliest < i && r.Path != "" {
			line := p.routeTables[i].LineOf("path")
			hosts := "all hosts"
			inBoth := func(host string) bool { return slices.Contains(p.cfg.Route[earliest].Host, host) }
			if j := slices.IndexFunc(r.Host, inBoth); j >= 0 {
				hosts = fmt.Sprintf("the host %q", r.Host[j])
			} else if r.HostRegex != "" {
				hosts = "the same host_regex"
			}
			remedy := "merge the two routes, or give one a different host or path"
			hasFewerNames := len(r.Host) < len(p.cfg.Route[earliest].Host)
			switch {
			case hasFewerNames && respondsItself(p.routeTables[i]):
				remedy = "remove that name from the other route"
			case hasFewerNames && isSiteRoute(p.routeTables[earliest]) && !hasRules(p.routeTables[earliest]):
				remedy = "give this route all names of that site or, if the others are public, give it the site's farm " +
					"and remove its names from that route"
			}
			p.Errorf(line, "route.path %q duplicates %s for %s: %s", r.Path,
				p.Where(p.routeTables[earliest].LineOf("path"), line), hosts, remedy)
		}
	}
}

// matchKeys returns a key for each combination of the route's hosts, files and ports.
func (r Route) matchKeys() (keys []string) {
	for _, host := range orZero(r.Host) {
		for _, file := range orZero(r.Files) {
			for _, port := range orZero(r.Listen) {
				keys = append(keys, fmt.Sprintf("%d %q", port, []string{host, r.Path, file, r.When, r.PathRegex, r.HostRegex}))
			}
		}
	}
	return keys
}

// orZero returns list or, for an empty list, which means "all", a list of the zero value.
func orZero[T any](list []T) []T {
	if len(list) == 0 {
		return make([]T, 1)
	}
	return list
}

// hasLongerRoute reports whether a route's path includes target and is longer than path.
func (p *parser) hasLongerRoute(target, path string) bool {
	if p.routePaths == nil {
		p.routePaths = map[string]bool{}
		for i := range p.cfg.Route {
			p.routePaths[p.cfg.Route[i].Path] = true
		}
	}
	for end := len(path) + 1; end <= len(target); end++ {
		if (end == len(target) || target[end] == '/') && p.routePaths[target[:end]] {
			return true
		}
	}
	return false
}
