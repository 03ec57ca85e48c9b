package node

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Forward returns the fallback for requests for which no member was chosen, and a readable reason.
// It is Forwards.Off if the farm or all its members are off, and Forwards.Down otherwise. As in
// mod_athena, neither substitutes for the other.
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

// allMembersOff reports whether operators have disabled or drained every member.
func (f *Farm) allMembersOff() bool {
	for _, m := range f.Members {
		switch {
		case m.Physical != nil && (m.Physical.Standing.Off || m.Physical.Standing.Drain):
		case m.IsDraining():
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
	reasonTLSPrefix     = "TLS: " // follows reasonConnectPrefix
	reasonGetPrefix     = "GET "
	reasonTimeoutPrefix = "no answer within "
)

// NoAnswer reports whether a health check's failure reason is a failed connection or a timeout, in
// which case the check itself may be at fault.
func NoAnswer(reason string) bool {
	if detail, ok := strings.CutPrefix(reason, reasonConnectPrefix); ok {
		return !strings.HasPrefix(detail, reasonTLSPrefix)
	}
	cause := reason[strings.LastIndex(reason, ": ")+1:]
	return strings.HasPrefix(reason, reasonGetPrefix) && strings.HasPrefix(cause, " "+reasonTimeoutPrefix)
}

// isAccidentalStatus reports whether a health check's failure reason is 429 or a 5xx other than
// 503. Operators use the other statuses to take hosts out of service.
func isAccidentalStatus(reason string) bool {
	if !strings.HasPrefix(reason, reasonGetPrefix) {
		return false
	}
	code, ok := strings.CutPrefix(reason[max(len(reason)-len(": 500"), 0):], ": ")
	status, _ := strconv.Atoi(code)
	return ok && (status == 429 || status/100 == 5 && status != 503)
}

// mayStillWork reports whether m is ineligible only because of a health check that may be wrong.
func (m *Member) mayStillWork() bool {
	switch {
	case m.Node != nil:
		s := m.Service
		return m.Node.State == Up && !s.Ready && (NoAnswer(s.Why) || isAccidentalStatus(s.Why))
	case m.Physical != nil:
		s := &m.Physical.Standing
		reason := strings.TrimSuffix(s.Why, " ("+m.Replica().Addr+")")
		return (s.NoAnswer || s.CheckFailed && isAccidentalStatus(reason)) && !s.Off && !s.Drain && !s.Out
	}
	return false
}

// LastResort returns the members that are down only because a health check got no response, 429,
// or a 5xx other than 503. It returns nil while the farm has any candidate that is not silent.
func (f *Farm) LastResort(now time.Time) []*Member {
	if !f.Standing.Fit() || f.Others.Candidates > 0 {
		return nil
	}
	for _, m := range f.Candidates {
		if !m.IsSilent(now) {
			return nil
		}
	}
	var out []*Member
	for _, m := range f.Members {
		if m.mayStillWork() && !m.IsSilent(now) {
			out = append(out, m)
		}
	}
	return out
}
