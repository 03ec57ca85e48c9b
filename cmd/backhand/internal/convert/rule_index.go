package convert

import "slices"

// ruleIndex holds the rules of a site that already have routes, so that a new rule is not compared
// with all of them. Rules are identified by their position.
type ruleIndex struct {
	matches   map[[2]string]bool // by path and condition
	responses map[[3]string]int  // the first rule with a path, condition and response
	groups    map[rankKey]*rankGroup
	// The groups whose prefix equals a string, and those whose prefix is longer and begins with it.
	at, below map[string][]*rankGroup
}

// rankKey is the prefix of a rule, and everything that rule.outranks reads from its route.
type rankKey struct {
	prefix, path, answer string
	hasCondition         bool
}

type rankGroup struct {
	route     *rule // of the first rule
	positions []int
}

func newRuleIndex() *ruleIndex {
	return &ruleIndex{
		matches: map[[2]string]bool{}, responses: map[[3]string]int{}, groups: map[rankKey]*rankGroup{},
		at: map[string][]*rankGroup{}, below: map[string][]*rankGroup{},
	}
}

func (ix *ruleIndex) add(position int, r, route *rule) {
	ix.matches[[2]string{r.path, r.condition}] = true
	// covers excludes repeats.
	ix.responses[[3]string{r.path, r.condition, r.fixedResponse()}] = position
	prefix := r.prefix()
	key := rankKey{prefix, route.path, route.fixedResponse(), route.condition != ""}
	g := ix.groups[key]
	if g == nil {
		g = &rankGroup{route: route}
		ix.groups[key], ix.at[prefix] = g, append(ix.at[prefix], g)
		for n := range len(prefix) {
			ix.below[prefix[:n]] = append(ix.below[prefix[:n]], g)
		}
	}
	g.positions = append(g.positions, position)
}

// covers reports whether a rule takes all requests of m.
func (ix *ruleIndex) covers(m match) bool {
	for n := range len(m.path) + 1 {
		dir := m.path[:n]
		if (ix.matches[[2]string{dir, ""}] || ix.matches[[2]string{dir, m.condition}]) && coversPath(dir, m.path) {
			return true
		}
	}
	return false
}

// hasResponseBefore reports whether a rule before position has this path, and the condition and
// response of r.
func (ix *ruleIndex) hasResponseBefore(position int, path string, r *rule) bool {
	first, found := ix.responses[[3]string{path, r.condition, r.fixedResponse()}]
	return found && first < position
}

// outrankedBy returns, in order, the rules that may share requests with prefix and whose routes
// rank below route, either as it is or once it has a condition.
func (ix *ruleIndex) outrankedBy(route *rule, prefix string) (positions []int) {
	groups := slices.Clone(ix.below[prefix])
	for n := range len(prefix) + 1 {
		groups = append(groups, ix.at[prefix[:n]]...)
	}
	conditional := route.clone(route.and("true"))
	for _, g := range groups {
		if route.outranks(g.route) || conditional.outranks(g.route) {
			positions = append(positions, g.positions...)
		}
	}
	slices.Sort(positions)
	return positions
}
