package accesslog

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"backhand/proxy"
)

// jsonFormatter renders one JSON object per line, as described in contrib/docs/reference/logs.md.
// New keys must be added at the end.
type jsonFormatter struct {
	handler slog.Handler
	fields  proxy.LogFields
	attrs   sync.Pool // of *[numJSONAttrs]slog.Attr
}

const numJSONAttrs = 29 // excluding the time

// newJSONFormatter returns a formatter that passes lines to add. It must not block or retain them.
func newJSONFormatter(add func(line []byte)) *jsonFormatter {
	j := &jsonFormatter{handler: slog.NewJSONHandler(&asciiWriter{emit: add}, &slog.HandlerOptions{ReplaceAttr: dropLevelAndMessage})}
	j.attrs.New = func() any { return new([numJSONAttrs]slog.Attr) }
	return j
}

// dropLevelAndMessage removes the attributes that log/slog adds to every record.
func dropLevelAndMessage(groups []string, a slog.Attr) slog.Attr {
	if len(groups) == 0 && (a.Key == slog.LevelKey || a.Key == slog.MessageKey) {
		return slog.Attr{}
	}
	return a
}

// log renders and emits the line for one request.
func (j *jsonFormatter) log(o *proxy.Outcome) {
	attrs := j.attrs.Get().(*[numJSONAttrs]slog.Attr)
	*attrs = outcomeAttrs(o)
	r := slog.NewRecord(o.Start, slog.LevelInfo, "", 0)
	r.AddAttrs(slog.Attr{Value: slog.GroupValue(attrs[:]...)}) // an unnamed group is inlined
	addHeaders(&r, "request_headers", j.fields.RequestHeaders, o.RequestHeaders)
	addHeaders(&r, "response_headers", j.fields.ResponseHeaders, o.ResponseHeaders)
	_ = j.handler.Handle(context.Background(), r) // asciiWriter never fails
	clear(attrs[:])                               // the strings alias request buffers
	j.attrs.Put(attrs)
}

// addHeaders adds an object with a string for each name, unless there are no names.
func addHeaders(r *slog.Record, key string, names []string, values map[string]string) {
	if len(names) == 0 {
		return
	}
	attrs := make([]slog.Attr, len(names))
	for i, name := range names {
		attrs[i] = slog.String(name, values[name])
	}
	r.AddAttrs(slog.GroupAttrs(key, attrs...))
}

func outcomeAttrs(o *proxy.Outcome) [numJSONAttrs]slog.Attr {
	var client, member, problem string
	if hasAddress(o) {
		client = o.Client.String()
	}
	if o.Member != nil {
		member = o.Member.Name
	}
	if o.Err != nil {
		problem = o.Err.Error()
	}
	return [numJSONAttrs]slog.Attr{
		slog.String("client", client),
		slog.String("method", truncate(o.Method)),
		slog.String("target", truncate(o.Target)),
		slog.String("proto", truncate(o.Proto)),
		slog.String("host", truncate(o.Host)),
		slog.Int("status", o.Status),
		slog.Int64("bytes", o.Bytes),
		slog.String("referer", truncate(o.Referer)),
		slog.String("user_agent", truncate(o.UserAgent)),
		slog.String("route", truncate(o.Route)),
		slog.String("farm", truncate(o.Farm)),
		slog.String("member", truncate(member)),
		slog.Bool("self", o.Self),
		slog.Bool("hop", o.Hop),
		slog.Int("attempts", o.Attempts),
		slog.Int("refusals", o.Refusals),
		slog.Float64("wait_ms", millis(o.Wait)),
		slog.Float64("took_ms", millis(o.Took)),
		slog.String("reason", truncate(o.Reason)),
		slog.String("error", truncate(problem)),
		slog.String("forward", truncate(o.Forward)),
		slog.String("user", truncate(o.User)),
		slog.String("id", o.ID),
		slog.String("hold", o.Hold),
		slog.Float64("held_ms", millis(o.Held)),
		slog.String("retry_404", o.Retry404),
		slog.String("trace_id", o.TraceID),
		slog.Bool("wrong_password", o.WrongPassword),
		slog.String("copy", o.Copy),
	}
}

// truncate shortens s to maxFieldBytes plus an ellipsis.
func truncate(s string) string {
	if len(s) > maxFieldBytes {
		return s[:maxFieldBytes] + "..."
	}
	return s
}

// millis returns a duration in milliseconds with three decimals.
func millis(d time.Duration) float64 { return float64(max(0, d.Microseconds())) / 1000 }

// asciiWriter escapes non-ASCII characters in JSON lines. JSON allows bidirectional marks and
// control characters from U+007F up, which a terminal would interpret.
type asciiWriter struct {
	emit func(line []byte)
	line []byte // scratch buffer; log/slog serializes calls to Write
}

// Write emits one line.
func (w *asciiWriter) Write(line []byte) (int, error) {
	w.line = appendASCII(w.line[:0], line)
	w.emit(w.line)
	return len(line), nil
}

// appendASCII appends json with non-ASCII characters, which occur only in strings, as \uXXXX.
func appendASCII(b, json []byte) []byte {
	from := 0
	for i := 0; i < len(json); {
		if json[i] < 0x7f {
			i++
			continue
		}
		b = append(b, json[from:i]...)
		r, n := utf8.DecodeRune(json[i:])
		i += n
		from = i
		if high, low := utf16.EncodeRune(r); high != utf8.RuneError {
			b = fmt.Appendf(b, `\u%04x\u%04x`, high, low)
		} else {
			b = fmt.Appendf(b, `\u%04x`, r)
		}
	}
	return append(b, json[from:]...)
}
