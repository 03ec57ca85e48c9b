package when

import (
	"maps"
	"net/netip"
	"regexp/syntax"
	"slices"
)

// Result is the result of a search for a request.
type Result uint8

const (
	Impossible Result = iota // no request meets the condition
	Found
	Unknown // the search ran out of steps, or the condition compares two parts of the request
)

// Bounds on the work of a Solver. A step takes less than a microsecond.
const (
	maxStepsPerSearch = 200_000
	maxSteps          = 50_000_000
)

// Solver finds requests that meet conditions. The zero value is ready to use.
//
// It enumerates the branches of a condition. Within a branch each part of the request is
// constrained by regular languages, whose intersection findString searches.
type Solver struct {
	steps, stepLimit int
	hints            map[string][]string
	inconclusive     bool // a branch was abandoned without a result
	request          *Request
	programs         map[string]*syntax.Prog // by pattern
}

// goal is a condition with the truth value that it must have.
type goal struct {
	*Condition
	truth bool
}

// constraint requires that a predicate's comparison returns accepted for a value.
type constraint struct {
	*predicate
	accepted  bool
	allValues bool // every value of the subject must comply, not just one
}

func (c constraint) allows(value string) bool { return c.accepts(value) == c.accepted }

// assignment is a partial solution. Its slices are shared between branches and never modified.
type assignment struct {
	constraints map[subject][]constraint
	values      map[subject][]string
	clientGoals []goal
}

// Solve searches for a request that meets c. hints has the values to try first for "method",
// "scheme", "host" and "path". With the result Unknown the request is only an approximation.
func (s *Solver) Solve(c *Condition, hints map[string][]string) (*Request, Result) {
	s.hints = hints
	s.inconclusive = false
	s.stepLimit = min(s.steps+maxStepsPerSearch, maxSteps)
	start := assignment{constraints: map[subject][]constraint{}, values: map[subject][]string{}}
	switch {
	case s.search(start, c, []goal{{c, true}}):
		return s.request, Found
	case s.inconclusive:
		return s.newRequest(start, netip.Addr{}), Unknown
	}
	return nil, Impossible
}

// step counts work and reports whether the search may continue.
func (s *Solver) step(n int) bool {
	s.steps += n
	s.inconclusive = s.inconclusive || s.steps > s.stepLimit
	return s.steps <= s.stepLimit
}

// search extends a to a solution of whole. It first adds all goals that leave no choice, so that
// contradictions end a branch early.
func (s *Solver) search(a assignment, whole *Condition, goals []goal) bool {
	a.constraints, a.values = maps.Clone(a.constraints), maps.Clone(a.values)
	var choices []goal
	var changed []subject
	for i := 0; i < len(goals) && s.step(1); i++ {
		switch g := goals[i]; {
		case g.op == opNot:
			goals = append(goals, goal{g.children[0], !g.truth})
		case g.op != opPredicate && (len(g.children) == 1 || (g.op == opAll) == g.truth):
			for _, p := range g.children {
				goals = append(goals, goal{p, g.truth})
			}
		case g.op != opPredicate:
			choices = append(choices, g)
		case g.predicate.networks != nil:
			a.clientGoals = append(slices.Clip(a.clientGoals), g)
		case g.predicate.accepts != nil:
			subj := g.predicate.operand.subject
			c := constraint{g.predicate, g.predicate.want == g.truth, !g.truth}
			a.constraints[subj] = append(slices.Clip(a.constraints[subj]), c)
			if !slices.Contains(changed, subj) {
				changed = append(changed, subj)
			}
		}
	}
	for _, subj := range changed {
		a.values[subj] = s.findValues(subj, a)
		if a.values[subj] == nil {
			return false
		}
	}
	client := s.findClient(a.clientGoals)
	if !client.IsValid() || !s.step(1) {
		return false
	}
	s.request = s.newRequest(a, client)
	if whole.Holds(s.request) {
		return true
	}
	if len(choices) == 0 {
		s.inconclusive = true // the request fails a predicate that the solver cannot reason about
		return false
	}
	return slices.ContainsFunc(choices[0].children, func(p *Condition) bool {
		return s.search(a, whole, append([]goal{{p, choices[0].truth}}, choices[1:]...))
	})
}

// findValues returns values of a subject that meet its constraints, or nil.
func (s *Solver) findValues(subj subject, a assignment) []string {
	all := a.constraints[subj]
	likely := slices.Concat(a.values[subj], s.hints[subj.name])
	if value, ok := s.findString(all, likely, subj.name == "path"); ok {
		return []string{value}
	}
	if subj.key == "" {
		return nil
	}
	// A header, cookie or argument can occur several times, with one value for each predicate.
	var values []string
	onEvery := slices.DeleteFunc(slices.Clone(all), func(c constraint) bool { return !c.allValues })
	for _, c := range all {
		if !c.allValues {
			value, ok := s.findString(append(slices.Clip(onEvery), c), values, false)
			if !ok {
				return nil
			}
			values = append(values, value)
		}
	}
	return values
}

// findClient returns an address that meets the goals, or the zero Addr. The result of a goal can
// only change at the edges of its networks, so those are the candidates.
func (s *Solver) findClient(goals []goal) netip.Addr {
	candidates := []netip.Addr{
		netip.MustParseAddr("203.0.113.7"), netip.MustParseAddr("2001:db8::7"),
		netip.IPv4Unspecified(), netip.IPv6Unspecified(),
	}
	networks := 0
	for _, g := range goals {
		for _, n := range g.predicate.networks {
			candidates = append(candidates, n.Masked().Addr(), addressAfter(n))
			networks++
		}
	}
	for _, addr := range candidates {
		r := &Request{Client: addr}
		fails := func(g goal) bool { return g.Holds(r) != g.truth }
		if addr.IsValid() && s.step(1+networks/32) && !slices.ContainsFunc(goals, fails) {
			return addr
		}
	}
	return netip.Addr{}
}

// addressAfter returns the first address after a network, or the zero Addr if there is none.
func addressAfter(n netip.Prefix) netip.Addr {
	b := n.Addr().AsSlice()
	for bit := max(n.Bits(), 0); bit < 8*len(b); bit++ {
		b[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(b)
	return last.Next()
}

func (s *Solver) newRequest(a assignment, client netip.Addr) *Request {
	value := func(name string) string {
		return slices.Concat(a.values[subject{name: name}], s.hints[name], []string{""})[0]
	}
	return &Request{
		Method: value("method"), Scheme: value("scheme"), Host: value("host"), Path: value("path"),
		Query: value("query"), Client: client, Fields: solvedFields(a.values),
	}
}

// solvedFields implements RequestValues for a request that a Solver has found.
type solvedFields map[subject][]string

func (f solvedFields) AppendHeader(dst []string, name string) []string {
	return append(dst, f[subject{"header", name}]...)
}

func (f solvedFields) AppendCookies(dst []string, name string) []string {
	return append(dst, f[subject{"cookie", name}]...)
}

func (f solvedFields) AppendQuery(dst []string, name string) []string {
	return append(dst, f[subject{"query", name}]...)
}

// DescribeExtras names the headers, cookies and query arguments of a request that a Solver has
// found, as in "cookie canary". It omits their values, which may be secrets.
func (r *Request) DescribeExtras() (extras []string) {
	fields, _ := r.Fields.(solvedFields)
	for subj, values := range fields {
		switch {
		case !slices.ContainsFunc(values, func(v string) bool { return v != "" }):
		case subj.name == "query" && subj.key != "":
			extras = append(extras, "query argument "+subj.key)
		case subj.key != "":
			extras = append(extras, subj.name+" "+subj.key)
		}
	}
	if r.Query != "" {
		extras = append(extras, "query")
	}
	slices.Sort(extras)
	return extras
}
