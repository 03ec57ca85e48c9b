package when

import (
	"net/netip"
	"regexp"
	"slices"
)

// Condition is a boolean expression over a request. It is safe for concurrent use.
type Condition struct {
	op        operator
	children  []*Condition
	predicate *predicate // set if op is opPredicate
}

type operator uint8

const (
	opAll operator = iota
	opAny
	opNot
	opPredicate
)

// predicate is one comparison. It holds if the comparison's result equals want for any value of the
// operand. All fields but eval describe it to the Solver, which cannot reason about a predicate
// that has neither accepts nor networks.
type predicate struct {
	eval func(*Request) bool
	want bool

	operand  operand
	other    subject                 // the second operand, if both depend on the request
	accepts  func(value string) bool // applies the comparison to one value of the subject
	pattern  string                  // the comparison as a regular expression
	networks []netip.Prefix          // set if the predicate tests the client's address
	alias    *Alias                  // set if the predicate tests the path of an Alias
}

// All returns the conjunction of parts, which is true if there are none.
func All(parts ...*Condition) *Condition { return &Condition{op: opAll, children: parts} }

// Any returns the disjunction of parts, which is false if there are none.
func Any(parts ...*Condition) *Condition { return &Condition{op: opAny, children: parts} }

// Not returns the negation of c.
func Not(c *Condition) *Condition { return &Condition{op: opNot, children: []*Condition{c}} }

// Matches returns the condition that the method, scheme, host or encoded path matches a regular
// expression. It panics if the expression is invalid.
func Matches(name, pattern string) *Condition {
	return MatchesFunc(name, pattern, regexp.MustCompile(pattern).MatchString)
}

// MatchesFunc is like [Matches], with a function that is equivalent to the expression. That saves
// compiling it.
func MatchesFunc(name, pattern string, match func(string) bool) *Condition {
	return operand{subject: subject{name: name}}.compare(match, pattern, true)
}

// ClientIn returns the condition that the client's address is in one of the networks.
func ClientIn(networks []netip.Prefix) *Condition { return clientCondition(networks, true) }

func clientCondition(networks []netip.Prefix, want bool) *Condition {
	holds := func(r *Request) bool {
		contains := func(n netip.Prefix) bool { return n.Contains(r.Client) }
		return slices.ContainsFunc(networks, contains) == want
	}
	return &Condition{op: opPredicate, predicate: &predicate{eval: holds, want: want, networks: networks}}
}

// Holds reports whether the request meets the condition.
func (c *Condition) Holds(r *Request) bool {
	switch c.op {
	case opPredicate:
		return c.predicate.eval(r)
	case opNot:
		return !c.children[0].Holds(r)
	}
	for _, p := range c.children {
		if p.Holds(r) == (c.op == opAny) {
			return c.op == opAny
		}
	}
	return c.op == opAll
}

// TestsPath reports whether the condition may depend on the path.
func (c *Condition) TestsPath() bool {
	if p := c.predicate; p != nil {
		return p.operand.subject.name == "path" || (p.accepts == nil && p.networks == nil)
	}
	return slices.ContainsFunc(c.children, (*Condition).TestsPath)
}

// FindHeader returns the lower-case name of a header that the condition reads and match accepts, or
// "". c may be nil.
func (c *Condition) FindHeader(match func(name string) bool) string {
	if c == nil {
		return ""
	}
	if p := c.predicate; p != nil {
		for _, s := range [...]subject{p.operand.subject, p.other} {
			if s.name == "header" && match(s.key) {
				return s.key
			}
		}
	}
	for _, child := range c.children {
		if name := child.FindHeader(match); name != "" {
			return name
		}
	}
	return ""
}

// AppendOutline appends a description of the condition that omits the values with which headers,
// cookies and the query are compared, because they may be secrets.
func (c *Condition) AppendOutline(b []byte) []byte {
	b = append(b, byte(c.op), '(')
	for _, p := range c.children {
		b = p.AppendOutline(b)
	}
	if t := c.predicate; t != nil {
		s := t.operand.subject
		b = append(append(b, s.name...), s.key...)
		if s.key == "" && s.name != "query" {
			b = append(b, t.pattern...)
		}
		for _, n := range t.networks {
			b = n.AppendTo(b)
		}
		if !t.want {
			b = append(b, '!')
		}
	}
	return append(b, ')')
}
