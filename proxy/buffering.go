package proxy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/filter"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/socket"
	"backhand/proxy/internal/spool"
)

// Buffering selects the bodies that the agent stores, so that slow clients do not occupy a member's
// workers. The zero value inherits the setting of the enclosing route.
type Buffering string

// The values of Buffering, as the configuration file spells them.
const (
	BufferNone     Buffering = "false"
	BufferRequest  Buffering = "request"  // read the whole request before choosing a member
	BufferResponse Buffering = "response" // read the response at the member's speed
	BufferBoth     Buffering = "true"
)

// isDuplex reports whether the client may wait for the response before it completes the request.
func (x *exchange) isDuplex() bool { return x.isGRPC() || x.requestedUpgrade() != "" }

// mustStream reports whether the message asks not to be buffered, or has a type that may never end.
func mustStream(s *h1.Section) bool {
	mediaType, _, _ := bytes.Cut(s.Value(h1.ContentType), []byte(";"))
	mediaType = bytes.TrimSpace(mediaType)
	buffering, _ := s.Lookup("X-Accel-Buffering")
	return headers.EqualFold(buffering, "no") || headers.EqualFold(mediaType, "text/event-stream") ||
		headers.EqualFold(mediaType, "multipart/x-mixed-replace")
}

func (s *site) spoolConfig() spool.Config {
	return spool.Config{Dir: s.BufferDir, MaxBody: s.BufferMax, MaxTotal: s.BufferTotal}
}

// readAll reads the whole request body: the end into b.buf, and anything before it into b.spooled.
//
// If space runs out, the rest of a body of known length is left to the pump. A body of unknown
// length is rejected instead, because WSGI servers would take it for an empty one.
func (b *requestBody) readAll() error {
	x := b.x
	if !b.clientSending {
		b.clientSending, b.sentContinue, x.req.ExpectContinue = true, true, false
		if err := x.downstream.writeInterim(&h1.Response{Status: 100}); err != nil {
			return failure.WrapClientError(err)
		}
	}
	for {
		if b.readIntoMemory(maxReplayBytes); b.err != nil {
			return b.clientErr()
		}
		if b.spooled == nil {
			b.spooled = x.h.spool.NewFile(x.site.spoolConfig())
		}
		switch err := b.spooled.Append(b.buf.Data()); {
		case err == nil:
			b.buf.Reset()
		case x.req.Framing == h1.FramingLength:
			return nil
		case errors.Is(err, spool.ErrBodyLimit):
			return failure.New(failure.TooLargeToBuffer, err)
		default:
			return failure.New(failure.BufferFailed, err)
		}
	}
}

// sendSpooled sends the part of the request body that is in a file.
func (p *bodyPump) sendSpooled() error {
	b := &p.x.body
	if b.spooled == nil {
		return nil
	}
	block := socket.NewBuffer(bulkReadSize)
	defer block.Release()
	for offset := int64(0); offset < b.spooled.Size(); offset += bulkReadSize {
		part := block.Space()[:min(bulkReadSize, b.spooled.Size()-offset)]
		if _, err := b.spooled.ReadAt(part, offset); err != nil {
			b.err = failure.New(failure.BufferFailed, err)
			return err
		}
		if err := p.send(part); err != nil {
			return err
		}
	}
	return nil
}

// shouldBufferResponse reports whether to use relayBuffered, which is pointless for a body that has
// been read completely.
func (x *exchange) shouldBufferResponse() bool {
	b := &x.at.body
	return x.buffersResponse && !b.done() && !mustStream(&x.res.Section) &&
		(b.framing != h1.FramingLength || b.remaining > int64(len(x.at.conn.Data())))
}

// relayBuffered reads the response body at the member's speed while another goroutine sends it at
// the client's speed. The attempt ends as soon as the member has sent everything.
func (x *exchange) relayBuffered(out filter.Body) {
	x.downstream.observeWrites(nil) // the member does not wait for the client
	x.timeouts.wakeable = true
	pipe, sent := x.h.spool.NewPipe(x.site.spoolConfig()), make(chan error, 1)
	defer pipe.CloseWrite() // after a panic
	go func() { sent <- x.sendFromPipe(pipe, out) }()

	readErr := x.readIntoPipe(pipe)
	pipe.CloseWrite()
	x.stopWatching()
	x.timeouts.waker.setTarget(nil, nil)
	trailers := x.responseTrailers()
	readErr = x.endAttempt(readErr)
	x.body.stopPump()
	x.at.closeConn()

	err := <-sent
	if err == nil && readErr != nil {
		_ = out.Flush() // the client gets all that the member has sent
	}
	if err = cmp.Or(err, readErr); err == nil {
		err = out.Finish(trailers)
	}
	if x.updateNow(); err != nil {
		x.abortResponse(failure.WrapClientError(err))
	}
}

func (x *exchange) readIntoPipe(pipe *spool.Pipe) error {
	body, m := &x.at.body, x.at.conn
	for !body.done() {
		p, err := body.next(&m.Stream, bulkReadSize)
		if err != nil {
			return failure.New(failure.IncompleteResponse, err)
		}
		if err := pipe.Write(p); err != nil {
			return failure.New(failure.ClientGone, err)
		}
		if body.done() || len(p) > 0 && len(m.Data()) > 0 {
			continue
		}
		filled := m.Full()
		if m.ReleaseIfEmpty(); filled && !m.Buffered() {
			m.Reserve(bulkReadSize)
		}
		if err := x.readMoreBody(nil); err != nil {
			return err
		}
	}
	return nil
}

// sendFromPipe runs in its own goroutine, and is the only writer to the client until it returns.
func (x *exchange) sendFromPipe(pipe *spool.Pipe, out filter.Body) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = failure.Newf(failure.BufferFailed, "panic: %v", r)
			x.h.cfg.Log.Error("panic while sending a buffered response; please report it",
				"panic", r, "stack", string(debug.Stack()))
		}
		if pipe.CloseRead(); err != nil {
			x.timeouts.clientGone.Store(true)
			x.timeouts.waker.wake()
		}
	}()
	delay := newFlushDelay(out, bufferedFlush)
	if err := out.Flush(); err != nil { // the headers
		return err
	}
	for {
		block, err := pipe.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return failure.New(failure.BufferFailed, err)
		}
		err = out.Write(block.Data())
		if block.Release(); err != nil {
			return err
		}
		if delay == nil {
			err = out.Flush()
		} else if wait := delay.remaining(x.h.cfg.Now()); wait <= 0 || !pipe.Wait(wait) {
			err = delay.flush()
		}
		if err != nil {
			return err
		}
	}
}

// bufferFindings reports a recent failure to store a body.
func (h *Handler) bufferFindings() []Finding {
	const shownFor = 10 * time.Minute
	f := h.spool.LastFailure()
	if f == nil || time.Since(f.Time) > shownFor {
		return nil
	}
	cause, fix := f.Err, "raise proxy.buffer_total"
	if e, ok := errors.AsType[*os.PathError](cause); ok {
		cause = fmt.Errorf("%s: %w", filepath.Dir(e.Path), e.Err)
		fix = "set proxy.buffer_dir to a writable directory with free space"
	}
	problem := fmt.Sprintf("bodies were streamed or rejected instead of buffered (%v)", cause)
	return []Finding{newFinding(findingBuffer, problem, fix, time.Time{})}
}
