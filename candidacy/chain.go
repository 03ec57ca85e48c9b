package candidacy

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"backhand/gossip/node"
)

// MaxSteps is the most steps a chain may have; more is a mistake.
const MaxSteps = 64

// Chain is an ordered list of steps. It does not change but for its counters, and may be used by any number of requests at
// once.
type Chain struct {
	stepTexts        []string
	steps            []Step
	dropCounts       []atomic.Uint64 // by each step
	numPrecomputed   int             // steps at the start that can run ahead of the requests
	lastOrderingStep int             // the step of which only the first candidate matters; -1: none
}

// StepError is a mistake in one step of a chain.
type StepError struct {
	Step int // counted from 1
	Text string
	Err  error
}

// Error names the step as a user counts it.
func (e *StepError) Error() string { return fmt.Sprintf("step %d: %v", e.Step, e.Err) }

// Unwrap returns the mistake itself.
func (e *StepError) Unwrap() error { return e.Err }

// Parse makes a chain of its steps, as they stand in the file. It returns every mistake, not only the first.
func (r *Registry) Parse(lines []string) (*Chain, []*StepError) {
	if len(lines) > MaxSteps {
		return nil, []*StepError{{Step: MaxSteps + 1, Err: fmt.Errorf("a chain can have at most %d steps", MaxSteps)}}
	}
	c := new(Chain)
	var errs []*StepError
	for i, line := range lines {
		steps := []string{r.canonicalizeStep(line)}
		if isAuto(line) {
			steps = DefaultChain()
		}
		for _, text := range steps {
			s, err := r.Step(text)
			if err != nil {
				errs = append(errs, &StepError{Step: i + 1, Text: line, Err: err})
			}
			c.stepTexts, c.steps = append(c.stepTexts, text), append(c.steps, s)
		}
	}
	if errs != nil {
		return nil, errs
	}
	c.dropCounts = make([]atomic.Uint64, len(c.steps))
	c.preferOnlyLiveMembers()
	c.planShortcuts()
	return c, nil
}

// preferOnlyLiveMembers makes steps such as bySession and byZone disregard the members that the
// chain's first byAge drops later. Otherwise ["bySession", "auto"] would keep only a crashed node,
// and auto would then leave no candidate although others are alive.
func (c *Chain) preferOnlyLiveMembers() {
	first := slices.IndexFunc(c.steps, func(s Step) bool { return s.maxAge != nil })
	for i := range first {
		s, limit := &c.steps[i], *c.steps[first].maxAge
		if !s.isPreference {
			continue
		}
		run := s.Run
		s.Ahead = Never // the result now depends on the time
		s.Run = func(req *Request, in []*node.Member) []*node.Member {
			live := func(m *node.Member) bool { return !limit.exceededBy(m, req.Now) }
			return run(req, filterOrKeepAll(in, live))
		}
	}
}

// planShortcuts finds out what need not be done for each request.
func (c *Chain) planShortcuts() {
	for c.numPrecomputed < len(c.steps) && c.steps[c.numPrecomputed].Ahead != Never {
		c.numPrecomputed++
	}
	c.lastOrderingStep = len(c.steps) - 1
	for c.lastOrderingStep >= 0 && c.steps[c.lastOrderingStep].OnlyFirst {
		c.lastOrderingStep--
	}
}

// Text returns the steps as they were written, those that [Auto] stands for one by one.
func (c *Chain) Text() []string { return slices.Clone(c.stepTexts) }

// reordersAfter reports whether the step after step i is byTraffic, which replaces its order.
func (c *Chain) reordersAfter(i int) bool {
	return i+1 < len(c.stepTexts) && strings.Fields(c.stepTexts[i+1])[0] == "byTraffic"
}

// Sorts reports whether some step orders by figures that all nodes hear alike (see [Step]).
func (c *Chain) Sorts() bool {
	for i, s := range c.steps {
		if s.Sorts && !c.reordersAfter(i) {
			return true
		}
	}
	return false
}

// Select runs the steps over the candidates in, which it may reorder and overwrite, and returns those that are left,
// best first. The result shares in's array, and addSelf may make it one longer than in.
//
// Of the result only the first member need be the best of those that are left.
func (c *Chain) Select(req *Request, in []*node.Member) []*node.Member {
	if p := req.precomputed; p != nil {
		for i, n := range p.dropCounts {
			c.countDropped(i, n)
		}
	}
	now := node.Nanos(req.Now)
	for i := range c.steps {
		s := &c.steps[i]
		if c.canSkipStep(i, req, now) {
			continue
		}
		before := len(in)
		req.digest = c.stepDigest(i, req, in)
		switch {
		case req.precomputed.hasCachedResult(i, in, now):
			in = append(in[:0], req.precomputed.laterSteps[i].out...)
		case s.Shuffles:
			shuffle(req, in, c.numKeptByNextStep(i, len(in)))
		case i == c.lastOrderingStep && s.First != nil:
			in = s.First(req, in)
		default:
			in = s.Run(req, in)
		}
		c.countDropped(i, before-len(in))
	}
	return in
}

// countDropped counts candidates that a step has dropped. Most steps only reorder, and a counter that is written to is not free.
func (c *Chain) countDropped(step, n int) {
	if n > 0 {
		c.dropCounts[step].Add(uint64(n))
	}
}

// numKeptByNextStep returns how many of n candidates the step behind keeps: what it drops anyway need not be in any order.
func (c *Chain) numKeptByNextStep(step, n int) int {
	if step+1 < len(c.steps) && c.steps[step+1].Window != nil {
		return c.steps[step+1].Window(n)
	}
	return n
}

// Dropped returns how many candidates each step has dropped in Select since the chain was made: a reload begins anew. One
// that a step brought back is counted against those that it dropped at the same time. Explain is not counted.
func (c *Chain) Dropped() []uint64 {
	out := make([]uint64, len(c.dropCounts))
	for i := range c.dropCounts {
		out[i] = c.dropCounts[i].Load()
	}
	return out
}

// AppendCandidates appends to dst the members that a chain starts from: the farm's candidates without those already
// tried for this request, and last those to which a connection failed a moment ago (see [node.Live]). It notes tried in
// req, so that no step of the chain brings one of them back, and leaves room in dst for one that a step may add.
func AppendCandidates(dst []*node.Member, req *Request, tried []*node.Member) []*node.Member {
	req.tried, req.precomputed = tried, nil
	if req.Farm == nil {
		return dst
	}
	return appendReachableFirst(dst, req, req.Farm.Candidates)
}

func appendReachableFirst(dst []*node.Member, req *Request, members []*node.Member) []*node.Member {
	if len(req.tried) == 0 && req.Farm.AllReachable(req.Now) {
		return append(slices.Grow(dst, len(members)+1), members...)
	}
	// Whether a member is reachable may change while we look, so each is asked once: the reachable are put down from
	// the front, the others from the back, and then the gap between them is closed.
	start := len(dst)
	dst = slices.Grow(dst, len(members)+1)
	dst = dst[:start+len(members)]
	front, back := start, len(dst)
	for _, m := range members {
		switch {
		case wasTried(m, req.tried):
		case m.Live.Unreachable(req.Now):
			back--
			dst[back] = m
		default:
			dst[front] = m
			front++
		}
	}
	unreachable := dst[back:]
	slices.Reverse(unreachable)
	return append(dst[:front], unreachable...)
}

// wasTried compares by key: between two attempts a new snapshot may have come, with new Members.
func wasTried(m *node.Member, tried []*node.Member) bool {
	for _, t := range tried {
		if t.Key == m.Key {
			return true
		}
	}
	return false
}
