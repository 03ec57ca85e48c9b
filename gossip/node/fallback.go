package node

import (
	"fmt"
	"strings"
	"time"
)

// Forward returns where requests go for which nobody of the farm was chosen, and why they do, in words for pages: to the
// forward for off while the farm is off, or all its members are; else to the one for down, whatever the cause. Neither takes the
// place of the other (mod_athena told the two apart).
func (f *Farm) Forward() (to Forward, why string) {
	switch {
	case !f.Standing.Fit():
		why = "it is " + f.Standing.Reason()
	case len(f.Candidates) > 0:
		why = fmt.Sprintf("none of its %d candidates remains", len(f.Candidates))
	case f.allOff():
		return f.Forwards.Off, "all its members are off or draining"
	default:
		why = "none of its members is eligible"
	}
	if f.Standing.Off {
		return f.Forwards.Off, why
	}
	return f.Forwards.Down, why
}

// allOff reports whether people have taken all members out of service. To drain one is to do so.
func (f *Farm) allOff() bool {
	for _, m := range f.Members {
		switch {
		case m.Physical != nil && (m.Physical.Standing.Off || m.Physical.Standing.Drain):
		case m.Node != nil && m.Node.State == Draining:
		default:
			return false
		}
	}
	return len(f.Members) > 0 && f.Others.Members == 0
}

// Health check reasons travel in beats and are parsed by agents of other versions, so these
// fragments are part of the protocol. Package sampler produces them, and its tests pin them.
const (
	whyConnect  = "connect: "
	whyTLS      = "TLS: " // follows whyConnect
	whyGet      = "GET "
	whyNoAnswer = "no answer within "
)

// NoAnswer reports whether a check that has failed got no connection, or no answer in time, by the words in which agents say why an
// origin is down. Then the check may be what is wrong. A server that answers says itself that it wants no requests: so people
// take hosts out.
func NoAnswer(why string) bool {
	if how, is := strings.CutPrefix(why, whyConnect); is {
		return !strings.HasPrefix(how, whyTLS)
	}
	cause := why[strings.LastIndex(why, ": ")+1:]
	return strings.HasPrefix(why, whyGet) && strings.HasPrefix(cause, " "+whyNoAnswer)
}

// mayBeWell reports whether nothing speaks against the member but a check that got no answer.
func (m *Member) mayBeWell() bool {
	switch {
	case m.Node != nil:
		return m.Node.State == Up && !m.Service.Ready && NoAnswer(m.Service.Why)
	case m.Physical != nil:
		s := &m.Physical.Standing
		return s.NoAnswer && !s.Off && !s.Drain && !s.Out
	}
	return false
}

// LastResort returns the members to which requests can still go when nobody else of the farm is there: those that are down only
// since a check got no answer. None as long as there is a candidate that is not silent.
func (f *Farm) LastResort(now time.Time) []*Member {
	if !f.Standing.Fit() || f.Others.Candidates > 0 {
		return nil
	}
	for _, m := range f.Candidates {
		if m.Self || m.Node == nil || m.Node.live(now) {
			return nil
		}
	}
	var out []*Member
	for _, m := range f.Members {
		if m.mayBeWell() && (m.Self || m.Node == nil || m.Node.live(now)) {
			out = append(out, m)
		}
	}
	return out
}
