package candidacy

import (
	"cmp"
	"fmt"
	"slices"

	"backhand/gossip/node"
)

const (
	defaultHops = 2
	maxHops     = 8
	// noLoadLimit is so high that a member refuses only if it has no free connection.
	noLoadLimit = 1e6
)

func orElse() Spec {
	return Spec{
		Name: "orElse", Usage: "orElse [HOPS [KAPPA]]",
		Doc: "Lets a busy member refuse the request, so that another member is chosen. The chain " +
			"then runs again without that member. After HOPS refusals (default 2, at most 8), " +
			"the next member must accept. Each refusal costs a round trip.\n\n" +
			"A member refuses if it has no free connection. It also refuses if it is at " +
			"capacity, is busier than byTraffic expected, and costs more than KAPPA (default 1) " +
			"times the farm's median. If weights differ, members do not refuse because of load, " +
			"since a canary would receive those requests. Physicals never refuse.\n\n" +
			"Put orElse after all steps that drop or reorder candidates.",
		Source: sourceBackhand, Example: "orElse 2",
		Make: makeOrElse,
	}
}

func makeOrElse(a *Args) Step {
	hops := a.Int("HOPS", defaultHops, 1)
	kappa := a.Float("KAPPA", 1, 0)
	if hops > maxHops {
		a.Fail("HOPS is %d, want at most %d", hops, maxHops)
	}
	limit := func(req *Request, m *node.Member) (maxInFlight float64, ok bool) {
		switch farm := req.farm(); {
		case !m.Answers() || m.Self || req.isDemoted(m):
			return 0, false
		case req.digest <= 0 || farm.Weighted || farm.Uncertain || req.Stream:
			return noLoadLimit, m.Detailed()
		}
		e := req.estimateLoad(m, 1, node.Nanos(req.Now))
		maxInFlight = max(defaultCostCurve.utilizationAt(kappa*req.digest*e.serviceRate)*e.slots, e.slots-1)
		if req.rankedByTraffic {
			// A member that is no busier than expected is still the best choice. In a burst it
			// would otherwise refuse, and pass its requests on to busier ones.
			maxInFlight = max(maxInFlight, min(e.inFlight+1, 1.5*float64(m.Live.Active())/cmp.Or(req.farm().Share, 1)))
		}
		return maxInFlight, true
	}
	return Step{
		OnlyFirst: true,
		Digest:    medianCost,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			if len(in) == 0 {
				return in
			}
			if maxInFlight, ok := limit(req, in[0]); ok {
				req.Limit, req.Hops = maxInFlight, hops
			}
			return in
		},
		Note: func(req *Request, m *node.Member) string {
			if maxInFlight, ok := limit(req, m); ok && maxInFlight < noLoadLimit {
				return fmt.Sprintf("may refuse above %.3g in flight", maxInFlight)
			}
			return ""
		},
	}
}

// medianCost returns the median cost of a request according to the beats, or 0 if unknown.
func medianCost(_ *node.Farm, in []*node.Member) float64 {
	buf := rankingPool.Get().(*[]rankedMember)
	defer rankingPool.Put(buf)
	list := (*buf)[:0]
	for _, m := range in {
		if m.Service == nil || m.Service.Mu <= 0 {
			continue
		}
		list = append(list, rankedMember{sortKey: defaultCostCurve.costAt(float64(m.Service.Active())/m.Slots()) / m.Service.Mu})
	}
	*buf = list
	if len(list) == 0 {
		return 0
	}
	slices.SortFunc(list, compareSortKeys)
	return list[len(list)/2].sortKey
}
