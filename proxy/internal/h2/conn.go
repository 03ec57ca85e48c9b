package h2

import (
	"cmp"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// Wire is what a connection is spoken on. Send, Drain and CloseWrite are called one at a time, the others beside them.
type Wire interface {
	// Read waits for bytes.
	Read(p []byte) (int, error)
	// Send takes all of p, sends what can be sent without waiting, and reports whether that was all.
	Send(p []byte) (all bool, err error)
	// Drain sends the rest. It gives up on a client that takes too little in that time.
	Drain(idle time.Duration) error
	// CloseWrite says that nothing more is sent.
	CloseWrite()
	// Delivered reports whether all that was sent has arrived, but for a few last bytes, as far as that can be known.
	Delivered() bool
	// Close makes the others return. It does not wait.
	Close() error
}

// Handler is for whom a connection is served.
type Handler interface {
	// Serve answers a request, in a goroutine of its own. A stream that it has not finished is reset.
	Serve(*Stream)
	// Limits returns those that hold now.
	Limits() *Limits
	// StreamRefused reports a stream beyond Limits.Streams. It must not use the connection.
	StreamRefused()
	// Panicked is told of a mistake of ours, on the stack on which it was made.
	Panicked(any)
}

// Server is what the connections of a listener share. The zero value is ready.
type Server struct {
	workers    workerPool
	writeBatch writeBatch
	faults     [numFaultReasons]atomic.Uint64
}

// Faults yields how often clients have lost a stream or a connection by their own doing, for each reason that there is.
func (s *Server) Faults(yield func(reason string, n uint64) bool) {
	for r, name := range reasonNames {
		if !yield(name, s.faults[r].Load()) {
			return
		}
	}
}

// connState is how far a connection's life has come.
type connState uint8

const (
	stateServing    connState = iota
	stateGoAwaySent           // by a first GOAWAY: what the client has sent before it knew is still taken
	stateDraining             // a second one has named the last stream
	stateFailed               // GOAWAY has named a fault; there are no streams
	stateLingering            // all is sent: closed with bytes unread, the socket would lose what has not arrived yet
	stateClosed
)

// How long the phases last at most, where the client does not end them by answering a PING, or by closing.
const (
	shortCloseDelay  = 100 * time.Millisecond // of a connection on which nothing goes on
	roundTripTimeout = time.Second
	lingerTimeout    = 5 * time.Second
)

// Conn is a client's connection.
type Conn struct {
	server     *Server
	wire       Wire
	handler    Handler
	goroutines sync.WaitGroup // goroutines beside the reader

	mu            sync.Mutex
	state         connState
	stateDeadline time.Time  // when the phase ends; zero: not by time
	connErr       *connError // with which it has failed

	baseMaxStreams int // Limits.Streams when the connection opened
	maxStreams     int // the advertised limit, see makeRoomForWebSocket

	streams             streamList // that are open for the client
	queuedStreams       []*Stream  // of them, those that nobody serves yet
	runningHandlers     int        // streams that are being served, open or not
	longLivedStreams    int        // of them, those that may stay for ever
	maxClientStreamID   uint32     // the highest number that the client has used
	maxAcceptedID       uint32     // the highest that we took
	maxDroppedID        uint32     // the highest that we ended while the client could still send on it
	windowBudget        int        // what is left of spareWindow
	pendingWindowUpdate int        // to the window of the connection

	bytesReceived, usefulBytes int64 // bytes of all frames that were read; of them, heads and bodies
	resets                     int   // see countReset
	resetsRefilledAt           time.Time

	idleSince    time.Time // when the last stream was through, or the connection began
	headersSince time.Time // when the head began that is not complete, or the preface; zero: there is none
	goAwaySentAt time.Time // when it was warned
	timer        *time.Timer
	timerAt      time.Time // when that fires; zero: it does not

	writeState
	readState
}

// NewConn returns a connection of which nothing was read yet. Serve must be called.
func (s *Server) NewConn(w Wire, h Handler) *Conn {
	now := time.Now()
	c := &Conn{server: s, wire: w, handler: h, windowBudget: maxWindowGrowth, idleSince: now, headersSince: now}
	c.decoder.maxSize, c.encoder.maxSize = maxTableSize, maxTableSize
	c.sendWindow, c.initialSendWindow = initialWindow, initialWindow
	c.baseMaxStreams = cmp.Or(h.Limits().Streams, DefaultStreams)
	c.maxStreams = c.baseMaxStreams
	c.queueServerPreface()
	return c
}

// Serve serves the connection to its end, and returns when nothing of it runs any more. The error is what the client did wrong.
func (c *Conn) Serve() error {
	c.server.workers.addConn()
	defer c.server.workers.removeConn()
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

// GoAway tells the client to make no further use of the connection, which ends when all is answered that it has asked for until it
// knew. One that was opened just now is left alone until its first request, which is most likely on its way.
func (c *Conn) GoAway() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.maxClientStreamID > 0 || time.Since(c.idleSince) >= roundTripTimeout {
		c.startGracefulShutdown()
	}
}

// Stays reports whether there are streams, and nothing goes on but such as may stay for ever.
func (c *Conn) Stays() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.longLivedStreams > 0 && c.longLivedStreams == c.runningHandlers && c.state != stateGoAwaySent && !c.writing && c.writeBuf == nil
}

// goAwayPingData is sent behind the first GOAWAY: whoever answers it has read that (RFC 9113, section 6.8).
const goAwayPingData = "good bye"

func (c *Conn) startGracefulShutdown() {
	if c.state != stateServing {
		return
	}
	c.appendGoAway(maxUint31, noError, "")
	c.queueControlFrame(pingFrame, 0, 0, []byte(goAwayPingData))
	if c.goAwaySentAt = time.Now(); c.runningHandlers > 0 || len(c.streams) > 0 {
		c.enterState(stateGoAwaySent, roundTripTimeout)
	} else {
		c.enterState(stateGoAwaySent, shortCloseDelay)
	}
	c.flushAsync()
}

func (c *Conn) sendFinalGoAway(code Code, text string) {
	c.appendGoAway(c.maxAcceptedID, code, text)
	c.state, c.stateDeadline = stateDraining, time.Time{}
	c.flushAsync()
}

// fail ends the connection for a fault, of which the client is told if it listens.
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

func (c *Conn) appendGoAway(last uint32, code Code, text string) {
	p := binary.BigEndian.AppendUint64(nil, uint64(last)<<32|uint64(code))
	c.queueControlFrame(goAwayFrame, 0, 0, append(p, text...))
}

// doneSending reports whether nothing is to be sent beyond what waits already.
func (c *Conn) doneSending() bool {
	return c.state == stateFailed || c.state == stateDraining && c.runningHandlers == 0 && len(c.streams) == 0
}

// startLinger begins the last phase. A client that has a long response still to read opens windows meanwhile, and must be able to.
func (c *Conn) startLinger() {
	if c.connErr == nil && c.bodyBytesSent > initialWindow/2 && c.idleSince.After(c.goAwaySentAt) {
		c.enterState(stateLingering, lingerTimeout)
	} else {
		c.enterState(stateLingering, shortCloseDelay)
	}
}

var errConnClosed = errors.New("the client connection is closed")

// close cuts the connection off. Its streams get that error.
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

// scheduleTimeoutCheck has look called at that time, or earlier. So the timer is not touched for each request.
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

// checkTimeouts does what is due, and sees to it that it is called again when the next thing is.
func (c *Conn) checkTimeouts() {
	c.timerAt = time.Time{}
	now, lim := time.Now(), c.handler.Limits()
	due := func(t time.Time) bool {
		if now.Before(t) {
			c.scheduleTimeoutCheck(t)
		}
		return !now.Before(t)
	}
	if !c.headersSince.IsZero() && due(c.headersSince.Add(lim.Head)) {
		c.fail(&connError{enhanceYourCalm, headersTimedOut, "timed out waiting for headers or the " +
			"connection preface"})
	}
	if c.runningHandlers == 0 && due(c.idleSince.Add(lim.KeepAlive)) {
		c.startGracefulShutdown()
	}
	switch {
	case c.stateDeadline.IsZero() || !due(c.stateDeadline):
	case c.state == stateGoAwaySent:
		c.sendFinalGoAway(noError, "")
	case c.state == stateLingering && c.connErr == nil && now.Sub(c.idleSince) < lim.Idle && !c.wire.Delivered():
		c.enterState(stateLingering, shortCloseDelay)
	default:
		c.close(errConnClosed)
	}
}
