package h2

import (
	"cmp"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"backhand/proxy/internal/codec/stream"
)

// Transport carries a connection. Calls to Send, Drain and CloseWrite are serialized. The
// other methods may run concurrently with them.
type Transport interface {
	// Read blocks until data arrives.
	Read(p []byte) (int, error)
	// Send accepts all of p, writes what it can without blocking, and reports whether that was all.
	Send(p []byte) (all bool, err error)
	// Drain writes the rest. It fails if the client makes too little progress within idle.
	Drain(idle time.Duration) error
	// CloseWrite half-closes the connection.
	CloseWrite()
	// Delivered reports whether the peer appears to have received all but the last few bytes.
	Delivered() bool
	// Close unblocks the other methods. It does not block.
	Close() error
}

// Handler serves the requests of a connection.
type Handler interface {
	// Serve handles a request in its own goroutine. A stream that it leaves unfinished is reset.
	Serve(*Stream)
	// Limits returns the current limits.
	Limits() *stream.Limits
	// StreamRefused reports a stream beyond Limits.MaxStreams. It must not use the connection.
	StreamRefused()
	// Panicked reports a recovered panic. It is called on the panicking goroutine's stack.
	Panicked(any)
}

// Server holds the state shared by a listener's connections. The zero value is ready to use.
type Server struct {
	workers    workerPool
	writeBatch writeBatch
	faults     [numFaultReasons]atomic.Uint64
}

// Faults yields, for each reason, how many streams and connections were ended by client errors.
func (s *Server) Faults(yield func(reason string, n uint64) bool) {
	for r, name := range reasonNames {
		if !yield(name, s.faults[r].Load()) {
			return
		}
	}
}

type connState uint8

const (
	stateServing    connState = iota
	stateGoAwaySent           // first GOAWAY sent; requests already in flight are still accepted
	stateDraining             // second GOAWAY sent, with the last stream ID
	stateFailed               // GOAWAY sent with an error; no streams remain
	stateLingering            // all is sent; closing with unread input could lose undelivered data
	stateClosed
)

// Maximum durations of the states, unless the client ends them by acknowledging a PING or closing.
const (
	shortCloseDelay  = 100 * time.Millisecond // for an idle connection
	roundTripTimeout = time.Second
	lingerTimeout    = 5 * time.Second
)

// Conn is the server side of an HTTP/2 connection.
type Conn struct {
	server     *Server
	wire       Transport
	handler    Handler
	goroutines sync.WaitGroup // all goroutines except the read loop

	mu            sync.Mutex
	state         connState
	stateDeadline time.Time  // when the state expires; zero if it does not
	connErr       *connError // the error that ended the connection

	baseMaxStreams int // Limits.MaxStreams when the connection opened
	maxStreams     int // the advertised limit; see adjustLimitForWebSocket

	streams           streamList // streams that are open from the client's point of view
	queuedStreams     []*Stream  // open streams whose handler has not started
	runningHandlers   int        // includes handlers of closed streams
	longLivedStreams  int        // running handlers that have called Stream.MarkLongLived
	maxClientStreamID uint32     // highest stream ID that the client has used
	maxAcceptedID     uint32     // highest stream ID that was accepted
	maxDroppedID      uint32     // highest ID that was closed while the client could still send

	bytesReceived, usefulBytes int64 // all frames; only headers and bodies
	resets                     int   // see countReset
	resetsRefilledAt           time.Time

	idleSince    time.Time // when the last handler returned or the connection opened
	headersSince time.Time // start of the incomplete header block or preface, or zero
	goAwaySentAt time.Time // when the first GOAWAY was queued
	timer        *time.Timer
	timerAt      time.Time // when timer fires; zero if it is not running

	memoryState
	receiveWindowState
	writeState
	readState
}

// NewConn returns a connection on w, from which nothing has been read. The caller must call Serve.
func (s *Server) NewConn(w Transport, h Handler, a *stream.Account) *Conn {
	now := time.Now()
	c := &Conn{server: s, wire: w, handler: h, idleSince: now, headersSince: now}
	c.account = a
	c.recvWindow = initialWindow
	c.openedAt = now
	c.decoder.maxSize, c.encoder.maxSize = maxTableSize, maxTableSize
	c.sendWindow, c.initialSendWindow = initialWindow, initialWindow
	c.baseMaxStreams = cmp.Or(h.Limits().MaxStreams, stream.DefaultMaxStreams)
	c.maxStreams = c.baseMaxStreams
	c.queueServerPreface()
	return c
}

// Serve serves the connection and returns when it is closed and all its goroutines have finished. A
// non-nil error describes the client's protocol violation.
func (c *Conn) Serve() error {
	c.server.workers.addConn()
	defer c.server.workers.removeConn()
	defer c.account.Close()
	c.readLoop()
	c.goroutines.Wait()
	if c.connErr != nil {
		return c.connErr
	}
	return nil
}

func (c *Conn) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// GoAway starts a graceful shutdown: the connection closes once all requests in flight are
// answered. It skips a connection that has just opened, whose first request is probably in transit.
func (c *Conn) GoAway() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.maxClientStreamID > 0 || time.Since(c.idleSince) >= roundTripTimeout {
		c.startGracefulShutdown()
	}
}

// OnlyLongLivedStreams reports whether there are long-lived streams and no other activity.
func (c *Conn) OnlyLongLivedStreams() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.longLivedStreams > 0 && c.longLivedStreams == c.runningHandlers && len(c.queuedStreams) == 0 &&
		c.state != stateGoAwaySent && !c.writing && c.writeBuf == nil
}

// goAwayPingData is the PING payload that follows the first GOAWAY. Its acknowledgment proves that
// the client has read the GOAWAY (RFC 9113, section 6.8).
const goAwayPingData = "good bye"

func (c *Conn) startGracefulShutdown() {
	if c.state != stateServing {
		return
	}
	c.appendGoAway(maxUint31, noError, "")
	c.queueControlFrame(pingFrame, 0, 0, []byte(goAwayPingData))
	c.goAwaySentAt = time.Now()
	if c.runningHandlers > 0 || len(c.streams) > 0 {
		c.enterState(stateGoAwaySent, roundTripTimeout)
	} else {
		c.enterState(stateGoAwaySent, shortCloseDelay)
	}
	c.flushAsync()
}

func (c *Conn) sendFinalGoAway(code ErrCode, text string) {
	c.appendGoAway(c.maxAcceptedID, code, text)
	c.state, c.stateDeadline = stateDraining, time.Time{}
	c.flushAsync()
}

// fail ends the connection with a connection error, which it reports to the client in GOAWAY.
func (c *Conn) fail(f *connError) {
	if c.state >= stateFailed {
		return
	}
	c.countFault(f.reason)
	c.connErr = f
	c.appendGoAway(c.maxAcceptedID, f.code, f.text)
	c.enterState(stateFailed, roundTripTimeout)
	c.abortStreams(errConnClosed)
	c.flushAsync()
}

func (c *Conn) appendGoAway(last uint32, code ErrCode, text string) {
	p := binary.BigEndian.AppendUint64(nil, uint64(last)<<32|uint64(code))
	c.queueControlFrame(goAwayFrame, 0, 0, append(p, text...))
}

// doneSending reports whether nothing will be sent beyond the frames already queued.
func (c *Conn) doneSending() bool {
	return c.state == stateFailed || (c.state == stateDraining && c.runningHandlers == 0 && len(c.streams) == 0)
}

// startLinger delays the close, so that a client reading a long response can send WINDOW_UPDATE.
func (c *Conn) startLinger() {
	if c.connErr == nil && c.bodyBytesSent > initialWindow/2 && c.idleSince.After(c.goAwaySentAt) {
		c.enterState(stateLingering, lingerTimeout)
	} else {
		c.enterState(stateLingering, shortCloseDelay)
	}
}

var errConnClosed = errors.New("the client connection is closed")

// close closes the connection immediately and aborts its streams with err.
func (c *Conn) close(err error) {
	if c.state == stateClosed {
		return
	}
	c.state = stateClosed
	if c.timer != nil {
		c.timer.Stop()
	}
	_ = c.wire.Close()
	c.writeBuf.Release()
	c.writeBuf = nil
	c.abortStreams(err)
}

func (c *Conn) abortStreams(err error) {
	for len(c.streams) > 0 {
		c.streams[0].stream.abort(err)
	}
}

func (c *Conn) countFault(r faultReason) { c.server.faults[r].Add(1) }

func (c *Conn) enterState(p connState, timeout time.Duration) {
	c.state, c.stateDeadline = p, time.Now().Add(timeout)
	c.scheduleTimeoutCheck(c.stateDeadline)
}

// scheduleTimeoutCheck arranges for checkTimeouts to run at t or earlier. Allowing an early run
// avoids resetting the timer for each request.
func (c *Conn) scheduleTimeoutCheck(t time.Time) {
	switch {
	case c.state == stateClosed, !c.timerAt.IsZero() && !c.timerAt.After(t):
		return
	case c.timer == nil:
		c.timer = time.AfterFunc(time.Until(t), func() { c.withLock(c.checkTimeouts) })
	default:
		c.timer.Reset(time.Until(t))
	}
	c.timerAt = t
}

// checkTimeouts handles the expired timeouts and schedules itself for the next one.
func (c *Conn) checkTimeouts() {
	c.timerAt = time.Time{}
	now, lim := time.Now(), c.handler.Limits()
	due := func(t time.Time) bool {
		if now.Before(t) {
			c.scheduleTimeoutCheck(t)
		}
		return !now.Before(t)
	}
	if !c.headersSince.IsZero() && due(c.headersSince.Add(lim.HeaderTimeout)) {
		c.fail(&connError{enhanceYourCalm, headersTimedOut, "timed out waiting for headers or the " +
			"connection preface"})
	}
	if c.state < stateFailed && !c.throttledAt.IsZero() {
		c.startStreams()
		c.flushAsync()
	}
	if c.runningHandlers == 0 && due(c.idleSince.Add(lim.KeepAliveTimeout)) {
		c.startGracefulShutdown()
	}
	switch {
	case c.stateDeadline.IsZero() || !due(c.stateDeadline):
	case c.state == stateGoAwaySent:
		c.sendFinalGoAway(noError, "")
	case c.state == stateLingering && c.connErr == nil && now.Sub(c.idleSince) < lim.StallTimeout && !c.wire.Delivered():
		c.enterState(stateLingering, shortCloseDelay)
	default:
		c.close(errConnClosed)
	}
}
