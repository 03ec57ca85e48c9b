package status

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/text/human"
	"backhand/gossip/text/tabular"
)

// alertingMetrics are the metrics meant for alerts. Farm metrics cover all fronts and are the same
// on every agent, so aggregate them with max, never with sum.
type alertingMetrics struct {
	descs []*prometheus.Desc

	verdictLevel, fronts, certStart, certExpiry, certFailing                         *prometheus.Desc
	requests, errors, p50, p99, members, availableMembers, utilization, spareMembers *prometheus.Desc
	abandoned, outOfServiceSince, memberFailing, dnsPublished, dnsSilent             *prometheus.Desc
}

func newAlertingMetrics() *alertingMetrics {
	u := &alertingMetrics{}
	d := func(name, help string, labels ...string) *prometheus.Desc {
		u.descs = append(u.descs, prometheus.NewDesc(name, help, labels, nil))
		return u.descs[len(u.descs)-1]
	}
	const ofAll = ", across all fronts, over the last 10 s."
	u.verdictLevel = d("backhand_verdict_level",
		"Overall status, as on the status page: 0 healthy, 1 warning, 2 clients get errors.")
	u.fronts = d("backhand_fronts",
		"Fronts that had client requests in the last 10 s and are counted in the "+
			"farm metrics.")
	u.certStart = d("backhand_certificate_start_timestamp_seconds",
		"Start of the validity of a certificate on this agent, as a Unix timestamp.", "names")
	u.certExpiry = d("backhand_certificate_end_timestamp_seconds",
		"Expiry of a certificate on this agent, as a Unix timestamp.", "names")
	u.certFailing = d("backhand_certificate_failing",
		"1 if the last attempt to order or load the certificate failed, else 0.", "names")
	u.requests = d("backhand_farm_requests_per_second",
		"Client requests per second to the farm"+ofAll, "farm")
	u.errors = d("backhand_farm_errors_per_second",
		"5xx or aborted responses per second"+ofAll, "farm")
	u.abandoned = d("backhand_farm_abandoned_per_second",
		"Requests per second whose clients left after waiting far longer than usual"+ofAll, "farm")
	u.p50 = d("backhand_farm_wait_p50_seconds",
		"Median time to the response headers"+ofAll, "farm")
	u.p99 = d("backhand_farm_wait_p99_seconds",
		"99th percentile of the time to the response headers"+ofAll, "farm")
	u.members = d("backhand_farm_members",
		"Known members of the farm, in any state.", "farm")
	u.availableMembers = d("backhand_farm_members_serving",
		"Available members of the farm: candidates that are reachable and not silent.",
		"farm")
	u.utilization = d("backhand_farm_busy_ratio",
		"Utilization of the farm's available members, from 0 to 1. Absent if unknown.",
		"farm")
	u.spareMembers = d("backhand_farm_members_spare",
		"Members that the farm could lose, largest first, with the rest staying below 75% "+
			"utilization. Absent if unknown.", "farm")
	u.outOfServiceSince = d("backhand_member_out_timestamp_seconds",
		"When a member, or a node without a farm, went out of service, as a Unix timestamp. "+
			"The condition is lost (unavailable) or aside (in maintenance). Absent while it is "+
			"up.", "farm", "member", "id", "condition")
	u.memberFailing = d("backhand_member_failing",
		"1 while the member is up but more than 2% of its requests fail, or they hang. Absent otherwise.",
		"farm", "member", "id")
	u.dnsPublished = d("backhand_dns_address_published",
		"1 if the name has this address of dns_failover.hosts, else 0. Other addresses appear only "+
			"while they are dead. Absent while no name server responds.", "name", "host", "address")
	u.dnsSilent = d("backhand_dns_address_silent",
		"1 if the address has failed this agent's probes for 10 s, else 0.", "name", "host", "address")
	return u
}

func (u *alertingMetrics) collect(e *metricEmitter, cs *clusterStatus) {
	e.gauge(u.verdictLevel, float64(cs.verdict(cs.causes()).Level))
	e.gauge(u.fronts, float64(cs.activeFronts))
	u.collectCertificates(e, cs.info.Certificates)
	for _, a := range newDNSAddresses(cs.info.DNSAddresses) {
		if (a.Host != "" && a.State == "") || a.Silent {
			e.gauge(u.dnsPublished, BoolToFloat(a.Published), a.Name, a.Host, a.Address)
			e.gauge(u.dnsSilent, BoolToFloat(a.Silent), a.Name, a.Host, a.Address)
		}
	}
	for _, f := range cs.farms {
		u.collectFarm(e, f.newFarmFigures(nil, cs.now), f.hasRoute)
		e.gauge(u.abandoned, f.traffic.Abandoned, human.Printable(f.name))
	}
	emitted := 0
	for i := range cs.members {
		m := &cs.members[i]
		if m.condition.IgnoringFull() == Well || emitted == maxMemberSeries {
			continue
		}
		emitted++
		r := cs.newRow(m)
		if m.condition == Failing {
			e.gauge(u.memberFailing, 1, r.Farm, r.Name, r.ID)
		} else {
			e.gauge(u.outOfServiceSince, float64(r.Since.Unix()), r.Farm, r.Name, r.ID, string(r.Condition))
		}
	}
}

// collectCertificates emits one set of series per list of names. Of several certificates with the
// same names, such as an RSA and an ECDSA one, it describes the first to expire.
func (u *alertingMetrics) collectCertificates(e *metricEmitter, all []Certificate) {
	first, failing := map[string]Certificate{}, map[string]bool{}
	for _, c := range all {
		names := tabular.Truncate(human.Printable(strings.Join(c.Names, ",")), maxEventText)
		failing[names] = failing[names] || c.Error != ""
		if o, seen := first[names]; !c.Until.IsZero() && (!seen || c.Until.Before(o.Until)) {
			first[names] = c
		}
	}
	for names, failed := range failing {
		e.gauge(u.certFailing, BoolToFloat(failed), names)
	}
	for names, c := range first {
		e.gauge(u.certExpiry, float64(c.Until.Unix()), names)
		if !c.From.IsZero() {
			e.gauge(u.certStart, float64(c.From.Unix()), names)
		}
	}
}

func (u *alertingMetrics) collectFarm(e *metricEmitter, f FarmFigures, routed bool) {
	e.gauge(u.requests, f.Rate, f.Name)
	e.gauge(u.errors, f.Errors, f.Name)
	if f.P99 > 0 {
		e.gauge(u.p50, f.P50, f.Name)
		e.gauge(u.p99, f.P99, f.Name)
	}
	if f.Members == 0 && !routed {
		return // the members are configured on another front
	}
	e.gauge(u.members, float64(f.Members), f.Name)
	e.gauge(u.availableMembers, float64(f.CanServe), f.Name)
	if f.Busy != nil {
		e.gauge(u.utilization, *f.Busy, f.Name)
	}
	if f.Spare != nil {
		e.gauge(u.spareMembers, float64(*f.Spare), f.Name)
	}
}
