package tracing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"backhand/proxy"
)

// retry covers a collector's restart. Longer retries would only move the loss to the queue.
var retry = otlptracehttp.RetryConfig{
	Enabled: true, InitialInterval: 250 * time.Millisecond, MaxInterval: time.Second, MaxElapsedTime: 5 * time.Second,
}

// otlpSender replays finished spans through the SDK, and sends them with its OTLP/HTTP exporter.
type otlpSender struct {
	settings settings
	exporter sdktrace.SpanExporter // nil until the first batch
	tracer   trace.Tracer
	replay   spanReplay
}

func (o *otlpSender) start(ctx context.Context) error {
	exporter, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(o.settings.Endpoint),
		otlptracehttp.WithRetry(retry), otlptracehttp.WithMaxResponseSize(64<<10))
	if err != nil {
		return err
	}
	var override []attribute.KeyValue
	if name := o.settings.ServiceName; name != "" {
		override = append(override, attribute.String("service.name", name))
	}
	// Later options win. A malformed OTEL_RESOURCE_ATTRIBUTES still yields its valid entries.
	res, _ := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", "backhand"),
		attribute.String("service.version", o.settings.version),
		attribute.String("service.instance.id", o.settings.node),
		attribute.String("backhand.cluster", o.settings.cluster),
	), resource.WithFromEnv(), resource.WithAttributes(override...))
	// The provider has no goroutines or connections, so it needs no shutdown.
	provider := sdktrace.NewTracerProvider(sdktrace.WithResource(res), sdktrace.WithSampler(sdktrace.AlwaysSample()),
		sdktrace.WithIDGenerator(&o.replay), sdktrace.WithSpanProcessor(&o.replay))
	o.exporter, o.tracer = exporter, provider.Tracer("backhand")
	return nil
}

func (o *otlpSender) send(ctx context.Context, spans []proxy.Span) (lost int, err error) {
	if o.exporter == nil {
		if err := o.start(ctx); err != nil {
			return len(spans), err
		}
	}
	for i := range spans {
		o.replaySpan(&spans[i])
	}
	ended := o.replay.ended
	o.replay = spanReplay{}
	if err := o.exporter.ExportSpans(ctx, ended); err != nil {
		return describeFailure(err, len(spans))
	}
	return 0, nil
}

// replaySpan starts and ends an SDK span with the IDs and times of s.
func (o *otlpSender) replaySpan(s *proxy.Span) {
	state, _ := trace.ParseTraceState(s.TraceState) // an invalid one is dropped
	ctx := trace.ContextWithSpanContext(context.Background(), trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: s.TraceID, SpanID: s.ParentID, TraceFlags: trace.FlagsSampled, TraceState: state,
		Remote: !s.IsAttempt && s.ParentID != [8]byte{},
	}))
	kind := trace.SpanKindServer
	if s.IsAttempt {
		kind = trace.SpanKindClient
	}
	o.replay.current = s
	_, span := o.tracer.Start(ctx, validUTF8(s.Name), trace.WithSpanKind(kind), trace.WithTimestamp(s.Start),
		trace.WithAttributes(convertAttributes(s)...))
	if s.Error != "" {
		span.SetStatus(codes.Error, s.Error)
	}
	span.End(trace.WithTimestamp(s.End))
}

// convertAttributes returns the attributes of s, without empty strings.
func convertAttributes(s *proxy.Span) []attribute.KeyValue {
	all := make([]attribute.KeyValue, 0, len(s.Attributes)+1)
	for _, a := range s.Attributes {
		switch v := a.Value; v.Kind() {
		case slog.KindInt64:
			all = append(all, attribute.Int64(a.Key, v.Int64()))
		case slog.KindFloat64:
			all = append(all, attribute.Float64(a.Key, v.Float64()))
		case slog.KindBool:
			all = append(all, attribute.Bool(a.Key, v.Bool()))
		default:
			if text := v.String(); text != "" {
				all = append(all, attribute.String(a.Key, validUTF8(text)))
			}
		}
	}
	if s.Error != "" {
		all = append(all, attribute.String("error.type", s.Error))
	}
	return all
}

// validUTF8 replaces invalid bytes, with which one client could make a whole batch unencodable.
func validUTF8(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// spanReplay is the SDK's ID generator and span processor. It supplies the IDs that members have
// already received, and collects the ended spans.
type spanReplay struct {
	current *proxy.Span
	ended   []sdktrace.ReadOnlySpan
}

func (r *spanReplay) NewIDs(context.Context) (trace.TraceID, trace.SpanID) {
	return r.current.TraceID, r.current.ID
}

func (r *spanReplay) NewSpanID(context.Context, trace.TraceID) trace.SpanID { return r.current.ID }

func (r *spanReplay) OnEnd(s sdktrace.ReadOnlySpan)                 { r.ended = append(r.ended, s) }
func (*spanReplay) OnStart(context.Context, sdktrace.ReadWriteSpan) {}
func (*spanReplay) Shutdown(context.Context) error                  { return nil }
func (*spanReplay) ForceFlush(context.Context) error                { return nil }

// The exporter's errors for responses have no exported types, so their texts are matched.
var (
	partialSuccessPattern = regexp.MustCompile(`(?s)OTLP partial success: .*\((\d+) spans rejected\)$`)
	statusPattern         = regexp.MustCompile(`failed to send to \S+: (\d{3})`)
)

// describeFailure returns how many of n spans an export lost, and why. The exporter's own text is
// never used, because it quotes the URL and the response, which may repeat credentials.
func describeFailure(err error, n int) (lost int, reason error) {
	text := err.Error()
	if m := partialSuccessPattern.FindStringSubmatch(text); m != nil {
		rejected, _ := strconv.Atoi(m[1])
		if rejected == 0 { // only a warning
			return 0, nil
		}
		return min(rejected, n), errors.New("the collector rejected some of them")
	}
	if m := statusPattern.FindStringSubmatch(text); m != nil {
		return n, fmt.Errorf("the collector responded with status %s", m[1])
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return n, e
	}
	e, isRequestError := errors.AsType[*url.Error](err)
	switch {
	case isRequestError && strings.HasPrefix(e.Err.Error(), "tls: "):
		return n, e.Err
	case errors.Is(err, context.DeadlineExceeded), isRequestError && e.Timeout():
		return n, errors.New("the collector did not respond in time")
	case strings.Contains(text, "retry-able request failure: body"):
		return n, errors.New("the collector is overloaded or unavailable (status 429, 502, 503 or 504)")
	}
	return n, errors.New("the endpoint sent no valid OTLP/HTTP response")
}
