package sampler

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"backhand/proxy/h1"
)

// answer is the body of a response. The codec that reads it is the one by which requests are answered: an origin whose answers reach
// clients is not down because of how it writes them.
type answer struct {
	conn    io.Reader
	buf     []byte // what was read and not used yet
	framing h1.Framing
	left    int64 // of a body with a length
	chunks  h1.Chunked
	err     error
}

// readHead reads the head of the final response.
func readHead(conn io.Reader) (*http.Response, error) {
	var head h1.Response
	a := &answer{conn: conn}
	for read := 0; ; {
		n, err := h1.ParseResponse(a.buf, nil, h1.MethodGet, &head)
		if err == nil {
			a.buf = a.buf[n:]
			if head.Interim() {
				continue // the limit bounds how many (RFC 9110, section 15.2)
			}
			a.begin(&head.Head)
			return &http.Response{StatusCode: head.Status, Body: io.NopCloser(a)}, nil
		}
		if e, ok := errors.AsType[*h1.Error](err); ok {
			return nil, errors.New(e.Text)
		}
		if read == maxHead {
			return nil, fmt.Errorf("head longer than %d bytes", maxHead)
		}
		a.buf = slices.Grow(a.buf, 2<<10)
		room := a.buf[len(a.buf):cap(a.buf)]
		n, err = conn.Read(room[:min(len(room), maxHead-read)])
		a.buf = a.buf[:len(a.buf)+n]
		if read += n; n == 0 && err != nil {
			return nil, err
		}
	}
}

func (a *answer) begin(h *h1.Head) {
	a.framing, a.left = h.Framing, h.Length
	a.chunks.Reset(nil, h1.InResponse)
	if a.framing == h1.FramingNone || a.framing == h1.FramingTunnel || a.framing == h1.FramingLength && a.left == 0 {
		a.err = io.EOF
	}
}

// Read returns content, up to io.EOF. Trailers are left unread.
func (a *answer) Read(p []byte) (int, error) {
	for a.err == nil {
		if len(a.buf) == 0 {
			a.fill()
			continue
		}
		b := a.buf[:min(len(a.buf), len(p))]
		switch a.framing {
		case h1.FramingLength:
			b = b[:min(int64(len(b)), a.left)]
			if a.left -= int64(len(b)); a.left == 0 {
				a.err = io.EOF
			}
		case h1.FramingChunked:
			n, part, err := a.chunks.Next(b)
			if a.err = err; part == h1.Trailers {
				a.err = io.EOF
			}
			if b = b[:n]; part != h1.Data {
				a.buf = a.buf[n:]
				continue
			}
		}
		a.buf = a.buf[len(b):]
		return copy(p, b), nil
	}
	return 0, a.err
}

// fill reads more. The connection's end is that of a body without a length, and breaks any other off.
func (a *answer) fill() {
	a.buf = make([]byte, 4<<10)
	n, err := a.conn.Read(a.buf)
	a.buf = a.buf[:n]
	if n > 0 {
		return
	}
	if a.err = err; err == io.EOF && a.framing != h1.FramingClose {
		a.err = io.ErrUnexpectedEOF
	}
}
