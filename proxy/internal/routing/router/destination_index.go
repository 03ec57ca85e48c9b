package router

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/rewrite"
)

// destinationIndex finds the rewriting routes whose access rules may protect a destination.
//
// Thousands of routes can rewrite to one directory. Those with different targets are told apart by
// the fixed text of the target. Those with the same target are grouped by their rules, so that a
// request skips all routes with a rule that it has passed or replaces.
type destinationIndex struct {
	classes       map[literalKey][]*guardClass
	lengths       [numLiteralKinds][]int // of the texts in classes, sorted
	guardsByRoute map[*Route][]*Route    // the routes that restrict access, by each template they overlap
}

// literal is text that some destinations have in common.
type literal struct {
	kind literalKind
	text string
}

type literalKind uint8

const (
	pathHead literalKind = iota
	pathTail
	queryArgument
	templateDirectory // see visitDirectories
	numLiteralKinds
)

type literalKey struct {
	literal
	farm string
	host string // see coveringHosts
}

// guardClass holds guards that differ only in the value of the rule and in the URLs of the clients.
type guardClass struct {
	sample guard
	groups []*guardGroup
	// isMixed marks all guards of a route that shares its literal with no other. They form one group
	// without a rule, which saves memory, and only sample.forwarder is meaningful.
	isMixed bool
	// needsFile reports that the guards apply only if the destination matches their file patterns.
	needsFile bool
}

// guardGroup holds the rewriting routes whose requests may have to pass equal rules.
type guardGroup struct {
	rule *filter.Rule
	vias []*Route
}

func (rs *Routes) indexDestinations() *destinationIndex {
	ix := &destinationIndex{classes: map[literalKey][]*guardClass{}, guardsByRoute: map[*Route][]*Route{}}
	guards := map[literalKey][]guard{}
	add := func(l literal, g guard) {
		for _, host := range commonHosts(g.route, g.forwarder) {
			for _, farm := range g.forwarder.farms {
				key := literalKey{l, farm, strings.TrimPrefix(host, "*")}
				guards[key] = append(guards[key], g)
			}
		}
	}
	rarest := rarestLiterals(rs.all)
	for _, g := range rs.all {
		kinds := guardKindsOf(g)
		if kinds == nil || !rs.hasRewrites {
			continue
		}
		for _, forwarder := range append(rs.scopes().overlapping(g), g) {
			if forwarder.Farm == "" || !forwarder.rewrites() || !routesOverlap(g, forwarder) {
				continue
			}
			isServing := hostsWithRulesOf(g, forwarder) != nil
			precedes := func(host string) bool { return routePrecedes(g, forwarder, host) }
			if !isServing && !slices.ContainsFunc(commonHosts(g, forwarder), precedes) {
				continue
			}
			if forwarder.template != nil && isServing {
				ix.guardsByRoute[forwarder] = append(ix.guardsByRoute[forwarder], g)
			}
			for _, k := range kinds {
				guard := guard{g, forwarder, k}
				if replacesPrefix(forwarder) {
					add(literal{pathHead, guard.targetHead()}, guard)
				} else {
					add(rarest[forwarder], guard)
				}
				if forwarder.template != nil && (g == forwarder || (g.when == nil && len(g.Files) == 0 && len(g.prefix) <= len(forwarder.prefix))) {
					add(literal{templateDirectory, forwarder.targetDir}, guard) // see withInheritedRules
				}
			}
		}
	}
	for key, list := range guards {
		ix.classes[key] = classifyGuards(list)
		if at, found := slices.BinarySearch(ix.lengths[key.kind], len(key.text)); !found {
			ix.lengths[key.kind] = slices.Insert(ix.lengths[key.kind], at, len(key.text))
		}
	}
	return ix
}

// replacesPrefix reports whether the rewrite of r only exchanges its path for a directory.
func replacesPrefix(r *Route) bool {
	rest, ok := strings.CutPrefix(r.PathRegex, "^"+regexp.QuoteMeta(r.prefix)+"/")
	return r.template == nil ||
		(ok && slices.Contains([]string{"(.*)", "(.+)"}, strings.TrimSuffix(rest, "$")) && r.To == r.to+"/{path.1}")
}

// targetHead returns the beginning of the protected destinations if g.forwarder replaces a prefix.
func (g guard) targetHead() string {
	p, forwarder := g.route, g.forwarder
	if len(p.prefix) <= len(forwarder.prefix) || strings.ContainsAny(p.prefix+forwarder.prefix, "%;") { // see Route.matches
		return forwarder.targetDir
	}
	return forwarder.targetDir + p.prefix[len(forwarder.prefix):]
}

// rarestLiterals returns, for each route that rewrites with a template, the literal of its target
// that it shares with the fewest others.
func rarestLiterals(routes []*Route) map[*Route]literal {
	all, counts := map[*Route][]literal{}, map[literal]int{}
	for _, r := range routes {
		if r.template == nil || r.To == "" {
			continue
		}
		text := r.template.Literals()
		list := []literal{{pathHead, text.Head}}
		if text.Tail != "" {
			list = append(list, literal{pathTail, text.Tail})
		}
		for _, argument := range text.Arguments {
			list = append(list, literal{queryArgument, argument})
		}
		for _, l := range list {
			counts[l]++
		}
		all[r] = list
	}
	rarest := map[*Route]literal{}
	for r, list := range all {
		rarest[r] = slices.MinFunc(list, func(a, b literal) int { return counts[a] - counts[b] })
	}
	return rarest
}

// classifyGuards sorts the guards of one literal into classes and groups.
func classifyGuards(guards []guard) (classes []*guardClass) {
	if first := guards[0]; !slices.ContainsFunc(guards, func(g guard) bool { return g.forwarder != first.forwarder }) {
		return []*guardClass{{sample: first, isMixed: true, groups: []*guardGroup{{vias: []*Route{first.forwarder}}}}}
	}
	type groupKey struct {
		class    *guardClass
		identity string
		rate     *filter.Rule // see isSameRule
	}
	byTraits, groups := map[string]*guardClass{}, map[groupKey]*guardGroup{}
	for _, g := range guards {
		p, forwarder := g.route, g.forwarder
		scope, exact := targetScope(p, forwarder)
		needsFile := len(p.files) > 0 && replacesPrefix(forwarder) && !p.matchesPathParams &&
			!strings.Contains(forwarder.prefix, "%") && !p.matchesFile(urlpath.WithoutParameters(forwarder.prefix))
		// The traits are everything that is read from the sample.
		traits := fmt.Sprintf("%d %t %t %t %t %t %q %q %q %q %v", g.kind, hidesPath(p), refusesPath(p), exact,
			needsFile, forwarder.template == nil, scope, g.condition(), p.files, forwarder.to, forwarder.Listen)
		if byTraits[traits] == nil {
			byTraits[traits] = &guardClass{sample: g, needsFile: needsFile}
			classes = append(classes, byTraits[traits])
		}
		key := groupKey{class: byTraits[traits], identity: g.rule().Filter.(filter.Guard).Identity()}
		if g.rule().Has(filter.CountsRequests) {
			key.rate = g.rule()
		}
		if groups[key] == nil {
			groups[key] = &guardGroup{rule: g.rule()}
			key.class.groups = append(key.class.groups, groups[key])
		}
		groups[key].vias = append(groups[key].vias, forwarder)
	}
	return classes
}

// visit calls f with the classes, for the host and port of s, whose routes may lead to d.
func (ix *destinationIndex) visit(s routeSearch, d destination, f func(*guardClass)) {
	for _, n := range ix.lengths[pathHead] {
		if n <= len(d.path) {
			ix.visitLiteral(s, d.farm, literal{pathHead, d.path[:n]}, f)
		}
	}
	for _, n := range ix.lengths[pathTail] {
		if n <= len(d.path) {
			ix.visitLiteral(s, d.farm, literal{pathTail, d.path[len(d.path)-n:]}, f)
		}
	}
	if len(ix.lengths[queryArgument]) == 0 {
		return
	}
	arguments := strings.Split(d.query, "&")
	for i := range arguments {
		arguments[i] = rewrite.DecodeArgument(arguments[i])
	}
	slices.Sort(arguments) // so that repeating an argument does not multiply the work
	for _, argument := range slices.Compact(arguments) {
		ix.visitLiteral(s, d.farm, literal{queryArgument, argument}, f)
	}
}

// visitDirectories is like visit, for the templates whose directory may contain path.
func (ix *destinationIndex) visitDirectories(s routeSearch, farm, path string, f func(*guardClass)) {
	for _, n := range ix.lengths[templateDirectory] {
		if n <= len(path) {
			ix.visitLiteral(s, farm, literal{templateDirectory, path[:n]}, f)
		}
	}
}

func (ix *destinationIndex) visitLiteral(s routeSearch, farm string, l literal, f func(*guardClass)) {
	for host := range coveringHosts(s.host) {
		for _, c := range ix.classes[literalKey{l, farm, host}] {
			if c.sample.forwarder.listensOn(s.port) {
				f(c)
			}
		}
	}
}

// mayProtect reports whether the files and the condition of the guards can match a request that
// leads to path.
func (c *guardClass) mayProtect(s routeSearch, path string) bool {
	p := c.sample.route
	if c.needsFile && !p.matchesFile(path) {
		return false
	}
	return c.isMixed || p.when == nil || c.sample.condition() != p.When || p.when.TestsPath() || p.when.Holds(s.req)
}

// search looks for each rule that passed lacks, with one route after another, until has reports
// that the route's URL for the destination has the rule. rule is nil if the class is mixed.
func (c *guardClass) search(passed []*filter.Rule, has func(forwarder *Route, rule *filter.Rule) bool) {
	for _, group := range c.groups {
		if !c.isMixed && hasSameRule(passed, group.rule) {
			continue
		}
		for _, forwarder := range group.vias {
			if has(forwarder, group.rule) {
				break
			}
		}
	}
}
