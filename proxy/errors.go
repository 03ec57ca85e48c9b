package proxy

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"net/http"
	"slices"

	"backhand/gossip/node"
	"backhand/proxy/errorpage"
	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/internal/upstream/pool"
)

// writeLocalResponse sends the proxy's own response for x.reason.
func (x *exchange) writeLocalResponse(err error) {
	status, text := failure.Response(x.reason, err, x.outcome.Farm)
	if text != "" {
		text += "\n" + requestIDLine(x, status)
	}
	if x.rules == nil && x.hop == nil {
		x.selectRules() // the listener's and the site's rules apply even without a route
	}
	if x.res == nil {
		x.res = getResponse()
	}
	res := x.res
	res.Reset()
	res.Status = status
	res.Minor = 1
	res.Framing = h1.FramingLength
	res.Length = int64(len(text))
	for name, value := range x.localResponseHeaders() {
		headers.Add(res, name, value)
	}
	if x.hop != nil {
		if e := newMemberError(err); e != nil {
			headers.Add(res, memberReasonHeader, e.headerValue())
		}
	}
	body, page := []byte(text), x.rules.FindPage(status, true)
	if closed, ok := errors.AsType[*closedError](err); ok {
		headers.Add(res, "Retry-After", closed.retryAfter())
		page = cmp.Or(closed.page, page)
	}
	if page == nil && text != "" {
		page = x.findVisitorPage(status)
	}
	if x.rules != nil {
		res.Fields = append(res.Fields, x.rules.AnswerHeaders...)
	}
	switch {
	case x.rules != nil && x.rules.AnswerBody != nil:
		body = x.rules.AnswerBody
		page = nil
		res.Length = int64(len(x.rules.AnswerBody))
	case x.reason == failure.HTTP1Required: // the stream is reset
		page = nil
	case page != nil:
		body = page.Body
	case text != "":
		headers.Add(res, "Content-Type", "text/plain; charset=utf-8")
		headers.Add(res, "X-Content-Type-Options", "nosniff")
		headers.Add(res, "Cache-Control", "no-store")
	}
	x.status = status
	x.writeWholeResponse(filter.FromAgent, page, body)
	if x.reason == failure.MembersRefused || x.reason == failure.OriginDown {
		x.reason = underlyingReason(err) // only for the Outcome; the response remains a refusal
	}
}

// findVisitorPage returns the page that shows an agent's error to a person, or nil for other
// clients, and for the operator at the status page.
//
//go:noinline
func (x *exchange) findVisitorPage(status int) *errorpage.Page {
	isAgentOrOperator := x.hop != nil || x.isLocal || x.req.Has(h1.BackhandHop)
	if !x.purpose().IsNavigation() || status < http.StatusBadRequest || isAgentOrOperator {
		return nil
	}
	if x.reason == failure.Maintenance {
		return errorpage.ForMaintenance()
	}
	return errorpage.ForVisitor(status, requestID(x))
}

// writeWholeResponse sends x.res with a body from memory, which is the page's unless that is nil.
func (x *exchange) writeWholeResponse(source filter.Source, page *errorpage.Page, body []byte) {
	out, writeErr := x.sendHeader(source, page)
	for part := range slices.Chunk(body, bulkReadSize) { // the write timeout applies to each part
		if writeErr == nil && x.req.MethodID != h1.MethodHead {
			writeErr = out.Write(part)
		}
	}
	x.finishWholeResponse(out, writeErr)
}

// finishWholeResponse ends a body from memory. writeErr is the result of writing it.
func (x *exchange) finishWholeResponse(out filter.Body, writeErr error) {
	if writeErr == nil {
		writeErr = out.Finish(nil)
	}
	writeErr = failure.WrapClientError(writeErr)
	if writeErr != nil && x.outcome.Err == nil {
		x.reason, x.outcome.Err = failure.ReasonOf(writeErr), writeErr
	}
}

// refusalValue returns the Backhand-Refused value that returns the request to the front, or "".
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

// localResponseHeaders yields the extra headers for x.reason.
func (x *exchange) localResponseHeaders() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		switch x.reason {
		case failure.HopUntrusted, failure.HopUnsigned:
			yield(hop.HeaderRefused, x.refusalValue())
		case failure.OriginDown, failure.OriginBusy, failure.NoResources:
			refusal, cause := x.refusalValue(), hop.FormatCause(x.outcome.Err)
			_ = (refusal == "" || yield(hop.HeaderRefused, refusal)) &&
				(cause == "" || yield(hop.HeaderCause, cause)) && yield("Retry-After", "1")
		case failure.InvalidResponse:
			if refusal := x.refusalValue(); refusal != "" {
				yield(hop.HeaderRefused, refusal)
			}
		case failure.NoMember, failure.PinnedMemberDown, failure.MembersRefused, failure.RefusedTooLate,
			failure.QueueFull, failure.PasswordChecksBusy, failure.BufferFailed, failure.Overloaded:
			yield("Retry-After", "1")
		case failure.BadMethod, failure.ServerOptions:
			yield("Allow", "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS")
		case failure.RedirectToMember:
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

// classifyError returns the *failure.Error for an attempt that got no response.
//
// If this host lacks file descriptors, ports or memory, the result is 503 (on a hop, a "busy"
// refusal). No member is blamed, and no other is tried, because it would fail alike.
func (x *exchange) classifyError(err error) error {
	if fault := x.body.clientErr(); fault != nil {
		return fault
	}
	if x.timeouts.clientGone.Load() {
		return failure.New(failure.ClientGone, err)
	}
	if x.grpcDeadlinePassed() {
		x.at.end(node.GaveUp) // not the member's fault
		return failure.New(failure.GRPCDeadline, err)
	}
	if _, ok := errors.AsType[*failure.Error](err); ok {
		return err
	}
	if err == pool.ErrQueueFull {
		return failure.New(failure.QueueFull, err)
	}
	if d, ok := errors.AsType[*pool.DialError](err); ok {
		_, byName := errors.AsType[*pool.ServerNameError](err)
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

// recordFaults records the violations that were normalized in the response. Agents are not blamed:
// they relay only clean responses, except for unknown statuses, which they record themselves.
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
		x.outcome.Faults = append(x.outcome.Faults,
			Fault{Member: at.member, Farm: x.outcome.Farm, Kind: e.Reason, Text: e.Text, Refused: refused})
	}
}

// endIfAmbiguous ends the attempt if err is an ambiguous response. That does not count as a
// failure, or one bad page could take every member out of service.
func (at *attempt) endIfAmbiguous(err error) {
	e := failure.AmbiguousResponse(err)
	if e == nil {
		return
	}
	at.x.outcome.Unclear++
	at.recordFault(e, true)
	at.end(node.GaveUp)
}
