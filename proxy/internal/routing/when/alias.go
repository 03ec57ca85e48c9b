package when

import (
	"slices"
	"strings"
)

// Alias derives a second request from the request that a [Solver] searches for, so that one search
// can put conditions on both. A search can use only one Alias.
type Alias struct {
	// The first request's path begins with From, and the second has To in its place.
	From, To string
	Host     string // of the second request; "" if it has the same host
}

// Request returns the second request for r.
func (a *Alias) Request(r *Request) *Request {
	second := *r
	second.Path = a.path(r.Path)
	if a.Host != "" {
		second.Host = a.Host
	}
	return &second
}

func (a *Alias) path(first string) string { return a.To + strings.TrimPrefix(first, a.From) }

// Condition returns the condition that the second request meets c. The caller must also require
// that the path begins with From.
func (a *Alias) Condition(c *Condition) *Condition {
	if c.op != opPredicate {
		mapped := &Condition{op: c.op}
		for _, child := range c.children {
			mapped.children = append(mapped.children, a.Condition(child))
		}
		return mapped
	}
	old, p := c.predicate, *c.predicate
	p.eval = func(r *Request) bool { return old.eval(a.Request(r)) }
	switch name := p.operand.subject.name; {
	case p.accepts == nil:
	case name == "path":
		p.alias, p.accepts = a, func(path string) bool { return old.accepts(a.path(path)) }
	case name == "host" && a.Host != "" && old.accepts(a.Host) == old.want:
		return All()
	case name == "host" && a.Host != "":
		return Any()
	}
	return &Condition{op: opPredicate, predicate: &p}
}

// IgnoresBeginning reports whether c provably has the same result for two paths that begin with a
// and b, and have the same rest, or that only lack the final slash of a and b. It needs no search.
func (s *Solver) IgnoresBeginning(c *Condition, a, b string) bool {
	p := c.predicate
	switch {
	case p == nil:
		return !slices.ContainsFunc(c.children, func(c *Condition) bool { return !s.IgnoresBeginning(c, a, b) })
	case !c.TestsPath():
		return true
	case p.accepts == nil, p.accepts(strings.TrimSuffix(a, "/")) != p.accepts(strings.TrimSuffix(b, "/")):
		return false
	}
	return !slices.ContainsFunc(s.newAutomata([]constraint{{predicate: p}}), func(m automaton) bool {
		return !slices.Equal(m.advance(nfaState{}, a).appendKey(nil), m.advance(nfaState{}, b).appendKey(nil))
	})
}
