// Package limit has the filters for max_body, response_head, buffer, sticky and long_poll. They only
// choose the request's values; the proxy applies them while it forwards the request.
package limit

import (
	"strconv"
	"time"

	"backhand/proxy/internal/routing/filter"
)

type (
	// MaxBody limits the request body. A negative value means no limit.
	MaxBody int64
	// ResponseHead is the timeout for the response headers.
	ResponseHead time.Duration
	// Buffer is a route.Buffering.
	Buffer string
	// Sticky overrides the setting of the farm. IsOn is not nil.
	Sticky struct{ IsOn *bool }
	// LongPoll says whether the route's calls wait for an event.
	LongPoll bool
)

func (n MaxBody) Admit(r *filter.Request) error      { r.MaxBody = int64(n); return nil }
func (d ResponseHead) Admit(r *filter.Request) error { r.ResponseHead = time.Duration(d); return nil }
func (b Buffer) Admit(r *filter.Request) error       { r.Buffer = string(b); return nil }
func (s Sticky) Admit(r *filter.Request) error       { r.Sticky = s.IsOn; return nil }
func (p LongPoll) Admit(r *filter.Request) error     { r.IsLongPoll = bool(p); return nil }

func (n MaxBody) Explain(e *filter.Explanation)      { explain(e, filter.SizeText(int64(n))) }
func (d ResponseHead) Explain(e *filter.Explanation) { explain(e, time.Duration(d).String()) }
func (b Buffer) Explain(e *filter.Explanation)       { explain(e, string(b)) }
func (s Sticky) Explain(e *filter.Explanation)       { explain(e, strconv.FormatBool(*s.IsOn)) }
func (p LongPoll) Explain(e *filter.Explanation)     { explain(e, strconv.FormatBool(bool(p))) }

func explain(e *filter.Explanation, value string) {
	if e.Forwarded {
		e.Add(value)
	}
}
