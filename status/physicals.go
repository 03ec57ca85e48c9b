package status

import (
	"cmp"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Standing holds the administrative and health flags of a physical or farm. They are independent,
// and it accepts requests only if none is set.
type Standing struct {
	Off   bool      `json:"off"`            // manually taken out of service
	Drain bool      `json:"drain"`          // gets only its sticky sessions; physicals only
	Down  bool      `json:"down"`           // marked unhealthy by an operator, script or check
	Out   bool      `json:"out"`            // pushed statistics are overdue; physicals only
	Why   string    `json:"why,omitempty"`  // reason given for Off, Drain or Down
	Since time.Time `json:"since,omitzero"` // time of the last change; zero if unknown
}

func newStanding(s *node.Standing) *Standing {
	return &Standing{Off: s.Off, Drain: s.Drain, Down: s.Down, Out: s.Out, Why: human.Printable(s.Why), Since: s.Since.Round(0)}
}

// Forwards are the fallbacks of a farm or physical. Each is a farm name or a URL.
type Forwards struct {
	Off  string `json:"off,omitempty"`  // used while it is off
	Down string `json:"down,omitempty"` // used while it is down or out, or has no eligible member
}

func newForwards(f node.Forwards) *Forwards {
	if f.Off.IsZero() && f.Down.IsZero() {
		return nil
	}
	return &Forwards{Off: forwardText(f.Off), Down: forwardText(f.Down)}
}

// forwardText formats a fallback as configured, without a password or query, which may be secret.
func forwardText(f node.Forward) string {
	if f.URL != nil {
		text, _, _ := strings.Cut(f.URL.Redacted(), "?")
		return human.Printable(text)
	}
	return human.Printable(f.Farm)
}

// fillPhysical sets the fields of r that are specific to physicals.
func (r *Row) fillPhysical(p *node.Physical, now time.Time) {
	r.Standing, r.Forwards = newStanding(&p.Standing), newForwards(p.Forwards)
	r.Capacity = FiniteOrZero(p.Capacity)
	r.Weight = FiniteOrZero(cmp.Or(p.Weight, 1))
	r.Labels = newLabels(p.Labels)
	if !p.Updated.IsZero() {
		age := max(0, now.Sub(p.Updated)).Seconds()
		r.UpdateAge = &age
	}
}

// Stat is a statistic pushed through the Athena API.
type Stat struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Age   float64 `json:"age_seconds"` // since the push or, for another node, since its beat
}

// newStats returns a member's pushed statistics.
func newStats(m *node.Member, now time.Time) []Stat {
	var all []node.Stat
	switch {
	case m.Physical != nil:
		all = m.Physical.Stats
	case m.Service != nil:
		all = m.Service.Pushed
	}
	var out []Stat
	for _, s := range all {
		age := m.Age(now)
		if !s.At.IsZero() {
			age = max(0, now.Sub(s.At))
		}
		out = append(out, Stat{Name: human.Printable(s.Name), Value: FiniteOrZero(s.Value), Age: age.Seconds()})
	}
	return out
}
