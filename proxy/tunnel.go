package proxy

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/socket"
)

// switchProtocols passes a 101 on, and then whatever both ends say (RFC 9110, section 7.8).
//
// An upgrade passes with any method and body. What follows the body is held back until the 101; a member that switches earlier gets
// the rest of the body first.
func (x *exchange) switchProtocols() {
	at := &x.at
	if at.upgrade == "" || !headers.EqualFold(x.res.Upgrade, at.upgrade) {
		err := failure.Newf(failure.InvalidResponse, "%s switched to protocol %q, but %q was requested", at.dest.Addr,
			x.res.Upgrade, at.upgrade)
		x.body.stop() // it may be a request with a body
		at.drop()
		at.fail(failure.InvalidResponse)
		x.fail(err)
		return
	}
	at.end(node.Completed) // what comes now is no request
	at.countTunnel(1)
	defer at.countTunnel(-1)
	at.hear()
	x.stopWatching()
	x.status = 101
	client := x.f.upgrade()
	at.m.LookOut() // what is sent to a host that is gone would keep the tunnel for a quarter of an hour
	x.mapBack()
	x.tellAgent("")
	err := x.respond(x.via())
	if err == nil {
		err = x.f.finish(nil)
	}
	if err != nil {
		x.reason, x.out.Err = failure.ReasonOf(err), err
	} else {
		t := &tunnel{idle: x.site.TunnelIdle, h: x.h, upload: x.body.pump}
		x.body.goOn()
		t.run(client, &at.m.Stream)
		x.sent = t.toClient.Load()
	}
	x.f.abort()
	x.body.stop()
	at.drop()
	x.tick()
}

// tunnel passes bytes on in both directions until both have ended, one has failed, or both were silent for too long.
//
// A member may switch before it has read all of the request. Then the rest of that goes to it first, as it would have, while
// the member may talk already: the client does not speak the new protocol before it has ended its request (RFC 9110, section
// 7.8).
type tunnel struct {
	h        *Handler
	idle     time.Duration
	upload   *pump        // of the request's body; nil: all of it is there
	toClient atomic.Int64 // bytes
	moved    atomic.Int64 // bytes in both directions
}

func (t *tunnel) run(client, member *socket.Stream) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { t.pass(member, client, &t.toClient) })
	if t.upload != nil && !t.upload.ends() {
		_ = client.Conn().Close()
		_ = member.Conn().Close()
		return
	}
	client.ForgetDeadline() // whoever has read the body has changed it
	t.pass(client, member, nil)
}

// pass hands on what comes from one end to the other. If that ends well, the other is told so, and may go on talking;
// else both are cut off.
func (t *tunnel) pass(from, to *socket.Stream, count *atomic.Int64) {
	for {
		if from.Buffered() {
			p := from.Take(len(from.Data()))
			err := to.Write(t.idle, p)
			t.moved.Add(int64(len(p)))
			if count != nil {
				count.Add(int64(len(p)))
			}
			from.LetGo()
			if err != nil {
				break
			}
		}
		err := t.wait(from)
		if err == io.EOF && socket.HalfClose(to.Conn()) == nil {
			return
		}
		if err != nil {
			break
		}
	}
	_ = from.Conn().Close()
	_ = to.Conn().Close()
}

var errSilent = errors.New("the tunnel was idle for too long")

// wait reads more, unless nothing moved in either direction for too long.
func (t *tunnel) wait(s *socket.Stream) error {
	seen := t.moved.Load()
	since := t.h.cfg.Now()
	for now := since; ; now = t.h.cfg.Now() {
		if m := t.moved.Load(); m != seen {
			seen, since = m, now
		}
		if t.upload != nil && t.upload.last().After(since) {
			since = t.upload.last()
		}
		if now.Sub(since) >= t.idle {
			return errSilent
		}
		s.ReadBy(now, since.Add(t.idle))
		err := s.Fill()
		if err == nil || !socket.TimedOut(err) {
			return err
		}
		s.ForgetDeadline()
	}
}
