// Package compress has the filters for compress, compress_types and compress_min_size.
package compress

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/compression"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
)

type (
	// Codings lists the codings in order of preference. An empty list disables compression.
	Codings []string
	// Types selects the responses to compress by their media type.
	Types []string
	// MinSize selects them by their length.
	MinSize int64
)

// settings returns the request's settings. ok is false without compression; gRPC has its own.
func (c Codings) settings(r *filter.Request) (s compression.Settings, ok bool) {
	s.Codings, s.MinSize = c, cmp.Or(int64(filter.Find[MinSize](r)), compression.DefaultMinSize)
	s.Types = filter.Find[Types](r)
	if s.Types == nil {
		s.Types = compression.DefaultTypes
	}
	return s, len(c) > 0 && !headers.IsGRPC(&r.Head.Section)
}

// EditRequest restores the member's own entity tags in conditional headers.
func (c Codings) EditRequest(r *filter.Request, _ string, b []byte, from int) []byte {
	if !slices.ContainsFunc(r.Head.Fields, func(f h1.Field) bool { return compression.HasETags(f.Name) }) {
		return b
	}
	s, ok := c.settings(r)
	end := len(b) // the edited lines are appended, and then replace the original ones
	for line := range bytes.Lines(b[from:end]) {
		name, value, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\r\n")), []byte(": "))
		if ok && compression.HasETags(name) {
			b = h1.AppendField(b, name, s.RestoreETags(r.Head, &h1.Field{ID: h1.IDOf(name), Value: value}))
		} else {
			b = append(b, line...)
		}
	}
	return append(b[:from], b[end:]...)
}

// EditResponse compresses a member's response, if an encoder is available.
func (c Codings) EditResponse(r *filter.Request, res *filter.Response) {
	s, ok := c.settings(r)
	if !ok || res.Source != filter.FromMember {
		return
	}
	coding := s.ChooseCoding(r.Head, res.Head)
	if coding == "" {
		return
	}
	if r.Head.MethodID != h1.MethodHead {
		w := compression.NewWriter(coding, res.Head.Length, &r.Memory.Encoders, res.Body.Write)
		if w == nil {
			return
		}
		res.Body = &encoder{w, res.Body}
	}
	compression.SetCoding(res.Head, coding)
}

// encoder compresses a body on its way to next.
type encoder struct {
	*compression.Writer
	next filter.Body
}

var _ filter.Encoder = (*encoder)(nil)

func (e *encoder) Memory() int { return compression.OutputMemory }

func (e *encoder) Flush() error {
	if err := e.Writer.Flush(); err != nil {
		return err
	}
	return e.next.Flush()
}

func (e *encoder) Finish(trailers []h1.Field) error {
	if err := e.Close(); err != nil {
		return err
	}
	return e.next.Finish(slices.DeleteFunc(trailers, func(f h1.Field) bool { // these were not announced
		return compression.ProtectsBody(headers.UnsafeString(f.Name))
	}))
}

func (c Codings) Explain(e *filter.Explanation) {
	if e.ToMember && (len(c) > 0 || e.Rule.From != "proxy") {
		e.Add(cmp.Or(strings.Join(c, " "), "false"))
	}
}

func (t Types) Explain(e *filter.Explanation)   { explainOption(e, strings.Join(t, " ")) }
func (n MinSize) Explain(e *filter.Explanation) { explainOption(e, filter.SizeText(int64(n))) }

func explainOption(e *filter.Explanation, value string) {
	if e.ToMember && len(filter.Find[Codings](e.Request)) > 0 {
		e.Add(value)
	}
}
