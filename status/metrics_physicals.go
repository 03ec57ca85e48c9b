package status

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Limits on the series for pushed statistics, whose names are chosen by clients and other nodes.
// The statistics of this node and of physicals take precedence.
const (
	maxStatNames  = 128
	maxStatSeries = 4096
)

// physicalMetrics exports the flags set on physicals and farms, and pushed statistics.
type physicalMetrics struct {
	memberOff, memberDrain, memberDown, statsOverdue, updateAge, stat, statsOmitted *prometheus.Desc
	farmOff, farmDown, farmCandidates                                               *prometheus.Desc
}

func newPhysicalMetrics() *physicalMetrics {
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	ofMember := func(name, help string, more ...string) *prometheus.Desc {
		return d(name, help, append([]string{"farm", "member", "id"}, more...)...)
	}
	return &physicalMetrics{
		memberOff: ofMember("backhand_member_off",
			"1 if the static server was manually taken out of service, else 0."),
		memberDrain: ofMember("backhand_member_drain",
			"1 if the static server is draining and receives only its sticky sessions, else 0."),
		memberDown: ofMember("backhand_member_down",
			"1 if an operator, a script or a health check marked the static server down, else 0."),
		statsOverdue: ofMember("backhand_member_out",
			"1 if the static server's pushed statistics are overdue, else 0."),
		updateAge: ofMember("backhand_member_update_age_seconds",
			"Seconds since the static server's statistics were last pushed. Absent before the "+
				"first push."),
		stat: ofMember("backhand_member_stat",
			"Value of a statistic pushed for the member, by name.", "stat"),
		statsOmitted: d("backhand_stats_omitted",
			"Pushed statistics that have no series because there are too many."),
		farmOff: d("backhand_farm_off",
			"1 if the farm was manually taken out of service, else 0. Only for farms that have "+
				"static servers, a forward or a state that was set.", "farm"),
		farmDown: d("backhand_farm_down",
			"1 if the farm was marked down, else 0. For the same farms as backhand_farm_off.",
			"farm"),
		farmCandidates: d("backhand_farm_candidates",
			"Members of the farm that can be chosen; 0 while the farm is off or down. For the "+
				"same farms as backhand_farm_off.", "farm"),
	}
}

func (s *physicalMetrics) descs() []*prometheus.Desc {
	return []*prometheus.Desc{
		s.memberOff, s.memberDrain, s.memberDown, s.statsOverdue, s.updateAge, s.stat, s.statsOmitted, s.farmOff, s.farmDown, s.farmCandidates,
	}
}

func (s *physicalMetrics) collectFarms(e *metricEmitter, snap *node.Snapshot, now time.Time) {
	farms, _ := newFarmViews(snap, now)
	for i := range farms {
		f := &farms[i]
		e.gauge(s.farmOff, BoolToFloat(f.Standing.Off), f.Name)
		e.gauge(s.farmDown, BoolToFloat(f.Standing.Down), f.Name)
		e.gauge(s.farmCandidates, float64(f.Candidates), f.Name)
	}
}

func (s *physicalMetrics) collectMember(e *metricEmitter, r *Row) {
	if r.Standing == nil {
		return
	}
	e.gauge(s.memberOff, BoolToFloat(r.Standing.Off), r.Farm, r.Name, r.ID)
	e.gauge(s.memberDrain, BoolToFloat(r.Standing.Drain), r.Farm, r.Name, r.ID)
	e.gauge(s.memberDown, BoolToFloat(r.Standing.Down), r.Farm, r.Name, r.ID)
	e.gauge(s.statsOverdue, BoolToFloat(r.Standing.Out), r.Farm, r.Name, r.ID)
	if r.UpdateAge != nil {
		e.gauge(s.updateAge, *r.UpdateAge, r.Farm, r.Name, r.ID)
	}
}

// collectStats exports the members' pushed statistics in priority order, up to the limits.
func (s *physicalMetrics) collectStats(e *metricEmitter, members memberList, now time.Time) {
	ranked := slices.Clone(members)
	slices.SortStableFunc(ranked, func(a, b memberEntry) int { return int(a.priority) - int(b.priority) })
	names := map[string]bool{}
	series := 0
	omitted := 0
	for _, m := range ranked {
		stats := newStats(m.member, now)
		if len(stats) == 0 {
			continue
		}
		id := memberID(m.member)
		for _, st := range stats {
			if series == maxStatSeries || (!names[st.Name] && len(names) == maxStatNames) {
				omitted++
				continue
			}
			names[st.Name] = true
			series++
			e.gauge(s.stat, st.Value, human.Printable(m.member.Farm), human.Printable(m.member.Name), id, st.Name)
		}
	}
	e.gauge(s.statsOmitted, float64(omitted))
}
