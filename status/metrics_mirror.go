package status

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/text/human"
)

// Mirror is the status of a mirror target: another agent that receives this agent's Athena updates.
type Mirror struct {
	To          string    // URL
	Updated     time.Time // time of the last accepted update; zero if none
	Failures    uint64    // failed attempts since the target was configured
	Differences int       // differences between its configuration and ours
	Failing     bool      // the last attempt failed
}

// mirrorMetrics exports the status of mirror targets. They are configured, so no limit is needed.
type mirrorMetrics struct{ up, updateAge, failures, differences *prometheus.Desc }

func newMirrorMetrics() *mirrorMetrics {
	d := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"engine"}, nil)
	}
	return &mirrorMetrics{
		up: d("backhand_mirror_up",
			"1 if the last update to the mirror target succeeded, 0 if it failed or none was "+
				"sent yet."),
		updateAge: d("backhand_mirror_age_seconds",
			"Seconds since the mirror target last accepted an update. Without changes, an empty "+
				"update is sent every 10 seconds. Absent before the first success."),
		failures: d("backhand_mirror_failures_total",
			"Failed updates to the mirror target since it was configured."),
		differences: d("backhand_mirror_differences",
			"Farms and static servers that differ between the mirror target's configuration and "+
				"this agent's."),
	}
}

func (s *mirrorMetrics) descs() []*prometheus.Desc {
	return []*prometheus.Desc{s.up, s.updateAge, s.failures, s.differences}
}

func (s *mirrorMetrics) collect(e *metricEmitter, all []Mirror, now time.Time) {
	for _, m := range all {
		to := human.Printable(m.To)
		e.gauge(s.up, BoolToFloat(!m.Failing && !m.Updated.IsZero()), to)
		if !m.Updated.IsZero() {
			e.gauge(s.updateAge, max(0, now.Sub(m.Updated)).Seconds(), to)
		}
		e.counter(s.failures, m.Failures, to)
		e.gauge(s.differences, float64(m.Differences), to)
	}
}
