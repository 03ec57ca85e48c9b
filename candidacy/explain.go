package candidacy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Stage is the result of one step in [Chain.Explain].
type Stage struct {
	Step    string `json:"step"`    // text of the step
	Kept    []Mark `json:"kept"`    // in output order
	Dropped []Mark `json:"dropped"` // in input order
}

// Mark is a member with an annotation. Its texts are printable.
type Mark struct {
	Member  *node.Member `json:"-"` // nil in a proxy.Explanation
	Name    string       `json:"name"`
	Address string       `json:"address"` // host:port
	Self    bool         `json:"self,omitempty"`
	Note    string       `json:"note,omitempty"` // why it was dropped, or the value it was sorted by
}

// NewMark returns the Mark of a member.
func NewMark(m *node.Member, note string) Mark {
	return Mark{m, human.Printable(m.Name), human.Printable(cmp.Or(m.Replica().Addr, m.HostPort())), m.Self, human.Printable(note)}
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
		out = append(out, NewMark(m, reason))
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
	req.ForgetSession()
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
		st := Stage{Step: c.stepTexts[i], Kept: []Mark{}, Dropped: []Mark{}}
		for _, m := range in {
			st.Kept = append(st.Kept, NewMark(m, note(m)))
		}
		for _, m := range before {
			if !slices.Contains(in, m) {
				st.Dropped = append(st.Dropped, NewMark(m, joinDropReason(s.Why, note(m))))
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
