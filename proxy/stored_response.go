package proxy

import (
	"bytes"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/upstream/hedging"
)

// maxStoredBody limits the body of a storedResponse.
const maxStoredBody = 1 << 20

// storedResponse is a response in memory. Leaving it unread instead would occupy the connection,
// and requests could wait for each other at members with a connection limit.
type storedResponse struct {
	attempt   attemptState // it has ended
	head      *h1.Response
	body      []byte
	isCurrent bool // the client gets this response
}

// storeResponse reads the current response and ends its attempt with the result. A body that is
// incomplete or exceeds a limit is replaced by an empty one.
func storeResponse(x *exchange, result node.Result) *storedResponse {
	at, res := &x.at, x.res
	if f := res.Mended(); f != 0 {
		at.recordFaults(f)
	}
	res.Reason = nil
	for i := range res.Fields { // they point into the buffer that the body will overwrite
		f := &res.Fields[i]
		f.Name, f.Value = bytes.Clone(f.Name), bytes.Clone(f.Value)
	}
	x.timeouts.startPhase(at.respondedAt, x.site.ResponseIdle)
	x.timeouts.nextCheck = at.start.Add(hedging.FirstCheckDelay)
	at.startResponseBody()
	body := replyBody{max: maxStoredBody, keep: true, share: &x.h.memory.Replies, reserved: &x.replyMemory}
	err := x.relayBody(&body, pausesNever)
	x.updateNow()
	if err == nil && at.body.framingFaults() == 0 {
		at.releaseConn()
	} else {
		at.closeConn()
	}
	at.end(result)
	s := &storedResponse{head: res, body: body.data}
	isLost := err != nil || body.isLost
	if isLost {
		s.body = nil
	}
	for i := range res.Fields {
		f := &res.Fields[i]
		describesLostBody := isLost && headers.EqualFold(f.Name, "content-encoding")
		f.Named = f.Named || f.ID == h1.Trailer || describesLostBody
	}
	if x.req.MethodID != h1.MethodHead {
		res.Framing, res.Length = h1.FramingLength, int64(len(s.body))
	}
	moveValue(&s.attempt, &at.attemptState)
	x.res = nil
	return s
}

// restore makes s the current response.
func (s *storedResponse) restore(x *exchange) {
	moveValue(&x.at.attemptState, &s.attempt)
	x.res = s.head
	s.isCurrent = true
}

// relay sends the response to the client, after restore.
func (s *storedResponse) relay(x *exchange) {
	x.stopWatching()
	x.status = x.res.Status
	body, page := s.body, x.rules.FindPage(x.status, isFromMemberAgent(x))
	if page != nil {
		body = page.Body
	}
	x.writeWholeResponse(filter.FromPage, page, body)
	x.updateNow()
}
