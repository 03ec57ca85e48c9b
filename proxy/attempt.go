package proxy

import (
	"context"
	"errors"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/pool"
	"backhand/proxy/internal/proxyprotocol"
	"backhand/proxy/internal/socket"
)

// attempt is one request at one member, from before the connection until the last byte was passed on.
type attempt struct {
	attemptState
	body bodyReader // of the response
}

// attemptState is what is forgotten with an attempt.
type attemptState struct {
	x                 *exchange
	conn              *pool.Conn
	member            *node.Member // may be nil for our own origin
	live              *node.Live   // to be charged; nil: nobody
	origin            *Origin      // our own; nil: another member
	start             time.Time
	respondedAt       time.Time // when the head of the response was there
	toAgent           bool      // which understands a hop
	ended             bool
	awaitingHeaders   bool // for the head
	overdue           bool // it was counted against the member, see checkOverdue
	undelivered       bool // the request never reached the member
	hopHeadersTrusted bool // what the response says of load and refusal counts, see checkSaid
	activityState

	cookie       candidacy.MemberCookie
	metered      node.Metered // at our own origin
	upgradeProto string       // the protocol that was asked for
	loadLimit    float64      // that was given to an agent, see giveLimit; 0: none

	fallbackURL *url.URL // that takes the place of the request's; nil: none does
	dest        pool.Destination
	reach       *Reach
	sentAt      time.Time // when there was a connection
}

func (x *exchange) newAttempt(d *decision) *attempt {
	at := &x.at
	at.reset()
	if x.res != nil {
		x.res.Reset() // the one before may have sent a part of a head, in a buffer that is used again
	}
	at.x, at.member, at.origin, at.start, at.cookie = x, d.member, d.origin, x.now, d.cookie
	// What came over a hop was counted by the agent that chose us.
	if d.member != nil && x.hop == nil {
		at.live = d.member.Live
	}
	switch {
	case d.origin != nil:
		o := d.origin
		at.dest = pool.Destination{Kind: pool.ToOrigin, Addr: node.HostPort(o.URL), Farm: o.Farm}
		at.dest.Speaks(o.URL.Scheme)
		at.reach = &o.Reach
	case d.member.Node != nil:
		at.dest = pool.Destination{Kind: pool.ToAgent, Addr: d.member.HostPort(), TLS: d.member.Node.TLS}
		at.reach = &x.site.Agents
		at.toAgent = !d.member.Node.Direct
		at.setLoadLimit(d)
	case d.fallbackURL != nil:
		at.fallbackURL = d.fallbackURL
		at.dest = pool.Destination{Kind: pool.ToPhysical, Addr: d.member.HostPort()}
		at.dest.Speaks(d.fallbackURL.Scheme)
		at.reach = &x.site.defaultReach
	default:
		at.dest = pool.Destination{Kind: pool.ToPhysical, Addr: d.member.HostPort(), Farm: d.member.Farm}
		at.dest.Speaks(d.member.URL.Scheme)
		at.reach = x.site.physicalsReach(d.member.Farm)
	}
	at.classify(d)
	return at
}

// reset makes ready for another attempt.
func (at *attempt) reset() {
	at.attemptState = attemptState{}
	at.body.reset()
}

// runAttempt makes one attempt: it returns when the head of the response is there, in x.res, or it failed.
func (x *exchange) runAttempt(d *decision) error {
	at := x.newAttempt(d)
	d.releaseSnapshot()
	x.outcome.Member, x.outcome.Self = d.member, d.origin != nil
	if err := at.begin(); err != nil {
		return err
	}
	x.outcome.Attempts++
	d.predictLoad()
	if err := at.roundTrip(); err != nil {
		x.body.stopPump()
		x.updateNow()
		at.closeConn()
		if x.hedge.won() {
			at.end(node.Failed) // else it would look idle now, and get the next request
			return errHedgeWon
		}
		err = x.classifyError(err)
		at.endIfAmbiguous(err)
		if failure.ReasonOf(err) == failure.MembersRefused {
			at.recordRefusal() // in HTTP/2
		} else {
			at.fail(failure.ReasonOf(err))
		}
		return err
	}
	if x.res.Has(h1.WWWAuthenticate) || at.conn.Tie != nil {
		at.pinConn(x.res)
	}
	at.verifyHopResponse()
	if r := at.refusalReason(); r != failure.None {
		return at.handleRefusal(r)
	}
	if at.hopHeadersTrusted {
		x.h.rejectedBy.Clear(at.member.Node.ID)
	}
	at.respondedAt = x.updateNow()
	at.classifyResponse()
	if x.res.Status != 101 {
		at.recordLoad()
	}
	x.outcome.Wait = at.respondedAt.Sub(x.outcome.Start)
	if at.live != nil {
		at.live.Answered(at.respondedAt.Sub(at.start))
	}
	return nil
}

// roundTrip sends the request and reads the head of the response. A connection that was used before may be closed by the
// member at the very moment at which it is used again: then a request that may run twice takes another one.
func (at *attempt) roundTrip() error {
	x := at.x
	if at.metered.Queued() {
		if err := at.awaitAdmission(); err != nil {
			return err
		}
	}
	p := at.pool()
	for tries := 1; ; tries++ {
		err := at.connect(p, tries)
		if err != nil {
			return err
		}
		if err = at.sendAndReadHead(); err == nil {
			at.conn.RecordResponse(at.sentAt, headers.ApplyKeepAlive(x.res))
			return nil
		}
		if err == socket.ErrNotQuiet {
			at.conn.RecordClose(at.sentAt)
			at.closeConn()
			at.awaitingHeaders, at.sentAt = false, time.Time{}
			tries--
			continue
		}
		at.awaitingHeaders = at.awaitingHeaders && !x.body.isStreaming() // for the member, and not for the client
		x.body.stopPump()
		if _, ours := errors.AsType[*failure.Error](err); !ours && failure.IsConnLost(err) && !at.conn.Buffered() {
			at.conn.RecordClose(at.sentAt)
		}
		if at.dest.H2C && socket.TimedOut(err) {
			at.h2cStream().RetireConn() // it is not sure that there is anybody
		}
		if !at.canRetrySameMember(err, tries) {
			return err
		}
		at.closeConn()
		at.awaitingHeaders = false
	}
}

// pool returns the one with the connections to the member. It is no part of converse, since what is on the stack while a request
// waits is cold when its turn comes.
//
//go:noinline
func (at *attempt) pool() *pool.Pool {
	x := at.x
	return x.h.pools.At(at.dest, (*pool.Reach)(at.reach), x.site.Connect)
}

// canRetrySameMember reports whether the same member may be asked once more, after so many tries.
func (at *attempt) canRetrySameMember(err error, tries int) bool {
	if at.x.hedge != nil {
		return false // another one has it already
	}
	if at.dest.H2C && at.canRetryStream(err, tries) {
		return true
	}
	return at.conn.WasIdle() && !at.conn.Buffered() && failure.IsConnLost(err) && at.x.canResend()
}

// connect takes an idle connection, or makes one.
func (at *attempt) connect(p *pool.Pool, tries int) error {
	x, name, fresh := at.x, at.serverName(p), tries > 1
	ts := x.pinnedConns()
	var busy <-chan struct{}
	if ts != nil && !fresh {
		at.conn, busy = ts.Take(p, at.connOwner(), name)
		if at.conn != nil {
			at.sentAt = x.now
			return nil
		}
	}
	var idle *pool.Conn
	if at.reach.ProxyProtocol == 0 && !fresh && busy == nil {
		if idle = p.Take(x.now, name); idle != nil && (x.canResend() || idle.SafeWithoutRetry(x.now)) {
			at.conn, at.sentAt = idle, x.now
			return nil
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if !x.timeouts.totalDeadline.IsZero() {
		ctx, cancel = context.WithDeadline(ctx, x.timeouts.totalDeadline)
		defer cancel()
	}
	x.timeouts.waker.setTarget(nil, cancel)
	x.watchClient()
	w := pool.Want{Header: at.proxyHeader(tries), Name: strings.Clone(name), Upload: !x.body.isComplete() && !x.isGRPC()}
	w.NoRetry, w.Taken = !x.canResend(), idle
	var m *pool.Conn
	var err error
	if busy != nil {
		m = ts.Wait(ctx, p, at.connOwner(), name)
	}
	if m == nil {
		m, err = p.Open(ctx, w, at.recordDial)
	}
	if at.shouldKeepDialing(err) {
		w.Patience, w.Taken = x.responseHeaderTimeout(), nil
		m, err = p.Open(ctx, w, at.recordDial)
	}
	x.timeouts.waker.setTarget(nil, nil)
	x.stopWatching()
	if x.timeouts.clientGone.Load() {
		if m != nil {
			x.updateNow()
			x.returnUnusedConn(m)
		}
		return failure.New(failure.ClientGone, err)
	}
	if err != nil {
		return err
	}
	at.conn, at.sentAt = m, x.updateNow()
	return nil
}

// proxyHeader returns what a connection to the member begins with, if it wants to be told so who the client is. An empty one is
// for a connection in HTTP/2 that nobody else uses: for a login, and for the last try, since a member that ends each connection
// after a few requests might leave the same one behind in the crowd again and again.
func (at *attempt) proxyHeader(tries int) []byte {
	if at.reach.ProxyProtocol == 0 {
		if at.dest.H2C && (tries >= maxH2CTries || at.x.hasConnAuth()) {
			return []byte{}
		}
		return nil
	}
	return proxyprotocol.AppendHeader(nil, at.reach.ProxyProtocol, netip.AddrPortFrom(at.x.client.Client, at.x.connInfo.peerPort), at.x.connInfo.local)
}

// closeConn closes the connection.
func (at *attempt) closeConn() {
	if m := at.conn; m != nil {
		at.conn = nil
		m.Discard()
		m.Drop()
		if ts := at.x.pinnedConns(); m.Tie != nil && ts != nil {
			ts.Lost()
		}
	}
}

// releaseConn gives the connection back, if all of both messages went over it and nothing else.
//
// A refusal, and any response, is acted on while the client pauses in its body. A connection on which the response came before the
// end of the request's body is closed afterwards, unless the rest came meanwhile.
func (at *attempt) releaseConn() {
	m := at.conn
	if m.Tie != nil {
		at.awaitRequestBody()
	}
	sent := at.x.body.stopPump()
	m.LetGo()
	if at.dest.H2C || !sent || !at.body.done() || m.Buffered() || !at.x.res.Persistent() || !m.Lasts() {
		at.closeConn()
		return
	}
	at.conn = nil
	if m.Tie != nil {
		at.x.keepPinned(m)
		return
	}
	m.Give(at.x.now)
}

// begin counts the request, as long as its last byte was not passed on. It fails if our own origin is too busy for
// it: then nothing was counted.
func (at *attempt) begin() error {
	if at.origin != nil {
		admitted := at.admitAtOrigin()
		if !admitted {
			at.ended = true
			return failure.New(failure.OriginBusy, nil)
		}
	}
	if at.live != nil {
		at.live.Start()
		at.live.SetConnectionLimit(at.reach.Conns)
	}
	at.reportActivity()
	return nil
}

// predictLoad says that the request goes to the member, if the chain wants that to be added to what is known of it.
func (d *decision) predictLoad() {
	if d.predict && d.member.Node != nil {
		d.member.Live.Predict(d.member.Node.Sequence)
	}
}

// end counts the end of the request at the member, once. If it failed, the member is to blame.
//
// A member fails a request by what cost the client, or would have: no connection, no answer in time, one that is no HTTP, is longer
// than allowed, or breaks off, the statuses in error_on, and one for which retry_on sent the request elsewhere. If the whole
// request's time is over, it is the member's failure only while nothing but its head is waited for. A refusal is none for the front;
// but that its own origin could not be connected to is one for the agent, and counts in what it says of its load.
func (at *attempt) end(result node.Result) {
	if at.ended {
		return
	}
	at.ended = true
	now := at.x.now
	at.endActivity(result)
	if at.live != nil {
		if result == node.Failed {
			at.live.Fail(now)
		}
		at.live.RecordResult(now, result, at.pinned)
		at.live.End()
	}
	if at.origin != nil {
		forPeer := at.x.hop != nil && !at.undelivered
		at.metered.End(now, result, now.Sub(at.start), forPeer)
	}
}

// fail counts a request to which there was no answer. What is the client's fault, or ours, is not the member's.
func (at *attempt) fail(r failure.Reason) {
	result := node.Failed
	switch r {
	case failure.ClientGone, failure.ClientTimeout, failure.BadBody, failure.BodyTooLarge, failure.BufferFailed, failure.RefusedTooLate:
		result = node.GaveUp
	case failure.NoResources, failure.QueueFull, failure.Overloaded, failure.UnknownServerName:
		at.undelivered = true
		result = node.GaveUp
	case failure.TotalTimeout:
		at.undelivered = at.sentAt.IsZero()
		if !at.awaitingHeaders { // the time may have passed with the client
			result = node.GaveUp
		}
	case failure.ConnectFailed, failure.ConnectTimeout:
		at.undelivered = true
	case failure.MemberUnreachable:
		at.recordDial(pool.ErrHostGone)
		at.pool().CloseIdle() // the connections that there are lead nowhere, either
	}
	at.end(result)
}

// recordDial is told of each connection that was made, or could not be made, for this request.
func (at *attempt) recordDial(err error) {
	switch {
	case err == nil && at.live != nil:
		at.live.Connected()
	case err != nil && at.live != nil:
		at.live.ConnectFailed(at.x.updateNow())
	}
	if err != nil && at.origin != nil && at.origin.ConnectFailed != nil {
		at.origin.ConnectFailed()
	}
}

// serverName returns the name that TLS is begun with, where that is up to the client: a server of which only the address is
// known may have several sites, and chooses by the name. "": it is the same for all clients.
func (at *attempt) serverName(p *pool.Pool) string {
	if !p.TakesAnyName() || at.toAgent || at.fallbackURL != nil {
		return ""
	}
	name := headers.HostName(at.x.upstreamHost())
	if !headers.ValidServerName(name) {
		return ""
	}
	return name
}
