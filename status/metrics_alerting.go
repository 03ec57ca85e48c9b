package status

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// userSeries are the figures that alarms need. Those of farms are of all fronts together, so that each agent has the same: take
// their max, never their sum.
type userSeries struct {
	all []*prometheus.Desc

	level, fronts, uncounted, certificate, unordered           *prometheus.Desc
	requests, errors, p50, p99, members, canServe, busy, spare *prometheus.Desc
	out, failing                                               *prometheus.Desc
}

func newUserSeries() *userSeries {
	u := &userSeries{}
	d := func(name, help string, labels ...string) *prometheus.Desc {
		u.all = append(u.all, prometheus.NewDesc(name, help, labels, nil))
		return u.all[len(u.all)-1]
	}
	const ofAll = ", across all load balancers, over the last 10 s."
	u.level = d("backhand_verdict_level",
		"Overall status, as on the status page: 0 healthy, 1 warning, 2 clients get errors.")
	u.fronts = d("backhand_fronts",
		"Load balancers that had client requests in the last 10 s and are counted in the "+
			"farm metrics.")
	u.uncounted = d("backhand_nodes_uncounted",
		"Live nodes whose agents are too old to report their client traffic.")
	u.certificate = d("backhand_certificate_end_timestamp_seconds",
		"Expiry of a certificate on this agent, as a Unix timestamp.", "names")
	u.unordered = d("backhand_certificate_failing",
		"1 if the last attempt to order or load the certificate failed, else 0.", "names")
	u.requests = d("backhand_farm_requests_per_second",
		"Client requests per second to the farm"+ofAll, "farm")
	u.errors = d("backhand_farm_errors_per_second",
		"Requests per second with a status of 500 or above or an aborted response"+ofAll, "farm")
	u.p50 = d("backhand_farm_wait_p50_seconds",
		"Median time to the response headers"+ofAll, "farm")
	u.p99 = d("backhand_farm_wait_p99_seconds",
		"99th percentile of the time to the response headers"+ofAll, "farm")
	u.members = d("backhand_farm_members",
		"Known members of the farm, in any state.", "farm")
	u.canServe = d("backhand_farm_members_serving",
		"Available members of the farm: candidates that are reachable and not silent.",
		"farm")
	u.busy = d("backhand_farm_busy_ratio",
		"Utilization of the farm's available members, from 0 to 1. Absent if unknown.",
		"farm")
	u.spare = d("backhand_farm_members_spare",
		"Members that the farm could lose, largest first, with the rest staying below 95% "+
			"utilization. Absent if unknown.", "farm")
	u.out = d("backhand_member_out_timestamp_seconds",
		"When a member, or a node without a farm, went out of service, as a Unix timestamp. "+
			"The condition is lost (unavailable) or aside (in maintenance). Absent while it is "+
			"up.", "farm", "member", "id", "condition")
	u.failing = d("backhand_member_failing",
		"1 while the member is up but more than 2% of its requests fail. Absent otherwise.",
		"farm", "member", "id")
	return u
}

func (u *userSeries) collect(e *emitter, y *survey) {
	e.gauge(u.level, float64(y.verdict(y.causes()).Level))
	e.gauge(u.fronts, float64(y.fronts))
	e.gauge(u.uncounted, float64(y.uncounted.n))
	for _, c := range y.info.Certificates {
		names := cut(clean(strings.Join(c.Names, ",")), maxEventText)
		e.gauge(u.unordered, truth(c.Error != ""), names)
		if !c.Until.IsZero() {
			e.gauge(u.certificate, float64(c.Until.Unix()), names)
		}
	}
	for _, f := range y.farms {
		u.collectFarm(e, f.figures(nil), f.routed)
	}
	told := 0
	for i := range y.members {
		m := &y.members[i]
		if m.condition.lasting() == Well || told == maxSeries {
			continue
		}
		told++
		if r := y.row(m); m.condition == Failing {
			e.gauge(u.failing, 1, r.Farm, r.Name, r.ID)
		} else {
			e.gauge(u.out, float64(r.Since.Unix()), r.Farm, r.Name, r.ID, string(r.Condition))
		}
	}
}

func (u *userSeries) collectFarm(e *emitter, f FarmFigures, routed bool) {
	e.gauge(u.requests, f.Rate, f.Name)
	e.gauge(u.errors, f.Errors, f.Name)
	if f.P99 > 0 {
		e.gauge(u.p50, f.P50, f.Name)
		e.gauge(u.p99, f.P99, f.Name)
	}
	if f.Members == 0 && !routed {
		return // they stand in the file of another front
	}
	e.gauge(u.members, float64(f.Members), f.Name)
	e.gauge(u.canServe, float64(f.CanServe), f.Name)
	if f.Busy != nil {
		e.gauge(u.busy, *f.Busy, f.Name)
	}
	if f.Spare != nil {
		e.gauge(u.spare, float64(*f.Spare), f.Name)
	}
}
