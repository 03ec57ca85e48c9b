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
	workers workers
	due     due
	faults  [reasons]atomic.Uint64
}

// Faults yields how often clients have lost a stream or a connection by their own doing, for each reason that there is.
func (s *Server) Faults(yield func(reason string, n uint64) bool) {
	for r, name := range reasonNames {
		if !yield(name, s.faults[r].Load()) {
			return
		}
	}
}

// phase is how far a connection's life has come.
type phase uint8

const (
	serving   phase = iota
	warned          // by a first GOAWAY: what the client has sent before it knew is still taken
	finishing       // a second one has named the last stream
	failed          // GOAWAY has named a fault; there are no streams
	lingering       // all is sent: closed with bytes unread, the socket would lose what has not arrived yet
	closed
)

// How long the phases last at most, where the client does not end them by answering a PING, or by closing.
const (
	moment     = 100 * time.Millisecond // of a connection on which nothing goes on
	roundTrip  = time.Second
	longLinger = 5 * time.Second
)

// Conn is a client's connection.
type Conn struct {
	server  *Server
	wire    Wire
	handler Handler
	others  sync.WaitGroup // goroutines beside the reader

	mu    sync.Mutex
	phase phase
	until time.Time // when the phase ends; zero: not by time
	fault *fault    // with which it has failed

	baseStreams int // Limits.Streams when the connection opened
	maxStreams  int // the advertised limit, see makeRoomForWebSocket

	streams   streams   // that are open for the client
	unstarted []*Stream // of them, those that nobody serves yet
	running   int       // streams that are being served, open or not
	staying   int       // of them, those that may stay for ever
	last      uint32    // the highest number that the client has used
	taken     uint32    // the highest that we took
	dropped   uint32    // the highest that we ended while the client could still send on it
	spare     int       // what is left of spareWindow
	owed      int       // to the window of the connection

	came, useful int64 // bytes of all frames that were read; of them, heads and bodies
	resets       int   // see countReset
	resetsAt     time.Time

	idleSince time.Time // when the last stream was through, or the connection began
	headSince time.Time // when the head began that is not complete, or the preface; zero: there is none
	leftAt    time.Time // when it was warned
	timer     *time.Timer
	lookAt    time.Time // when that fires; zero: it does not

	output
	input
}

// NewConn returns a connection of which nothing was read yet. Serve must be called.
func (s *Server) NewConn(w Wire, h Handler) *Conn {
	now := time.Now()
	c := &Conn{server: s, wire: w, handler: h, spare: spareWindow, idleSince: now, headSince: now}
	c.decoder.most, c.encoder.most = tableSize, tableSize
	c.window, c.streamWindow = firstWindow, firstWindow
	c.baseStreams = cmp.Or(h.Limits().Streams, DefaultStreams)
	c.maxStreams = c.baseStreams
	c.greet()
	return c
}

// Serve serves the connection to its end, and returns when nothing of it runs any more. The error is what the client did wrong.
func (c *Conn) Serve() error {
	c.server.workers.enter()
	defer c.server.workers.leave()
	c.read()
	c.others.Wait()
	if c.fault != nil {
		return c.fault
	}
	return nil
}

func (c *Conn) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// GoAway tells the client to make no further use of the connection, which ends when all is answered that it has asked for until it
// knew. One that was opened just now is left alone until its first request, which is most likely on its way.
func (c *Conn) GoAway() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last > 0 || time.Since(c.idleSince) >= roundTrip {
		c.warn()
	}
}

// Stays reports whether there are streams, and nothing goes on but such as may stay for ever.
func (c *Conn) Stays() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.staying > 0 && c.staying == c.running && c.phase != warned && !c.writing && c.out == nil
}

// leavePing is sent behind the first GOAWAY: whoever answers it has read that (RFC 9113, section 6.8).
const leavePing = "good bye"

func (c *Conn) warn() {
	if c.phase != serving {
		return
	}
	c.appendGoAway(most31, noError, "")
	c.control(pingFrame, 0, 0, []byte(leavePing))
	if c.leftAt = time.Now(); c.running > 0 || len(c.streams) > 0 {
		c.enter(warned, roundTrip)
	} else {
		c.enter(warned, moment)
	}
	c.flushAside()
}

func (c *Conn) finish(code Code, text string) {
	c.appendGoAway(c.taken, code, text)
	c.phase, c.until = finishing, time.Time{}
	c.flushAside()
}

// fail ends the connection for a fault, of which the client is told if it listens.
func (c *Conn) fail(f *fault) {
	if c.phase >= failed {
		return
	}
	c.count(f.reason)
	c.fault = f
	c.appendGoAway(c.taken, f.code, f.text)
	c.enter(failed, roundTrip)
	c.loseStreams(errConnEnded)
	c.flushAside()
}

func (c *Conn) appendGoAway(last uint32, code Code, text string) {
	p := binary.BigEndian.AppendUint64(nil, uint64(last)<<32|uint64(code))
	c.control(goAwayFrame, 0, 0, append(p, text...))
}

// through reports whether nothing is to be sent beyond what waits already.
func (c *Conn) through() bool {
	return c.phase == failed || c.phase == finishing && c.running == 0 && len(c.streams) == 0
}

// linger begins the last phase. A client that has a long response still to read opens windows meanwhile, and must be able to.
func (c *Conn) linger() {
	if c.fault == nil && c.sent > firstWindow/2 && c.idleSince.After(c.leftAt) {
		c.enter(lingering, longLinger)
	} else {
		c.enter(lingering, moment)
	}
}

var errConnEnded = errors.New("the client connection is closed")

// close cuts the connection off. Its streams get that error.
func (c *Conn) close(err error) {
	if c.phase == closed {
		return
	}
	c.phase = closed
	if c.timer != nil {
		c.timer.Stop()
	}
	_ = c.wire.Close()
	c.out.Release()
	c.out = nil
	c.loseStreams(err)
}

func (c *Conn) loseStreams(err error) {
	for len(c.streams) > 0 {
		c.streams[0].stream.lose(err)
	}
}

func (c *Conn) count(r reason) { c.server.faults[r].Add(1) }

func (c *Conn) enter(p phase, atMost time.Duration) {
	c.phase, c.until = p, time.Now().Add(atMost)
	c.lookBy(c.until)
}

// lookBy has look called at that time, or earlier. So the timer is not touched for each request.
func (c *Conn) lookBy(t time.Time) {
	switch {
	case c.phase == closed, !c.lookAt.IsZero() && !c.lookAt.After(t):
		return
	case c.timer == nil:
		c.timer = time.AfterFunc(time.Until(t), func() { c.locked(c.look) })
	default:
		c.timer.Reset(time.Until(t))
	}
	c.lookAt = t
}

// look does what is due, and sees to it that it is called again when the next thing is.
func (c *Conn) look() {
	c.lookAt = time.Time{}
	now, lim := time.Now(), c.handler.Limits()
	due := func(t time.Time) bool {
		if now.Before(t) {
			c.lookBy(t)
		}
		return !now.Before(t)
	}
	if !c.headSince.IsZero() && due(c.headSince.Add(lim.Head)) {
		c.fail(&fault{enhanceYourCalm, slowHead, "timed out waiting for headers or the " +
			"connection preface"})
	}
	if c.running == 0 && due(c.idleSince.Add(lim.KeepAlive)) {
		c.warn()
	}
	switch {
	case c.until.IsZero() || !due(c.until):
	case c.phase == warned:
		c.finish(noError, "")
	case c.phase == lingering && c.fault == nil && now.Sub(c.idleSince) < lim.Idle && !c.wire.Delivered():
		c.enter(lingering, moment)
	default:
		c.close(errConnEnded)
	}
}
