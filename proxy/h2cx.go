package proxy

import (
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h2c"
)

// stream returns what the connection is, if the member speaks HTTP/2.
func (at *attempt) stream() *h2c.Stream { return at.m.Conn().(*h2c.Stream) }

// startStream sends the request, or begins to, if its body is not all here.
func (at *attempt) startStream(head []byte, now time.Time) {
	x, s := at.x, at.stream()
	req := h2c.NewRequest(head, &x.req)
	switch {
	case x.body.none:
		s.Start(req, nil)
	case x.body.inMemory():
		s.Start(req, h2c.NewCompleteBody(x.body.content(), h2c.ToHTTPHeader(x.requestTrailers)))
	default:
		s.Start(req, h2c.NewStreamedBody())
		x.wait.from(now, 0)
		x.startPump(at.m)
	}
}

// h2cTries is how often a member may say that it has not touched the request, before another one is asked: it does so if
// more streams come at once than it takes, and when it ends a connection.
const h2cTries = 3

// mayTakeAnotherStream reports whether the request may be sent to the same member again, whatever the method: nothing was
// done of it.
func (at *attempt) mayTakeAnotherStream(err error, tries int) bool {
	x := at.x
	return failure.ReasonOf(err) == failure.MembersRefused && tries < h2cTries && x.body.fault() == nil && !x.wait.gone.Load() && x.body.replayable()
}

// startBody makes ready to read the body of the response.
func (at *attempt) startBody() {
	x := at.x
	at.body.startAs(&x.res.Head, x.site.Limits, h1.InResponse)
	if x.res.Framing == h1.FramingChunked && at.asksLengthAside() {
		x.takeLengthBack()
	}
	if !at.dest.H2C || at.body.done() {
		return
	}
	at.body.framing = h1.FramingClose // net/http has taken the framing off
	x.putLengthAside()
	// Trailers may come, which in HTTP/1.1 only a body in chunks can have. Not all who take them are sent any: Firefox says so
	// with each request. Those that nobody has announced come behind short bodies, whose length the server has counted itself.
	mayCome := x.res.Has(h1.Trailer) || x.req.TETrailers && x.res.Length <= 4<<10
	if x.res.Framing == h1.FramingLength && x.req.Minor > 0 && mayCome {
		x.res.Framing = h1.FramingClose
	}
}
