package status

import (
	"github.com/prometheus/client_golang/prometheus"

	"backhand/gossip/text/human"
)

// Split describes how a route divides its clients between farms. The maps are read-only, and hold
// percentages by farm.
type Split struct {
	Shares     map[string]int `json:"shares"` // in effect
	File       map[string]int `json:"file"`   // as configured
	Overridden bool           `json:"overridden"`
	By         string         `json:"by,omitempty"` // the operator who set the override
}

// splitMetrics exports the shares of routes. They are configured, so no limit is needed.
type splitMetrics struct{ share, overridden *prometheus.Desc }

func newSplitMetrics() *splitMetrics {
	return &splitMetrics{
		share: prometheus.NewDesc("backhand_split_share",
			"Share of a route's clients that its split assigns to the farm, from 0 to 1.",
			[]string{"route", "farm"}, nil),
		overridden: prometheus.NewDesc("backhand_split_overridden",
			"1 if the route's shares come from backhand split, 0 if from the configuration file.",
			[]string{"route"}, nil),
	}
}

func (s *splitMetrics) descs() []*prometheus.Desc { return []*prometheus.Desc{s.share, s.overridden} }

func (s *splitMetrics) collect(e *metricEmitter, routes []Route) {
	for _, r := range routes {
		if r.Split == nil {
			continue
		}
		e.gauge(s.overridden, BoolToFloat(r.Split.Overridden), routeLabel(r.Name))
		for farm, percent := range r.Split.Shares {
			e.gauge(s.share, float64(percent)/100, routeLabel(r.Name), human.Printable(farm))
		}
	}
}
