package load

import (
	"bufio"
	"encoding/binary"
	"errors"
	"net"
	"time"
)

// This is a minimal HTTP/2 client. Its flow-control windows are large enough never to block, and it
// decodes only the status of a response.

const (
	dataFrame, headersFrame, resetFrame, settingsFrame, goAwayFrame, windowFrame = 0, 1, 3, 4, 7, 8

	ack, endStream, endHeaders = 1, 1, 4

	windowSize = 1 << 30
)

func appendFrame(b []byte, kind, flags byte, id uint32, payload []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload))<<8|uint32(kind))
	return append(binary.BigEndian.AppendUint32(append(b, flags), id), payload...)
}

// headerBlocks returns the HPACK blocks for a connection's first request and for later ones, which
// take all but the path from the table. No string may exceed 126 bytes.
func (s Spec) headerBlocks() (first, later []byte) {
	text := func(s string) string { return string(rune(len(s))) + s }
	line := "\x82\x87\x04" + text(s.Path)
	headers := s.requestHeaders()
	first, later = []byte(line+"\x41"+text(host)), append([]byte(line), 0x80|byte(62+len(headers)))
	for i, f := range headers {
		first, later = append(first, "\x40"+text(f[0])+text(f[1])...), append(later, 0x80|byte(61+len(headers)-i))
	}
	return first, later
}

// stream is a request in flight.
type stream struct {
	sentAt time.Time
	is200  bool
	length int64
}

var errStreamReset = errors.New("a stream was reset, or the connection was closed")

func (l *tlsLoad) runHTTP2(c net.Conn, sentAt time.Time) error {
	out := []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
	out = appendFrame(out, settingsFrame, 0, 0, binary.BigEndian.AppendUint32([]byte{0, 4}, windowSize))
	head, later := l.spec.headerBlocks()
	in, streams := bufio.NewReaderSize(c, 17<<10), map[uint32]*stream{}
	for next, windowCredit := uint32(1), windowSize; ; {
		for ; len(streams) < l.spec.Streams; next += 2 {
			out, head = appendFrame(out, headersFrame, endStream|endHeaders, next, head), later
			streams[next] = &stream{sentAt: sentAt}
		}
		if windowCredit > windowSize/2 {
			out, windowCredit = appendFrame(out, windowFrame, 0, 0, binary.BigEndian.AppendUint32(nil, uint32(windowCredit))), 0
		}
		if len(out) > 0 && in.Buffered() == 0 {
			if _, err := c.Write(out); err != nil {
				return err
			}
			out = out[:0]
		}
		f, err := readFrame(in)
		if err != nil {
			return err
		}
		kind, flags, id, payload := f[3], f[4], binary.BigEndian.Uint32(f[5:]), f[9:]
		s := streams[id]
		switch {
		case kind == resetFrame, kind == goAwayFrame:
			return errStreamReset
		case kind == settingsFrame && flags&ack == 0:
			out = appendFrame(out, settingsFrame, ack, 0, nil)
		case kind == headersFrame && s != nil:
			s.is200 = len(payload) > 0 && payload[0] == 0x88
		case kind == dataFrame && s != nil:
			s.length, windowCredit = s.length+int64(len(payload)), windowCredit+len(payload)
		}
		if s != nil && flags&endStream != 0 {
			if l.recordResponse(s.sentAt, s.is200, s.length); l.spec.oneRequestPerConn() {
				_, err := c.Write(out)
				return err
			}
			delete(streams, id)
			sentAt = time.Now()
		}
	}
}

// readFrame returns the next frame with its header. The slice is valid until the next read.
func readFrame(in *bufio.Reader) ([]byte, error) {
	f, err := in.Peek(9)
	if err == nil {
		f, err = in.Peek(9 + int(binary.BigEndian.Uint32(f)>>8))
	}
	_, _ = in.Discard(len(f))
	return f, err
}
