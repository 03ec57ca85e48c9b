package h2

import (
	"time"

	"backhand/proxy/internal/codec/stream"
)

// Memory limits per connection, in bytes. See also Budget and the window sizes.
const (
	maxFrameSize   = 16 << 10  // frame payload, in both directions
	maxTableSize   = 4 << 10   // HPACK dynamic table, in both directions
	maxQueuedBytes = 128 << 10 // waiting to be written; as much again may be in a write
)

// Flood limits per connection.
const (
	maxHeaderFrames        = 64      // HEADERS and CONTINUATION frames per header block
	maxQueuedControlFrames = 10_000  // control frames waiting to be written
	overheadAllowance      = 1 << 20 // by which received bytes / 8 may exceed the useful bytes
)

// faultReason classifies the client errors that end a stream or connection.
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
	numFaultReasons
)

// reasonNames are metric labels, and are stable across releases.
var reasonNames = [numFaultReasons]string{
	badProtocol: "protocol", badCompression: "compression", badFlowControl: "flow_control", badRequest: "malformed",
	tooManyStreams: "streams", tooManyResets: "resets", tooManyControlFrames: "replies", tooManyHeaderFrames: "head_frames", headersTooLarge: "head_size",
	headersTimedOut: "head_slow", tooMuchOverhead: "overhead", windowTimedOut: "window",
}

// connError is a client error that ends the connection. Its text is sent in GOAWAY.
type connError struct {
	code   ErrCode
	reason faultReason
	text   string
}

func (e *connError) Error() string { return reasonNames[e.reason] + ": " + e.text }

func newProtocolError(text string) *connError { return &connError{protocolError, badProtocol, text} }

// checkFloodLimits returns an error if the client causes excessive control frames or overhead.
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

// countReset counts a stream that the client reset before its response, or caused to be reset.
//
// Resets are normal: browsers leave pages and gRPC deadlines expire. The budget is four times the
// stream limit. Each response restores one reset, and each second restores the stream limit. A
// client over budget is asked to reconnect, and one that goes on resetting gets no further streams.
// In both cases its open streams finish.
func (c *Conn) countReset() {
	rate := max(c.baseMaxStreams, stream.DefaultMaxStreams)
	budget, resetEvery := 4*rate, time.Second/time.Duration(rate)
	now := time.Now()
	if earned := now.Sub(c.resetsRefilledAt) / resetEvery; earned >= time.Duration(c.resets) {
		c.resets, c.resetsRefilledAt = 0, now
	} else {
		c.resets, c.resetsRefilledAt = c.resets-int(earned), c.resetsRefilledAt.Add(earned*resetEvery)
	}
	c.resets++
	switch {
	case c.resets > budget && c.state == stateServing:
		c.countFault(tooManyResets)
		c.startGracefulShutdown()
	case c.resets > 2*budget && c.state == stateGoAwaySent:
		c.sendFinalGoAway(enhanceYourCalm, "too many streams were reset before their response")
	}
}
