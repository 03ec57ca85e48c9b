package stream

import (
	"time"

	"backhand/proxy/h1"
)

// DefaultMaxStreams is the default of Limits.MaxStreams.
const DefaultMaxStreams = 250

// FairTurnInterval keeps urgent responses from starving others. One in this many turns on a busy
// connection goes to the response that has waited longest, whatever its urgency.
const FairTurnInterval = 8

// Limits holds the configurable limits.
type Limits struct {
	// MaxStreams limits a connection's open streams and its running handlers, including those of
	// reset streams. It is fixed when the connection opens. 0 means DefaultMaxStreams.
	MaxStreams int

	HeaderLimits     *h1.Limits    // header limits; nil selects the defaults
	HeaderTimeout    time.Duration // timeout for the preface and for each header block
	KeepAliveTimeout time.Duration // timeout for a connection without streams
	StallTimeout     time.Duration // timeout for a closed flow control window, and for memory
	WebSocket        bool          // offer WebSockets (RFC 8441)

	// HandlerMemory is charged for a stream's handler, beyond RunningCost, until that sets its own
	// figure. A burst of streams is admitted before any of their handlers has run.
	HandlerMemory int
}

// MaxFieldSection returns the size limit of a header block, encoded or decoded. It is slightly
// above the limit of package h1, so that all HTTP versions get the same error from there.
func (l *Limits) MaxFieldSection() int {
	head := h1.DefaultHead
	if l.HeaderLimits != nil && l.HeaderLimits.Head > 0 {
		head = l.HeaderLimits.Head
	}
	return head + FieldOverhead*l.maxHeaders() + 4<<10
}

func (l *Limits) maxHeaders() int {
	if l.HeaderLimits != nil && l.HeaderLimits.Fields > 0 {
		return l.HeaderLimits.Fields
	}
	return h1.DefaultFields
}
