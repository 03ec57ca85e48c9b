package h3

import (
	"bytes"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quic-go/qpack"
	"github.com/quic-go/quic-go/quicvarint"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
)

// responseState is the sending half of a stream.
type responseState struct {
	out           *socket.Buffer // frames that wait for Flush; may be nil
	bytesSent     int64
	observer      socket.WriteObserver // may be nil
	writeDeadline time.Time            // zero: none
	stallTimeout  time.Duration

	finished     atomic.Bool
	stalledSince atomic.Pointer[time.Time] // nil unless a write is blocked
}

const (
	// maxBufferedWrite is up to how many bytes are collected before they are sent.
	maxBufferedWrite = 4 << 10
	// minProgress is how many bytes a client must accept per stall timeout.
	minProgress = 16 << 10

	// Every long write waits for the connection's goroutine, so it counts as blocked only after
	// blockedAfter. From then on, its progress is sampled every progressInterval.
	blockedAfter     = 10 * time.Millisecond
	progressInterval = 250 * time.Millisecond
)

var errStalled = errors.New("the client did not read the response in time")

// SetWriteObserver registers o to be notified while writes wait for the client.
func (s *Stream) SetWriteObserver(o socket.WriteObserver) { s.observer = o }

// SetWriteDeadline makes a write blocked at t reset the stream and return os.ErrDeadlineExceeded.
func (s *Stream) SetWriteDeadline(t time.Time) { s.writeDeadline = t }

// WriteHeader buffers final or interim response headers, which must be valid and not
// connection-specific. It omits a 100 that the client does not expect.
func (s *Stream) WriteHeader(status int, fields []h1.Field) {
	if status != 100 || s.request.ExpectsContinue {
		s.appendFields(status, fields)
	}
}

// appendFields buffers response headers, or trailers if status is 0.
func (s *Stream) appendFields(status int, fields []h1.Field) {
	var block bytes.Buffer
	block.Grow(512)
	encoder := qpack.NewEncoder(&block) // it fails only if its writer does
	if status != 0 {
		_ = encoder.WriteField(qpack.HeaderField{Name: ":status", Value: strconv.Itoa(status)})
	}
	for i := range fields {
		_ = encoder.WriteField(qpack.HeaderField{Name: strings.ToLower(string(fields[i].Name)), Value: string(fields[i].Value)})
	}
	s.appendFrameHeader(headersFrame, block.Len())
	s.out = s.out.Append(block.Bytes())
}

func (s *Stream) appendFrameHeader(kind uint64, length int) {
	s.out = s.out.WithSpace(1 + quicvarint.Len(uint64(length)))
	s.out.SetData(appendFrameHeader(s.out.Data(), kind, length))
}

// Write writes body data. A short write may be buffered until Flush.
func (s *Stream) Write(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	s.appendFrameHeader(dataFrame, len(p))
	if s.out.Len()+len(p) <= maxBufferedWrite {
		s.out = s.out.Append(p)
		return nil
	}
	if err := s.Flush(); err != nil {
		return err
	}
	return s.send(p)
}

// Flush sends the buffered frames.
func (s *Stream) Flush() error {
	out := s.out
	if out == nil {
		return nil
	}
	s.out = nil
	err := s.send(out.Data())
	out.Release()
	return err
}

// webSocketCloseGrace is how long a client's half of a WebSocket may outlive the server's.
const webSocketCloseGrace = time.Second

// Finish ends the response with optional trailers and flushes. The request body remains readable.
func (s *Stream) Finish(trailers []h1.Field) error {
	if len(trailers) > 0 {
		s.appendFields(0, trailers)
	}
	if err := s.Flush(); err != nil {
		return err
	}
	s.finished.Store(true)
	if s.IsWebSocket() {
		time.AfterFunc(webSocketCloseGrace, func() { s.Reset(noError) })
	}
	_ = s.quic.Close() // it fails if the client, having read everything, has reset the stream
	return nil
}

// send passes p to QUIC. It resets the stream if the client stalls.
func (s *Stream) send(p []byte) error {
	s.c.scheduler.beginWrite(s, len(p))
	defer s.c.scheduler.endWrite(s)
	n, err := s.sendFor(p, blockedAfter)
	if !socket.TimedOut(err) {
		return err
	}
	if s.observer != nil {
		s.observer.SetWriteBlocked(true)
		defer s.observer.SetWriteBlocked(false)
	}
	defer s.stalledSince.Store(nil)
	for last := s.markProgress(); socket.TimedOut(err); {
		now := time.Now()
		if s.progressedSince(last) {
			last = s.markProgress()
		} else if now.Sub(last.at) >= s.stallTimeout {
			s.c.handler.Fault(errStalled)
			break
		}
		if !s.writeDeadline.IsZero() && !now.Before(s.writeDeadline) {
			break
		}
		p = p[n:]
		n, err = s.sendFor(p, min(progressInterval, s.stallTimeout/4))
	}
	if err != nil {
		s.Reset(Cancelled)
	}
	return err
}

// sendFor sends as much of p as the client accepts within the timeout.
func (s *Stream) sendFor(p []byte, timeout time.Duration) (int, error) {
	_ = s.quic.SetWriteDeadline(time.Now().Add(timeout))
	n, err := s.quic.Write(p)
	s.bytesSent += int64(n)
	s.c.scheduler.recordSent(s, n)
	return n, err
}

// progressMark holds the byte counts of a blocked stream at one time.
type progressMark struct {
	at                                  time.Time
	sent, connSent, sentAhead, received int64
}

func (s *Stream) markProgress() *progressMark {
	total, ahead := s.c.scheduler.bytesSent(s)
	m := &progressMark{time.Now(), s.bytesSent, total, ahead, s.received.Load()}
	s.stalledSince.Store(&m.at)
	return m
}

// progressedSince reports whether the client is still uploading, or has accepted enough on the
// whole connection, including data of this stream or of a more urgent one.
func (s *Stream) progressedSince(m *progressMark) bool {
	total, ahead := s.c.scheduler.bytesSent(s)
	return s.received.Load() > m.received ||
		((s.bytesSent > m.sent || ahead > m.sentAhead) && total-m.connSent >= minProgress)
}

// StalledFor returns for how long the client has made no progress with a blocked write.
func (s *Stream) StalledFor(now time.Time) time.Duration {
	if since := s.stalledSince.Load(); since != nil {
		return max(now.Sub(*since), 0)
	}
	return 0
}
