package candidacy

import (
	"fmt"
	"slices"
	"time"

	"backhand/gossip/node"
)

const (
	defaultSlowStart = 30 * time.Second
	maxSlowStart     = time.Hour
)

func bySlowStart() Spec {
	return Spec{
		Name: "bySlowStart", Usage: "bySlowStart [SECONDS]",
		Doc: "Ramps up the traffic to a new member over SECONDS. The default is 30. SECONDS can " +
			"also be a duration (`5m`), up to `1h`.\n\n" +
			"The ramp is linear: after a third of the time, the member is a candidate for a " +
			"random third of the requests. It starts when this host sees the member become " +
			"eligible: after it joins, restarts, recovers or stops draining. If all candidates " +
			"would be dropped, all are kept. A member keeps the sessions that a later `bySession` " +
			"would send to it.",
		Source: sourceBackhand, Example: "bySlowStart 30s",
		Make: makeBySlowStart,
	}
}

func makeBySlowStart(a *Args) Step {
	s := &slowStart{duration: a.Seconds("SECONDS", defaultSlowStart, maxSlowStart)}
	return Step{
		isPreference: true, slowStart: s,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			return filterOrKeepAll(in, func(m *node.Member) bool {
				fraction := s.trafficFraction(req, m)
				return fraction >= 1 || req.Rand.Float64() < fraction || s.holdsSession(req, m)
			})
		},
		Note: func(req *Request, m *node.Member) string {
			fraction := s.trafficFraction(req, m)
			if fraction >= 1 {
				return ""
			}
			return fmt.Sprintf("eligible for %v, kept for %.0f%% of requests",
				time.Duration(fraction*float64(s.duration)).Round(100*time.Millisecond), 100*fraction)
		},
		Why: "in slow start",
	}
}

// slowStart is the configuration of a bySlowStart step.
type slowStart struct {
	duration time.Duration
	sessions []*sessionMatcher // of the later steps
}

// exemptSessionsFromSlowStart tells each bySlowStart about the bySession steps that follow it.
func (c *Chain) exemptSessionsFromSlowStart() {
	var later []*sessionMatcher
	for _, s := range slices.Backward(c.steps) {
		switch {
		case s.sessionMatcher != nil:
			later = append(later, s.sessionMatcher)
		case s.slowStart != nil:
			s.slowStart.sessions = later
		}
	}
}

func (s *slowStart) holdsSession(req *Request, m *node.Member) bool {
	return slices.ContainsFunc(s.sessions, func(sm *sessionMatcher) bool { return sm.findOwner(req, []*node.Member{m}) == m })
}

// trafficFraction returns the fraction of requests for which m stays a candidate. It can exceed 1.
func (s *slowStart) trafficFraction(req *Request, m *node.Member) float64 {
	since := m.Live.Since()
	if since.IsZero() {
		return 1 // unknown, for example for a member that bySession added back
	}
	return max(0, float64(req.Now.Sub(since))/float64(s.duration))
}

// filterOrKeepAll filters in by keep, unless no member passes. It calls keep once each, in order.
func filterOrKeepAll(in []*node.Member, keep func(*node.Member) bool) []*node.Member {
	n := 0
	for _, m := range in {
		if keep(m) {
			in[n] = m
			n++
		}
	}
	if n == 0 {
		return in // in is unmodified
	}
	clear(in[n:])
	return in[:n]
}
