package h2

import (
	"time"

	"backhand/proxy/h1"
)

// DefaultStreams is the default of Limits.Streams.
const DefaultStreams = 250

// What a connection may make us hold, in bytes.
//
// Unread request bodies are bounded by the stream windows: Limits.Streams × firstWindow +
// spareWindow. The connection window reopens as data arrives, so stalled streams block no others.
const (
	frameSize   = 16 << 10  // of a frame's payload, in both directions
	tableSize   = 4 << 10   // of HPACK's table, in both directions
	firstWindow = 1<<16 - 1 // of a stream, as the protocol has it
	mostWindow  = 1 << 20   // to which it grows while its body is read
	spareWindow = 4 << 20   // by which those of all streams may have grown
	connWindow  = 16 << 20
	mostOut     = 128 << 10 // that waits to be sent, beside as much that is being sent
)

// What a connection may make us do.
const (
	mostHeadFrames = 64      // HEADERS and CONTINUATION of one head
	mostReplies    = 10_000  // frames that are no part of a response, and wait to be sent
	freeOverhead   = 1 << 20 // by which an eighth of all bytes that came may be more than the heads and bodies that passed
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

// list returns how large a head may be, as it comes and as HTTP/2 counts its fields. It is a little more than the codec takes:
// that is who refuses a head, in the same words for both versions.
func (l *Limits) list() int {
	head := h1.DefaultHead
	if l.Heads != nil && l.Heads.Head > 0 {
		head = l.Heads.Head
	}
	return head + fieldOverhead*l.fields() + 4<<10
}

func (l *Limits) fields() int {
	if l.Heads != nil && l.Heads.Fields > 0 {
		return l.Heads.Fields
	}
	return h1.DefaultFields
}

// reason is why a client has lost a stream, or its connection.
type reason uint8

const (
	badProtocol reason = iota
	badCompression
	badFlow
	badRequest
	manyStreams
	manyResets
	manyReplies
	manyHeadFrames
	largeHead
	slowHead
	muchOverhead
	closedWindow
	reasons // how many there are
)

// reasonNames are for metrics: they do not change between releases.
var reasonNames = [reasons]string{
	badProtocol: "protocol", badCompression: "compression", badFlow: "flow_control", badRequest: "malformed",
	manyStreams: "streams", manyResets: "resets", manyReplies: "replies", manyHeadFrames: "head_frames", largeHead: "head_size",
	slowHead: "head_slow", muchOverhead: "overhead", closedWindow: "window",
}

// fault is a mistake of the client's that ends its connection. The client reads the text in GOAWAY.
type fault struct {
	code   Code
	reason reason
	text   string
}

func (f *fault) Error() string { return reasonNames[f.reason] + ": " + f.text }

func protocolFault(text string) *fault { return &fault{protocolError, badProtocol, text} }

// excess returns what the client has done too much of, or nil.
func (c *Conn) excess() *fault {
	switch {
	case c.replies > mostReplies:
		return &fault{enhanceYourCalm, manyReplies, "too many control frame replies are queued"}
	case c.came/8 > c.useful+c.sent+freeOverhead:
		return &fault{enhanceYourCalm, muchOverhead, "too much frame overhead compared with " +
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
	rate := max(c.baseStreams, DefaultStreams)
	budget, resetEvery := 4*rate, time.Second/time.Duration(rate)
	now := time.Now()
	if earned := now.Sub(c.resetsAt) / resetEvery; earned >= time.Duration(c.resets) {
		c.resets, c.resetsAt = 0, now
	} else {
		c.resets, c.resetsAt = c.resets-int(earned), c.resetsAt.Add(earned*resetEvery)
	}
	switch c.resets++; {
	case c.resets > budget && c.phase == serving:
		c.count(manyResets)
		c.warn()
	case c.resets > 2*budget && c.phase == warned:
		c.finish(enhanceYourCalm, "too many streams were reset before their response")
	}
}
