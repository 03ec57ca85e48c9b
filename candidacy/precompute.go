package candidacy

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"backhand/gossip/node"
)

// precomputed holds the results that [Chain.Prepare] computes once per farm snapshot.
type precomputed struct {
	candidates []*node.Member // output of the leading steps that have Ahead set
	dropCounts []int          // per leading step
	validUntil []int64        // per leading step, in node.Nanos
	laterSteps []cachedStep   // per step; zero for leading steps and those without Ahead
	digests    []float64      // per step; see Step.Digest
}

// cachedStep is the result of a step with Ahead that follows steps without it. It applies if those
// leave the candidates unchanged, which is common: bySession without a session, for example.
type cachedStep struct {
	in, out    []*node.Member
	validUntil int64 // in node.Nanos
}

// Prepare runs the leading steps that depend only on the snapshot and caches the result in farm,
// which must not be published yet. Requests start from that result, so they examine dozens of
// members instead of thousands. It returns the number of candidates left, or 0 for a nil farm.
// The result also serves other chains with the same steps from the same registry.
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
	farm.Prepared[c.preparedKey] = p
	return len(p.candidates)
}

// validUntil returns when the step's precomputed result, left, expires.
func (s *Step) validUntil(left []*node.Member) int64 {
	switch {
	case s.Ahead == Once:
		return math.MaxInt64
	case s.Holds != nil:
		return node.Nanos(s.Holds(left))
	}
	return 0
}

// precomputeLaterSteps runs the steps with Ahead that follow a step without it, if any.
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

// hasCachedResult reports whether the step has an unexpired result for exactly these candidates.
func (p *precomputed) hasCachedResult(step int, in []*node.Member, now int64) bool {
	return p != nil && p.laterSteps != nil && p.laterSteps[step].in != nil && now < p.laterSteps[step].validUntil && slices.Equal(in, p.laterSteps[step].in)
}

// AppendCandidates is like the function [AppendCandidates], but omits the members that
// [Chain.Prepare] already dropped. The result of Select is the same.
func (c *Chain) AppendCandidates(dst []*node.Member, req *Request, tried []*node.Member) []*node.Member {
	req.tried = tried
	if req.Farm == nil {
		return dst
	}
	if p, ok := req.Farm.Prepared[c.preparedKey].(*precomputed); ok {
		start := len(dst)
		dst = appendReachableFirst(dst, req, p.candidates)
		if len(dst) > start {
			req.precomputed = p
			return dst
		}
		dst = dst[:start] // all were tried; without them, the steps may keep other members
	}
	return AppendCandidates(dst, req, tried)
}

// canSkipStep reports whether the step's precomputed result is still valid.
func (c *Chain) canSkipStep(step int, req *Request, now int64) bool {
	return req.precomputed != nil && step < c.numPrecomputed && now < req.precomputed.validUntil[step]
}

// stepDigest returns the step's digest, computing it if it was not precomputed.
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
