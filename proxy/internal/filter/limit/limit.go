// Package limit has the filters for max_body, response_head and buffer. They only choose the
// request's values; the proxy enforces them while it moves the bodies.
package limit

import (
	"time"

	"backhand/proxy/internal/filter"
)

type (
	// MaxBody limits the request body. A negative value means no limit.
	MaxBody int64
	// ResponseHead is the timeout for the response headers.
	ResponseHead time.Duration
	// Buffer is a proxy.Buffering.
	Buffer string
)

func (n MaxBody) Admit(r *filter.Request) error      { r.MaxBody = int64(n); return nil }
func (d ResponseHead) Admit(r *filter.Request) error { r.ResponseHead = time.Duration(d); return nil }
func (b Buffer) Admit(r *filter.Request) error       { r.Buffer = string(b); return nil }

func (n MaxBody) Explain(e *filter.Explanation)      { explain(e, filter.SizeText(int64(n))) }
func (d ResponseHead) Explain(e *filter.Explanation) { explain(e, time.Duration(d).String()) }
func (b Buffer) Explain(e *filter.Explanation)       { explain(e, string(b)) }

func explain(e *filter.Explanation, value string) {
	if e.Forwarded {
		e.Add(value)
	}
}
