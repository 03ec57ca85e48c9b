package h3

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/quic-go/quic-go"

	"backhand/proxy/internal/codec/stream"
)

// haltingReader alternates between returning a timeout error and returning one byte.
type haltingReader struct {
	r      io.Reader
	halted bool
}

func (h *haltingReader) Read(p []byte) (int, error) {
	h.halted = !h.halted
	if h.halted {
		return 0, os.ErrDeadlineExceeded
	}
	return h.r.Read(p[:1])
}

// describeBody reads a request body, resuming after timeouts, and describes the result.
func describeBody(src io.Reader, length int64) string {
	s := &Stream{c: &Conn{handler: fixedLimits{}}, in: frameReader{src: src}}
	s.request.ContentLength = length
	var body []byte
	for p := make([]byte, 100); ; {
		n, err := s.readBody(p)
		body = append(body, p[:n]...)
		if length >= 0 && int64(len(body)) > length {
			panic("the body exceeds Content-Length")
		}
		if err == io.EOF && int64(len(body)) < length {
			panic("a short body looks complete")
		}
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Sprintf("%q, trailers %v, %v", body, s.trailers, err)
		}
	}
}

type fixedLimits struct{ Handler }

func (fixedLimits) Limits() *stream.Limits { return &stream.Limits{} }

// Timeouts and packet boundaries must not change how a stream is read.
func FuzzRequestBody(f *testing.F) {
	f.Add([]byte("\x00\x02hi\x21\x01x\x40\x00\x40\x01!\x01\x06\x00\x00\x21a\x01b"), int64(3))
	f.Add([]byte("\x00\x05hi"), int64(-1))
	f.Add([]byte("\x00\x02hi\xc0\x00"), int64(5))
	f.Fuzz(func(t *testing.T, stream []byte, length int64) {
		whole := describeBody(bytes.NewReader(stream), length)
		if halting := describeBody(&haltingReader{r: bytes.NewReader(stream)}, length); halting != whole {
			t.Errorf("read at once: %s\nbyte by byte: %s", whole, halting)
		}
	})
}

func FuzzControlStream(f *testing.F) {
	f.Add([]byte("\x04\x02\x06\x01\x07\x01\x00\x21\x00"))
	f.Add([]byte("\x04\x00\x80\x0f\x07\x00\x04\x00u=1"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		err := (&frameReader{src: bytes.NewReader(stream)}).readControlStream(func(quic.StreamID, uint8) {})
		if _, ok := errors.AsType[*connError](err); !ok && err != io.EOF {
			t.Errorf("got %v, want a connection error", err)
		}
	})
}

func TestControlStreamErrors(t *testing.T) {
	for stream, want := range map[string]ErrCode{
		"\x07\x01\x00":             missingSettings,
		"\x04\x02\x02\x00":         settingsError,
		"\x04\x04\x06\x01\x06\x01": settingsError,
		"\x04\x01\x06":             frameError,
		"\x04\x7f\xff":             ExcessiveLoad,
		"\x04\x00\x04\x00":         frameUnexpected,
		"\x04\x00\x21\x00\x00\x00": frameUnexpected,

		"\x04\x00\x80\x0f\x07\x00\x00":     frameError,
		"\x04\x00\x80\x0f\x07\x00\x01\x02": idError,
		"\x04\x00\x80\x0f\x07\x00\x7f\xff": ExcessiveLoad,
	} {
		err := (&frameReader{src: bytes.NewReader([]byte(stream))}).readControlStream(func(quic.StreamID, uint8) {})
		if e, ok := errors.AsType[*connError](err); !ok || e.code != want {
			t.Errorf("%q: got %v, want code %#x", stream, err, want)
		}
	}
}
