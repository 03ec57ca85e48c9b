package proxy

import (
	"errors"
	"io"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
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
