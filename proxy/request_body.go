package proxy

import (
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/h2c"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/spool"
	"backhand/proxy/internal/upstream/hedging"
	"backhand/proxy/internal/upstream/pool"
)

// maxReplayBytes is how much of a request body is buffered so that it can be resent.
const maxReplayBytes = 64 << 10

// initialBodyBuffer is small and grows on demand, because announcing a length costs a client
// nothing.
const initialBodyBuffer = 4 << 10

// requestBody is a request body that may have to be sent to several members. A short one is read
// first, so that a slow or faulty client never occupies a member, and so is one of unknown length.
// Any other is streamed by a bodyPump, which buffers its beginning.
type requestBody struct {
	x             *exchange
	isEmpty       bool
	clientSending bool           // the client got 100 Continue or does not wait for it
	sentContinue  bool           // the agent itself sent 100 Continue
	sendsParts    bool           // see sendPart
	pump          *bodyPump      // streams the body to the current member; may be nil
	buf           *socket.Buffer // the beginning, or what follows spooled; may be nil
	spooled       *spool.File    // the beginning of a buffered body; may be nil
	bytesRead     int64          // from the client, without bytesInParts
	bytesInParts  int64          // accepted by a member; see sendPart
	partCookies   []h1.Field     // see runPart
	idleFor       time.Duration  // for how long readIntoMemory has waited in vain
	err           error          // ended the reading; io.EOF on success
}

func (b *requestBody) begin(x *exchange) {
	b.x = x
	b.isEmpty = x.req.Framing == h1.FramingNone || (x.req.Framing == h1.FramingLength && x.req.Length == 0)
	b.clientSending = !x.req.ExpectContinue || x.downstream.hasBufferedBody()
}

func (b *requestBody) release() {
	b.buf.Release()
	b.spooled.Close()
}

// prefetch reads a short body. With Expect: 100-continue, it leaves the decision to the member.
func (b *requestBody) prefetch() error {
	x := b.x
	switch {
	case b.isEmpty:
		return nil
	case x.shouldBufferRequest():
		return b.readAll()
	case !b.clientSending:
		return nil
	case x.req.Framing == h1.FramingChunked:
		if x.hop == nil && !x.streamsRequest && !x.isDuplex() && x.streaming() == classify.StreamByDefault {
			return b.awaitBulkBody()
		}
		return b.awaitShortBody()
	case x.req.Length > maxReplayBytes:
		return nil
	}
	for isPaused := true; isPaused; {
		isPaused = b.readIntoMemory(int(x.req.Length))
	}
	if b.err == nil {
		b.err = io.EOF
	}
	return b.clientErr()
}

// uploadPauseTime is the silence after which readIntoMemory returns. It also bounds the time until
// a ban ends an upload.
const uploadPauseTime = time.Second

// readIntoMemory reads until b.buf holds want bytes, b.err is set, or the client pauses.
func (b *requestBody) readIntoMemory(want int) (isPaused bool) {
	x := b.x
	defer x.updateNow()
	if b.buf == nil {
		b.buf = socket.NewBuffer(min(want, initialBodyBuffer))
	}
	var renewed, deadline time.Time
	for b.err == nil && b.buf.Len() < want {
		if len(b.buf.Space()) == 0 {
			b.buf = b.buf.Grown(want)
		}
		if now := x.h.cfg.Now(); now.Sub(renewed) > time.Second/10 {
			b.err = x.checkUpload(now)
			if b.err != nil {
				break
			}
			renewed = now
			deadline = x.bodyDeadline(now, min(uploadPauseTime, x.site.ClientIdle-b.idleFor))
			x.downstream.setBodyDeadline(deadline)
		}
		space := b.buf.Space()
		n, err := x.downstream.readBody(space[:min(len(space), want-b.buf.Len())])
		b.buf.Add(n)
		if n > 0 {
			b.idleFor = 0
		}
		if socket.TimedOut(err) && !x.totalTimeoutPassed(deadline) {
			b.idleFor += deadline.Sub(renewed)
			if b.idleFor < x.site.ClientIdle {
				b.recordRead(n, nil)
				return b.err == nil
			}
		}
		b.recordRead(n, err)
	}
	return false
}

// checkUpload is called repeatedly while a body arrives. It lists the request as open, and returns
// an error if its client has been banned meanwhile.
func (x *exchange) checkUpload(now time.Time) error {
	if now.Sub(x.outcome.Start) < hedging.FirstCheckDelay {
		return nil
	}
	x.markOpen(PartyClient)
	return x.recheckBans(now)
}

// bodyDeadline returns the deadline for a read of the body, capped by the total timeout.
func (x *exchange) bodyDeadline(now time.Time, timeout time.Duration) time.Time {
	by := now.Add(timeout)
	if x.totalTimeoutPassed(by) {
		return x.timeouts.totalDeadline
	}
	return by
}

// How long the agent waits for the end of a body of unknown length before it streams the body.
const (
	// shortBodyTimeout covers a round trip and a delayed ACK. It also delays the start of a duplex
	// stream that isDuplex does not recognise.
	shortBodyTimeout = 300 * time.Millisecond
	// maxIncrementalDelay bounds the wait for an incremental body that keeps arriving in bulk.
	maxIncrementalDelay = 5 * time.Second
	// hopBodyTimeout applies after a hop, where the front has waited already.
	hopBodyTimeout = 2 * time.Millisecond
)

// awaitShortBody reads the beginning of a body of unknown length. If the body ends in time, it can
// be retried and is sent with Content-Length. If it is malformed, no member sees the request.
func (b *requestBody) awaitShortBody() error {
	x := b.x
	defer x.updateNow()
	switch {
	case x.isDuplex():
		x.downstream.setBodyDeadline(socket.LongAgo)
	case x.hop != nil:
		x.downstream.setBodyDeadline(time.Now().Add(hopBodyTimeout))
	default:
		x.downstream.setBodyDeadline(time.Now().Add(shortBodyTimeout))
	}
	if b.buf == nil {
		b.buf = socket.NewBuffer(initialBodyBuffer)
	}
	for b.err == nil && b.buf.Len() < maxReplayBytes {
		if len(b.buf.Space()) == 0 {
			b.buf = b.buf.Grown(maxReplayBytes)
		}
		space := b.buf.Space()
		n, err := x.downstream.readBody(space[:min(len(space), maxReplayBytes-b.buf.Len())])
		b.buf.Add(n)
		if socket.TimedOut(err) {
			b.bytesRead += int64(n)
			break
		}
		b.recordRead(n, err)
	}
	x.downstream.setBodyDeadline(time.Time{})
	return b.clientErr()
}

// recordRead records the result of a read and enforces max_body.
func (b *requestBody) recordRead(n int, err error) {
	b.bytesRead += int64(n)
	switch limit := b.x.maxBody(); {
	case limit > 0 && b.bytesInParts+b.bytesRead > limit:
		b.err = failure.New(failure.BodyTooLarge, nil)
	case err != nil:
		b.err = err
	}
}

// clientErr returns the *failure.Error that ended the body, or nil.
func (b *requestBody) clientErr() error {
	if b.err == nil || b.err == io.EOF {
		return nil
	}
	if p, ok := errors.AsType[*failure.Error](b.err); ok {
		return p
	}
	return failure.FromClientError(b.err)
}

// isComplete reports whether the whole body is stored and no pump is still reading it.
func (b *requestBody) isComplete() bool {
	return b.isEmpty || ((b.pump == nil || b.pump.ended.Load()) && b.err == io.EOF && b.isReplayable())
}

// hasStarted reports whether the client has been asked for the body, or has begun to send it.
func (b *requestBody) hasStarted() bool {
	if b.pump != nil {
		return b.clientSending || b.pump.hasInput.Load()
	}
	return b.clientSending || b.bytesRead > 0 || b.err == io.EOF
}

// inMemory reports whether buffered returns the whole body.
func (b *requestBody) inMemory() bool { return b.isComplete() && b.spooled == nil }

// canSendWithHeaders reports whether the buffer can follow the headers without further framing.
func (b *requestBody) canSendWithHeaders() bool {
	return b.inMemory() && b.x.req.Framing != h1.FramingChunked
}

// isReplayable reports whether everything read so far is stored.
func (b *requestBody) isReplayable() bool {
	return b.isEmpty || b.bytesRead == b.spooled.Size()+int64(b.bufferedLen())
}

func (b *requestBody) bufferedLen() int {
	if b.buf == nil {
		return 0
	}
	return b.buf.Len()
}

func (b *requestBody) buffered() []byte {
	if b.buf == nil {
		return nil
	}
	return b.buf.Data()
}

// bodyPump streams a request body to a member in its own goroutine while the exchange waits for the
// response. It has exclusive access to the body until it has ended.
type bodyPump struct {
	x            *exchange
	conn         *pool.Conn
	continueGate chan struct{} // closed to start after Expect: 100-continue; nil: start at once
	refusalGate  chan struct{} // closed to end the pause of waitState.refusalDelay; nil: no pause
	stopped      atomic.Bool
	ended        atomic.Bool   // the pump no longer touches the body
	done         chan struct{} // closed when the goroutine exits

	start         time.Time
	progressAt    atomic.Int64 // time of the last progress, in ns after start
	readingClient atomic.Bool  // blocked on the client
	hasInput      atomic.Bool  // the client has sent some of the body
	isDuplex      atomic.Bool  // the client may pause, see startDuplex

	endObserved bool  // by the exchange
	err         error // from writing to the member
	panicValue  any   // recovered in the goroutine
}

// expectContinueTimeout is how long to wait for a member's 100 Continue before sending the body
// anyway (RFC 9110, section 10.1.1).
const expectContinueTimeout = time.Second

// startPump starts sending the body from its beginning.
func (x *exchange) startPump(m *pool.Conn) {
	b := &x.body
	p := &bodyPump{x: x, conn: m, done: make(chan struct{}), start: x.now}
	if !b.clientSending {
		p.continueGate = make(chan struct{})
		p.hasInput.Store(b.bytesRead > 0)
	}
	x.stopWatching()
	x.timeouts.wakeable, b.pump = true, p
	if x.isGRPC() {
		b.startDuplex(x.now)
	}
	pause := uploadPause{}
	if x.waiting.canWait && x.at.toAgent {
		p.refusalGate = make(chan struct{})
		pause = uploadPause{p.refusalGate, time.Now().Add(x.waiting.refusalDelay())}
	}
	go p.run(p.continueGate, pause)
}

// uploadPause delays the first read that would make a body impossible to replay.
type uploadPause struct {
	gate  <-chan struct{} // nil: no pause
	until time.Time
}

// waitForGate waits until gate is closed or the timeout has passed.
func waitForGate(gate <-chan struct{}, timeout time.Duration) {
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-gate:
	case <-t.C:
	}
}

// startDuplex lets progress in either direction hold off the timeouts of both. It applies once the
// response has begun, and in gRPC from the start, because its headers come with the first message.
func (b *requestBody) startDuplex(now time.Time) {
	if b.isStreaming() {
		b.pump.isDuplex.Store(true)
		b.x.timeouts.clientRead.set(false, now)
		b.x.timeouts.startPhase(now, b.x.site.ResponseIdle)
	}
}

// lastDuplexProgress returns when a duplex body last made progress, or the zero time.
func (b *requestBody) lastDuplexProgress() time.Time {
	if !b.isStreaming() || !b.pump.isDuplex.Load() {
		return time.Time{}
	}
	return b.pump.lastProgress()
}

func (p *bodyPump) lastProgress() time.Time { return p.start.Add(time.Duration(p.progressAt.Load())) }

func (p *bodyPump) recordProgress() time.Time {
	now := p.x.h.cfg.Now()
	p.progressAt.Store(int64(now.Sub(p.start)))
	return now
}

// isStreaming reports whether a pump may still be running.
func (b *requestBody) isStreaming() bool { return b.pump != nil && !b.pump.endObserved }

// pollPump starts the response timeout once the pump has ended, and returns any body error.
func (b *requestBody) pollPump(now time.Time) error {
	p := b.pump
	if p == nil || p.endObserved {
		return nil
	}
	if !p.ended.Load() {
		if m := b.lastDuplexProgress(); m.After(b.x.timeouts.phaseStart) {
			b.x.timeouts.phaseStart = m
		}
		return nil
	}
	p.endObserved = true
	p.repanic()
	if socket.TimedOut(p.err) && b.x.at.awaitingHeaders {
		return p.err // the member stopped reading
	}
	if b.x.at.awaitingHeaders {
		b.x.timeouts.startPhase(now, b.x.responseHeaderTimeout())
	}
	b.x.timeouts.nextCheck = now.Add(hedging.FirstCheckDelay)
	return b.clientErr()
}

// stopPump ends the pump, if any, and reports whether the member received the whole body.
func (b *requestBody) stopPump() (sent bool) {
	p := b.pump
	if p == nil {
		return true
	}
	b.pump = nil
	if p.ended.Load() {
		<-p.done
		p.repanic()
		return p.err == nil && b.err == io.EOF
	}
	p.stopped.Store(true)
	b.x.downstream.setBodyDeadline(socket.LongAgo)
	p.conn.Drop() // unblock a write
	p.releaseGate()
	<-p.done
	b.x.downstream.setBodyDeadline(time.Time{})
	if socket.TimedOut(b.err) {
		b.err = nil // caused by the deadline above
	}
	return false
}

// continueDuplex lets the pump send the rest of the body while the member responds.
func (b *requestBody) continueDuplex() {
	if p := b.pump; p != nil {
		p.releaseGate()
		b.startDuplex(b.x.now)
	}
}

// waitSent waits for the pump and reports whether the member received the whole body.
func (p *bodyPump) waitSent() bool {
	<-p.done
	return p.err == nil && p.panicValue == nil && p.x.body.err == io.EOF
}

// releaseGate ends the waits for 100 Continue and for a refusal.
func (p *bodyPump) releaseGate() {
	if p.refusalGate != nil {
		close(p.refusalGate)
		p.refusalGate = nil
	}
	if p.continueGate != nil {
		close(p.continueGate)
		p.continueGate = nil
	}
}

func (p *bodyPump) run(hold <-chan struct{}, pause uploadPause) {
	defer close(p.done)
	defer func() {
		if r := recover(); r != nil {
			p.panicValue = fmt.Sprintf("%v, while sending a body: %s", r, debug.Stack())
		}
		p.ended.Store(true)
		p.x.timeouts.waker.wake() // the exchange waits without a timeout until now
	}()
	p.err = p.copyBody(hold, pause)
}

// repanic resumes the pump's panic in the exchange's goroutine, where it ends only one connection.
func (p *bodyPump) repanic() {
	if m := p.panicValue; m != nil {
		p.panicValue = nil
		panic(m)
	}
}

func (p *bodyPump) copyBody(hold <-chan struct{}, pause uploadPause) error {
	if hold != nil {
		waitForGate(hold, expectContinueTimeout)
	}
	if err := p.sendSpooled(); err != nil {
		return err
	}
	if err := p.send(p.x.body.buffered()); err != nil {
		return err
	}
	out := socket.NewBuffer(16 << 10)
	defer out.Release()
	for p.x.body.err == nil && !p.stopped.Load() {
		if pause.gate != nil && p.x.body.bufferedLen() >= maxReplayBytes {
			waitForGate(pause.gate, time.Until(pause.until))
			pause.gate = nil
			continue
		}
		part := p.read(out.Space())
		if err := p.send(part); err != nil {
			return err
		}
	}
	if p.x.body.err == io.EOF {
		return p.sendEnd()
	}
	return nil
}

// read returns the next part of the body, and buffers it for replay while everything fits.
func (p *bodyPump) read(space []byte) []byte {
	b := &p.x.body
	keep := b.isReplayable() && b.bufferedLen() < maxReplayBytes
	if keep {
		if b.buf == nil {
			b.buf = socket.NewBuffer(initialBodyBuffer)
		} else if len(b.buf.Space()) == 0 {
			b.buf = b.buf.Grown(maxReplayBytes)
		}
		space = b.buf.Space()
		space = space[:min(len(space), maxReplayBytes-b.buf.Len())]
	}
	p.readingClient.Store(true)
	now := p.recordProgress()
	p.x.timeouts.clientRead.set(true, now)
	if p.isDuplex.Load() { // checked second, because startDuplex may run at any time
		p.x.timeouts.clientRead.set(false, now)
	}
	n, err := p.readClient(space, now)
	p.x.timeouts.clientRead.set(false, now)
	p.readingClient.Store(false)
	if keep {
		b.buf.Add(n)
	}
	b.recordRead(n, err)
	if !b.isReplayable() {
		b.spooled.Close()
		b.buf.Release()
		b.buf = nil
	}
	return space[:n]
}

// readClient reads from the client within Settings.ClientIdle. In duplex mode it keeps waiting, because
// the stream is idle only if nothing moves in either direction.
func (p *bodyPump) readClient(space []byte, now time.Time) (n int, err error) {
	for {
		p.x.downstream.setBodyDeadline(now.Add(p.x.site.ClientIdle))
		if p.isInterrupted() {
			p.x.downstream.setBodyDeadline(socket.LongAgo) // it may have been set just before
		}
		n, err = p.x.downstream.readBody(space)
		if n > 0 || err == io.EOF {
			p.hasInput.Store(true)
		}
		if n > 0 {
			p.recordProgress()
		}
		if n > 0 || !socket.TimedOut(err) || p.isInterrupted() || !p.isDuplex.Load() {
			return n, err
		}
		now = p.x.h.cfg.Now()
	}
}

func (p *bodyPump) isInterrupted() bool { return p.stopped.Load() || p.x.timeouts.uploadEvicted.Load() }

// writeTimeout returns how long the member may take to read each 64 KiB: as long as for a response.
func (p *bodyPump) writeTimeout() time.Duration {
	if p.isDuplex.Load() {
		return max(p.x.responseHeaderTimeout(), p.x.site.ResponseIdle)
	}
	return p.x.responseHeaderTimeout()
}

// send writes a part of the body to the member, with framing.
func (p *bodyPump) send(part []byte) error {
	if len(part) == 0 {
		return nil
	}
	m, idle := p.conn, p.writeTimeout()
	if p.x.req.Framing == h1.FramingLength || p.x.at.dest.H2C {
		return m.Write(idle, part)
	}
	var size [20]byte
	return m.Write(idle, h1.AppendChunkHeader(size[:0], int64(len(part))), part, crlf)
}

// sendEnd writes the last chunk and the trailers, if the framing has them.
func (p *bodyPump) sendEnd() error {
	if s, ok := p.conn.Conn().(*h2c.Stream); ok {
		s.FinishRequest(h2c.ToHTTPHeader(p.x.requestTrailers))
		return nil
	}
	if p.x.req.Framing == h1.FramingLength {
		return nil
	}
	b := h1.AppendLastChunk(nil)
	for f := range p.x.requestTrailers {
		b = f.Append(b)
	}
	return p.conn.Write(p.writeTimeout(), h1.AppendEnd(b))
}

// requestTrailers yields the request trailers that may be forwarded.
func (x *exchange) requestTrailers(yield func(*h1.Field) bool) {
	options := headers.ConnectionOptions(&x.req.Section)
	list := x.downstream.trailers()
	for i := range list {
		if f := &list[i]; headers.PassesInTrailers(f) && !headers.ListContains(options, f.Name) &&
			!x.rules.Overrides(f.Name, false) &&
			!x.site.isClientIPHeader(f.Name) && !yield(f) {
			return
		}
	}
}
