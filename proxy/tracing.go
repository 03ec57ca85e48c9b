package proxy

import (
	"encoding/hex"
	"hash/maphash"
	"log/slog"
	"net/url"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/tracecontext"
)

// Tracing enables W3C Trace Context. Each request joins the trace in its traceparent header or
// starts one, and members receive a traceparent with the sampling decision.
type Tracing struct {
	// Ratio is the share of traces to sample, from 0 to 1, unless another agent or a trusted
	// proxy has decided.
	Ratio float64
	// IgnoreProxies applies Ratio to the requests of trusted proxies too.
	IgnoreProxies bool
	// Export receives the spans of a sampled request, and may keep them. It must not block.
	Export func([]Span)
	// Sample, if not nil, decides in place of Ratio, whose choice of trace IDs is the same only
	// within one process. It is called concurrently, and must not block.
	Sample func(traceID [16]byte) bool
	// Hide, if not nil, redacts secrets from the strings of spans. It is called concurrently.
	Hide func(string) string
}

var samplingSeed = maphash.MakeSeed()

func (t *Tracing) shouldSample(traceID [16]byte) bool {
	if t.Sample != nil {
		return t.Sample(traceID)
	}
	return float64(maphash.Bytes(samplingSeed, traceID[:])>>11) < t.Ratio*(1<<53)
}

// Span is a finished span of a trace. Its strings may be invalid UTF-8.
type Span struct {
	TraceID    [16]byte
	ID         [8]byte
	ParentID   [8]byte // zero for the root of a trace
	TraceState string

	Name       string
	IsAttempt  bool // a request to a member; otherwise, a request that the handler received
	Start, End time.Time
	Error      string // a label; "" on success
	Attributes []slog.Attr
}

// headerTrace marks a hop whose traceparent holds the front's own sampling decision. Without it,
// the front does not trace and has passed on the client's header. The value is "1", followed for a
// sampled request by a space and the escaped label of the route. It starts with "2" instead if the
// request's host or path contains a secret, which the member's agent could not recognize.
const headerTrace = "Backhand-Trace"

// checkUserAgent is sent by the health checks of agents, whose static servers may be agents too.
const checkUserAgent = "backhand-check"

// requestTrace is the trace context of a request. A hedge shares it, and only reads it.
type requestTrace struct {
	// parent has the caller's span, if there is one, and the sampling decision of this agent.
	parent       tracecontext.Parent
	hexID        [32]byte // backs Outcome.TraceID
	isSubrequest bool
	recording    *traceRecording // nil unless sampled
	lastAttempt  *attemptSpan    // not that of a hedge, which does not use this field
}

// startTrace sets the trace context of a request whose client or hop has been identified.
//
// An untrusted client keeps its trace ID, so that the traces of browsers and other services stay
// connected. That ID decides the sampling, so that all requests of a trace are treated alike.
func startTrace(x *exchange) {
	cfg := x.site.Tracing
	if x.trace != nil { // the request is routed again after a reload
		if r := x.trace.recording; r != nil {
			r.addRedactor(cfg.Hide)
		}
		return
	}
	parent, hasParent := tracecontext.Find(&x.req.Section)
	isDecided := hasParent && x.hop == nil && x.client.PeerTrusted && !cfg.IgnoreProxies
	var frontValue []byte
	if x.hop != nil {
		frontValue, isDecided = x.req.Lookup(headerTrace)
		if isDecided && !hasParent {
			return // the front's route has removed the header
		}
	}
	if !hasParent {
		if x.outcome.UserAgent == checkUserAgent {
			return
		}
		parent.TraceID = tracecontext.NewTraceID()
	}
	if !isDecided {
		isSampled := cfg.shouldSample(parent.TraceID)
		if parent.Sampled && !isSampled {
			// W3C Trace Context requires a new parent ID with a changed flag. A sampled request
			// gets one for each attempt.
			parent.SpanID = tracecontext.NewSpanID()
		}
		parent.Sampled = isSampled
	}
	t := attachTrace(x)
	t.parent = parent
	x.outcome.TraceID = headers.UnsafeString(hex.AppendEncode(t.hexID[:0], parent.TraceID[:]))
	if !parent.Sampled {
		return
	}
	t.recording = &traceRecording{export: cfg.Export, spanID: tracecontext.NewSpanID()}
	t.recording.addRedactor(cfg.Hide)
	t.recording.hasSecretURL = len(frontValue) > 0 && frontValue[0] == '2'
	if isDecided {
		t.recording.state = tracecontext.State(&x.req.Section)
	}
	if len(frontValue) > len("1 ") {
		t.recording.frontRoute, _ = url.PathUnescape(string(frontValue[len("1 "):]))
	}
}

// attachTrace sets x.trace to an empty value. It allocates once per pooled exchange.
func attachTrace(x *exchange) *requestTrace {
	if x.traceBuf == nil {
		x.traceBuf = new(requestTrace)
	}
	*x.traceBuf = requestTrace{}
	x.trace = x.traceBuf
	return x.trace
}

// inheritTrace makes the attempts of a subrequest part of the client's request.
func inheritTrace(sub *exchange, from *requestTrace) {
	t := attachTrace(sub)
	t.parent = from.parent
	t.recording = from.recording
	t.isSubrequest = true
}

// routeLabel returns the route for the names of a sampled request's spans, or "".
func (t *requestTrace) routeLabel(x *exchange) string {
	switch {
	case t.isSubrequest:
		return "forward_auth"
	case x.hop != nil:
		return t.recording.sanitize(t.recording.frontRoute)
	}
	return t.recording.sanitize(x.outcome.Route)
}

// replaceHeaders replaces the caller's traceparent in the header lines b[from:] with the attempt's.
func (t *requestTrace) replaceHeaders(b []byte, from int, at *attempt) []byte {
	p := t.parent
	b = headers.RemoveLines(b, from, tracecontext.HeaderParent)
	if p.SpanID == [8]byte{} {
		b = headers.RemoveLines(b, from, tracecontext.HeaderState) // invalid without its parent
		p.SpanID = tracecontext.NewSpanID()
	}
	if at.span != nil {
		p.SpanID = at.span.id
	}
	b = append(p.Append(append(b, tracecontext.HeaderParent+": "...)), "\r\n"...)
	switch {
	case !at.toAgent:
		return b
	case at.span == nil:
		return h1.AppendField(b, headerTrace, "1")
	}
	prefix := "1 "
	if sent := at.x.upstreamHost() + at.x.upstreamPath(); t.recording.redact(sent) != sent {
		prefix = "2 "
	}
	return h1.AppendField(b, headerTrace, prefix+url.PathEscape(t.routeLabel(at.x)))
}
