package healthcheck

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"backhand/proxy/h1"
)

// responseBody reads a response body with the proxy's HTTP/1 parser, so that a health check
// tolerates the same malformed responses as proxied requests do.
type responseBody struct {
	conn      io.Reader
	buf       []byte // bytes read but not yet consumed
	framing   h1.Framing
	bytesLeft int64 // for a body with a Content-Length
	chunks    h1.Chunked
	err       error
}

// readResponse reads the headers of the final response, skipping 1xx responses. It keeps only
// the status, Location and Content-Type.
func readResponse(conn io.Reader) (*http.Response, error) {
	var head h1.Response
	body := &responseBody{conn: conn}
	for read := 0; ; {
		n, err := h1.ParseResponse(body.buf, nil, h1.MethodGet, &head)
		if err == nil {
			body.buf = body.buf[n:]
			if head.Interim() {
				continue // maxHeaderBytes limits their number (RFC 9110, section 15.2)
			}
			body.initFraming(&head.Head)
			resp := &http.Response{StatusCode: head.Status, Header: http.Header{}, Body: io.NopCloser(body)}
			for _, name := range []string{"Location", "Content-Type"} {
				if value, ok := head.Lookup(name); ok {
					resp.Header.Set(name, string(value))
				}
			}
			return resp, nil
		}
		if e, ok := errors.AsType[*h1.Error](err); ok {
			return nil, errors.New(e.Text)
		}
		if read == maxHeaderBytes {
			return nil, fmt.Errorf("head longer than %d bytes", maxHeaderBytes)
		}
		body.buf = slices.Grow(body.buf, 2<<10)
		space := body.buf[len(body.buf):cap(body.buf)]
		n, err = conn.Read(space[:min(len(space), maxHeaderBytes-read)])
		body.buf = body.buf[:len(body.buf)+n]
		read += n
		if n == 0 && err != nil {
			return nil, err
		}
	}
}

func (body *responseBody) initFraming(h *h1.Head) {
	body.framing, body.bytesLeft = h.Framing, h.Length
	body.chunks.Reset(nil, h1.InResponse)
	if body.framing == h1.FramingNone || body.framing == h1.FramingTunnel || (body.framing == h1.FramingLength && body.bytesLeft == 0) {
		body.err = io.EOF
	}
}

// Read implements [io.Reader] for the decoded body. Trailers are left unread.
func (body *responseBody) Read(p []byte) (int, error) {
	for body.err == nil {
		if len(body.buf) == 0 {
			body.fill()
			continue
		}
		b := body.buf[:min(len(body.buf), len(p))]
		switch body.framing {
		case h1.FramingLength:
			b = b[:min(int64(len(b)), body.bytesLeft)]
			body.bytesLeft -= int64(len(b))
			if body.bytesLeft == 0 {
				body.err = io.EOF
			}
		case h1.FramingChunked:
			n, part, err := body.chunks.Next(b)
			body.err = err
			if part == h1.Trailers {
				body.err = io.EOF
			}
			b = b[:n]
			if part != h1.Data {
				body.buf = body.buf[n:]
				continue
			}
		}
		body.buf = body.buf[len(b):]
		return copy(p, b), nil
	}
	return 0, body.err
}

// fill reads more data. EOF ends a close-delimited body and is unexpected for any other.
func (body *responseBody) fill() {
	body.buf = make([]byte, 4<<10)
	n, err := body.conn.Read(body.buf)
	body.buf = body.buf[:n]
	if n > 0 {
		return
	}
	body.err = err
	if err == io.EOF && body.framing != h1.FramingClose {
		body.err = io.ErrUnexpectedEOF
	}
}
