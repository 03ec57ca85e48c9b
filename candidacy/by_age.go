package candidacy

import (
	"math"
	"slices"
	"time"

	"backhand/gossip/node"
)

// defaultAge follows the mod_backhand white paper. The Apache book has 20s, but both assume one
// beat per second, and five consecutive losses are enough.
const defaultAge = 5 * time.Second

func byAge() Spec {
	return Spec{
		Name: "byAge", Usage: "byAge [SECONDS]",
		Doc: "Drops members whose last beat is older than SECONDS. The default is 5. SECONDS can " +
			"also be a duration (`500ms`) or a number of the member's beat intervals: `6b` drops " +
			"a member that has missed six beats in a row.\n\n" +
			"The age is the time since the beat arrived, plus the age of its metrics when it was " +
			"sent. This host and static servers are never dropped. To expire a static server, " +
			"set `expect_update`.",
		Source: sourceWhitePaper, Example: "byAge 6",
		Make: makeByAge,
	}
}

func makeByAge(a *Args) Step {
	limit := a.Age("SECONDS", Age{Time: defaultAge})
	return Step{
		Ahead: Again, Holds: limit.earliestExpiry, Sifts: true, maxAge: &limit,
		Run: func(req *Request, in []*node.Member) []*node.Member {
			return slices.DeleteFunc(in, func(m *node.Member) bool { return limit.exceededBy(m, req.Now) })
		},
		Note: func(req *Request, m *node.Member) string {
			switch {
			case m.Self:
				return "this host"
			case m.Node == nil:
				return "static server"
			}
			return "age " + m.Age(req.Now).Round(100*time.Millisecond).String()
		},
		Why: "older than " + limit.String(),
	}
}

// earliestExpiry returns the time at which the first of the members reaches the age limit.
func (l Age) earliestExpiry(in []*node.Member) time.Time {
	until := time.Unix(0, math.MaxInt64)
	for _, m := range in {
		if m.Self || m.Node == nil || m.Node.Kept {
			continue
		}
		limit := l.Time
		if l.Beats > 0 {
			limit = min(m.Node.Beats(l.Beats), maxAge)
		}
		if t := m.Node.Heard.Add(limit - m.Node.SampleAge); t.Before(until) {
			until = t
		}
	}
	return until
}

// exceededBy reports whether the member's metrics are strictly older than the limit.
func (l Age) exceededBy(m *node.Member, now time.Time) bool {
	switch {
	case m.Node == nil:
		return false
	case l.Beats > 0:
		return m.Age(now) > m.Node.Beats(l.Beats)
	}
	return m.Age(now) > l.Time
}
