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
	// anyLoad is a limit at which a member refuses only if it has no free connection.
	anyLoad = 1e6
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
		Source: ours, Example: "orElse 2",
		Make: makeOrElse,
	}
}

func makeOrElse(a *Args) Step {
	hops := a.Int("HOPS", defaultHops, 1)
	kappa := a.Float("KAPPA", 1, 0)
	if hops > maxHops {
		a.Fail("HOPS is %d, want at most %d", hops, maxHops)
	}
	limit := func(req *Request, m *node.Member) (most float64, ok bool) {
		switch farm := req.farm(); {
		case !m.Answers() || m.Self || req.demoted(m):
			return 0, false
		case req.digest <= 0 || farm.Weighted || farm.Uncertain || req.Stream:
			return anyLoad, m.Detailed()
		}
		e := req.estimate(m, 1, node.Nanos(req.Now))
		most = max(defaultKnee.reaches(kappa*req.digest*e.mu)*e.slots, e.slots-1)
		if req.byTraffic {
			// A member that is no busier than expected is still the best choice. In a burst it would
			// otherwise refuse, and pass its requests on to busier ones.
			most = max(most, min(e.busy+1, 1.5*float64(m.Live.Active())/cmp.Or(req.farm().Share, 1)))
		}
		return most, true
	}
	return Step{
		OnlyFirst: true,
		Digest:    usualCost,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			if len(in) == 0 {
				return in
			}
			if most, ok := limit(req, in[0]); ok {
				req.Limit, req.Hops = most, hops
			}
			return in
		},
		Note: func(req *Request, m *node.Member) string {
			if most, ok := limit(req, m); ok && most < anyLoad {
				return fmt.Sprintf("may refuse above %.3g in flight", most)
			}
			return ""
		},
	}
}

// usualCost returns what a request costs at the median member, by what they announced; 0 if that is not known.
func usualCost(_ *node.Farm, in []*node.Member) float64 {
	kept := rankings.Get().(*[]ranked)
	defer rankings.Put(kept)
	list := (*kept)[:0]
	for _, m := range in {
		if m.Service == nil || m.Service.Mu <= 0 {
			continue
		}
		list = append(list, ranked{figure: defaultKnee.at(float64(m.Service.Active())/m.Slots()) / m.Service.Mu})
	}
	*kept = list
	if len(list) == 0 {
		return 0
	}
	slices.SortFunc(list, compareFigures)
	return list[len(list)/2].figure
}
