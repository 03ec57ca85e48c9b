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
	pushFrame
	pingFrame
	goAwayFrame
	windowFrame
	continuationFrame
	priorityUpdateFrame = 0x10
)

// Their flags.
const (
	ack         = 0x1
	endStream   = 0x1
	endHeaders  = 0x4
	padded      = 0x8
	hasPriority = 0x20
)

// Settings (section 6.5.2; the last two: RFC 8441 and 9218).
const (
	setTableSize       = 1
	setPush            = 2
	setStreams         = 3
	setWindow          = 4
	setFrameSize       = 5
	setListSize        = 6
	setConnect         = 8
	setNoOldPriorities = 9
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
	headerSize = 9         // of a frame
	most31     = 1<<31 - 1 // the highest number of a stream, and the largest window
)

// frame is one that was read. Its payload holds until more is.
type frame struct {
	kind, flags byte
	id          uint32
	payload     []byte
}

func payloadSize(header []byte) int { return int(binary.BigEndian.Uint32(header) >> 8) }

// uint31 reads a number before which a bit is reserved.
func uint31(b []byte) uint32 { return binary.BigEndian.Uint32(b) & most31 }

func appendHeader(b []byte, size int, kind, flags byte, id uint32) []byte {
	return binary.BigEndian.AppendUint32(append(b, byte(size>>16), byte(size>>8), byte(size), kind, flags), id)
}

// check returns what is wrong with the frame's size, or with its being on a stream or on none.
func (f *frame) check() *fault {
	n, sized, placed := len(f.payload), true, true
	switch f.kind {
	case dataFrame, headersFrame, continuationFrame:
		placed = f.id != 0
	case priorityFrame:
		sized, placed = n == 5, f.id != 0
	case resetFrame:
		sized, placed = n == 4, f.id != 0
	case settingsFrame:
		sized, placed = n%6 == 0 && (n == 0 || f.flags&ack == 0), f.id == 0
	case pushFrame:
		placed = false
	case pingFrame:
		sized, placed = n == 8, f.id == 0
	case goAwayFrame:
		sized, placed = n >= 8, f.id == 0
	case windowFrame:
		sized = n == 4
	case priorityUpdateFrame:
		sized, placed = n >= 4, f.id == 0
	}
	switch {
	case !placed:
		return protocolFault("frame type is not allowed on this stream")
	case !sized:
		return errFrameSize
	}
	return nil
}

var errFrameSize = &fault{frameSizeError, badProtocol, "invalid size for the frame type"}

// content returns the payload of DATA or HEADERS without padding.
func (f *frame) content() ([]byte, *fault) {
	p := f.payload
	switch {
	case f.flags&padded == 0:
		return p, nil
	case len(p) == 0:
		return nil, errFrameSize
	case int(p[0]) >= len(p):
		return nil, protocolFault("a frame has more padding than payload")
	}
	return p[1 : len(p)-int(p[0])], nil
}
