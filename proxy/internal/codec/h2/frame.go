package h2

import "encoding/binary"

// Preface is the client connection preface (RFC 9113, section 3.4).
const Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// Frame types (RFC 9113, section 6, and RFC 9218).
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

const (
	flagAck        = 0x1
	flagEndStream  = 0x1
	flagEndHeaders = 0x4
	flagPadded     = 0x8
	flagPriority   = 0x20
)

// Setting identifiers (RFC 9113, section 6.5.2, RFC 8441 and RFC 9218).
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

// ErrCode is an HTTP/2 error code (RFC 9113, section 7).
type ErrCode uint32

// The error codes that this package sends.
const (
	noError          ErrCode = 0x0
	protocolError    ErrCode = 0x1
	InternalError    ErrCode = 0x2
	flowControlError ErrCode = 0x3
	streamClosed     ErrCode = 0x5
	frameSizeError   ErrCode = 0x6
	refusedStream    ErrCode = 0x7
	Cancel           ErrCode = 0x8
	compressionError ErrCode = 0x9
	enhanceYourCalm  ErrCode = 0xb
	HTTP11Required   ErrCode = 0xd
)

const (
	frameHeaderLen = 9
	maxUint31      = 1<<31 - 1 // the highest stream ID and the largest window
)

// frame is a received frame. Its payload is valid until the next read.
type frame struct {
	kind, flags byte
	streamID    uint32
	payload     []byte
}

func payloadSize(header []byte) int { return int(binary.BigEndian.Uint32(header) >> 8) }

// readUint31 reads a 31-bit integer, ignoring the reserved high bit.
func readUint31(b []byte) uint32 { return binary.BigEndian.Uint32(b) & maxUint31 }

func appendFrameHeader(b []byte, size int, kind, flags byte, id uint32) []byte {
	return binary.BigEndian.AppendUint32(append(b, byte(size>>16), byte(size>>8), byte(size), kind, flags), id)
}

// validate checks the frame's size and stream ID against its type.
func (f *frame) validate() *connError {
	n := len(f.payload)
	sizeOK := true
	streamOK := true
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
