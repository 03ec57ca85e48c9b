package candidacy

import (
	"slices"
	"sync/atomic"

	"backhand/gossip/node"
)

// WithoutLoadFilters returns the chain to use if this one leaves no candidate, or nil if no step
// filters by a metric. In that chain, byStat has no bounds, and byExpr keeps the members for which
// its condition is true at some load. All other steps exclude what they do here.
func (c *Chain) WithoutLoadFilters() *Chain { return c.withoutLoadFilters }

// prepareWithoutLoadFilters sets the result of WithoutLoadFilters.
func (c *Chain) prepareWithoutLoadFilters() {
	if !slices.ContainsFunc(c.steps, func(s Step) bool { return s.atAnyLoad != nil }) {
		return
	}
	relaxed := &Chain{
		stepTexts: c.stepTexts, autoAt: c.autoAt, steps: slices.Clone(c.steps),
		dropCounts: make([]atomic.Uint64, len(c.steps)), lastOrderingStep: c.lastOrderingStep,
		sessionSteps: c.sessionSteps,
	}
	for i, s := range c.steps {
		if s.atAnyLoad != nil {
			relaxed.steps[i] = *s.atAnyLoad
		}
	}
	c.withoutLoadFilters = relaxed
}

// keepWhere returns a step that keeps the members that pass the test.
func keepWhere(passes func(*Request, *node.Member) bool) *Step {
	return &Step{Run: func(req *Request, in []*node.Member) []*node.Member {
		return slices.DeleteFunc(in, func(m *node.Member) bool { return !passes(req, m) })
	}}
}
