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

// conn is a client's connection that speaks HTTP/1. One goroutine reads its requests, one after the other, and carries
// each to its end; there is a second one only while a request's body is passed on that is too long to be kept, while
// there has been no response for watchAfter, or while the connection is a tunnel. A connection that waits for a request
// holds no buffer.
type conn struct {
	s     *Server
	t     *tracked
	now   time.Time // when the request before was over
	first bool      // no request was read yet
	last  bool      // no other request is to be read
	ended bool      // the client has closed its direction: there is no more than was read
	rests bool      // it waits for a request on a fresh stack, see restAfter
	socket.Stream
}

// restAfter is for how long a connection may be idle before another goroutine takes over the waiting: a request makes the
// stack four times as large as waiting needs it, and it would stay so until the next collection of garbage.
const restAfter = time.Second

// preface is what begins an HTTP/2 connection of a client that knows that we speak it (RFC 9113, section 3.4).
var preface = []byte(h2.Preface)

// newConn returns the HTTP/1 side of a connection. early is what was read of it already.
func (s *Server) newConn(t *tracked, early []byte) *conn {
	c := &t.conn
	c.s, c.t, c.first = s, t, true
	c.Begin(t.nc)
	c.Unread(early)
	return c
}

// carry serves a connection until it is over, or turns out to speak HTTP/2, or rests.
func (c *conn) carry() {
	// An idle connection waits here, with little on its stack.
	for more := true; more; {
		more = c.Buffered()
		if !more && !c.ended {
			more = c.await()
		}
		if more {
			more = c.next()
		}
	}
	if c.rests {
		c.t.next = c
		return
	}
	c.Discard()
	if c.t.next == nil {
		_ = c.Conn().Close()
	}
}

// next serves one request, of which something has come. It returns whether there may be another.
func (c *conn) next() bool {
	x := c.s.h.newExchange()
	defer x.release()
	f := &x.h1
	f.begin(c, x)
	err := f.readHead()
	switch {
	case err == nil:
		c.first = false
		x.serve(f, &c.t.a)
	case err == errHTTP2:
		c.toHTTP2()
		return false
	case err == errNoRequest:
		return false
	default:
		c.last, f.refused = true, true
		x.refuse(f, &c.t.a, err)
	}
	f.end()
	c.now = x.now
	return !c.last
}

// toHTTP2 hands on a connection in plain text that has begun with the preface.
//
//go:noinline
func (c *conn) toHTTP2() {
	t := c.t
	_ = t.socket.SetReadDeadline(time.Time{})
	c.s.toHTTP2(t, socket.NewBelow(t.socket, bytes.Clone(c.Data()), t.client, t.local))
}

var (
	errHTTP2     = errors.New("the client uses HTTP/2")
	errNoRequest = errors.New("no further request")
)

// firstGrace is for how long a server that shuts down waits for the first request of a connection.
const firstGrace = time.Second

// await waits for the first bytes of a request, and reports whether they came. If nothing came for a while, it may want to
// be called again by another goroutine, and says so in rests.
func (c *conn) await() bool {
	c.t.idle.Store(isIdle)
	defer c.t.busy()
	now := c.now
	until := now.Add(c.s.h.site.Load().KeepAlive)
	if c.first {
		now = time.Now()
		until = now.Add(c.s.h.site.Load().ClientHead)
	}
	since := now
	mayRest := !c.first && !c.rests
	c.rests = false
	for {
		if c.s.closing.Load() { // Shutdown sets it before it looks who is idle
			if !c.first {
				return false
			}
			// The first request of a new connection is most likely on its way, and its client will not send it again.
			if last := now.Add(firstGrace); last.Before(until) {
				until = last
			}
		}
		latest := until
		if rest := now.Add(restAfter); mayRest && rest.Before(until) {
			latest = rest
		}
		c.ReadBy(now, latest)
		runtime.Gosched() // others first: under load the next request is there then, and need not be looked for twice
		err := c.Fill()
		if err == nil {
			return true
		}
		c.ForgetDeadline()
		if now = time.Now(); !socket.TimedOut(err) || !now.Before(until) || c.inTheWay(now.Sub(since)) {
			return false
		}
		if mayRest && now.Sub(c.now) >= restAfter {
			c.ReadBy(now, until) // here, since setting it would double the fresh stack
			c.rests = true
			return false
		}
	}
}

// h1Front is the client's end of an exchange over HTTP/1: the request under way on a conn.
type h1Front struct {
	c *conn
	x *exchange

	head    *socket.Buffer // in which the request's head stands as long as the exchange lasts
	out     *socket.Buffer // of the response: what was not sent yet; nil: nothing
	answer  answerState
	refused bool // it was no request, so that nobody knows what is behind it
	body    bodyReader
}

// answerState is how far the response has come.
type answerState struct {
	begun   bool
	chunked bool // for the client
	noBody  bool
	broken  bool // the client did not get all of it
	cut     bool // its end is that of the connection
}

func (f *h1Front) begin(c *conn, x *exchange) {
	f.c, f.x, f.answer, f.refused = c, x, answerState{}, false
	f.body.reset()
	c.EndBy = time.Time{} // of the request before
}

// release forgets the request, for which there may have been no end.
func (f *h1Front) release() {
	f.body.reset()
	f.c = nil
}

// readHead reads the request's head.
func (f *h1Front) readHead() error {
	n, err := f.readWithin(f.x.site.Limits)
	if err != nil {
		n, err = f.readAsHop(err)
	}
	if err == nil {
		f.takeHead(n)
	}
	return err
}

// readWithin reads until there is a head within these limits, and returns how many bytes it takes.
func (f *h1Front) readWithin(lim *h1.Limits) (int, error) {
	c := f.c
	most := headRoom(lim)
	var until time.Time
	c.Compact() // before it is read: what was found of a head that never ends is for the log
	for {
		if c.first && !c.t.a.tls && c.Buffered() {
			if b := c.Data(); bytes.HasPrefix(b, preface) {
				return 0, errHTTP2
			} else if len(b) < len(preface) && bytes.HasPrefix(preface, b) {
				if err := f.readMore(most, &until); err != nil {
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
		if err := f.readMore(most, &until); err != nil {
			return 0, err
		}
	}
}

// headRoom returns how large a buffer may become for a head.
func headRoom(lim *h1.Limits) int {
	most := h1.DefaultHead
	if lim != nil && lim.Head > 0 {
		most = lim.Head
	}
	return most + 16
}

// readMore reads on in the middle of a head. until is set at the first call.
func (f *h1Front) readMore(most int, until *time.Time) error {
	c := f.c
	begun := f.x.req.Begun()
	now := time.Now()
	if until.IsZero() {
		*until = now.Add(f.x.site.ClientHead)
	}
	if c.Full() {
		c.Grow(most)
		if c.Full() {
			return errNoRequest // the codec refuses what is longer
		}
		f.x.req.Reset() // what was found points to the old place, which is somebody else's now
	}
	for {
		c.ReadBy(now, *until)
		err := c.Fill()
		if err == nil {
			return nil
		}
		c.ForgetDeadline()
		now = time.Now()
		switch {
		case socket.TimedOut(err) && now.Before(*until) && (begun || c.first || !c.s.closing.Load()):
			continue
		case socket.TimedOut(err) && begun && !now.Before(*until):
			return failure.New(failure.ClientHeaderTimeout, err)
		}
		return errNoRequest // who breaks off in a head, or sends nothing but empty lines, waits for no answer
	}
}

// takeHead keeps the buffer with the head, of n bytes, for the exchange. What was read behind it goes to another one.
func (f *h1Front) takeHead(n int) {
	c := f.c
	c.Least = socket.Ordinary // of what comes now, a body or that of a tunnel, there may be much
	f.head = c.Detach(n)
	f.body.start(&f.x.req, f.x.site.Limits)
}

// end ends the request on the connection. What the client has not sent of its body is read, if that is not too much, so
// that the next request can be; and in any case so that the client can read the response before the connection is closed
// under it.
func (f *h1Front) end() {
	c := f.c
	if !f.x.body.none {
		c.ForgetDeadline() // setBodyDeadline has changed it
	}
	var timer lingerTimer
	switch {
	case f.answer.broken:
		c.last = true
	case c.t.upgraded.Load():
	case !f.body.done():
		skipped := f.skipBody(&timer)
		if !skipped {
			c.last = true
			f.linger(&timer)
		}
	case c.last && (c.Buffered() || f.refused):
		f.linger(&timer)
	}
	f.head.Release()
	f.out.Release()
	c.Reader, c.Least = nil, 0
	f.head, f.out, f.c, f.x = nil, nil, nil, nil
}

// After an early response, the rest of the request body is read and discarded, because many clients
// read nothing until they have sent it all. The times are the defaults of nginx.
const (
	lingerIdle  = 5 * time.Second  // between two reads
	lingerTotal = 30 * time.Second // in total
	maxSkip     = 16 << 20         // bytes; after a longer rest, an HTTP/1 connection is not reused
)

// lingerTimer bounds the time spent on an unwanted request body. It starts on first use.
type lingerTimer struct{ end time.Time }

// deadline returns the deadline for the next read.
func (t *lingerTimer) deadline() time.Time {
	now := time.Now()
	if t.end.IsZero() {
		t.end = now.Add(lingerTotal)
	}
	return now.Add(min(lingerIdle, t.end.Sub(now)))
}

// skipBody discards the rest of the request body and reports whether it reached the end.
func (f *h1Front) skipBody(timer *lingerTimer) bool {
	if f.c.last || f.body.framing == h1.FramingLength && f.body.left > maxSkip {
		return false
	}
	b := socket.NewBuffer(bulk)
	defer b.Release()
	defer f.c.ForgetDeadline()
	for skipped := 0; skipped < maxSkip; {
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

// linger half-closes the connection and discards further input. Closing with unread data would
// reset the connection, and the client might never see the response.
func (f *h1Front) linger(timer *lingerTimer) {
	c := f.c
	c.Least = 16 << 10
	for err := socket.HalfClose(c.Conn()); err == nil; err = c.Fill() {
		c.Discard()
		f.setBodyDeadline(timer.deadline())
	}
}

var _ interface {
	front
	splicer
} = (*h1Front)(nil)

func (f *h1Front) hasReadAhead() bool { return f.c.Buffered() }

func (f *h1Front) tellWaits(r socket.Reader) { f.c.Reader = r }

func (f *h1Front) spliceTo() *net.TCPConn {
	if f.answer.noBody {
		return nil
	}
	return f.c.TCP()
}

func (f *h1Front) upgrade() *socket.Stream {
	f.c.last = true
	f.c.t.upgraded.Store(true)
	return &f.c.Stream
}

// readAsHop reads a head once more that was refused, if that was for its size and it comes from the address of another node. Unless it
// turns out to be a hop, which is then believed or not as any other, the refusal stands.
func (f *h1Front) readAsHop(refused error) (int, error) {
	e, ok := errors.AsType[*h1.Error](refused)
	if !ok || e.Reason != "head_size" && e.Reason != "field_count" || !f.x.h.mayBeAgent(&f.c.t.a) {
		return 0, refused
	}
	n, err := f.readWithin(&f.x.site.ofAgents)
	if err != nil || !f.x.req.Has(h1.BackhandHop) {
		return 0, refused
	}
	return n, nil
}
