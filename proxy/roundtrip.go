package proxy

import (
	"bytes"
	"errors"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h2c"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hedging"
	"backhand/proxy/internal/socket"
)

// sendAndReadHead sends the request and reads the head of the response.
func (at *attempt) sendAndReadHead() error {
	x, m := at.x, at.conn
	if x.req.Has(h1.Authorization) {
		at.pinConn(nil)
	}
	out := socket.NewBuffer(socket.Ordinary)
	out.Keep(x.appendHead(out.Data(), at))
	now := at.sentAt
	x.timeouts.startPhase(now, x.responseHeaderTimeout())
	x.timeouts.nextCheck = now.Add(hedging.FirstCheckDelay)
	if x.isHedgeCopy {
		x.timeouts.nextCheck = now.Add(time.Millisecond) // the first attempt waits until it has ended
	}
	at.awaitingHeaders = true
	err := at.sendRequest(out, now)
	if err != nil && x.body.pump != nil && !m.Buffered() {
		err = at.preferClientError(err)
	}
	if err != nil {
		return err
	}
	return at.readHead()
}

// sendRequest sends the request, of which out, which it gives back, is the head, and waits for the first bytes of the response. It returns
// socket.ErrNotQuiet, and has sent nothing, if the connection is not fit to be used again.
//
// An idle connection to a member is looked at before each use (one system call for all that leave together): what a member sends unasked must not be the answer
// to somebody else's request.
func (at *attempt) sendRequest(out *socket.Buffer, now time.Time) error {
	x, m := at.x, at.conn
	short := at.inlineBody(out)
	quiet := short && m.WasIdle() && m.AskLooks()
	if m.WasIdle() && !quiet && m.ClosedByPeer() {
		out.Release()
		return socket.ErrNotQuiet
	}
	if !short {
		return at.sendLongRequest(out, now)
	}
	for armed := false; !armed; { // an alarm from before is not about this request
		armed = x.armReadDeadline(m, now)
	}
	if err := m.Ask(out, quiet, x.responseHeaderTimeout()); err != nil {
		return x.resumeAfterTimeout(m, err)
	}
	return nil
}

// inlineBody appends the body to the head if both can go out in one piece, and says so.
//
//go:noinline
func (at *attempt) inlineBody(out *socket.Buffer) bool {
	body := at.x.body.buffered()
	short := !at.dest.H2C && at.x.body.canSendWithHeaders() && len(body) <= len(out.Space())
	if short {
		out.Add(copy(out.Space(), body))
	}
	return short
}

// sendLongRequest is ask for a request that does not go out in one piece.
//
//go:noinline
func (at *attempt) sendLongRequest(out *socket.Buffer, now time.Time) (err error) {
	x, m := at.x, at.conn
	defer out.Release()
	switch {
	case at.dest.H2C:
		at.startH2CRequest(out.Data(), now)
	case x.body.canSendWithHeaders():
		err = m.Write(x.responseHeaderTimeout(), out.Data(), x.body.buffered())
	default:
		if err = m.Write(x.responseHeaderTimeout(), out.Data()); err == nil {
			x.timeouts.startPhase(now, 0)
			x.startPump(m)
		}
	}
	if err != nil {
		return err
	}
	return x.readMember(m, now)
}

// preferClientError returns the client's fault, if it is that which ended the connection.
func (at *attempt) preferClientError(err error) error {
	p := at.x.body.pump
	if p.ended.Load() {
		if bodyErr := at.x.body.clientErr(); bodyErr != nil {
			return bodyErr
		}
	}
	return err
}

// interimMost is how many interim responses a member may send for one request.
// It allows "102 Processing" once per second for a quarter of an hour.
const interimMost = 1000

// readHead reads the head of the final response, of which a part has been read; interim ones are passed on.
func (at *attempt) readHead() error {
	x, m := at.x, at.conn
	for interim := 0; ; {
		if m.Buffered() {
			if x.res == nil {
				x.res = getResponse()
			}
			n, err := h1.ParseResponse(m.Data(), at.responseLimits(), x.req.MethodID, x.res)
			if err == nil && x.res.Interim() {
				interim++
				if interim > interimMost {
					return failure.ErrTooManyInterim
				}
				if err := at.relayInterim(); err != nil {
					return err
				}
				m.Take(n)
				m.LetGo()
				continue
			}
			if err == nil {
				m.Take(n)
				at.awaitingHeaders = false
				return nil
			}
			if !errors.Is(err, h1.ErrIncomplete) {
				return err
			}
			if err := at.growHeadBuffer(); err != nil {
				return err
			}
		}
		if err := x.readMember(m, x.updateNow()); err != nil {
			return noEOF(err)
		}
	}
}

// growHeadBuffer makes room for more of the head.
func (at *attempt) growHeadBuffer() error {
	m := at.conn
	m.Grow(maxHeaderBuffer(at.responseLimits()))
	if m.Full() {
		return errHeadersTooLarge // the codec refuses what is longer
	}
	return nil
}

var errHeadersTooLarge = errors.New("the response headers are too large")

// relayInterim passes an interim response on.
func (at *attempt) relayInterim() error {
	x := at.x
	if x.res.Status == 100 {
		if x.body.sentContinue {
			return nil
		}
		if p := x.body.pump; p != nil {
			p.releaseGate()
		}
		x.body.clientSending = true
	}
	return failure.WrapClientError(x.downstream.writeInterim(x.res))
}

// Heads of responses are kept apart from exchanges: an exchange that waits for its member has none, so that the few that are in
// use at a time are used again at once.
var responsePool = sync.Pool{New: func() any { return new(h1.Response) }}

// getResponse returns one that is empty.
func getResponse() *h1.Response { return responsePool.Get().(*h1.Response) }

// putResponse gives one back. nil is none.
func putResponse(r *h1.Response) {
	if r != nil {
		r.Reset()
		responsePool.Put(r)
	}
}

// h2cStream returns what the connection is, if the member speaks HTTP/2.
func (at *attempt) h2cStream() *h2c.Stream { return at.conn.Conn().(*h2c.Stream) }

// startH2CRequest sends the request, or begins to, if its body is not all here.
func (at *attempt) startH2CRequest(head []byte, now time.Time) {
	x, s := at.x, at.h2cStream()
	req := h2c.NewRequest(head, &x.req)
	switch {
	case x.body.isEmpty:
		s.Start(req, nil)
	case x.body.inMemory():
		s.Start(req, h2c.NewCompleteBody(x.body.buffered(), h2c.ToHTTPHeader(x.requestTrailers)))
	default:
		s.Start(req, h2c.NewStreamedBody())
		x.timeouts.startPhase(now, 0)
		x.startPump(at.conn)
	}
}

// maxH2CTries is how often a member may say that it has not touched the request, before another one is asked: it does so if
// more streams come at once than it takes, and when it ends a connection.
const maxH2CTries = 3

// canRetryStream reports whether the request may be sent to the same member again, whatever the method: nothing was
// done of it.
func (at *attempt) canRetryStream(err error, tries int) bool {
	x := at.x
	return failure.ReasonOf(err) == failure.MembersRefused && tries < maxH2CTries && x.body.clientErr() == nil && !x.timeouts.clientGone.Load() && x.body.isReplayable()
}

// startResponseBody makes ready to read the body of the response.
func (at *attempt) startResponseBody() {
	x := at.x
	at.body.startMessage(&x.res.Head, x.site.Limits, h1.InResponse)
	if x.res.Framing == h1.FramingChunked && at.wantsLengthHeader() {
		x.restoreLength()
	}
	if !at.dest.H2C || at.body.done() {
		return
	}
	at.body.framing = h1.FramingClose // net/http has taken the framing off
	x.moveLengthToHeader()
	// Trailers may come, which in HTTP/1.1 only a body in chunks can have. Not all who take them are sent any: Firefox says so
	// with each request. Those that nobody has announced come behind short bodies, whose length the server has counted itself.
	mayCome := x.res.Has(h1.Trailer) || x.req.TETrailers && x.res.Length <= 4<<10
	if x.res.Framing == h1.FramingLength && x.req.Minor > 0 && mayCome {
		x.res.Framing = h1.FramingClose
	}
}

// gRPC, as far as it is not like other HTTP: the head of a response comes with the first message, and the client says how
// long the whole call may take. At that time client and member end it alike, and who is heard first is chance. So a member
// that breaks a call off then has not failed, and the client is told what it finds out itself: that the deadline has passed.

// isGRPC reports whether the request is a call of gRPC or gRPC-Web, or a stream of Connect, which is alike.
func (x *exchange) isGRPC() bool {
	if !x.req.Has(h1.ContentType) {
		return false
	}
	kind := x.req.Value(h1.ContentType)
	return bytes.HasPrefix(kind, grpcType) || bytes.HasPrefix(kind, connectType)
}

var grpcType, connectType = []byte("application/grpc"), []byte("application/connect+")

// grpcDeadlinePassed reports whether the request is a call of gRPC whose deadline has passed.
func (x *exchange) grpcDeadlinePassed() bool {
	if !x.isGRPC() {
		return false
	}
	for i := range x.req.Fields {
		if f := &x.req.Fields[i]; f.ID == h1.Unknown && headers.SameName(f.Name, "grpc-timeout") {
			limit, ok := headers.ParseGRPCTimeout(f.Value)
			// The member's time began after ours, but its clock may be faster.
			return ok && x.now.Sub(x.outcome.Start) >= limit-limit/1000
		}
	}
	return false
}

// finishExpiredGRPC ends a response that the member has broken off, if that was at the call's deadline, such that the client reads so.
// It returns false if it was not, or the client cannot be told.
func (x *exchange) finishExpiredGRPC() bool {
	return x.reason == failure.GRPCDeadline && x.res.Length < 0 && x.downstream.finish(headers.GRPCDeadlineExceeded()) == nil
}
