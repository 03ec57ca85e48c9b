package proxy

import (
	"errors"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
)

// memberReasonHeader tells the front why the member's agent, and not its origin, responded: the
// label of a failure.Reason, optionally followed by a space and the label of an h1.Error. It only
// affects logs, metrics, whether a repeatable request is held, and whether a 503 counts against the
// member or becomes the reload page, so it is not signed. Like all Backhand-* headers, it is never
// relayed from an origin or to a client. Older agents drop it and never send it.
const memberReasonHeader = "Backhand-Reason"

// memberReasons are the reasons that memberReasonHeader may name.
var memberReasons = []failure.Reason{
	failure.ConnectFailed, failure.ConnectTimeout, failure.MemberClosedEarly,
	failure.InvalidResponse, failure.ResponseHeaderTimeout, failure.MemberUnreachable,
	failure.TotalTimeout, failure.GRPCDeadline, failure.UnknownServerName, failure.NoResources,
	failure.QueueFull, failure.Overloaded, failure.RefusedTooLate, failure.BadMethod, failure.Loop,
	failure.BadBody, failure.BodyTooLarge, failure.ClientTimeout, failure.TooLargeToBuffer,
	failure.BufferFailed, failure.ReloadPage,
}

// memberError is a failure that a member's agent has reported. It unwraps to nothing, so that it
// cannot influence retries or the response.
type memberError struct {
	reason failure.Reason
	fault  *h1.Error // of the origin's response; may be nil
}

// Error implements error.
func (e *memberError) Error() string {
	if e.fault != nil {
		return e.reason.Label() + ": " + e.fault.Error()
	}
	return e.reason.Label()
}

// reachedOrigin reports whether the origin had received the request. e may be nil.
func (e *memberError) reachedOrigin() bool {
	return e != nil && (isLost(e.reason) || e.reason == failure.InvalidResponse ||
		e.reason == failure.ResponseHeaderTimeout)
}

// newMemberError returns the report for the error of a request that came over a hop, or nil. For a
// refusal, it names the failure that led to it.
func newMemberError(err error) *memberError {
	e, ok := errors.AsType[*failure.Error](err)
	if ok && (e.Reason == failure.OriginDown || e.Reason == failure.OriginBusy) {
		e, ok = errors.AsType[*failure.Error](e.Cause)
	}
	if !ok {
		return nil
	}
	report := parseMemberError(e.Reason.Label())
	if report != nil && e.Reason == failure.InvalidResponse {
		report.fault, _ = errors.AsType[*h1.Error](e)
	}
	return report
}

// headerValue returns the value of memberReasonHeader.
func (e *memberError) headerValue() string {
	if e.fault != nil {
		return e.reason.Label() + " " + e.fault.Reason
	}
	return e.reason.Label()
}

// parseMemberError parses memberReasonHeader, and returns nil for an unknown reason. The result
// contains no part of value.
func parseMemberError(value string) *memberError {
	label, fault, hasFault := strings.Cut(value, " ")
	for _, r := range memberReasons {
		if r.Label() != label {
			continue
		}
		e := &memberError{reason: r}
		if hasFault && r == failure.InvalidResponse {
			e.fault = failure.ResponseError(fault)
		}
		return e
	}
	return nil
}

// reportedError returns the failure that the member's agent reports with its own response, or nil.
func (at *attempt) reportedError() *memberError {
	res := at.x.res
	// Agents add Via to the responses that they relay. With keys, a load or a refusal is signed.
	if !at.hopHeadersTrusted || res.Has(h1.Via) ||
		(!res.Has(h1.BackhandLoad) && !res.Has(h1.BackhandRefused)) {
		return nil
	}
	value, _ := res.Lookup(memberReasonHeader)
	return parseMemberError(headers.UnsafeString(value))
}

// recordReportedError makes the failure that the member's agent reports the reason of the request.
// The response is still relayed, and counts for the member as resultOfStatus says.
//
//go:noinline
func (at *attempt) recordReportedError() {
	if e := at.reportedError(); e != nil {
		where := reportedBy(at)
		if e.fault != nil {
			where = e.fault.Error() + " (" + where + ")"
		}
		at.x.reason, at.x.outcome.Err = e.reason, failure.New(e.reason, errors.New(where))
	}
}

func reportedBy(at *attempt) string { return "reported by the agent at " + at.dest.Addr }

// underlyingReason returns the reason of err for logs and traces. If an agent returns a request
// that its origin has failed, that is the origin's failure, on both sides of the hop.
func underlyingReason(err error) failure.Reason {
	reason := failure.ReasonOf(err)
	switch reason {
	case failure.MembersRefused:
		if e, ok := errors.AsType[*memberError](err); ok {
			return e.reason
		}
	case failure.OriginDown:
		if e := newMemberError(err); e.reachedOrigin() {
			return e.reason
		}
	}
	return reason
}

// isRefusal reports whether the response returns a hop whose request has not reached the origin.
func isRefusal(x *exchange) bool {
	return x.hop != nil && x.refusalValue() != "" && !newMemberError(x.outcome.Err).reachedOrigin()
}
