package candidacy

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
)

// Stage is the result of one step in [Chain.Explain].
type Stage struct {
	Step    string // text of the step
	Kept    []Mark // in output order
	Dropped []Mark // in input order
}

// Mark is a member with an annotation.
type Mark struct {
	Member *node.Member
	Note   string // short reason for dropping it, or the value it was sorted by; may be ""
}

// Unfit returns the ineligible members of the request's farm, in farm order, with reasons such as
//
//	off, "new disks", for 3m0s
//	drain
//	out: no statistics for 12s
//	the farm is down, "night of the backup"
//
// Members that are excluded only because they were already tried are not included.
func Unfit(req *Request) []Mark {
	f := req.farm()
	var out []Mark
	for _, m := range f.Members {
		reason := m.Unfit()
		switch {
		case reason == "" && f.Standing.Fit():
			continue
		case reason == "":
			reason = "the farm is " + describeStanding(&f.Standing, time.Time{}, req.Now)
		case m.Physical != nil:
			reason = describeStanding(&m.Physical.Standing, m.Physical.Updated, req.Now)
		}
		out = append(out, Mark{Member: m, Note: reason})
	}
	return out
}

// describeStanding says why a physical or farm is ineligible. updated is its last statistics push.
func describeStanding(s *node.Standing, updated, now time.Time) string {
	var states []string
	switch {
	case s.Off:
		states = append(states, "off")
	case s.Drain:
		states = append(states, "drain")
	}
	if s.Down {
		states = append(states, "down")
	}
	note := strings.Join(states, " and ")
	if note != "" && s.Why != "" {
		note += fmt.Sprintf(", %q", s.Why) // untrusted input
	}
	if note != "" && !s.Since.IsZero() {
		note += ", for " + roundAge(now.Sub(s.Since))
	}
	if !s.Out {
		return note
	}
	out := "out: no statistics yet"
	if !updated.IsZero() {
		out = "out: no statistics for " + roundAge(now.Sub(updated))
	}
	if note == "" {
		return out
	}
	return note + "; " + out
}

func roundAge(d time.Duration) string { return max(0, d).Round(time.Second).String() }

// Explain runs the chain like Select and reports what each step did. It uses the request's Rand in
// the same way, so the same seed gives the same choice. It does not advance a round robin.
func (c *Chain) Explain(req *Request, in []*node.Member) []Stage {
	stages := make([]Stage, 0, len(c.steps))
	req.precomputed, req.explaining = nil, true
	defer func() { req.explaining = false }()
	if req.Sessions != nil {
		if m := c.followPin(req); m != nil {
			stages = append(stages, c.explainPin(req, in, m))
			c.keepOnly(req, in, m)
			return stages
		}
	}
	for i, s := range c.steps {
		before := slices.Clone(in)
		note := func(m *node.Member) string {
			if s.Note == nil {
				return ""
			}
			return s.Note(req, m)
		}
		if s.Shuffles {
			shuffle(req, in, c.numKeptByNextStep(i, len(in))) // use Rand exactly as Select does
		} else {
			req.digest = c.stepDigest(i, req, in)
			in = s.Run(req, in)
		}
		st := Stage{Step: c.stepTexts[i]}
		for _, m := range in {
			st.Kept = append(st.Kept, Mark{Member: m, Note: note(m)})
		}
		for _, m := range before {
			if !slices.Contains(in, m) {
				st.Dropped = append(st.Dropped, Mark{Member: m, Note: joinDropReason(s.Why, note(m))})
			}
		}
		stages = append(stages, st)
	}
	return stages
}

func joinDropReason(reason, note string) string {
	if reason == "" || note == "" {
		return reason + note
	}
	return reason + ": " + note
}
