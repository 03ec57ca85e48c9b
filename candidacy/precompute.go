package candidacy

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"backhand/gossip/node"
)

// prepared is what a chain has found out about a farm ahead of the requests.
type prepared struct {
	list    []*node.Member // what the steps with Ahead at its start have left
	dropped []int          // by each of them
	holds   []int64        // until when each of them need not run again, by node.Nanos
	later   []foreseen     // of each step; zero for those at the start, and for those that cannot run ahead
	digests []float64      // of each step; see Step.Digest
}

// foreseen is what a step with Ahead makes of the candidates if those before it, which cannot run ahead, leave them as they are.
// Most do for most requests: bySession without a session, a program's own step for requests that are not its business.
type foreseen struct {
	in, out []*node.Member
	holds   int64 // until when, by node.Nanos
}

// Prepare runs the steps at the start of the chain that ask for nothing but the snapshot, and keeps the result with the
// farm, which must not be published yet: each request then begins with those who are left. Of thousands of members, a
// request so looks at a few dozen. It returns how many are left; none of a farm that is nil.
func (c *Chain) Prepare(farm *node.Farm, now time.Time) (left int) {
	if farm == nil || farm.Prepared == nil {
		return 0
	}
	p := &prepared{dropped: make([]int, c.ahead), holds: make([]int64, c.ahead), digests: make([]float64, len(c.steps))}
	req := Request{Now: now, Farm: farm, Rand: rand.New(rand.NewPCG(farm.Front, uint64(now.UnixNano())))}
	p.list = slices.Clone(farm.Candidates)
	for i := range c.ahead {
		before := len(p.list)
		p.list = c.steps[i].Run(&req, p.list)
		p.dropped[i] = before - len(p.list)
	}
	for i := range c.ahead {
		p.holds[i] = c.steps[i].until(p.list)
	}
	p.later = c.foresee(&req, p.list)
	for i := range c.steps {
		if d := c.steps[i].Digest; d != nil {
			p.digests[i] = d(farm, p.list)
		}
	}
	p.list = slices.Clip(p.list)
	farm.Prepared[c] = p
	return len(p.list)
}

// until returns until when a step that has run ahead need not run again for those who are left.
func (s *Step) until(left []*node.Member) int64 {
	switch {
	case s.Ahead == Once:
		return math.MaxInt64
	case s.Holds != nil:
		return node.Nanos(s.Holds(left))
	}
	return 0
}

// foresee runs the steps with Ahead that stand behind one without. It returns nil if there are none.
func (c *Chain) foresee(req *Request, in []*node.Member) (all []foreseen) {
	for i := c.ahead; i < len(c.steps) && !c.steps[i].Shuffles; i++ {
		s := &c.steps[i]
		if s.Ahead == Never || s.Digest != nil {
			continue
		}
		if all == nil {
			all = make([]foreseen, len(c.steps))
		}
		out := s.Run(req, slices.Clone(in))
		all[i], in = foreseen{in, out, s.until(out)}, out
	}
	return all
}

// foresaw reports whether it is known what the step makes of these candidates.
func (p *prepared) foresaw(step int, in []*node.Member, now int64) bool {
	return p != nil && p.later != nil && p.later[step].in != nil && now < p.later[step].holds && slices.Equal(in, p.later[step].in)
}

// AppendCandidates appends the members that the chain starts from, as the function of that name does: but for those that
// it has dropped ahead of the requests. What Select makes of the result is the same.
func (c *Chain) AppendCandidates(dst []*node.Member, req *Request, tried []*node.Member) []*node.Member {
	req.tried = tried
	if req.Farm == nil {
		return dst
	}
	if p, ok := req.Farm.Prepared[c].(*prepared); ok {
		start := len(dst)
		if dst = appendReachableFirst(dst, req, p.list); len(dst) > start {
			req.prepared = p
			return dst
		}
		dst = dst[:start] // all that were left have been tried: with those out of the way, the steps may leave others
	}
	return AppendCandidates(dst, req, tried)
}

// holds reports whether a step has run ahead of the request and need not run again.
func (c *Chain) holds(step int, req *Request, now int64) bool {
	return req.prepared != nil && step < c.ahead && now < req.prepared.holds[step]
}

// digestOf returns what a step has found out ahead, or finds it out now.
func (c *Chain) digestOf(step int, req *Request, in []*node.Member) float64 {
	switch d := c.steps[step].Digest; {
	case d == nil:
		return 0
	case req.prepared != nil:
		return req.prepared.digests[step]
	default:
		return d(req.Farm, in)
	}
}
