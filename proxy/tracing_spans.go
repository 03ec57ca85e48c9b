package proxy

import (
	"cmp"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/tracecontext"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/router"
)

const (
	// maxAttemptSpans bounds the spans of a held request, which may dial for minutes.
	maxAttemptSpans = 32
	// maxAttributeLen bounds the strings that clients control, and so the size of a span.
	maxAttributeLen = 256
)

// traceRecording collects the attempts of a sampled request, its hedge and its subrequests.
type traceRecording struct {
	export     func([]Span)
	spanID     [8]byte // of the request's own span
	state      string  // the tracestate of a trusted caller
	frontRoute string  // the route of a request that came over a hop
	routePath  string  // see setRoute

	redactors    []func(string) string // of each configuration that has routed the request
	hasSecretURL bool                  // see headerTrace

	mu       sync.Mutex // a hedge adds its attempt concurrently
	attempts []*attemptSpan
	omitted  int
}

// attemptSpan is the record of a sampled attempt. Only the attempt's goroutine writes to it.
type attemptSpan struct {
	id            [8]byte
	name          string
	start, end    time.Time
	attributes    []slog.Attr
	status        int    // 0: no usable response
	errorLabel    string // "" on success
	isCanceled    bool   // by the client, or because another attempt of a hedged request won
	overloadQueue time.Duration
	connQueue     time.Duration
}

// startAttempt sets at.span if the request is sampled.
func (t *requestTrace) startAttempt(at *attempt, d *decision) {
	r, x := t.recording, at.x
	if r == nil {
		return
	}
	s := &attemptSpan{id: tracecontext.NewSpanID(), name: spanName(x, t.routeLabel(x)), start: at.start}
	addr := r.redact(at.dest.Addr)
	host, port, _ := net.SplitHostPort(addr)
	member := r.redact(at.memberName())
	s.attributes = append(make([]slog.Attr, 0, 12),
		slog.String("http.request.method", knownMethod(x)),
		slog.String("server.address", cmp.Or(host, addr)),
		slog.String("backhand.farm", r.redact(x.outcome.Farm)), slog.String("backhand.member", member),
		slog.String("backhand.fallback", string(d.fallback)))
	if number, err := strconv.Atoi(port); err == nil {
		s.attributes = append(s.attributes, slog.Int("server.port", number))
	}
	if x.isHedgeCopy {
		s.attributes = append(s.attributes, slog.String("backhand.retry.reason", "hedge"))
	} else {
		if last := t.lastAttempt; last != nil {
			s.attributes = append(s.attributes,
				slog.String("backhand.retry.reason", cmp.Or(last.errorLabel, strconv.Itoa(last.status))))
		}
		t.lastAttempt = s
	}
	at.span = s

	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.attempts) == maxAttemptSpans { // keep the newest, which may reach the application
		r.attempts, r.omitted = slices.Delete(r.attempts, maxAttemptSpans/2, maxAttemptSpans/2+1), r.omitted+1
	}
	r.attempts = append(r.attempts, s)
}

// recordResponse records the response headers of a sampled attempt, or its failure *errp.
func (s *attemptSpan) recordResponse(at *attempt, errp *error) {
	if s == nil {
		return
	}
	s.end = at.x.now
	switch err := *errp; {
	case err == nil:
		s.status = at.x.res.Status
		s.attributes = append(s.attributes, millisAttr("backhand.wait_ms", at.respondedAt.Sub(at.sentAt)))
	case err == errHedgeWon, failure.ReasonOf(err) == failure.ClientGone, failure.ReasonOf(err) == failure.ReloadPage:
		s.isCanceled, s.errorLabel = true, ""
	default:
		s.errorLabel = underlyingReason(err).Label()
	}
}

// recordEnd records the end of an attempt. If that failed before the response headers,
// recordResponse follows with the reason.
func (s *attemptSpan) recordEnd(at *attempt, result node.Result) {
	s.end = at.x.now
	switch {
	case at.grpcStatus >= 500:
		s.errorLabel = "grpc_error"
	case s.status >= 500:
		s.errorLabel = strconv.Itoa(s.status)
	case result == node.Failed && s.status != 0 && s.status < 400:
		s.errorLabel = failure.IncompleteResponse.Label()
	}
}

// recordOverloadQueue records the end of the wait in the local origin's overload queue.
func (s *attemptSpan) recordOverloadQueue(x *exchange) { s.overloadQueue = x.updateNow().Sub(s.start) }

// finishTrace exports the spans of a sampled request. A tunnel calls it after the handshake,
// because a span of several hours would arrive long after the rest of its trace.
func finishTrace(x *exchange) {
	t := x.trace
	if r := t.recording; r != nil {
		spans := append(make([]Span, 0, 1+len(r.attempts)), t.requestSpan(x))
		for _, s := range r.attempts {
			spans = append(spans, s.toSpan(t))
		}
		r.export(spans)
	}
	x.trace, x.at.span, t.recording, t.lastAttempt = nil, nil, nil, nil
}

// requestSpan returns the span of the request itself. It omits the query and the text of errors,
// which may contain credentials.
func (t *requestTrace) requestSpan(x *exchange) Span {
	o, r := &x.outcome, t.recording
	route, status := t.routeLabel(x), cmp.Or(o.Status, x.status)
	s := Span{
		TraceID: t.parent.TraceID, ID: r.spanID, ParentID: t.parent.SpanID, TraceState: r.state,
		Name: spanName(x, route), Start: o.Start, End: x.now,
	}
	switch {
	case status >= 500 && x.reason != failure.ReloadPage:
		s.Error = cmp.Or(o.Reason, strconv.Itoa(status))
	case x.at.grpcStatus >= 500:
		s.Error = "grpc_error"
	case status < 400 && o.Err != nil && x.reason != failure.ClientGone:
		s.Error = o.Reason // the response was cut off
	}
	s.Attributes = append(make([]slog.Attr, 0, 16),
		slog.String("http.request.method", knownMethod(x)),
		slog.String("http.route", r.sanitize(r.routePath)),
		slog.String("backhand.route", route),
		slog.Int("http.response.status_code", status),
		slog.String("url.scheme", clipAttribute(x.client.Proto)),
		slog.String("network.protocol.version", protocolVersion(o.Proto)),
		slog.String("user_agent.original", r.sanitize(o.UserAgent)),
		slog.String("backhand.farm", r.redact(o.Farm)),
		slog.String("backhand.request_id", r.sanitize(requestID(x))),
		slog.String("backhand.reason", o.Reason),
		millisAttr("backhand.queue.hold_ms", o.Held))
	if !r.hasSecretURL {
		s.Attributes = append(s.Attributes,
			slog.String("url.path", clipAttribute(urlpath.WithoutParameters(r.redact(x.path.Raw)))),
			slog.String("server.address", r.sanitize(x.hostName)))
	}
	if o.Client.IsValid() && !o.Client.IsUnspecified() {
		s.Attributes = append(s.Attributes, slog.String("client.address", o.Client.String()))
	}
	if x.isGRPC() {
		s.Attributes = append(s.Attributes, slog.String("rpc.system.name", "grpc"))
	}
	if r.omitted > 0 {
		s.Attributes = append(s.Attributes, slog.Int("backhand.omitted_attempts", r.omitted))
	}
	return s
}

func (s *attemptSpan) toSpan(t *requestTrace) Span {
	attributes := append(s.attributes,
		millisAttr("backhand.queue.connection_ms", s.connQueue),
		millisAttr("backhand.queue.overload_ms", s.overloadQueue))
	if s.status != 0 {
		attributes = append(attributes, slog.Int("http.response.status_code", s.status))
	}
	if s.isCanceled {
		attributes = append(attributes, slog.Bool("backhand.canceled", true))
	}
	return Span{
		TraceID: t.parent.TraceID, ID: s.id, ParentID: t.recording.spanID, TraceState: t.recording.state,
		Name: s.name, IsAttempt: true, Start: s.start, End: s.end, Error: s.errorLabel, Attributes: attributes,
	}
}

// spanName returns the method and route, so that clients cannot add to the number of names.
func spanName(x *exchange, route string) string {
	method := knownMethod(x)
	if method == otherMethod {
		method = "HTTP"
	}
	return strings.TrimSpace(method + " " + route)
}

// otherMethod is OpenTelemetry's value for a method that is not in spanMethods.
const otherMethod = "_OTHER"

var spanMethods = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE", "QUERY"}

func knownMethod(x *exchange) string {
	if i := slices.Index(spanMethods, x.outcome.Method); i >= 0 {
		return spanMethods[i]
	}
	return otherMethod
}

// setRoute records http.route, which the semantic conventions define as a template of the path, and
// so cannot be a route's name or hosts. rt may be nil.
func (r *traceRecording) setRoute(rt *router.Route) {
	r.routePath = ""
	if rt != nil && rt.PathRegex == "" {
		r.routePath = cmp.Or(rt.Path, "/")
	}
}

func (r *traceRecording) addRedactor(hide func(string) string) {
	if hide != nil {
		r.redactors = append(r.redactors, hide)
	}
}

func (r *traceRecording) redact(s string) string {
	for _, hide := range r.redactors {
		s = hide(s)
	}
	return s
}

// sanitize returns a redacted and bounded copy of s, which may point into a request's buffer. It
// redacts first, because a part of a secret would not be recognized.
func (r *traceRecording) sanitize(s string) string { return clipAttribute(r.redact(s)) }

func clipAttribute(s string) string { return strings.Clone(s[:min(len(s), maxAttributeLen)]) }

func millisAttr(key string, d time.Duration) slog.Attr {
	return slog.Float64(key, float64(d.Microseconds())/1000)
}

// protocolVersion returns an HTTP version as OpenTelemetry spells it: 1.0, 1.1, 2 or 3.
func protocolVersion(proto string) string {
	version := strings.TrimPrefix(proto, "HTTP/")
	if version == "1.0" {
		return version
	}
	return strings.TrimSuffix(version, ".0")
}
