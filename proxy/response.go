package proxy

import (
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/socket"
)

// relay passes the response on, of which the head is there.
func (x *exchange) relay() {
	x.afterOthers()
	at := &x.at
	if f := x.res.Mended(); f != 0 {
		at.note(f)
	}
	if f, ok := x.f.(choosy); ok {
		if err := f.objects(x.res); err != nil {
			x.withhold(err)
			return
		}
	}
	if x.res.Status == 101 {
		x.switchProtocols()
		return
	}
	x.stopWatching() // what is written shows whether the client is there
	x.wait.from(at.answered, x.site.ResponseIdle)
	x.body.mayPause(at.answered)
	x.h.date.AddIfMissing(x.res, at.answered)
	x.wait.lookAt = at.start.Add(hedging.FirstCheckDelay)
	at.startBody()
	x.status = x.res.Status
	if x.res.Framing == h1.FramingChunked {
		x.resOptions = headers.ConnectionOptions(&x.res.Section) // the head will be gone when the trailers come
	}
	headers.FilterTrailerNames(&x.res.Section)
	if x.res.Reason == nil {
		x.res.Reason = noReason
	}
	buffered := x.buffersResponse() // before the route can remove X-Accel-Buffering
	x.mapBack()
	x.tellAgent("")
	x.addCookie()
	err := x.respond(x.via())
	if err == nil && buffered {
		x.relayBuffered()
		return
	}
	if err == nil {
		err = x.relayBody()
	}
	if err == nil {
		err = x.f.finish(x.responseTrailers())
	}
	if err = x.endAttempt(err); err != nil {
		x.abortResponse(err)
	}
}

// withhold answers in the place of a response that is of no use to this client. The member has done nothing wrong.
func (x *exchange) withhold(why error) {
	x.body.stop()
	x.at.end(node.Completed)
	x.at.drop()
	x.fail(why)
}

// noReason makes the front write no reason phrase, where nil would make it write the usual one.
var noReason = []byte{}

// endAttempt records how the member's response ended, and returns err as a problem. After a
// complete response it releases the connection.
func (x *exchange) endAttempt(err error) error {
	at := &x.at
	x.tick()
	err = failure.WrapClientError(err)
	if err != nil && failure.ReasonOf(err) == failure.IncompleteResponse && x.callOver() {
		err = failure.New(failure.GRPCDeadline, err)
	}
	result := node.Completed
	switch {
	case x.route.failsWith(x.status), err != nil && failure.ReasonOf(err) == failure.IncompleteResponse && failure.AmbiguousResponse(err) == nil:
		result = node.Failed
	case err != nil:
		result = node.GaveUp
	case x.status >= 300 && x.status < 500 && x.status != 304:
		result = node.Rejected
	}
	if f := at.body.mended(); f != 0 {
		x.res.Close = true // the connection is not used again
		at.note(f)
	}
	if err == nil {
		at.release()
		at.end(result)
		return nil
	}
	if e := failure.AmbiguousResponse(err); e != nil {
		at.noteFault(e, true)
	}
	at.end(result)
	return err
}

// abortResponse ends an incomplete response so that the client notices.
func (x *exchange) abortResponse(err error) {
	x.reason, x.out.Err = failure.ReasonOf(err), err
	if !x.endCall() {
		x.f.abort()
	}
	x.body.stop()
	x.at.drop()
}

// via returns what we add to the Via field of a response.
func (x *exchange) via() []byte {
	switch {
	case x.at.dest.H2C:
		return x.h.via20
	case x.res.Minor == 0:
		return x.h.via10
	}
	return x.h.via11
}

// bulk is how much is read at once of a long body, and spliceFrom from how many bytes on it is not read at all, but left
// to the kernel.
const (
	bulk       = 64 << 10
	spliceFrom = 32 << 10
)

// relayBody passes the body on. The error is a problem.
func (x *exchange) relayBody() error {
	at := &x.at
	for much := false; ; {
		m := at.m
		p, err := at.body.next(&m.Stream, bulk)
		switch {
		case err != nil:
			return failure.New(failure.IncompleteResponse, err)
		case len(p) > 0:
			x.sent += int64(len(p))
			if err := x.f.write(p); err != nil {
				return err
			}
			if !m.Buffered() || len(m.Data()) > 0 {
				continue
			}
			much = m.Full()
			m.LetGo()
		}
		if at.body.done() {
			return nil
		}
		// Frames are gathered while the member's next bytes are there already: fewer records, and fewer system calls.
		if gathers := much && x.together && m.TCP() != nil && m.Look() == socket.SeenData; !gathers {
			if err := x.f.flush(); err != nil {
				return err
			}
		}
		if out := x.spliceable(); out != nil {
			paused, err := x.splice(out)
			if err != nil {
				return err
			}
			if !paused {
				continue
			}
		}
		m.LetGo() // what was left may have been framing, up to the buffer's very end
		if much {
			m.Reserve(bulk)
		}
		much = false
		if err := x.moreBody(); err != nil {
			return err
		}
	}
}

// moreBody waits for more of the body.
func (x *exchange) moreBody() error {
	m := x.at.m
	now := x.tick()
	x.wait.from(now, x.site.ResponseIdle)
	x.at.recordRead(now)
	err := x.more(m, now)
	switch {
	case err == nil:
		return nil
	case err == io.EOF && x.at.body.framing == h1.FramingClose:
		x.at.body.ended = true
		return nil
	case err == io.EOF && x.at.body.endsWith(&m.Stream):
		return nil
	}
	if _, ok := errors.AsType[*failure.Error](err); ok {
		return err
	}
	return failure.New(failure.IncompleteResponse, unexpected(err))
}

// responseTrailers returns those that may be passed on.
func (x *exchange) responseTrailers() []h1.Field {
	list := x.at.body.trailers()
	if x.at.dest.H2C {
		list = x.at.stream().Trailers()
	}
	n := 0
	for i := range list {
		if headers.PassesInTrailers(&list[i]) && !headers.ListContains(x.resOptions, list[i].Name) && !x.setsInResponse(list[i].Name) {
			list[n] = list[i]
			n++
		}
	}
	return list[:n]
}

// spliceable returns the client's connection if the rest of the body can go to it within the kernel.
func (x *exchange) spliceable() *net.TCPConn {
	b := &x.at.body
	if b.framing != h1.FramingLength || b.left < spliceFrom || x.at.m.TCP() == nil || x.at.m.Buffered() {
		return nil
	}
	if f, ok := x.f.(splicer); ok && x.h.maySplice() {
		return f.spliceTo()
	}
	return nil
}

// The least and the most that is spliced at once, in bytes: the client has site.ClientIdle for each such part, and site.ResponseIdle
// besides. Who is slow gets small parts.
const (
	spliceLeast = 64 << 10
	spliceMost  = 4 << 20
)

// spliceWait is for how long a member may pause before its body is read in the ordinary way, in which the client can be
// watched.
const spliceWait = 50 * time.Millisecond

// splice passes the body on until its end, or until the member pauses; then paused is true.
//
// A time-out that comes from the client leaves bytes behind in the kernel's pipe, which are lost; one that comes from the
// member does not. That they can be told apart, the client's comes later.
func (x *exchange) splice(out *net.TCPConn) (paused bool, err error) {
	b, m := &x.at.body, x.at.m
	defer m.ForgetDeadline()
	x.WaitedFor(true)
	defer x.WaitedFor(false)
	client := socket.NewPatience(out)
	client.Begin(spliceWait+x.site.ClientIdle, x.wait.total)
	defer client.End()
	for part := int64(spliceLeast); b.left > 0; {
		start := x.h.cfg.Now()
		_, _ = m.Conn().SetReadDeadline(start.Add(spliceWait)), client.Renew(start)
		n, err := out.ReadFrom(&io.LimitedReader{R: m.TCP(), N: min(part, b.left)})
		b.left -= n
		x.sent += n
		b.ended = b.left == 0
		now := x.h.cfg.Now()
		switch {
		case err == nil && n == 0:
			return false, failure.New(failure.IncompleteResponse, io.ErrUnexpectedEOF)
		case x.isOver(now):
			return false, failure.New(failure.TotalTimeout, err)
		case socket.TimedOut(err) && now.Before(client.Deadline()):
			return true, nil
		case err != nil:
			return false, x.spliceFailed(err)
		}
		if now.Sub(start) < time.Second {
			part = min(2*part, spliceMost)
		} else {
			part = max(part/2, spliceLeast)
		}
	}
	return false, nil
}

func (x *exchange) isOver(now time.Time) bool {
	return !x.wait.total.IsZero() && !now.Before(x.wait.total)
}

// spliceFailed finds out who it was.
func (x *exchange) spliceFailed(err error) error {
	switch m := x.at.m; {
	case socket.TimedOut(err):
		return failure.New(failure.ClientTimeout, err)
	case errors.Is(err, syscall.EPIPE), m.Look() != socket.SeenEnd:
		return failure.New(failure.ClientGone, err)
	}
	return failure.New(failure.IncompleteResponse, err)
}
