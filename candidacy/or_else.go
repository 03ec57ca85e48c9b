package candidacy

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"backhand/gossip/node"
)

const (
	defaultHops = 2
	maxHops     = 8
	// noLoadLimit is so high that a member refuses only if it has no free connection.
	noLoadLimit = 1e6
	// Static files that take less than maxQuickFileShare of a mean request do not wait for a busy
	// member's workers, so a refusal would only add a round trip.
	maxQuickFileShare = 0.25
	// soleFrontShare is the share of the traffic from which a front counts as the only one. It
	// allows for a standby or a member that gets a few requests, such as those of a monitor.
	soleFrontShare = 0.95
)

func orElse() Spec {
	return Spec{
		Name: "orElse", Usage: "orElse [HOPS [KAPPA]]",
		Doc: "Lets a busy member refuse the request, so that another member is chosen. The chain " +
			"then runs again without that member. After HOPS refusals (default 2, at most 8), " +
			"the next member must accept. Each refusal costs a round trip.\n\n" +
			"A member refuses if it has no free connection. It also refuses if it is at " +
			"capacity, is busier than byTraffic expected, and costs more than KAPPA (default 1) " +
			"times a member with a tenth more than the farm's average load. If weights differ, " +
			"members do not refuse because of load, since a canary would receive those requests. " +
			"Nor do they after byTraffic if this host balances at least 95% of the cluster's " +
			"requests, since it already knows their load. Static servers never refuse. Static " +
			"files that take less than a quarter of a mean request are refused only above three " +
			"times the capacity.\n\n" +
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
		case !m.Answers() || m.Self:
			return 0, false
		case req.digest <= 0 || farm.Weighted || farm.Uncertain || req.Stream || req.newSession:
			return noLoadLimit, m.Detailed()
		case req.rankedByTraffic && farm.Share >= soleFrontShare:
			// byTraffic has seen all of the load. The member would exceed a limit only because
			// later requests, which were placed with this one in mind, have overtaken it.
			return noLoadLimit, m.Detailed()
		}
		s := scoring{req: req, farm: req.farm(), weight: 1, now: node.Nanos(req.Now)}
		class := req.class()
		slowness := max(m.Penalty(class).Slowness, 1)
		maxInFlight = m.Capacity() - 1
		if cost := kappa * req.digest / slowness; cost > 1 {
			maxInFlight = math.Cbrt(cost) * m.Capacity() // the inverse of the default costCurve
		}
		if req.rankedByTraffic {
			// A member that is no busier than expected is still the best choice. In a burst it
			// would otherwise refuse, and pass its requests on to busier ones.
			maxInFlight = max(maxInFlight, min(s.activeRequests(m)+1, 1.5*float64(m.Live.Active())/cmp.Or(req.farm().Share, 1)))
		}
		if took := m.Live.FileTime(class); took > 0 && took.Seconds()*req.farm().Mu < maxQuickFileShare {
			maxInFlight = max(maxInFlight, maxLoadForFiles*m.Capacity())
		}
		return maxInFlight, true
	}
	return Step{
		OnlyFirst: true,
		Digest:    farmCost,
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

// farmCost returns the cost of a request at a tenth above the farm's average utilization. It is 0
// if that is unknown, or if a demoted member could receive the refused requests.
func farmCost(farm *node.Farm, in []*node.Member) float64 {
	if farm == nil || farm.Mu <= 0 || slices.ContainsFunc(in, func(m *node.Member) bool { return !m.Demoted.IsZero() }) {
		return 0
	}
	return (&costCurve{defaultCostSlope, defaultCostExponent}).costAt(1.1 * farm.Level * farm.Mu)
}
