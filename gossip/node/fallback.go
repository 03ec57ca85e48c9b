package node

import (
	"fmt"
	"strings"
	"time"
)

// Forward returns where requests go for which nobody of the farm was chosen, and why they do, in words for pages: to the
// forward for off while the farm is off, or all its members are; else to the one for down, whatever the cause. Neither takes the
// place of the other (mod_athena told the two apart).
func (f *Farm) Forward() (to Forward, reason string) {
	switch {
	case !f.Standing.Fit():
		reason = "it is " + f.Standing.Reason()
	case len(f.Candidates) > 0:
		reason = fmt.Sprintf("none of its %d candidates remains", len(f.Candidates))
	case f.allMembersOff():
		return f.Forwards.Off, "all its members are off or draining"
	default:
		reason = "none of its members is eligible"
	}
	if f.Standing.Off {
		return f.Forwards.Off, reason
	}
	return f.Forwards.Down, reason
}

// allMembersOff reports whether people have taken all members out of service. To drain one is to do so.
func (f *Farm) allMembersOff() bool {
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
	reasonConnectPrefix = "connect: "
	reasonTLSPrefix     = "TLS: " // follows whyConnect
	reasonGetPrefix     = "GET "
	reasonTimeoutPrefix = "no answer within "
)

// NoAnswer reports whether a check that has failed got no connection, or no answer in time, by the words in which agents say why an
// origin is down. Then the check may be what is wrong. A server that answers says itself that it wants no requests: so people
// take hosts out.
func NoAnswer(reason string) bool {
	if detail, ok := strings.CutPrefix(reason, reasonConnectPrefix); ok {
		return !strings.HasPrefix(detail, reasonTLSPrefix)
	}
	cause := reason[strings.LastIndex(reason, ": ")+1:]
	return strings.HasPrefix(reason, reasonGetPrefix) && strings.HasPrefix(cause, " "+reasonTimeoutPrefix)
}

// isOnlyUnresponsive reports whether nothing speaks against the member but a check that got no answer.
func (m *Member) isOnlyUnresponsive() bool {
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
		if m.Self || m.Node == nil || m.Node.isAlive(now) {
			return nil
		}
	}
	var out []*Member
	for _, m := range f.Members {
		if m.isOnlyUnresponsive() && (m.Self || m.Node == nil || m.Node.isAlive(now)) {
			out = append(out, m)
		}
	}
	return out
}
