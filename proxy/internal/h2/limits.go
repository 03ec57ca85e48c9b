package h2

import (
	"time"

	"backhand/proxy/h1"
)

// DefaultStreams is the default of Limits.Streams.
const DefaultStreams = 250

// What a connection may make us hold, in bytes.
//
// Unread request bodies are bounded by the stream windows: Limits.Streams × initialWindow +
// maxWindowGrowth. The connection window reopens as data arrives, so stalled streams block no others.
const (
	maxFrameSize    = 16 << 10  // of a frame's payload, in both directions
	maxTableSize    = 4 << 10   // of HPACK's table, in both directions
	initialWindow   = 1<<16 - 1 // of a stream, as the protocol has it
	maxStreamWindow = 1 << 20   // to which it grows while its body is read
	maxWindowGrowth = 4 << 20   // by which those of all streams may have grown
	connWindow      = 16 << 20
	maxQueuedBytes  = 128 << 10 // that waits to be sent, beside as much that is being sent
)

// What a connection may make us do.
const (
	maxHeaderFrames        = 64      // HEADERS and CONTINUATION of one head
	maxQueuedControlFrames = 10_000  // frames that are no part of a response, and wait to be sent
	overheadAllowance      = 1 << 20 // by which an eighth of all bytes that came may be more than the heads and bodies that passed
)

// Limits are those that the file sets.
type Limits struct {
	// Streams limits a connection's open streams, and also its running handlers, which include
	// those of streams that were reset. It is fixed when the connection opens. 0: DefaultStreams.
	Streams int

	Heads     *h1.Limits    // nil: the defaults
	Head      time.Duration // for the preface, and from the first byte of a head to its last
	KeepAlive time.Duration // for which a connection stays without a stream
	Idle      time.Duration // for which a window may stay closed
	WebSocket bool          // is offered (RFC 8441)
}

// maxHeaderListSize returns how large a head may be, as it comes and as HTTP/2 counts its fields. It is a little more than the codec takes:
// that is who refuses a head, in the same words for both versions.
func (l *Limits) maxHeaderListSize() int {
	head := h1.DefaultHead
	if l.Heads != nil && l.Heads.Head > 0 {
		head = l.Heads.Head
	}
	return head + headerFieldOverhead*l.maxHeaders() + 4<<10
}

func (l *Limits) maxHeaders() int {
	if l.Heads != nil && l.Heads.Fields > 0 {
		return l.Heads.Fields
	}
	return h1.DefaultFields
}

// faultReason is why a client has lost a stream, or its connection.
type faultReason uint8

const (
	badProtocol faultReason = iota
	badCompression
	badFlowControl
	badRequest
	tooManyStreams
	tooManyResets
	tooManyControlFrames
	tooManyHeaderFrames
	headersTooLarge
	headersTimedOut
	tooMuchOverhead
	windowTimedOut
	numFaultReasons // how many there are
)

// reasonNames are for metrics: they do not change between releases.
var reasonNames = [numFaultReasons]string{
	badProtocol: "protocol", badCompression: "compression", badFlowControl: "flow_control", badRequest: "malformed",
	tooManyStreams: "streams", tooManyResets: "resets", tooManyControlFrames: "replies", tooManyHeaderFrames: "head_frames", headersTooLarge: "head_size",
	headersTimedOut: "head_slow", tooMuchOverhead: "overhead", windowTimedOut: "window",
}

// connError is a mistake of the client's that ends its connection. The client reads the text in GOAWAY.
type connError struct {
	code   Code
	reason faultReason
	text   string
}

func (f *connError) Error() string { return reasonNames[f.reason] + ": " + f.text }

func newProtocolError(text string) *connError { return &connError{protocolError, badProtocol, text} }

// checkFloodLimits returns what the client has done too much of, or nil.
func (c *Conn) checkFloodLimits() *connError {
	switch {
	case c.queuedControlFrames > maxQueuedControlFrames:
		return &connError{enhanceYourCalm, tooManyControlFrames, "too many control frame replies are queued"}
	case c.bytesReceived/8 > c.usefulBytes+c.bodyBytesSent+overheadAllowance:
		return &connError{enhanceYourCalm, tooMuchOverhead, "too much frame overhead compared with " +
			"request data"}
	}
	return nil
}

// countReset counts a stream that the client has ended before its response, or has made us end.
//
// Resets are normal: browsers leave pages and gRPC deadlines expire. The budget is four times the
// stream limit. Each response restores one reset, and each second restores the stream limit. A
// client over budget is asked to reconnect, and one that goes on resetting gets no further streams.
// In both cases its open streams finish.
func (c *Conn) countReset() {
	rate := max(c.baseMaxStreams, DefaultStreams)
	budget, resetEvery := 4*rate, time.Second/time.Duration(rate)
	now := time.Now()
	if earned := now.Sub(c.resetsRefilledAt) / resetEvery; earned >= time.Duration(c.resets) {
		c.resets, c.resetsRefilledAt = 0, now
	} else {
		c.resets, c.resetsRefilledAt = c.resets-int(earned), c.resetsRefilledAt.Add(earned*resetEvery)
	}
	switch c.resets++; {
	case c.resets > budget && c.state == stateServing:
		c.countFault(tooManyResets)
		c.startGracefulShutdown()
	case c.resets > 2*budget && c.state == stateGoAwaySent:
		c.sendFinalGoAway(enhanceYourCalm, "too many streams were reset before their response")
	}
}
