package proxy

import (
	"bytes"
	"errors"
	"io"
	"net"
	"runtime"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h2"
	"backhand/proxy/internal/socket"
)

// h1Conn is a client's connection that speaks HTTP/1. One goroutine reads its requests, one after the other, and carries
// each to its end; there is a second one only while a request's body is passed on that is too long to be kept, while
// there has been no response for watchAfter, or while the connection is a tunnel. A connection that waits for a request
// holds no buffer.
type h1Conn struct {
	s              *Server
	tracked        *trackedConn
	idleSince      time.Time // when the request before was over
	isFirstRequest bool      // no request was read yet
	isLastRequest  bool      // no other request is to be read
	sawEOF         bool      // the client has closed its direction: there is no more than was read
	parked         bool      // it waits for a request on a fresh stack, see restAfter
	socket.Stream
}

// parkDelay is for how long a connection may be idle before another goroutine takes over the waiting: a request makes the
// stack four times as large as waiting needs it, and it would stay so until the next collection of garbage.
const parkDelay = time.Second

// http2Preface is what begins an HTTP/2 connection of a client that knows that we speak it (RFC 9113, section 3.4).
var http2Preface = []byte(h2.Preface)

// newConn returns the HTTP/1 side of a connection. early is what was read of it already.
func (s *Server) newConn(t *trackedConn, early []byte) *h1Conn {
	c := &t.http1
	c.s, c.tracked, c.isFirstRequest = s, t, true
	c.Begin(t.nc)
	c.Unread(early)
	return c
}

// serveConn serves a connection until it is over, or turns out to speak HTTP/2, or rests.
func (c *h1Conn) serveConn() {
	// An idle connection waits here, with little on its stack.
	for more := true; more; {
		more = c.Buffered()
		if !more && !c.sawEOF {
			more = c.awaitRequest()
		}
		if more {
			more = c.serveRequest()
		}
	}
	if c.parked {
		c.tracked.handoff = c
		return
	}
	c.Discard()
	if c.tracked.handoff == nil {
		_ = c.Conn().Close()
	}
}

// serveRequest serves one request, of which something has come. It returns whether there may be another.
func (c *h1Conn) serveRequest() bool {
	x := c.s.h.newExchange()
	defer x.release()
	f := &x.h1
	f.begin(c, x)
	err := f.readHead()
	switch {
	case err == nil:
		c.isFirstRequest = false
		x.serve(f, &c.tracked.info)
	case err == errHTTP2:
		c.switchToHTTP2()
		return false
	case err == errNoRequest:
		return false
	default:
		c.isLastRequest, f.rejected = true, true
		x.rejectMalformed(f, &c.tracked.info, err)
	}
	f.end()
	c.idleSince = x.now
	return !c.isLastRequest
}

// switchToHTTP2 hands on a connection in plain text that has begun with the preface.
//
//go:noinline
func (c *h1Conn) switchToHTTP2() {
	t := c.tracked
	_ = t.socket.SetReadDeadline(time.Time{})
	c.s.switchToHTTP2(t, socket.NewBelow(t.socket, bytes.Clone(c.Data()), t.client, t.local))
}

var (
	errHTTP2     = errors.New("the client uses HTTP/2")
	errNoRequest = errors.New("no further request")
)

// firstRequestGrace is for how long a server that shuts down waits for the first request of a connection.
const firstRequestGrace = time.Second

// awaitRequest waits for the first bytes of a request, and reports whether they came. If nothing came for a while, it may want to
// be called again by another goroutine, and says so in rests.
func (c *h1Conn) awaitRequest() bool {
	c.tracked.state.Store(stateIdle)
	defer c.tracked.markBusy()
	now := c.idleSince
	deadline := now.Add(c.s.h.site.Load().KeepAlive)
	if c.isFirstRequest {
		now = time.Now()
		deadline = now.Add(c.s.h.site.Load().ClientHead)
	}
	since := now
	mayRest := !c.isFirstRequest && !c.parked
	c.parked = false
	for {
		if c.s.closing.Load() { // Shutdown sets it before it looks who is idle
			if !c.isFirstRequest {
				return false
			}
			// The first request of a new connection is most likely on its way, and its client will not send it again.
			if last := now.Add(firstRequestGrace); last.Before(deadline) {
				deadline = last
			}
		}
		latest := deadline
		if rest := now.Add(parkDelay); mayRest && rest.Before(deadline) {
			latest = rest
		}
		c.ReadBy(now, latest)
		runtime.Gosched() // others first: under load the next request is there then, and need not be looked for twice
		err := c.Fill()
		if err == nil {
			return true
		}
		c.ForgetDeadline()
		if now = time.Now(); !socket.TimedOut(err) || !now.Before(deadline) || c.shouldEvict(now.Sub(since)) {
			return false
		}
		if mayRest && now.Sub(c.idleSince) >= parkDelay {
			c.ReadBy(now, deadline) // here, since setting it would double the fresh stack
			c.parked = true
			return false
		}
	}
}

// h1Downstream is the client's end of an exchange over HTTP/1: the request under way on a conn.
type h1Downstream struct {
	c *h1Conn
	x *exchange

	head     *socket.Buffer // in which the request's head stands as long as the exchange lasts
	out      *socket.Buffer // of the response: what was not sent yet; nil: nothing
	response responseState
	rejected bool // it was no request, so that nobody knows what is behind it
	body     bodyReader
}

// responseState is how far the response has come.
type responseState struct {
	started        bool
	chunked        bool // for the client
	noBody         bool
	failed         bool // the client did not get all of it
	closeDelimited bool // its end is that of the connection
}

func (f *h1Downstream) begin(c *h1Conn, x *exchange) {
	f.c, f.x, f.response, f.rejected = c, x, responseState{}, false
	f.body.reset()
	c.EndBy = time.Time{} // of the request before
}

// release forgets the request, for which there may have been no end.
func (f *h1Downstream) release() {
	f.body.reset()
	f.c = nil
}

// readHead reads the request's head.
func (f *h1Downstream) readHead() error {
	n, err := f.parseHead(f.x.site.Limits)
	if err != nil {
		n, err = f.rereadWithHopLimits(err)
	}
	if err == nil {
		f.detachHead(n)
	}
	return err
}

// parseHead reads until there is a head within these limits, and returns how many bytes it takes.
func (f *h1Downstream) parseHead(lim *h1.Limits) (int, error) {
	c := f.c
	limit := maxHeaderBuffer(lim)
	var deadline time.Time
	c.Compact() // before it is read: what was found of a head that never ends is for the log
	for {
		if c.isFirstRequest && !c.tracked.info.tls && c.Buffered() {
			if b := c.Data(); bytes.HasPrefix(b, http2Preface) {
				return 0, errHTTP2
			} else if len(b) < len(http2Preface) && bytes.HasPrefix(http2Preface, b) {
				if err := f.readMore(limit, &deadline); err != nil {
					return 0, err
				}
				continue
			}
		}
		n, err := h1.ParseRequest(c.Data(), lim, &f.x.req)
		if err == nil {
			return n, nil
		}
		if !errors.Is(err, h1.ErrIncomplete) {
			return 0, err
		}
		if err := f.readMore(limit, &deadline); err != nil {
			return 0, err
		}
	}
}

// maxHeaderBuffer returns how large a buffer may become for a head.
func maxHeaderBuffer(lim *h1.Limits) int {
	limit := h1.DefaultHead
	if lim != nil && lim.Head > 0 {
		limit = lim.Head
	}
	return limit + 16
}

// readMore reads on in the middle of a head. until is set at the first call.
func (f *h1Downstream) readMore(limit int, deadline *time.Time) error {
	c := f.c
	begun := f.x.req.Begun()
	now := time.Now()
	if deadline.IsZero() {
		*deadline = now.Add(f.x.site.ClientHead)
	}
	if c.Full() {
		c.Grow(limit)
		if c.Full() {
			return errNoRequest // the codec refuses what is longer
		}
		f.x.req.Reset() // what was found points to the old place, which is somebody else's now
	}
	for {
		c.ReadBy(now, *deadline)
		err := c.Fill()
		if err == nil {
			return nil
		}
		c.ForgetDeadline()
		now = time.Now()
		switch {
		case socket.TimedOut(err) && now.Before(*deadline) && (begun || c.isFirstRequest || !c.s.closing.Load()):
			continue
		case socket.TimedOut(err) && begun && !now.Before(*deadline):
			return failure.New(failure.ClientHeaderTimeout, err)
		}
		return errNoRequest // who breaks off in a head, or sends nothing but empty lines, waits for no answer
	}
}

// detachHead keeps the buffer with the head, of n bytes, for the exchange. What was read behind it goes to another one.
func (f *h1Downstream) detachHead(n int) {
	c := f.c
	c.Least = socket.Ordinary // of what comes now, a body or that of a tunnel, there may be much
	f.head = c.Detach(n)
	f.body.startRequest(&f.x.req, f.x.site.Limits)
}

// end ends the request on the connection. What the client has not sent of its body is read, if that is not too much, so
// that the next request can be; and in any case so that the client can read the response before the connection is closed
// under it.
func (f *h1Downstream) end() {
	c := f.c
	if !f.x.body.isEmpty {
		c.ForgetDeadline() // setBodyDeadline has changed it
	}
	var timer lingerTimer
	switch {
	case f.response.failed:
		c.isLastRequest = true
	case c.tracked.upgraded.Load():
	case !f.body.done():
		skipped := f.skipBody(&timer)
		if !skipped {
			c.isLastRequest = true
			f.lingeringClose(&timer)
		}
	case c.isLastRequest && (c.Buffered() || f.rejected):
		f.lingeringClose(&timer)
	}
	f.head.Release()
	f.out.Release()
	c.Reader, c.Least = nil, 0
	f.head, f.out, f.c, f.x = nil, nil, nil, nil
}

// After an early response, the rest of the request body is read and discarded, because many clients
// read nothing until they have sent it all. The times are the defaults of nginx.
const (
	lingerIdleTimeout  = 5 * time.Second  // between two reads
	lingerTotalTimeout = 30 * time.Second // in total
	maxDiscardBytes    = 16 << 20         // bytes; after a longer rest, an HTTP/1 connection is not reused
)

// lingerTimer bounds the time spent on an unwanted request body. It starts on first use.
type lingerTimer struct{ end time.Time }

// deadline returns the deadline for the next read.
func (t *lingerTimer) deadline() time.Time {
	now := time.Now()
	if t.end.IsZero() {
		t.end = now.Add(lingerTotalTimeout)
	}
	return now.Add(min(lingerIdleTimeout, t.end.Sub(now)))
}

// skipBody discards the rest of the request body and reports whether it reached the end.
func (f *h1Downstream) skipBody(timer *lingerTimer) bool {
	if f.c.isLastRequest || f.body.framing == h1.FramingLength && f.body.remaining > maxDiscardBytes {
		return false
	}
	b := socket.NewBuffer(bulkReadSize)
	defer b.Release()
	defer f.c.ForgetDeadline()
	for skipped := 0; skipped < maxDiscardBytes; {
		f.setBodyDeadline(timer.deadline())
		n, err := f.readBody(b.Space())
		if socket.TimedOut(err) {
			timer.end = time.Now()
		}
		if err != nil {
			return err == io.EOF
		}
		skipped += n
	}
	return false
}

// lingeringClose half-closes the connection and discards further input. Closing with unread data would
// reset the connection, and the client might never see the response.
func (f *h1Downstream) lingeringClose(timer *lingerTimer) {
	c := f.c
	c.Least = 16 << 10
	for err := socket.HalfClose(c.Conn()); err == nil; err = c.Fill() {
		c.Discard()
		f.setBodyDeadline(timer.deadline())
	}
}

var _ interface {
	downstream
	splicer
} = (*h1Downstream)(nil)

func (f *h1Downstream) hasBufferedBody() bool { return f.c.Buffered() }

func (f *h1Downstream) observeWrites(r socket.Reader) { f.c.Reader = r }

func (f *h1Downstream) spliceTarget() *net.TCPConn {
	if f.response.noBody {
		return nil
	}
	return f.c.TCP()
}

func (f *h1Downstream) upgrade() *socket.Stream {
	f.c.isLastRequest = true
	f.c.tracked.upgraded.Store(true)
	return &f.c.Stream
}

// rereadWithHopLimits reads a head once more that was refused, if that was for its size and it comes from the address of another node. Unless it
// turns out to be a hop, which is then believed or not as any other, the refusal stands.
func (f *h1Downstream) rereadWithHopLimits(refused error) (int, error) {
	e, ok := errors.AsType[*h1.Error](refused)
	if !ok || e.Reason != "head_size" && e.Reason != "field_count" || !f.x.h.mayBeAgent(&f.c.tracked.info) {
		return 0, refused
	}
	n, err := f.parseHead(&f.x.site.agentLimits)
	if err != nil || !f.x.req.Has(h1.BackhandHop) {
		return 0, refused
	}
	return n, nil
}
