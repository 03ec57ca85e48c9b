package proxy

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"strconv"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/socket"
)

// writeLocalResponse sends what belongs to the reason.
func (x *exchange) writeLocalResponse(err error) {
	status, text := failure.Response(x.reason, err, x.outcome.Farm)
	if text != "" {
		text += "\n"
	}
	if x.res == nil {
		x.res = getResponse()
	}
	res := x.res
	res.Reset()
	res.Status, res.Minor, res.Framing, res.Length = status, 1, h1.FramingLength, int64(len(text))
	x.h.date.AddIfMissing(res, x.h.cfg.Now())
	for name, value := range x.localResponseHeaders() {
		headers.Add(res, name, value)
	}
	if text != "" {
		headers.Add(res, "Content-Type", "text/plain; charset=utf-8")
		headers.Add(res, "X-Content-Type-Options", "nosniff")
		headers.Add(res, "Cache-Control", "no-store")
	}
	x.prepareHopHeaders(x.refusalValue())
	x.status = status
	writeErr := x.writeResponseHeader(nil)
	if writeErr == nil && text != "" && x.req.MethodID != h1.MethodHead {
		x.bytesSent = int64(len(text))
		writeErr = x.downstream.write([]byte(text))
	}
	if writeErr == nil {
		writeErr = x.downstream.finish(nil)
	}
	if writeErr = failure.WrapClientError(writeErr); writeErr != nil && x.outcome.Err == nil {
		x.reason, x.outcome.Err = failure.ReasonOf(writeErr), writeErr
	}
}

// refusalValue returns how the request is sent back to the agent that handed it on, or "" if it is not.
func (x *exchange) refusalValue() string {
	switch {
	case x.reason == failure.HopUntrusted, x.reason == failure.HopUnsigned:
		return hop.RefusedHop
	case x.hop == nil:
		return ""
	case x.reason == failure.OriginDown:
		return hop.RefusedOrigin
	case x.reason == failure.OriginBusy, x.reason == failure.NoResources:
		return hop.RefusedBusy
	case x.reason == failure.InvalidResponse:
		if e := failure.AmbiguousResponse(x.outcome.Err); e != nil {
			return hop.RefusedAmbiguous + " " + e.Reason
		}
	}
	return ""
}

// localResponseHeaders yields the fields that belong to the reason.
func (x *exchange) localResponseHeaders() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		switch x.reason {
		case failure.HopUntrusted, failure.HopUnsigned:
			yield(hop.HeaderRefused, x.refusalValue())
		case failure.OriginDown, failure.OriginBusy, failure.NoResources:
			refusal, cause := x.refusalValue(), hop.FormatCause(x.outcome.Err)
			_ = (refusal == "" || yield(hop.HeaderRefused, refusal)) && (cause == "" || yield(hop.HeaderCause, cause)) && yield("Retry-After", "1")
		case failure.InvalidResponse:
			if refusal := x.refusalValue(); refusal != "" {
				yield(hop.HeaderRefused, refusal)
			}
		case failure.NoMember, failure.PinnedMemberDown, failure.MembersRefused, failure.RefusedTooLate, failure.QueueFull, failure.PasswordChecksBusy, failure.BufferFailed, failure.Overloaded:
			yield("Retry-After", "1")
		case failure.BadMethod, failure.ServerOptions:
			yield("Allow", "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS")
		case failure.RateLimited:
			delay, _ := errors.AsType[failure.RetryAfter](x.outcome.Err)
			yield("Retry-After", strconv.Itoa(delay.Seconds()))
		case failure.NoPassword, failure.WrongPassword:
			yield("WWW-Authenticate", `Basic realm="Restricted", charset="UTF-8"`)
		case failure.RedirectToMember, failure.RouteRedirect:
			yield("Location", x.location)
		case failure.GRPCDeadline:
			if !yield("Content-Type", headers.UnsafeString(x.req.Value(h1.ContentType))) {
				return
			}
			for _, f := range headers.GRPCDeadlineExceeded() {
				if !yield(headers.UnsafeString(f.Name), headers.UnsafeString(f.Value)) {
					return
				}
			}
		}
	}
}

// classifyError finds out whose fault it is that there was no answer.
//
// If this host lacks what a connection needs (file descriptors, ports, memory), the answer is 503 with Retry-After, and on a hop a
// refusal (busy). No other member is tried, and none is blamed: it would fail just so.
//
// If nobody is left since connections failed, the answer is 502 (504 if the last timed out, 421 if the member has no site for the
// host); since members refused, or since the chain left nobody, 503 with Retry-After.
func (x *exchange) classifyError(err error) error {
	if fault := x.body.clientErr(); fault != nil {
		return fault
	}
	if x.timeouts.clientGone.Load() {
		return failure.New(failure.ClientGone, err)
	}
	if x.grpcDeadlinePassed() {
		x.at.end(node.GaveUp) // it is nobody's
		return failure.New(failure.GRPCDeadline, err)
	}
	if _, ok := errors.AsType[*failure.Error](err); ok {
		return err
	}
	if err == pool.ErrQueueFull {
		return failure.New(failure.QueueFull, err)
	}
	if d, ok := errors.AsType[*pool.DialError](err); ok {
		_, byName := errors.AsType[*pool.NameError](err)
		switch {
		case byName:
			return failure.New(failure.UnknownServerName, err)
		case pool.LacksResources(err):
			return failure.New(failure.NoResources, err)
		case d.Timeout():
			return failure.New(failure.ConnectTimeout, err)
		}
		return failure.New(failure.ConnectFailed, err)
	}
	switch {
	case err == pool.ErrHostGone:
		return failure.New(failure.MemberUnreachable, err)
	case errors.Is(err, context.DeadlineExceeded):
		return failure.New(failure.TotalTimeout, err)
	case socket.TimedOut(err):
		return failure.New(failure.ResponseHeaderTimeout, err)
	case failure.IsConnLost(err):
		return failure.New(failure.MemberClosedEarly, err)
	}
	return failure.New(failure.InvalidResponse, err)
}

// recordFaults notes what was wrong with the member's answer and mended. An agent passes on only what is clean, but for a status without a
// meaning, which it has noted itself: it is not to blame.
func (at *attempt) recordFaults(faults h1.Faults) {
	for e := range faults.All {
		at.recordFault(e, false)
	}
}

func (at *attempt) recordFault(e *h1.Error, refused bool) {
	x := at.x
	x.h.logLimited(slog.LevelDebug, "malformed response from a member",
		"address", at.dest.Addr, "farm", x.outcome.Farm, "method", x.outcome.Method,
		"path", x.path.Raw, "fault", e.Reason, "refused", refused)
	if !at.toAgent {
		x.outcome.Faults = append(x.outcome.Faults, Fault{Member: at.member, Farm: x.outcome.Farm, Kind: e.Reason, Text: e.Text, Refused: refused})
	}
}

// endIfAmbiguous ends an attempt whose answer was unclear: it is no failure of the member, or a single page would put it out wherever it
// is asked for. Of any other error it does nothing.
func (at *attempt) endIfAmbiguous(err error) {
	e := failure.AmbiguousResponse(err)
	if e == nil {
		return
	}
	at.x.outcome.Unclear++
	at.recordFault(e, true)
	at.end(node.GaveUp)
}
