package proxy

import (
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"sync/atomic"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h2c"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/socket"
	"backhand/proxy/internal/spool"
)

// keepBody is how much of a request's body is kept, in bytes, so that it can be sent once more.
const keepBody = 64 << 10

// fillFirst is for how much of a short body there is room at first, in bytes. More is made as it arrives: what a client
// announces costs it nothing.
const fillFirst = 4 << 10

// requestBody is the body of a request, which may have to be sent to more than one member. One that is announced to be
// short is read before anything is sent, so that a slow client keeps no member waiting and its own faults come to light
// first. Of any other the beginning is kept as it passes; that is done by a pump (pump.go), in a goroutine of its own.
type requestBody struct {
	x         *exchange
	none      bool
	asked     bool           // the client was told to go on, or does not wait for that
	continued bool           // the agent itself sent 100 Continue
	pump      *pump          // what sends it to the member that is asked; nil: nobody does
	kept      *socket.Buffer // the beginning, or what follows spooled; nil: nothing
	spooled   *spool.File    // the beginning of a buffered body; may be nil
	read      int64          // what the client has sent of it
	err       error          // with which it ended; io.EOF if well
}

func (b *requestBody) begin(x *exchange) {
	b.x = x
	b.none = x.req.Framing == h1.FramingNone || x.req.Framing == h1.FramingLength && x.req.Length == 0
	b.asked = !x.req.ExpectContinue || x.f.hasReadAhead()
}

func (b *requestBody) release() {
	b.kept.Release()
	b.spooled.Close()
}

// fill reads a body that is announced to be short. If the client wants to be asked for it (Expect: 100-continue), it is
// asked when a member does.
func (b *requestBody) fill() error {
	x := b.x
	switch {
	case b.none:
		return nil
	case x.buffers(BufferRequest) && x.req.Length <= x.site.BufferMax && !mustStream(&x.req.Section):
		return b.readAll()
	case !b.asked:
		return nil
	case x.req.Framing == h1.FramingChunked:
		return b.awaitShortBody()
	case x.req.Length > keepBody:
		return nil
	}
	if b.readIntoMemory(int(x.req.Length)); b.err == nil {
		b.err = io.EOF
	}
	return b.fault()
}

// readIntoMemory reads until b.kept holds want bytes or b.err is set.
func (b *requestBody) readIntoMemory(want int) {
	x := b.x
	if b.kept == nil {
		b.kept = socket.NewBuffer(min(want, fillFirst))
	}
	var renewed time.Time
	for b.err == nil && b.kept.Len() < want {
		if len(b.kept.Space()) == 0 {
			b.kept = b.kept.Grown(want)
		}
		if now := x.h.cfg.Now(); now.Sub(renewed) > time.Second/10 {
			renewed = now
			x.f.setBodyDeadline(x.bodyBy(now))
		}
		space := b.kept.Space()
		n, err := x.f.readBody(space[:min(len(space), want-b.kept.Len())])
		b.kept.Add(n)
		b.took(n, err)
	}
	x.tick()
}

// bodyBy returns when the next part of a body must have come: the request's own end holds here, too.
func (x *exchange) bodyBy(now time.Time) time.Time {
	by := now.Add(x.site.ClientIdle)
	if !x.wait.total.IsZero() && x.wait.total.Before(by) {
		return x.wait.total
	}
	return by
}

// How long the agent waits for the end of a body of unknown length before it streams the body.
const (
	// shortBodyWait covers a round trip and a delayed ACK. It also delays the start of a duplex
	// stream that isDuplex does not recognise.
	shortBodyWait = 300 * time.Millisecond
	// hopBodyWait applies after a hop, where the front has waited already.
	hopBodyWait = 2 * time.Millisecond
)

// awaitShortBody reads the beginning of a body of unknown length. If the body ends in time, it can
// be retried and is sent with Content-Length. If it is malformed, no member sees the request.
func (b *requestBody) awaitShortBody() error {
	x := b.x
	defer x.tick()
	switch {
	case x.isDuplex():
		x.f.setBodyDeadline(socket.LongAgo)
	case x.hop != nil:
		x.f.setBodyDeadline(time.Now().Add(hopBodyWait))
	default:
		x.f.setBodyDeadline(time.Now().Add(shortBodyWait))
	}
	b.kept = socket.NewBuffer(fillFirst)
	for b.err == nil && b.kept.Len() < keepBody {
		if len(b.kept.Space()) == 0 {
			b.kept = b.kept.Grown(keepBody)
		}
		space := b.kept.Space()
		n, err := x.f.readBody(space[:min(len(space), keepBody-b.kept.Len())])
		b.kept.Add(n)
		if socket.TimedOut(err) {
			b.read += int64(n)
			break
		}
		b.took(n, err)
	}
	x.f.setBodyDeadline(time.Time{})
	return b.fault()
}

// took notes what a read brought.
func (b *requestBody) took(n int, err error) {
	b.read += int64(n)
	switch most := b.x.maxBody(); {
	case most > 0 && b.read > most:
		b.err = failure.New(failure.BodyTooLarge, nil)
	case err != nil:
		b.err = err
	}
}

// fault returns what is wrong with the body, as a problem, or nil.
func (b *requestBody) fault() error {
	if b.err == nil || b.err == io.EOF {
		return nil
	}
	if p, ok := errors.AsType[*failure.Error](b.err); ok {
		return p
	}
	return failure.FromClientError(b.err)
}

// whole reports whether all of the body is here, to be sent as often as is wanted. While a pump reads it, it is not.
func (b *requestBody) whole() bool {
	return b.none || (b.pump == nil || b.pump.ended.Load()) && b.err == io.EOF && b.replayable()
}

// inMemory reports whether content returns the whole body.
func (b *requestBody) inMemory() bool { return b.whole() && b.spooled == nil }

// atOnce reports whether the body can be sent as it is kept, behind the head.
func (b *requestBody) atOnce() bool { return b.inMemory() && b.x.req.Framing != h1.FramingChunked }

// replayable reports whether the body can be sent from its beginning.
func (b *requestBody) replayable() bool {
	return b.none || b.read == b.spooled.Size()+int64(b.keptBytes())
}

func (b *requestBody) keptBytes() int {
	if b.kept == nil {
		return 0
	}
	return b.kept.Len()
}

// content returns what is kept.
func (b *requestBody) content() []byte {
	if b.kept == nil {
		return nil
	}
	return b.kept.Data()
}

// pump sends a request's body to a member while the exchange waits for the response. It is the only one that touches the
// body until it has ended.
type pump struct {
	x       *exchange
	m       *pool.Conn
	hold    chan struct{} // closed when the member, or time, says to go on (Expect: 100-continue); nil: at once
	stopped atomic.Bool
	ended   atomic.Bool   // nothing of the body is touched any more
	done    chan struct{} // closed at the very end

	start   time.Time    // from which moved counts
	moved   atomic.Int64 // when the client has sent something last, or the member has taken it
	reading atomic.Bool  // it waits for the client
	pausing atomic.Bool  // the client may pause: see mayPause

	seen    bool  // the exchange has noted its end
	err     error // of sending to the member
	mistake any   // of ours, with which it ended
}

// waitForContinue is how long a member may think about Expect: 100-continue. Then what the client sends is passed on all
// the same: neither members nor clients need wait for a 100 (RFC 9110, section 10.1.1).
const waitForContinue = time.Second

// startPump begins to send the body, from its beginning.
func (x *exchange) startPump(m *pool.Conn) {
	b := &x.body
	p := &pump{x: x, m: m, done: make(chan struct{}), start: x.now}
	if !b.asked {
		p.hold = make(chan struct{})
	}
	x.stopWatching()
	x.wait.mayRing, b.pump = true, p
	if x.isGRPC() {
		b.mayPause(x.now)
	}
	go p.run(p.hold)
}

// mayPause says that request and response go on side by side from now on: neither end is late then as long as anything
// moves in either direction. So it is once the response has begun, and in gRPC from the beginning: there the head of the
// response comes with its first message.
func (b *requestBody) mayPause(now time.Time) {
	if b.streaming() {
		b.pump.pausing.Store(true)
		b.x.wait.from(now, b.x.site.ResponseIdle)
	}
}

// moved returns when something of a body that may pause went on last; the zero time if there is none.
func (b *requestBody) moved() time.Time {
	if !b.streaming() || !b.pump.pausing.Load() {
		return time.Time{}
	}
	return b.pump.last()
}

func (p *pump) last() time.Time { return p.start.Add(time.Duration(p.moved.Load())) }

// move notes that something went on.
func (p *pump) move() time.Time {
	now := p.x.h.cfg.Now()
	p.moved.Store(int64(now.Sub(p.start)))
	return now
}

// streaming reports whether a pump may still be at work.
func (b *requestBody) streaming() bool { return b.pump != nil && !b.pump.seen }

// look notes whether the pump has ended, from when the response's time counts. It returns what is wrong with the body.
func (b *requestBody) look(now time.Time) error {
	p := b.pump
	if p == nil || p.seen {
		return nil
	}
	if !p.ended.Load() {
		if m := b.moved(); m.After(b.x.wait.since) {
			b.x.wait.since = m
		}
		return nil
	}
	p.seen = true
	p.blame()
	if socket.TimedOut(p.err) && b.x.at.waiting {
		return p.err // the member has had its time
	}
	if b.x.at.waiting {
		b.x.wait.from(now, b.x.responseHead())
	}
	b.x.wait.lookAt = now.Add(hedging.FirstCheckDelay)
	return b.fault()
}

// stop ends the pump, if there is one, and reports whether the member got all of the body.
func (b *requestBody) stop() (sent bool) {
	p := b.pump
	if p == nil {
		return true
	}
	b.pump = nil
	if p.ended.Load() {
		<-p.done
		p.blame()
		return p.err == nil && b.err == io.EOF
	}
	p.stopped.Store(true)
	b.x.f.setBodyDeadline(socket.LongAgo)
	p.m.Drop() // it may be writing
	p.goOn()
	<-p.done
	b.x.f.setBodyDeadline(time.Time{})
	if socket.TimedOut(b.err) {
		b.err = nil // that was us
	}
	return false
}

// goOn has the rest of the body sent, however long that takes, beside what the member says now.
func (b *requestBody) goOn() {
	if p := b.pump; p != nil {
		p.goOn()
		b.mayPause(b.x.now)
	}
}

// ends waits for the end of the body, and reports whether the member got all of it.
func (p *pump) ends() bool {
	<-p.done
	return p.err == nil && p.mistake == nil && p.x.body.err == io.EOF
}

// goOn says that the client need not be waited for any more.
func (p *pump) goOn() {
	if p.hold != nil {
		close(p.hold)
		p.hold = nil
	}
}

func (p *pump) run(hold <-chan struct{}) {
	defer close(p.done)
	defer func() {
		if r := recover(); r != nil {
			p.mistake = fmt.Sprintf("%v, while sending a body: %s", r, debug.Stack())
		}
		p.ended.Store(true)
		p.x.wait.alarm.ring() // the exchange waits without a time-out until then
	}()
	p.err = p.work(hold)
}

// blame lets a mistake of ours go on in the goroutine of the exchange, where it ends one connection and not all.
func (p *pump) blame() {
	if m := p.mistake; m != nil {
		p.mistake = nil
		panic(m)
	}
}

func (p *pump) work(hold <-chan struct{}) error {
	if hold != nil {
		t := time.NewTimer(waitForContinue)
		defer t.Stop()
		select {
		case <-hold:
		case <-t.C:
		}
	}
	if err := p.sendSpooled(); err != nil {
		return err
	}
	if err := p.send(p.x.body.content()); err != nil {
		return err
	}
	out := socket.NewBuffer(16 << 10)
	defer out.Release()
	for p.x.body.err == nil && !p.stopped.Load() {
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

// read returns the next part of the body. It is kept as long as there is room for all that was read.
func (p *pump) read(space []byte) []byte {
	b := &p.x.body
	keep := b.replayable() && b.keptBytes() < keepBody
	if keep {
		if b.kept == nil {
			b.kept = socket.NewBuffer(fillFirst)
		} else if len(b.kept.Space()) == 0 {
			b.kept = b.kept.Grown(keepBody)
		}
		space = b.kept.Space()
		space = space[:min(len(space), keepBody-b.kept.Len())]
	}
	p.reading.Store(true)
	n, err := p.wait(space, p.move())
	p.reading.Store(false)
	if keep {
		b.kept.Add(n)
	}
	b.took(n, err)
	return space[:n]
}

// wait reads more from the client, which has a time for that unless it may pause.
//
// A client that sends nothing of its body for 60 s gets 408, and one that takes nothing of a response for 60 s is cut off; upgraded
// connections may be silent for an hour. Once the response has begun, and in gRPC from the beginning, the client may pause for as
// long as the response may: a stream is idle only when nothing moves in either direction.
func (p *pump) wait(space []byte, now time.Time) (n int, err error) {
	for {
		p.x.f.setBodyDeadline(now.Add(p.x.site.ClientIdle))
		if p.stopped.Load() {
			p.x.f.setBodyDeadline(socket.LongAgo) // stop may have set it before we did
		}
		n, err = p.x.f.readBody(space)
		if n > 0 {
			p.move()
		}
		if n > 0 || !socket.TimedOut(err) || p.stopped.Load() || !p.pausing.Load() {
			return n, err
		}
		now = p.x.h.cfg.Now()
	}
}

// idle is how long the member may take for each 64 KiB: it may be busy for as long as it may think about a short request.
func (p *pump) idle() time.Duration {
	if p.pausing.Load() {
		return max(p.x.responseHead(), p.x.site.ResponseIdle)
	}
	return p.x.responseHead()
}

// send writes a part of the body to the member, framed.
func (p *pump) send(part []byte) error {
	if len(part) == 0 {
		return nil
	}
	m, idle := p.m, p.idle()
	if p.x.req.Framing == h1.FramingLength || p.x.at.dest.H2C {
		return m.Write(idle, part)
	}
	var size [20]byte
	return m.Write(idle, h1.AppendChunkHeader(size[:0], int64(len(part))), part, crlf)
}

// sendEnd writes what follows the last part.
func (p *pump) sendEnd() error {
	if s, ok := p.m.Conn().(*h2c.Stream); ok {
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
	return p.m.Write(p.idle(), h1.AppendEnd(b))
}

// requestTrailers returns those of the request that may be passed on.
func (x *exchange) requestTrailers(yield func(*h1.Field) bool) {
	options := headers.ConnectionOptions(&x.req.Section)
	list := x.f.trailers()
	for i := range list {
		if f := &list[i]; headers.PassesInTrailers(f) && !headers.ListContains(options, f.Name) && !x.setsInRequest(f.Name) &&
			!x.site.namesClient(f.Name) && !yield(f) {
			return
		}
	}
}
