package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/message/memory"
	"backhand/proxy/internal/message/urlpath"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/route"
)

// serviceFarm implements filter.Farm.
type serviceFarm struct{ route *balancedRoute }

func newServiceFarm(name string, chain *candidacy.Chain) filter.Farm {
	return serviceFarm{&balancedRoute{Route: &route.Route{Farm: name, Chain: chain}}}
}

func (f serviceFarm) FarmName() string { return f.route.Farm }

// fetch implements filter.Request.Fetch. The subrequest runs on an exchange of its own, which is
// not reported to Config.Done.
func (x *exchange) fetch(q *filter.Subrequest) (*filter.Reply, error) {
	x.countInFlight()
	sub := x.h.newExchange()
	defer sub.release()
	var reply *filter.Reply
	err := prepareSubrequest(sub, x, q)
	if err == nil {
		reply, err = runSubrequest(sub, q, &x.replyMemory)
	}
	sub.timeouts.stopWatch()
	sub.finished = true
	switch now, farm := x.updateNow(), q.Farm.FarmName(); {
	case err == nil && reply.Status >= 500:
		x.h.recordServiceFailure(farm, fmt.Errorf("status %d", reply.Status), now)
	case err == nil, failure.ReasonOf(err) == failure.ClientGone:
	case x.totalTimeoutPassed(now):
		return nil, failure.New(failure.TotalTimeout, err)
	default:
		x.h.recordServiceFailure(farm, err, now)
		return nil, failure.Newf(failure.ServiceFailed, "farm %q: %v", farm, err)
	}
	return reply, err
}

// prepareSubrequest makes sub the exchange for q, on behalf of the client of parent.
func prepareSubrequest(sub, parent *exchange, q *filter.Subrequest) error {
	sub.site = parent.site.routed // the connection pool keeps a pointer into it
	head := h1.AppendField(h1.AppendRequestLine(nil, "GET", q.Target, ""), "Host", q.Host)
	head = h1.AppendEnd(append(head, q.Header...))
	if _, err := h1.ParseRequest(head, &sub.site.agentLimits, &sub.req); err != nil {
		return err
	}
	conn := *parent.connInfo
	conn.pinnedConns = nil // a connection that NTLM has authenticated is closed, not kept
	sub.begin(&subrequestClient{parent.downstream, parent.body.isEmpty}, &conn)
	sub.client.Init(&sub.req, parent.client.Client, parent.rules.Scheme, nil, "")
	sub.client.Host, sub.outcome.ID = q.ForwardedHost, requestID(parent)
	if parent.trace != nil {
		inheritTrace(sub, parent.trace)
	}
	sub.path = urlpath.Parse(headers.UnsafeString(sub.req.Path))
	sub.route, sub.outcome.Farm = q.Farm.(serviceFarm).route, q.Farm.FarmName()
	sub.rules = &filter.Request{Rules: []*filter.Rule{{Filter: subrequestEditor(q.Edit)}}}
	sub.routeLimits.ResponseHeaderTimeout = q.Timeout
	sub.timeouts.totalDeadline = sub.now.Add(q.Timeout)
	if total := parent.timeouts.totalDeadline; !total.IsZero() && total.Before(sub.timeouts.totalDeadline) {
		sub.timeouts.totalDeadline = total
	}
	return nil
}

// runSubrequest sends the request of sub and reads the whole response. It adds the memory that it
// reserves for the body to *reserved, also if it fails.
func runSubrequest(sub *exchange, q *filter.Subrequest, reserved *int64) (*filter.Reply, error) {
	if err := sub.tryMembers(); err != nil {
		return nil, err
	}
	at, res := &sub.at, sub.res
	var err error
	if sub.outcome.Forward != "" { // such as a maintenance page, whose 200 is not the farm's answer
		err = errors.New("no member is available, and a fallback cannot replace the service")
	} else if res.Status < 200 {
		err = errors.New("the service switched protocols")
	}
	if err != nil {
		at.end(node.GaveUp)
		at.closeConn()
		return nil, err
	}
	reply := &filter.Reply{Status: res.Status}
	headers.PassOn(&res.Section, h1.ProxyAuthenticate)
	for i := range res.Fields {
		if f := &res.Fields[i]; headers.PassesInResponse(f) {
			reply.Header = append(reply.Header, h1.Field{Name: bytes.Clone(f.Name), Value: bytes.Clone(f.Value), ID: f.ID})
		}
	}
	sub.status = res.Status
	at.startResponseBody()
	body := replyBody{max: q.MaxBody, keep: q.NeedsBody(res.Status), share: &sub.h.memory.Replies, reserved: reserved}
	if err := sub.endAttempt(sub.relayBody(&body, pausesNever)); err != nil {
		at.closeConn()
		return nil, err
	}
	reply.Body, reply.IsBodyLost = body.data, body.isLost
	return reply, nil
}

// subrequestEditor is the only filter of a subrequest.
type subrequestEditor func(b []byte, from int) []byte

func (subrequestEditor) Explain(*filter.Explanation) {}

func (edit subrequestEditor) EditRequest(_ *filter.Request, _ string, b []byte, from int) []byte {
	return edit(b, from)
}

// freeReplySize is the size up to which a reply's body is an ordinary buffer of its request, so
// that short replies do not depend on the memory that long ones leave.
const freeReplySize = 16 << 10

// replyBody collects the response body of a subrequest. It reads an unwanted body too, so that the
// connection can be reused.
type replyBody struct {
	data         []byte
	size, max    int
	keep, isLost bool
	share        *memory.Share
	reserved     *int64 // the bytes that the client's request holds in share
}

func (b *replyBody) Write(p []byte) error {
	b.size += len(p)
	if b.size > b.max {
		return failure.Newf(failure.InvalidResponse, "the body exceeds %s", filter.SizeText(int64(b.max)))
	}
	if b.keep && b.size > cap(b.data) {
		b.grow()
	}
	if b.keep {
		b.data = append(b.data, p...)
	}
	return nil
}

// grow makes space for b.size bytes, or drops the body if the share lacks the memory.
func (b *replyBody) grow() {
	size := min(1<<bits.Len(uint(b.size-1)), b.max)
	held := int64(max(cap(b.data)-freeReplySize, 0))
	more := int64(max(size-freeReplySize, 0)) - held
	if more > 0 && !b.share.Reserve(more) {
		b.share.Release(held)
		*b.reserved -= held
		b.data = nil
		b.keep = false
		b.isLost = true
		return
	}
	*b.reserved += more
	b.data = append(make([]byte, 0, size), b.data...)
}

func (*replyBody) Flush() error            { return nil }
func (*replyBody) Finish([]h1.Field) error { return nil }

// subrequestClient is the downstream of a subrequest. It reports the client's disconnect, and keeps
// the subrequest from reading the client's body or sending it an interim response.
type subrequestClient struct {
	downstream
	canWatch bool // the client sends no body, which a watch would consume
}

func (*subrequestClient) trailers() []h1.Field               { return nil }
func (*subrequestClient) setBodyDeadline(time.Time)          {}
func (*subrequestClient) writeInterim(*h1.Response) error    { return nil }
func (*subrequestClient) observeWrites(socket.WriteObserver) {}

func (c *subrequestClient) watchDisconnect(gone func()) (stop func()) {
	if !c.canWatch {
		return func() {}
	}
	return c.downstream.watchDisconnect(gone)
}
