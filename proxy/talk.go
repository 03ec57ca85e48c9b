package proxy

import (
	"errors"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/socket"
)

// talk sends the request and reads the head of the response.
func (at *attempt) talk() error {
	x, m := at.x, at.m
	if x.req.Has(h1.Authorization) {
		at.tie(nil)
	}
	out := socket.NewBuffer(socket.Ordinary)
	out.Keep(x.appendHead(out.Data(), at))
	now := at.asked
	x.wait.from(now, x.responseHead())
	x.wait.lookAt = now.Add(hedging.FirstCheckDelay)
	if x.isTwin {
		x.wait.lookAt = now.Add(time.Millisecond) // the first attempt waits until it has ended
	}
	at.waiting = true
	err := at.ask(out, now)
	if err != nil && x.body.pump != nil && !m.Buffered() {
		err = at.lastWords(err)
	}
	if err != nil {
		return err
	}
	return at.readHead()
}

// ask sends the request, of which out, which it gives back, is the head, and waits for the first bytes of the response. It returns
// socket.ErrNotQuiet, and has sent nothing, if the connection is not fit to be used again.
//
// An idle connection to a member is looked at before each use (one system call for all that leave together): what a member sends unasked must not be the answer
// to somebody else's request.
func (at *attempt) ask(out *socket.Buffer, now time.Time) error {
	x, m := at.x, at.m
	short := at.addBody(out)
	quiet := short && m.WasIdle() && m.AskLooks()
	if m.WasIdle() && !quiet && m.ClosedByPeer() {
		out.Release()
		return socket.ErrNotQuiet
	}
	if !short {
		return at.askAtLength(out, now)
	}
	for armed := false; !armed; { // an alarm from before is not about this request
		armed = x.arm(m, now)
	}
	if err := m.Ask(out, quiet, x.responseHead()); err != nil {
		return x.goOn(m, err)
	}
	return nil
}

// addBody appends the body to the head if both can go out in one piece, and says so.
//
//go:noinline
func (at *attempt) addBody(out *socket.Buffer) bool {
	body := at.x.body.content()
	short := !at.dest.H2C && at.x.body.atOnce() && len(body) <= len(out.Space())
	if short {
		out.Add(copy(out.Space(), body))
	}
	return short
}

// askAtLength is ask for a request that does not go out in one piece.
//
//go:noinline
func (at *attempt) askAtLength(out *socket.Buffer, now time.Time) (err error) {
	x, m := at.x, at.m
	defer out.Release()
	switch {
	case at.dest.H2C:
		at.startStream(out.Data(), now)
	case x.body.atOnce():
		err = m.Write(x.responseHead(), out.Data(), x.body.content())
	default:
		if err = m.Write(x.responseHead(), out.Data()); err == nil {
			x.wait.from(now, 0)
			x.startPump(m)
		}
	}
	if err != nil {
		return err
	}
	return x.more(m, now)
}

// lastWords returns the client's fault, if it is that which ended the connection.
func (at *attempt) lastWords(err error) error {
	p := at.x.body.pump
	if p.ended.Load() {
		if fault := at.x.body.fault(); fault != nil {
			return fault
		}
	}
	return err
}

// interimMost is how many interim responses a member may send for one request.
// It allows "102 Processing" once per second for a quarter of an hour.
const interimMost = 1000

// readHead reads the head of the final response, of which a part has been read; interim ones are passed on.
func (at *attempt) readHead() error {
	x, m := at.x, at.m
	for interim := 0; ; {
		if m.Buffered() {
			if x.res == nil {
				x.res = getResponse()
			}
			n, err := h1.ParseResponse(m.Data(), at.limits(), x.req.MethodID, x.res)
			if err == nil && x.res.Interim() {
				interim++
				if interim > interimMost {
					return failure.ErrTooManyInterim
				}
				if err := at.inform(); err != nil {
					return err
				}
				m.Take(n)
				m.LetGo()
				continue
			}
			if err == nil {
				m.Take(n)
				at.waiting = false
				return nil
			}
			if !errors.Is(err, h1.ErrIncomplete) {
				return err
			}
			if err := at.room(); err != nil {
				return err
			}
		}
		if err := x.more(m, x.tick()); err != nil {
			return unexpected(err)
		}
	}
}

// room makes room for more of the head.
func (at *attempt) room() error {
	m := at.m
	m.Grow(headRoom(at.limits()))
	if m.Full() {
		return errHeadRoom // the codec refuses what is longer
	}
	return nil
}

var errHeadRoom = errors.New("the response headers are too large")

// inform passes an interim response on.
func (at *attempt) inform() error {
	x := at.x
	if x.res.Status == 100 {
		if x.body.continued {
			return nil
		}
		if p := x.body.pump; p != nil {
			p.goOn()
		}
		x.body.asked = true
	}
	return failure.WrapClientError(x.f.inform(x.res))
}

// Heads of responses are kept apart from exchanges: an exchange that waits for its member has none, so that the few that are in
// use at a time are used again at once.
var responses = sync.Pool{New: func() any { return new(h1.Response) }}

// getResponse returns one that is empty.
func getResponse() *h1.Response { return responses.Get().(*h1.Response) }

// putResponse gives one back. nil is none.
func putResponse(r *h1.Response) {
	if r != nil {
		r.Reset()
		responses.Put(r)
	}
}
