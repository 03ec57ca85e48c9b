package h3

import (
	"bytes"
	"fmt"
	"io"

	"github.com/quic-go/qpack"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"

	"backhand/proxy/internal/codec/stream"
)

// Frame types (RFC 9114, section 7.2).
const (
	dataFrame       = 0x0
	headersFrame    = 0x1
	cancelPushFrame = 0x3
	settingsFrame   = 0x4
	goAwayFrame     = 0x7
	maxPushIDFrame  = 0xd

	priorityUpdateFrame = 0xf0700 // RFC 9218, section 7.2
)

// isDefinedFrame reports whether a frame type is supported or forbidden. Others are skipped.
func isDefinedFrame(kind uint64) bool {
	return kind <= 0x9 || kind == maxPushIDFrame || kind == priorityUpdateFrame
}

// Types of unidirectional streams (RFC 9114, section 6.2, and RFC 9204, section 4.2).
const (
	controlStream = iota
	pushStream
	encoderStream
	decoderStream
)

// Settings (RFC 9114, section 7.2.4.1, and RFC 9220).
const (
	settingMaxFieldSection = 0x6
	settingEnableConnect   = 0x8
)

// ErrCode is an HTTP/3 error code (RFC 9114, section 8.1).
type ErrCode uint64

// Error codes for handlers.
const (
	InternalError   ErrCode = 0x102
	ExcessiveLoad   ErrCode = 0x107
	Cancelled       ErrCode = 0x10c
	VersionFallback ErrCode = 0x110
)

const (
	noError              ErrCode = 0x100
	streamCreationError  ErrCode = 0x103
	closedCriticalStream ErrCode = 0x104
	frameUnexpected      ErrCode = 0x105
	frameError           ErrCode = 0x106
	idError              ErrCode = 0x108
	settingsError        ErrCode = 0x109
	missingSettings      ErrCode = 0x10a
	requestRejected      ErrCode = 0x10b
	requestIncomplete    ErrCode = 0x10d
	messageError         ErrCode = 0x10e
	decompressionFailed  ErrCode = 0x200
)

// connError is a client error that ends the connection.
type connError struct {
	code ErrCode
	text string
}

func (e *connError) Error() string { return e.text }

var errTruncatedFrame = &connError{frameError, "a stream ended inside a frame"}

func newUnexpectedFrameError(kind uint64) *connError {
	return &connError{frameUnexpected, fmt.Sprintf("unexpected frame of type %#x", kind)}
}

func appendFrameHeader(b []byte, kind uint64, length int) []byte {
	return quicvarint.Append(quicvarint.Append(b, kind), uint64(length))
}

// frameReader splits a stream into frames. All its methods can resume after a timeout.
type frameReader struct {
	src      io.Reader
	consumed int64 // from src
	ended    bool  // src returned io.EOF

	kind      uint64 // of the current frame
	remaining uint64 // of its payload
	payload   bytes.Buffer

	header    [16]byte // of the next frame
	headerLen int
}

func (r *frameReader) readSource(p []byte) (int, error) {
	if r.ended {
		return 0, io.EOF
	}
	n, err := r.src.Read(p)
	r.consumed, r.ended = r.consumed+int64(n), err == io.EOF
	if r.ended && n > 0 {
		err = nil
	}
	return n, err
}

// next skips the rest of the current frame and reads the header of the following one. It returns
// io.EOF at the end of the stream.
func (r *frameReader) next() error {
	if r.remaining > 0 {
		if _, err := io.Copy(io.Discard, r); err != nil {
			return err
		}
	}
	for {
		need := 2 // the first two bits of each number give its length
		if r.headerLen > 0 {
			kindLen := 1 << (r.header[0] >> 6)
			need = kindLen + 1
			if r.headerLen > kindLen {
				need = kindLen + 1<<(r.header[kindLen]>>6)
			}
			if r.headerLen == need {
				r.kind, _, _ = quicvarint.Parse(r.header[:])
				r.remaining, _, _ = quicvarint.Parse(r.header[kindLen:])
				r.headerLen = 0
				return nil
			}
		}
		n, err := r.readSource(r.header[r.headerLen:need])
		r.headerLen += n
		if err == io.EOF && r.headerLen > 0 {
			return errTruncatedFrame
		} else if err != nil {
			return err
		}
	}
}

// nextDefined is like next, but skips the frames of extensions.
func (r *frameReader) nextDefined() error {
	for {
		if err := r.next(); err != nil || isDefinedFrame(r.kind) {
			return err
		}
	}
}

// Read reads the payload of the current frame.
func (r *frameReader) Read(p []byte) (int, error) {
	if r.remaining == 0 {
		return 0, io.EOF
	}
	n, err := r.readSource(p[:min(uint64(len(p)), r.remaining)])
	r.remaining -= uint64(n)
	if err == io.EOF {
		err = errTruncatedFrame
	}
	return n, err
}

// readPayload returns the whole payload of the current frame, whose length the caller has checked.
// Its buffer grows as data arrives, because announcing a length costs a client nothing.
func (r *frameReader) readPayload() ([]byte, error) {
	if _, err := r.payload.ReadFrom(r); err != nil {
		return nil, err
	}
	p := r.payload.Bytes()
	r.payload = bytes.Buffer{}
	return p, nil
}

// readFields reads and decodes the current HEADERS frame. Decoding stops at the size limit, because
// one byte can stand for a long field.
func (r *frameReader) readFields(lim *stream.Limits) (*stream.FieldSection, error) {
	if r.remaining > uint64(lim.MaxFieldSection()) {
		return nil, stream.ErrHeadersTooLarge
	}
	block, err := r.readPayload()
	if err != nil {
		return nil, err
	}
	fields := new(stream.FieldSection)
	for decode := qpack.NewDecoder().Decode(block); ; {
		switch f, err := decode(); {
		case err == io.EOF:
			return fields, nil
		case err != nil:
			return nil, &connError{decompressionFailed, "cannot decode the headers: " + err.Error()}
		default:
			fields.Add(stream.Field{Name: f.Name, Value: f.Value})
			if fields.Size > lim.MaxFieldSection() {
				return nil, stream.ErrHeadersTooLarge
			}
		}
	}
}

// maxControlFrameSize limits the payload of a SETTINGS or PRIORITY_UPDATE frame.
const maxControlFrameSize = 4 << 10

// readControlStream validates the client's control stream until it fails. Only priorities affect a
// server that neither pushes nor uses the dynamic table.
func (r *frameReader) readControlStream(setUrgency func(quic.StreamID, uint8)) error {
	switch err := r.next(); {
	case err != nil:
		return err
	case r.kind != settingsFrame:
		return &connError{missingSettings, "the first frame is not SETTINGS"}
	case r.remaining > maxControlFrameSize:
		return &connError{ExcessiveLoad, "the SETTINGS frame is too large"}
	}
	settings, err := r.readPayload()
	if err == nil {
		err = checkSettings(settings)
	}
	for err == nil {
		err = r.nextDefined()
		switch {
		case err != nil:
		case r.kind == priorityUpdateFrame:
			err = r.readPriorityUpdate(setUrgency)
		case r.kind != goAwayFrame && r.kind != maxPushIDFrame && r.kind != cancelPushFrame:
			return newUnexpectedFrameError(r.kind)
		}
	}
	return err
}

func (r *frameReader) readPriorityUpdate(setUrgency func(quic.StreamID, uint8)) error {
	if r.remaining > maxControlFrameSize {
		return &connError{ExcessiveLoad, "the PRIORITY_UPDATE frame is too large"}
	}
	payload, err := r.readPayload()
	if err != nil {
		return err
	}
	id, n, err := quicvarint.Parse(payload)
	switch {
	case err != nil:
		return &connError{frameError, "the PRIORITY_UPDATE frame is truncated"}
	case id%4 != 0:
		return &connError{idError, "PRIORITY_UPDATE does not name a request stream"}
	}
	setUrgency(quic.StreamID(id), stream.ParseUrgency(string(payload[n:])))
	return nil
}

func checkSettings(payload []byte) error {
	seen := map[uint64]bool{}
	for r := bytes.NewReader(payload); r.Len() > 0; {
		id, _ := quicvarint.Read(r) // if it fails, so does the next
		if _, err := quicvarint.Read(r); err != nil {
			return &connError{frameError, "the SETTINGS frame is truncated"}
		}
		if seen[id] || (id >= 0x2 && id <= 0x5) {
			return &connError{settingsError, fmt.Sprintf("setting %#x is repeated or belongs to HTTP/2", id)}
		}
		seen[id] = true
	}
	return nil
}
