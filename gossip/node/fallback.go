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

	reasonUnavailable = ": 503"
	reasonMaintenance = " (maintenance)"         // follows it with serve.check_maintenance
	reasonExcluded    = " (not in check_status)" // follows a 4xx status of a static server
)

// NotChecked is the reason of an origin whose first health check has not ended.
const NotChecked = "not checked yet"

// awaitsAnswer is NoAnswer, but includes a first check that is slow, as after an upgrade under load.
func awaitsAnswer(reason string) bool { return reason == NotChecked || NoAnswer(reason) }

// NoAnswer reports whether a health check's failure reason is a failed connection or a timeout, in
// which case the check itself may be at fault.
func NoAnswer(reason string) bool {
	if detail, ok := strings.CutPrefix(reason, reasonConnectPrefix); ok {
		return !strings.HasPrefix(detail, reasonTLSPrefix)
	}
	cause := reason[strings.LastIndex(reason, ": ")+1:]
	return strings.HasPrefix(reason, reasonGetPrefix) && strings.HasPrefix(cause, " "+reasonTimeoutPrefix)
}

// parseStatus returns the path and the status in a health check's failure reason, or zero values.
func parseStatus(reason string) (path string, status int) {
	request, isGet := strings.CutPrefix(reason, reasonGetPrefix)
	end := max(len(request)-len(": 500"), 0)
	code, hasCode := strings.CutPrefix(request[end:], ": ")
	if !isGet || !hasCode {
		return "", 0
	}
	status, _ = strconv.Atoi(code)
	return request[:end], status
}

// isAccidentalStatus reports whether a health check's failure reason is 429 or a 5xx other than
// 503, which operators use to take hosts out of service.
func isAccidentalStatus(reason string) bool {
	_, status := parseStatus(reason)
	return status == 429 || (status/100 == 5 && status != 503)
}

// parseRejection returns the status if a health check's failure reason is a 4xx that a working
// application may send, as behind a password or after a page was renamed. Otherwise it returns 0.
func parseRejection(reason string) uint16 {
	_, status := parseStatus(reason)
	if status/100 != 4 || status == 429 {
		return 0
	}
	return uint16(status)
}

// showsMaintenance reports whether a health check's failure reason is a 503 that the application
// sends to its visitors too. From a dedicated health page, 503 takes a host out of service instead.
func showsMaintenance(reason string) bool {
	target, isGet := strings.CutPrefix(reason, reasonGetPrefix)
	if strings.HasSuffix(target, reasonUnavailable+reasonMaintenance) {
		return isGet
	}
	return isGet && target == "/"+reasonUnavailable
}

// checkFailure returns the reason if m is ineligible only because of its health check.
func (m *Member) checkFailure() (reason string, noAnswer bool) {
	switch {
	case m.Node != nil && m.Node.State == Up && !m.Service.Ready:
		return m.Service.Why, awaitsAnswer(m.Service.Why)
	case m.Node != nil, m.Physical == nil:
		return "", false
	}
	s := &m.Physical.Standing
	switch {
	case s.Off, s.Drain, s.Out:
		return "", false
	case s.CheckFailed:
		reason = strings.TrimSuffix(s.Why, " ("+m.Replica().Addr+")")
	}
	return reason, s.NoAnswer
}

// LastResort returns the members that are down only because a health check got no response, 429,
// or a 5xx other than 503. If none got such a status, it includes those whose application is in
// maintenance; see [Health.Maintenance]. It also includes those with a [Health.CheckRejection],
// unless check_status excludes it or more members get an error. It returns nil while the farm has
// any candidate that is not silent.
func (f *Farm) LastResort(now time.Time) []*Member {
	if !f.Standing.Fit() || f.Others.Candidates > 0 {
		return nil
	}
	for _, m := range f.Candidates {
		if !m.IsSilent(now) {
			return nil
		}
	}
	var accidents, inMaintenance, rejections int
	for _, m := range f.Members {
		if m.IsSilent(now) {
			continue
		}
		switch reason, _ := m.checkFailure(); {
		case isAccidentalStatus(reason):
			accidents++
		case showsMaintenance(reason):
			inMaintenance++
		case parseRejection(reason) != 0:
			rejections++
		}
	}
	var out []*Member
	for _, m := range f.Members {
		reason, noAnswer := m.checkFailure()
		mayWork := noAnswer || isAccidentalStatus(reason)
		switch {
		case showsMaintenance(reason):
			mayWork = accidents == 0
		case parseRejection(reason) != 0: // a minority has more likely lost its files
			mayWork = rejections >= accidents+inMaintenance
		}
		if mayWork && !m.IsSilent(now) {
			out = append(out, m)
		}
	}
	return out
}
