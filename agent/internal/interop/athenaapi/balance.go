package athenaapi

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"backhand/agent/athena"
	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// MaxForwards is the maximum number of farm-to-farm fallbacks that a query follows.
const MaxForwards = 8

// maxReasons limits how many ineligible members an empty result explains.
const maxReasons = 8

// queryScratch holds the reusable buffers of one query.
type queryScratch struct {
	req   candidacy.Request
	pcg   rand.PCG
	list  []*node.Member
	tried []*node.Member
	order []rankedMember
}

// rankedMember is a candidate with its sort keys.
type rankedMember struct {
	member          *node.Member
	unreachable     bool    // a recent connection attempt failed
	inFlightPerSlot float64 // including assignments
	tieBreak        uint64
}

func newQueryScratch() any {
	s := new(queryScratch)
	s.req.Rand = rand.New(&s.pcg)
	return s
}

func (e *Engine) getScratch(q *athena.Question, now time.Time) *queryScratch {
	s := e.scratchPool.Get().(*queryScratch)
	s.pcg.Seed(rand.Uint64(), rand.Uint64())
	s.req.Method = "GET"
	s.req.Client = q.Client
	s.req.Now = now
	if !q.Client.IsValid() {
		s.req.Client = netip.IPv4Unspecified()
	}
	return s
}

func (e *Engine) putScratch(s *queryScratch) {
	clear(s.list[:cap(s.list)]) // do not retain old snapshots
	clear(s.tried[:cap(s.tried)])
	clear(s.order[:cap(s.order)])
	s.list = s.list[:0]
	s.tried = s.tried[:0]
	s.order = s.order[:0]
	s.req.Reset()
	e.scratchPool.Put(s)
}

// Balance chooses members of a farm with its chain. If the farm is unavailable, it follows the
// fallbacks to other farms or a URL. An explain query is a dry run and creates no assignment.
func (e *Engine) Balance(q athena.Question) (c athena.Choice, err error) {
	a, now := e.agent, time.Now()
	cfg, snap := a.Config(), a.Snapshot()
	f := snap.Farm(q.Farm)
	if f == nil {
		return c, e.unknownFarm(q.Farm)
	}
	s := e.getScratch(&q, snap.Clock(now))
	defer e.putScratch(s)
	for range MaxForwards + 1 {
		e.chooseMembers(cfg, f, &q, s, &c)
		if len(c.Members) > 0 {
			return c, nil
		}
		to, reason := f.Forward()
		if c.Why == "" { // keep the reason for the queried farm
			c.Why = reason + describeIneligible(&s.req)
		}
		if q.Explain {
			c.Explain = append(c.Explain, fmt.Sprintf("farm %s: %s; falls back to %s",
				f.Name, human.Printable(reason), formatFallback(to)))
		}
		if to.URL != nil {
			c.Forward = to.URL.String()
			return c, nil
		}
		f = snap.Farm(to.Farm)
		if f == nil {
			return c, nil
		}
	}
	return c, nil
}

// chooseMembers appends up to q.Members distinct members, chosen by the farm's chain, to c.
func (e *Engine) chooseMembers(cfg *config.Config, f *node.Farm, q *athena.Question, s *queryScratch, c *athena.Choice) {
	chain := ChainFor(cfg, f.Name)
	s.req.Farm, s.tried = f, s.tried[:0]
	for range min(max(q.Members, 1), len(f.Candidates)+1) { // a step may add a candidate
		var left []*node.Member
		if q.Explain {
			left = s.explain(chain, f, c)
		} else {
			s.list = chain.AppendCandidates(s.list[:0], &s.req, s.tried)
			s.sort()
			left = chain.Select(&s.req, s.list)
		}
		// A step may reintroduce a member that was already chosen.
		left = slices.DeleteFunc(left, func(m *node.Member) bool { return slices.Contains(s.tried, m) })
		if len(left) == 0 {
			return
		}
		m := left[0]
		s.tried = append(s.tried, m)
		if q.Members > 1 && m.Replica().Addr != "" { // the result lists each name once
			for _, o := range f.Candidates {
				if o != m && isSamePhysical(o, m) {
					s.tried = append(s.tried, o)
				}
			}
		}
		c.Members = append(c.Members, athena.Chosen{Name: m.Name, URL: memberURL(m)})
		if !q.Explain {
			e.assign(m, s.req.Now)
		}
	}
}

// assign counts m as having one more in-flight request, both locally and in the prediction that is
// added to its last beat.
func (e *Engine) assign(m *node.Member, now time.Time) {
	e.assigned.add(m.Live, expectedServiceTime(m), now)
	if m.Node != nil {
		m.Live.Predict(m.Node.Sequence)
	}
}

// sort puts the candidates in tie-break order: reachable first, then by fewest in-flight requests
// per slot, then randomly. Sorting steps are stable, so this decides among equals, such as members
// without pushed statistics, and for chains that do not sort.
func (s *queryScratch) sort() {
	salt := s.req.Rand.Uint64()
	s.order = s.order[:0]
	for _, m := range s.list {
		perSlot := float64(m.Live.Outstanding()) / m.Slots()
		s.order = append(s.order, rankedMember{m, m.Live.Unreachable(s.req.Now), perSlot, node.Mix(salt ^ m.Hash)})
	}
	slices.SortFunc(s.order, func(a, b rankedMember) int {
		if a.unreachable != b.unreachable {
			if a.unreachable {
				return 1
			}
			return -1
		}
		if c := cmp.Compare(a.inFlightPerSlot, b.inFlightPerSlot); c != 0 {
			return c
		}
		return cmp.Compare(a.tieBreak, b.tieBreak)
	})
	for i := range s.order {
		s.list[i] = s.order[i].member
	}
}

// explain runs the chain and appends a description of each step to c.
func (s *queryScratch) explain(chain *candidacy.Chain, f *node.Farm, c *athena.Choice) (left []*node.Member) {
	s.list = candidacy.AppendCandidates(s.list[:0], &s.req, s.tried) // without prefiltering
	s.sort()
	left = slices.Clone(s.list)
	c.Explain = append(c.Explain, fmt.Sprintf("farm %s: candidates %s", f.Name, formatNames(left)))
	if text := describeIneligible(&s.req); text != "" && len(s.tried) == 0 {
		c.Explain = append(c.Explain, "no candidates"+text)
	}
	for _, st := range chain.Explain(&s.req, s.list) {
		left = left[:0]
		for _, m := range st.Kept {
			left = append(left, m.Member)
		}
		line := st.Step + ": " + formatMarks(st.Kept)
		if len(st.Dropped) > 0 {
			line += "; dropped " + formatMarks(st.Dropped)
		}
		c.Explain = append(c.Explain, line)
	}
	return left
}

// formatNames returns a printable list of member names.
func formatNames(members []*node.Member) string {
	all := make([]string, len(members))
	for i, m := range members {
		all[i] = human.Printable(m.Name)
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// formatMarks returns a printable list of members with a step's note on each.
func formatMarks(list []candidacy.Mark) string {
	all := make([]string, len(list))
	for i, m := range list {
		all[i] = human.Printable(m.Member.Name)
		if m.Note != "" {
			all[i] += " (" + human.Printable(m.Note) + ")"
		}
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// formatFallback returns the printable target of a fallback.
func formatFallback(to node.Forward) string {
	if to.URL != nil {
		return to.URL.Redacted()
	}
	return cmp.Or(to.Farm, "nowhere")
}

// describeIneligible lists the first few ineligible members with their reasons.
func describeIneligible(req *candidacy.Request) string {
	all := candidacy.Unfit(req)
	if len(all) == 0 {
		return ""
	}
	return human.Printable(": " + formatMarks(all[:min(len(all), maxReasons)]) + human.AndMore(len(all)-maxReasons))
}
