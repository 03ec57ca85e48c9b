package proxy

import (
	"net/http"
	"slices"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/upstream/hop"
)

// requestID returns the request's ID, which is valid until x is released. The first call determines
// it, so a request whose ID nobody needs does not pay for one.
func requestID(x *exchange) string {
	if x.outcome.ID == "" {
		x.outcome.ID = receivedRequestID(x)
		if x.outcome.ID == "" {
			x.outcome.ID = headers.NewRequestID(&x.idBuf)
		}
	}
	return x.outcome.ID
}

// receivedRequestID returns the ID that a front or a trusted proxy has sent, or "".
func receivedRequestID(x *exchange) string {
	switch {
	case x.hop != nil:
		return headers.ReceivedRequestID(&x.req.Section, hop.HeaderID)
	case x.req.Has(h1.BackhandHop): // a front passes its client's X-Request-Id on unchecked
		return ""
	case headers.ContainsAddr(x.site.Trusted, x.connInfo.peer) && !x.isFromCloudflare():
		return headers.ReceivedRequestID(&x.req.Section, headers.RequestIDHeader)
	}
	return ""
}

// requestIDLine returns the last line of the built-in text for a status, or "" if it is no error.
func requestIDLine(x *exchange, status int) string {
	if status < http.StatusBadRequest {
		return ""
	}
	return "Request ID: " + requestID(x) + "\n"
}

// isAgentError reports whether x.res is an error response that this agent or the member's agent has
// produced, as opposed to an application's response, a redirect or a route's answer.
func isAgentError(x *exchange, source filter.Source) bool {
	if source == filter.FromAgent {
		return (x.res.Status >= http.StatusBadRequest && !x.reason.IsIntended()) || x.reason == failure.GRPCDeadline
	}
	return x.res.Status >= http.StatusBadRequest && (x.at.forwardStatus != 0 || isFromMemberAgent(x))
}

// isFromMemberAgent reports whether the member's agent produced x.res itself. Agents of all
// versions add Via to the responses that they relay, and not to their own.
func isFromMemberAgent(x *exchange) bool { return x.at.toAgent && !x.res.Has(h1.Via) }

var requestIDHeaderName = []byte(headers.RequestIDHeader)

// dropRequestIDHeader keeps the X-Request-Id of res from being forwarded.
func dropRequestIDHeader(res *h1.Response) {
	for i := range res.Fields {
		if f := &res.Fields[i]; headers.EqualFold(f.Name, headers.RequestIDHeader) {
			f.Named = true
		}
	}
}

// addRequestIDHeader adds X-Request-Id to x.res, unless it has one or a rule has removed it.
func addRequestIDHeader(x *exchange) {
	isPresent := slices.ContainsFunc(x.res.Fields, func(f h1.Field) bool {
		return !f.Named && headers.EqualFold(f.Name, headers.RequestIDHeader)
	})
	if !isPresent && !x.rules.Overrides(requestIDHeaderName, true) {
		x.res.Fields = append(x.res.Fields, h1.Field{Name: requestIDHeaderName, Value: []byte(requestID(x))})
	}
}
