package h2

import "encoding/binary"

// Preface is what a client begins with (RFC 9113, section 3.4).
const Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// The types of frames (section 6; the last: RFC 9218).
const (
	dataFrame = iota
	headersFrame
	priorityFrame
	resetFrame
	settingsFrame
	pushPromiseFrame
	pingFrame
	goAwayFrame
	windowUpdateFrame
	continuationFrame
	priorityUpdateFrame = 0x10
)

// Their flags.
const (
	flagAck        = 0x1
	flagEndStream  = 0x1
	flagEndHeaders = 0x4
	flagPadded     = 0x8
	flagPriority   = 0x20
)

// Settings (section 6.5.2; the last two: RFC 8441 and 9218).
const (
	settingHeaderTableSize       = 1
	settingEnablePush            = 2
	settingMaxConcurrentStreams  = 3
	settingInitialWindowSize     = 4
	settingMaxFrameSize          = 5
	settingMaxHeaderListSize     = 6
	settingEnableConnectProtocol = 8
	settingNoRFC7540Priorities   = 9
)

// Code says why a stream or a connection ends (section 7).
type Code uint32

// The codes that are sent.
const (
	noError          Code = 0x0
	protocolError    Code = 0x1
	InternalError    Code = 0x2
	flowControlError Code = 0x3
	streamClosed     Code = 0x5
	frameSizeError   Code = 0x6
	refusedStream    Code = 0x7
	Cancel           Code = 0x8
	compressionError Code = 0x9
	enhanceYourCalm  Code = 0xb
	HTTP11Required   Code = 0xd
)

const (
	frameHeaderLen = 9         // of a frame
	maxUint31      = 1<<31 - 1 // the highest number of a stream, and the largest window
)

// frame is one that was read. Its payload holds until more is.
type frame struct {
	kind, flags byte
	streamID    uint32
	payload     []byte
}

func payloadSize(header []byte) int { return int(binary.BigEndian.Uint32(header) >> 8) }

// readUint31 reads a number before which a bit is reserved.
func readUint31(b []byte) uint32 { return binary.BigEndian.Uint32(b) & maxUint31 }

func appendFrameHeader(b []byte, size int, kind, flags byte, id uint32) []byte {
	return binary.BigEndian.AppendUint32(append(b, byte(size>>16), byte(size>>8), byte(size), kind, flags), id)
}

// validate returns what is wrong with the frame's size, or with its being on a stream or on none.
func (f *frame) validate() *connError {
	n, sizeOK, streamOK := len(f.payload), true, true
	switch f.kind {
	case dataFrame, headersFrame, continuationFrame:
		streamOK = f.streamID != 0
	case priorityFrame:
		sizeOK, streamOK = n == 5, f.streamID != 0
	case resetFrame:
		sizeOK, streamOK = n == 4, f.streamID != 0
	case settingsFrame:
		sizeOK, streamOK = n%6 == 0 && (n == 0 || f.flags&flagAck == 0), f.streamID == 0
	case pushPromiseFrame:
		streamOK = false
	case pingFrame:
		sizeOK, streamOK = n == 8, f.streamID == 0
	case goAwayFrame:
		sizeOK, streamOK = n >= 8, f.streamID == 0
	case windowUpdateFrame:
		sizeOK = n == 4
	case priorityUpdateFrame:
		sizeOK, streamOK = n >= 4, f.streamID == 0
	}
	switch {
	case !streamOK:
		return newProtocolError("frame type is not allowed on this stream")
	case !sizeOK:
		return errFrameSize
	}
	return nil
}

var errFrameSize = &connError{frameSizeError, badProtocol, "invalid size for the frame type"}

// unpaddedPayload returns the payload of DATA or HEADERS without padding.
func (f *frame) unpaddedPayload() ([]byte, *connError) {
	p := f.payload
	switch {
	case f.flags&flagPadded == 0:
		return p, nil
	case len(p) == 0:
		return nil, errFrameSize
	case int(p[0]) >= len(p):
		return nil, newProtocolError("a frame has more padding than payload")
	}
	return p[1 : len(p)-int(p[0])], nil
}
