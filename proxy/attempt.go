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
	perAttempt
	body bodyReader // of the response
}

// perAttempt is what is forgotten with an attempt.
type perAttempt struct {
	x        *exchange
	m        *pool.Conn
	member   *node.Member // may be nil for our own origin
	live     *node.Live   // to be charged; nil: nobody
	origin   *Origin      // our own; nil: another member
	start    time.Time
	answered time.Time // when the head of the response was there
	toAgent  bool      // which understands a hop
	ended    bool
	waiting  bool // for the head
	overdue  bool // it was counted against the member, see checkOverdue
	unserved bool // the request never reached the member
	believed bool // what the response says of load and refusal counts, see checkSaid
	activityState

	cookie  candidacy.MemberCookie
	metered node.Metered // at our own origin
	upgrade string       // the protocol that was asked for
	limit   float64      // that was given to an agent, see giveLimit; 0: none

	instead *url.URL // that takes the place of the request's; nil: none does
	dest    pool.Destination
	reach   *Reach
	asked   time.Time // when there was a connection
}

func (x *exchange) newAttempt(d *decision) *attempt {
	at := &x.at
	at.forget()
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
		at.giveLimit(d)
	case d.complete != nil:
		at.instead = d.complete
		at.dest = pool.Destination{Kind: pool.ToPhysical, Addr: d.member.HostPort()}
		at.dest.Speaks(d.complete.Scheme)
		at.reach = &x.site.other
	default:
		at.dest = pool.Destination{Kind: pool.ToPhysical, Addr: d.member.HostPort(), Farm: d.member.Farm}
		at.dest.Speaks(d.member.URL.Scheme)
		at.reach = x.site.physicals(d.member.Farm)
	}
	at.classify(d)
	return at
}

// forget makes ready for another attempt.
func (at *attempt) forget() {
	at.perAttempt = perAttempt{}
	at.body.reset()
}

// try makes one attempt: it returns when the head of the response is there, in x.res, or it failed.
func (x *exchange) try(d *decision) error {
	at := x.newAttempt(d)
	d.letGo()
	x.out.Member, x.out.Self = d.member, d.origin != nil
	if err := at.begin(); err != nil {
		return err
	}
	x.out.Attempts++
	d.added()
	if err := at.converse(); err != nil {
		x.body.stop()
		x.tick()
		at.drop()
		if x.hedge.won() {
			at.end(node.Failed) // else it would look idle now, and get the next request
			return errOvertaken
		}
		err = x.judge(err)
		at.misread(err)
		if failure.ReasonOf(err) == failure.MembersRefused {
			at.refused() // in HTTP/2
		} else {
			at.fail(failure.ReasonOf(err))
		}
		return err
	}
	if x.res.Has(h1.WWWAuthenticate) || at.m.Tie != nil {
		at.tie(x.res)
	}
	at.checkSaid()
	if r := at.refusal(); r != failure.None {
		return at.sentBack(r)
	}
	if at.believed {
		x.h.doubts.Clear(at.member.Node.ID)
	}
	at.answered = x.tick()
	at.classifyResponse()
	if x.res.Status != 101 {
		at.hear()
	}
	x.out.Wait = at.answered.Sub(x.out.Start)
	if at.live != nil {
		at.live.Answered(at.answered.Sub(at.start))
	}
	return nil
}

// converse sends the request and reads the head of the response. A connection that was used before may be closed by the
// member at the very moment at which it is used again: then a request that may run twice takes another one.
func (at *attempt) converse() error {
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
		if err = at.talk(); err == nil {
			at.m.RecordResponse(at.asked, headers.ApplyKeepAlive(x.res))
			return nil
		}
		if err == socket.ErrNotQuiet {
			at.m.RecordClose(at.asked)
			at.drop()
			at.waiting, at.asked = false, time.Time{}
			tries--
			continue
		}
		at.waiting = at.waiting && !x.body.streaming() // for the member, and not for the client
		x.body.stop()
		if _, ours := errors.AsType[*failure.Error](err); !ours && failure.IsConnLost(err) && !at.m.Buffered() {
			at.m.RecordClose(at.asked)
		}
		if at.dest.H2C && socket.TimedOut(err) {
			at.stream().RetireConn() // it is not sure that there is anybody
		}
		if !at.mayTalkAgain(err, tries) {
			return err
		}
		at.drop()
		at.waiting = false
	}
}

// pool returns the one with the connections to the member. It is no part of converse, since what is on the stack while a request
// waits is cold when its turn comes.
//
//go:noinline
func (at *attempt) pool() *pool.Pool {
	x := at.x
	return x.h.members.At(at.dest, (*pool.Reach)(at.reach), x.site.Connect)
}

// mayTalkAgain reports whether the same member may be asked once more, after so many tries.
func (at *attempt) mayTalkAgain(err error, tries int) bool {
	if at.x.hedge != nil {
		return false // another one has it already
	}
	if at.dest.H2C && at.mayTakeAnotherStream(err, tries) {
		return true
	}
	return at.m.WasIdle() && !at.m.Buffered() && failure.IsConnLost(err) && at.x.mayRepeat()
}

// connect takes an idle connection, or makes one.
func (at *attempt) connect(p *pool.Pool, tries int) error {
	x, name, fresh := at.x, at.serverName(p), tries > 1
	ts := x.ties()
	var busy <-chan struct{}
	if ts != nil && !fresh {
		at.m, busy = ts.Take(p, at.owner(), name)
		if at.m != nil {
			at.asked = x.now
			return nil
		}
	}
	var idle *pool.Conn
	if at.reach.ProxyProtocol == 0 && !fresh && busy == nil {
		if idle = p.Take(x.now, name); idle != nil && (x.mayRepeat() || idle.SafeWithoutRetry(x.now)) {
			at.m, at.asked = idle, x.now
			return nil
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if !x.wait.total.IsZero() {
		ctx, cancel = context.WithDeadline(ctx, x.wait.total)
		defer cancel()
	}
	x.wait.alarm.expect(nil, cancel)
	x.watchClient()
	w := pool.Want{Header: at.proxyHeader(tries), Name: strings.Clone(name), Upload: !x.body.whole() && !x.isGRPC()}
	w.NoRetry, w.Taken = !x.mayRepeat(), idle
	var m *pool.Conn
	var err error
	if busy != nil {
		m = ts.Wait(ctx, p, at.owner(), name)
	}
	if m == nil {
		m, err = p.Open(ctx, w, at.dialled)
	}
	if at.waitsOn(err) {
		w.Patience, w.Taken = x.responseHead(), nil
		m, err = p.Open(ctx, w, at.dialled)
	}
	x.wait.alarm.expect(nil, nil)
	x.stopWatching()
	if x.wait.gone.Load() {
		if m != nil {
			x.tick()
			x.unused(m)
		}
		return failure.New(failure.ClientGone, err)
	}
	if err != nil {
		return err
	}
	at.m, at.asked = m, x.tick()
	return nil
}

// proxyHeader returns what a connection to the member begins with, if it wants to be told so who the client is. An empty one is
// for a connection in HTTP/2 that nobody else uses: for a login, and for the last try, since a member that ends each connection
// after a few requests might leave the same one behind in the crowd again and again.
func (at *attempt) proxyHeader(tries int) []byte {
	if at.reach.ProxyProtocol == 0 {
		if at.dest.H2C && (tries >= h2cTries || at.x.logsIn()) {
			return []byte{}
		}
		return nil
	}
	return proxyprotocol.AppendHeader(nil, at.reach.ProxyProtocol, netip.AddrPortFrom(at.x.client.Client, at.x.a.port), at.x.a.local)
}

// drop closes the connection.
func (at *attempt) drop() {
	if m := at.m; m != nil {
		at.m = nil
		m.Discard()
		m.Drop()
		if ts := at.x.ties(); m.Tie != nil && ts != nil {
			ts.Lost()
		}
	}
}

// release gives the connection back, if all of both messages went over it and nothing else.
//
// A refusal, and any response, is acted on while the client pauses in its body. A connection on which the response came before the
// end of the request's body is closed afterwards, unless the rest came meanwhile.
func (at *attempt) release() {
	m := at.m
	if m.Tie != nil {
		at.awaitBody()
	}
	sent := at.x.body.stop()
	m.LetGo()
	if at.dest.H2C || !sent || !at.body.done() || m.Buffered() || !at.x.res.Persistent() || !m.Lasts() {
		at.drop()
		return
	}
	at.m = nil
	if m.Tie != nil {
		at.x.keep(m)
		return
	}
	m.Give(at.x.now)
}

// begin counts the request, as long as its last byte was not passed on. It fails if our own origin is too busy for
// it: then nothing was counted.
func (at *attempt) begin() error {
	if at.origin != nil {
		taken := at.beginAtOrigin()
		if !taken {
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

// added says that the request goes to the member, if the chain wants that to be added to what is known of it.
func (d *decision) added() {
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
		forPeer := at.x.hop != nil && !at.unserved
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
		at.unserved = true
		result = node.GaveUp
	case failure.TotalTimeout:
		at.unserved = at.asked.IsZero()
		if !at.waiting { // the time may have passed with the client
			result = node.GaveUp
		}
	case failure.ConnectFailed, failure.ConnectTimeout:
		at.unserved = true
	case failure.MemberUnreachable:
		at.dialled(pool.ErrHostGone)
		at.pool().CloseIdle() // the connections that there are lead nowhere, either
	}
	at.end(result)
}

// dialled is told of each connection that was made, or could not be made, for this request.
func (at *attempt) dialled(err error) {
	switch {
	case err == nil && at.live != nil:
		at.live.Connected()
	case err != nil && at.live != nil:
		at.live.ConnectFailed(at.x.tick())
	}
	if err != nil && at.origin != nil && at.origin.ConnectFailed != nil {
		at.origin.ConnectFailed()
	}
}

// serverName returns the name that TLS is begun with, where that is up to the client: a server of which only the address is
// known may have several sites, and chooses by the name. "": it is the same for all clients.
func (at *attempt) serverName(p *pool.Pool) string {
	if !p.TakesAnyName() || at.toAgent || at.instead != nil {
		return ""
	}
	name := headers.HostName(at.x.toldHost())
	if !headers.ValidServerName(name) {
		return ""
	}
	return name
}
