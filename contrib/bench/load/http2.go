package load

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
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

// encodeString returns s as an HPACK string without Huffman coding.
func encodeString(s string) string {
	const maxPrefix = 127
	length := []byte{byte(min(len(s), maxPrefix))}
	if len(s) >= maxPrefix {
		length = binary.AppendUvarint(length, uint64(len(s)-maxPrefix))
	}
	return string(length) + s
}

// headerBlocks returns the HPACK headers that follow the path in a connection's first request and
// in later ones, which take them from the table.
func (s Spec) headerBlocks() (first, later []byte) {
	headers := s.requestHeaders()
	first, later = []byte("\x41"+encodeString(host)), []byte{0x80 | byte(62+len(headers))}
	for i, f := range headers {
		first, later = append(first, "\x40"+encodeString(f[0])+encodeString(f[1])...), append(later, 0x80|byte(61+len(headers)-i))
	}
	return first, later
}

// stream is a request in flight.
type stream struct {
	target target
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
	var block []byte
	offset := rand.IntN(len(l.targets))
	for next, windowCredit := uint32(1), windowSize; ; {
		for ; len(streams) < l.spec.Streams && sentAt.Before(l.end); next += 2 {
			t := l.targets[(offset+int(next/2))%len(l.targets)]
			block = append(block[:0], "\x82\x87\x04"...) // GET, https and the name :path
			block = append(append(block, encodeString(t.path)...), head...)
			out, head = appendFrame(out, headersFrame, endStream|endHeaders, next, block), later
			streams[next] = &stream{target: t, sentAt: sentAt}
		}
		if len(streams) == 0 {
			return io.EOF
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
		kind := f[3]
		flags := f[4]
		id := binary.BigEndian.Uint32(f[5:])
		payload := f[9:]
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
			l.recordResponse(s.target, s.sentAt, s.is200, s.length)
			if l.spec.oneRequestPerConn() {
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
