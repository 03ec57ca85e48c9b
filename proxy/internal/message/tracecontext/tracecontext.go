// Package tracecontext reads and writes the headers of W3C Trace Context, without allocating.
package tracecontext

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
)

// Header names.
const (
	HeaderParent = "traceparent"
	HeaderState  = "tracestate"
)

// Parent is the value of a traceparent header.
type Parent struct {
	TraceID  [16]byte
	SpanID   [8]byte
	Sampled  bool
	IsRandom bool // the trace ID's creator declares that it is random
}

const (
	flagSampled = 1
	flagRandom  = 2

	parentLen   = len("00-") + 32 + len("-") + 16 + len("-01")
	maxStateLen = 512 // the length that the specification asks vendors to support
)

// Parse parses a traceparent value. A later version may have further fields, which are ignored.
func Parse(v []byte) (p Parent, ok bool) {
	if len(v) < parentLen || v[2] != '-' || v[35] != '-' || v[52] != '-' {
		return Parent{}, false
	}
	var version, flags [1]byte
	ok = decodeHex(version[:], v[:2]) && decodeHex(p.TraceID[:], v[3:35]) &&
		decodeHex(p.SpanID[:], v[36:52]) && decodeHex(flags[:], v[53:parentLen])
	if !ok || version[0] == 0xff || p.TraceID == [16]byte{} || p.SpanID == [8]byte{} ||
		(len(v) > parentLen && (version[0] == 0 || v[parentLen] != '-')) {
		return Parent{}, false
	}
	p.Sampled, p.IsRandom = flags[0]&flagSampled != 0, flags[0]&flagRandom != 0
	return p, true
}

// decodeHex decodes lower-case digits, and reports whether src has no other characters.
func decodeHex(dst, src []byte) bool {
	for _, c := range src {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	_, err := hex.Decode(dst, src)
	return err == nil
}

// Find returns a request's traceparent. ok is false if it is absent, invalid or repeated.
func Find(s *h1.Section) (p Parent, ok bool) {
	var value []byte
	count := 0
	for i := range s.Fields {
		if f := &s.Fields[i]; isHeader(f, HeaderParent) {
			value = f.Value
			count++
		}
	}
	if count != 1 {
		return Parent{}, false
	}
	return Parse(value)
}

// State returns a request's tracestate, or "" if it is too long. It allocates.
func State(s *h1.Section) string {
	var state []byte
	for i := range s.Fields {
		if f := &s.Fields[i]; isHeader(f, HeaderState) {
			if len(state)+len(f.Value) > maxStateLen {
				return ""
			}
			state = append(append(state, f.Value...), ',')
		}
	}
	return string(state[:max(len(state)-1, 0)])
}

// isHeader reports whether f has the name and is not limited to the connection it arrived on.
func isHeader(f *h1.Field, name string) bool {
	return f.ID == h1.Unknown && !f.Named && headers.SameName(f.Name, name)
}

// Append appends the header value, in version 0.
func (p Parent) Append(b []byte) []byte {
	flags := byte('0')
	if p.Sampled {
		flags += flagSampled
	}
	if p.IsRandom {
		flags += flagRandom
	}
	b = hex.AppendEncode(append(b, "00-"...), p.TraceID[:])
	b = hex.AppendEncode(append(b, '-'), p.SpanID[:])
	return append(b, '-', '0', flags)
}

// NewTraceID returns a random trace ID.
func NewTraceID() (id [16]byte) {
	*(*[8]byte)(id[:8]), *(*[8]byte)(id[8:]) = NewSpanID(), NewSpanID()
	return id
}

// NewSpanID returns a random span ID, which is never zero.
func NewSpanID() (id [8]byte) {
	binary.BigEndian.PutUint64(id[:], max(rand.Uint64(), 1))
	return id
}
