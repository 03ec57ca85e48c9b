package main

import "fmt"

// target is a performance goal for backhand and the measured result.
type target struct {
	Description string  `json:"what"`
	Want        string  `json:"want"`
	Got         string  `json:"got"` // "-" if not measured or void
	Limit       float64 `json:"most"`
	Measured    spread  `json:"is"`
}

func (t target) verdict() string {
	switch {
	case t.Measured.N == 0:
		return ""
	case t.Measured.Median <= t.Limit:
		return "met"
	}
	return "**missed**"
}

func newTarget(description string, limit float64, measured spread) target {
	return target{description, fmt.Sprintf("at most %v", limit), measured.format("%.3f"), limit, measured}
}

// balancingTargets returns the targets for auto, evaluated on the medians of the repetitions.
func balancingTargets(o options, all samples) (list []target) {
	for _, s := range o.scenarios {
		for _, g := range s.groups(o) {
			at := seriesKey{g.Scenario, g.Fronts, g.Gossip.Seconds(), keyAuto}
			switch g.Scenario {
			case keyMain:
				list = append(list, mainTargets(all, at)...)
			case keyGossip:
				baseline := at
				baseline.Gossip = defaultBeatInterval.Seconds()
				if at != baseline {
					off := all.ratio(at, baseline, meanOf)
					list = append(list, newTarget(fmt.Sprintf("mean with beats every %v / every %v", g.Gossip, defaultBeatInterval), 1.05, off))
				}
			case keyError:
				list = append(list, newTarget("a member returns 500: failed requests, % of all", .3, all.metricSpread(at, failedPercent)))
			case keySlow:
				list = append(list, newTarget("p99 in the 10 s after a slowdown / before", 1.3,
					all.metricSpread(at, slowdownP99Ratio)))
			}
		}
	}
	return list
}

// maxRatioToIdeal returns the limit on auto's mean latency relative to the ideal's.
func maxRatioToIdeal(fronts int) (limit float64, ok bool) {
	limit, ok = map[int]float64{1: 1.05, 4: 1.10, 12: 1.15, 24: 1.20}[fronts]
	return limit, ok
}

func mainTargets(all samples, at seriesKey) (list []target) {
	against := func(policy, description string, limit float64, figure func(sample) float64) {
		other := at
		other.Policy = policy
		list = append(list, newTarget(fmt.Sprintf("F = %d: %s / %s", at.Fronts, description, policy), limit, all.ratio(at, other, figure)))
	}
	list = append(list, newTarget(fmt.Sprintf("F = %d: failed requests, %% of all", at.Fronts), 0, all.metricSpread(at, failedPercent)))
	if limit, ok := maxRatioToIdeal(at.Fronts); ok {
		against(keyIdeal, "mean", limit, meanOf)
	}
	for _, rival := range []string{keyLeastConn, keyRandom2, keyNginx} {
		against(rival, "mean", 1, meanOf)
		against(rival, "p99", 1, p99Of)
	}
	if at.Fronts == 24 {
		against(keyLeastConn, "p99", .5, p99Of)
	}
	return list
}
