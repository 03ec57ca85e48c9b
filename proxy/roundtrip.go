package proxy

import (
	"errors"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/h2c"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
)

// sendAndReadHead sends the request on the current connection and reads the response headers.
func (at *attempt) sendAndReadHead() error {
	x, m := at.x, at.conn
	if x.req.Has(h1.Authorization) {
		at.pinConn(nil)
	}
	out := socket.NewBuffer(socket.DefaultBufferSize)
	out.SetData(x.appendHead(out.Data(), at))
	now := at.sentAt
	if at.upgradeProto == "" && m.DecideLastRequest(now) {
		head := out.Data()
		out.SetData(append(head[:len(head)-len("\r\n")], "Connection: close\r\n\r\n"...))
	}
	x.timeouts.startPhase(now, x.responseHeaderTimeout())
	x.timeouts.nextCheck = now.Add(at.firstCheckDelay())
	if x.isHedgeCopy {
		x.timeouts.nextCheck = now.Add(time.Millisecond) // watch for cancellation early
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

// sendRequest sends the headers in out, releases out, and waits for the first response bytes. It
// first checks an idle connection (one system call per batch), so that unsolicited data cannot
// become this request's response. If that fails, it sends nothing and returns socket.ErrStaleConn.
func (at *attempt) sendRequest(out *socket.Buffer, now time.Time) error {
	x, m := at.x, at.conn
	short := at.forwardStatus != 0 || at.inlineBody(out) // a page is fetched without the body
	quiet := short && m.WasIdle() && m.RoundTripDetectsStale()
	if m.WasIdle() && !quiet && m.ClosedByPeer() {
		out.Release()
		return socket.ErrStaleConn
	}
	if !short {
		return at.sendLongRequest(out, now)
	}
	for armed := false; !armed; { // an earlier wakeup is not for this request
		armed = x.armReadDeadline(m, now)
	}
	if err := m.RoundTrip(out, quiet, x.responseHeaderTimeout()); err != nil {
		return x.resumeAfterTimeout(m, err)
	}
	return nil
}

// inlineBody appends the body to the headers if both fit in one write, and reports whether it did.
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

// sendLongRequest is sendRequest for a request that needs several writes.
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
		err = m.Write(x.responseHeaderTimeout(), out.Data())
		if err == nil {
			x.timeouts.startPhase(now, 0)
			x.startPump(m)
		}
	}
	if err != nil {
		return err
	}
	return x.readMember(m, now)
}

// preferClientError returns the request body's error if that ended the connection, or else err.
func (at *attempt) preferClientError(err error) error {
	p := at.x.body.pump
	if p.ended.Load() {
		if bodyErr := at.x.body.clientErr(); bodyErr != nil {
			return bodyErr
		}
	}
	return err
}

// interimMost allows "102 Processing" once per second for a quarter of an hour.
const interimMost = 1000

// readHead reads the final response headers and relays interim responses.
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
				m.ReleaseIfEmpty()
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

func (at *attempt) growHeadBuffer() error {
	m := at.conn
	m.Grow(maxHeaderBuffer(at.responseLimits()))
	if m.Full() {
		return errHeadersTooLarge // the parser rejects longer headers
	}
	return nil
}

var errHeadersTooLarge = errors.New("the response headers are too large")

// relayInterim forwards a 1xx response to the client.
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
	x.rules.EditInterim(at.memberName(), x.res)
	return failure.WrapClientError(x.downstream.writeInterim(x.res))
}

// responsePool is separate from the exchanges, so that waiting requests hold no response and the
// few in use stay in the CPU cache.
var responsePool = sync.Pool{New: func() any { return new(h1.Response) }}

func getResponse() *h1.Response { return responsePool.Get().(*h1.Response) }

// putResponse returns r, which may be nil, to the pool.
func putResponse(r *h1.Response) {
	if r != nil {
		r.Reset()
		responsePool.Put(r)
	}
}

// h2cStream returns the attempt's connection as a stream. The member must use h2c.
func (at *attempt) h2cStream() *h2c.Stream { return at.conn.Conn().(*h2c.Stream) }

// startH2CRequest sends the request, starting a pump if the body is incomplete.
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

// maxH2CTries limits the sends to a member that leaves the request unprocessed, as it does at its
// stream limit and when it closes a connection.
const maxH2CTries = 3

// canRetryStream reports whether to resend an unprocessed request, of any method, to the member.
func (at *attempt) canRetryStream(err error, tries int) bool {
	x := at.x
	return failure.ReasonOf(err) == failure.MembersRefused && tries < maxH2CTries &&
		x.body.clientErr() == nil && !x.timeouts.clientGone.Load() && x.body.isReplayable()
}

func (at *attempt) startResponseBody() {
	x := at.x
	at.body.startMessage(&x.res.Head, x.site.Limits, h1.InResponse)
	if x.res.Framing == h1.FramingChunked && at.wantsLengthHeader() {
		x.restoreLength()
	}
	if !at.dest.H2C || at.body.done() {
		return
	}
	at.body.framing = h1.FramingClose // net/http has removed the framing
	x.moveLengthToHeader()
	// In HTTP/1.1, trailers need chunked encoding. "TE: trailers" alone is no reason to drop the
	// length, because Firefox always sends it. Unannounced trailers follow only short bodies.
	mayCome := x.res.Has(h1.Trailer) || (x.req.TETrailers && x.res.Length <= 4<<10)
	if x.res.Framing == h1.FramingLength && x.req.Minor > 0 && mayCome {
		x.res.Framing = h1.FramingClose
	}
}

// In gRPC, response headers arrive with the first message, and the client sets a deadline at which
// it and the member race to end the call. A member that aborts then has not failed, and the client
// gets DEADLINE_EXCEEDED.

func (x *exchange) isGRPC() bool { return x.req.Has(h1.ContentType) && headers.IsGRPC(&x.req.Section) }

// grpcDeadlinePassed reports whether the request is a gRPC call past its deadline.
func (x *exchange) grpcDeadlinePassed() bool {
	if !x.isGRPC() {
		return false
	}
	for i := range x.req.Fields {
		if f := &x.req.Fields[i]; f.ID == h1.Unknown && headers.SameName(f.Name, "grpc-timeout") {
			limit, ok := headers.ParseGRPCTimeout(f.Value)
			// The member's timer started later, but its clock may run faster.
			return ok && x.now.Sub(x.outcome.Start) >= limit-limit/1000
		}
	}
	return false
}

// finishExpiredGRPC ends a response that was cut off at its gRPC deadline with DEADLINE_EXCEEDED
// trailers. It reports whether it did.
func (x *exchange) finishExpiredGRPC() bool {
	return x.reason == failure.GRPCDeadline && x.res.Length < 0 && x.downstream.finish(headers.GRPCDeadlineExceeded()) == nil
}
