package candidacy

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"backhand/gossip/node"
)

// precomputed is what a chain has found out about a farm ahead of the requests.
type precomputed struct {
	candidates []*node.Member // what the steps with Ahead at its start have left
	dropCounts []int          // by each of them
	validUntil []int64        // until when each of them need not run again, by node.Nanos
	laterSteps []cachedStep   // of each step; zero for those at the start, and for those that cannot run ahead
	digests    []float64      // of each step; see Step.Digest
}

// cachedStep is what a step with Ahead makes of the candidates if those before it, which cannot run ahead, leave them as they are.
// Most do for most requests: bySession without a session, a program's own step for requests that are not its business.
type cachedStep struct {
	in, out    []*node.Member
	validUntil int64 // until when, by node.Nanos
}

// Prepare runs the steps at the start of the chain that ask for nothing but the snapshot, and keeps the result with the
// farm, which must not be published yet: each request then begins with those who are left. Of thousands of members, a
// request so looks at a few dozen. It returns how many are left; none of a farm that is nil.
func (c *Chain) Prepare(farm *node.Farm, now time.Time) (left int) {
	if farm == nil || farm.Prepared == nil {
		return 0
	}
	p := &precomputed{dropCounts: make([]int, c.numPrecomputed), validUntil: make([]int64, c.numPrecomputed), digests: make([]float64, len(c.steps))}
	req := Request{Now: now, Farm: farm, Rand: rand.New(rand.NewPCG(farm.Front, uint64(now.UnixNano())))}
	p.candidates = slices.Clone(farm.Candidates)
	for i := range c.numPrecomputed {
		before := len(p.candidates)
		p.candidates = c.steps[i].Run(&req, p.candidates)
		p.dropCounts[i] = before - len(p.candidates)
	}
	for i := range c.numPrecomputed {
		p.validUntil[i] = c.steps[i].validUntil(p.candidates)
	}
	p.laterSteps = c.precomputeLaterSteps(&req, p.candidates)
	for i := range c.steps {
		if d := c.steps[i].Digest; d != nil {
			p.digests[i] = d(farm, p.candidates)
		}
	}
	p.candidates = slices.Clip(p.candidates)
	farm.Prepared[c] = p
	return len(p.candidates)
}

// validUntil returns validUntil when a step that has run ahead need not run again for those who are left.
func (s *Step) validUntil(left []*node.Member) int64 {
	switch {
	case s.Ahead == Once:
		return math.MaxInt64
	case s.Holds != nil:
		return node.Nanos(s.Holds(left))
	}
	return 0
}

// precomputeLaterSteps runs the steps with Ahead that stand behind one without. It returns nil if there are none.
func (c *Chain) precomputeLaterSteps(req *Request, in []*node.Member) (all []cachedStep) {
	for i := c.numPrecomputed; i < len(c.steps) && !c.steps[i].Shuffles; i++ {
		s := &c.steps[i]
		if s.Ahead == Never || s.Digest != nil {
			continue
		}
		if all == nil {
			all = make([]cachedStep, len(c.steps))
		}
		out := s.Run(req, slices.Clone(in))
		all[i], in = cachedStep{in, out, s.validUntil(out)}, out
	}
	return all
}

// hasCachedResult reports whether it is known what the step makes of these candidates.
func (p *precomputed) hasCachedResult(step int, in []*node.Member, now int64) bool {
	return p != nil && p.laterSteps != nil && p.laterSteps[step].in != nil && now < p.laterSteps[step].validUntil && slices.Equal(in, p.laterSteps[step].in)
}

// AppendCandidates appends the members that the chain starts from, as the function of that name does: but for those that
// it has dropped ahead of the requests. What Select makes of the result is the same.
func (c *Chain) AppendCandidates(dst []*node.Member, req *Request, tried []*node.Member) []*node.Member {
	req.tried = tried
	if req.Farm == nil {
		return dst
	}
	if p, ok := req.Farm.Prepared[c].(*precomputed); ok {
		start := len(dst)
		if dst = appendReachableFirst(dst, req, p.candidates); len(dst) > start {
			req.precomputed = p
			return dst
		}
		dst = dst[:start] // all that were left have been tried: with those out of the way, the steps may leave others
	}
	return AppendCandidates(dst, req, tried)
}

// canSkipStep reports whether a step has run ahead of the request and need not run again.
func (c *Chain) canSkipStep(step int, req *Request, now int64) bool {
	return req.precomputed != nil && step < c.numPrecomputed && now < req.precomputed.validUntil[step]
}

// stepDigest returns what a step has found out ahead, or finds it out now.
func (c *Chain) stepDigest(step int, req *Request, in []*node.Member) float64 {
	switch d := c.steps[step].Digest; {
	case d == nil:
		return 0
	case req.precomputed != nil:
		return req.precomputed.digests[step]
	default:
		return d(req.Farm, in)
	}
}
