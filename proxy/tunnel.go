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
	if at.upgradeProto == "" || !headers.EqualFold(x.res.Upgrade, at.upgradeProto) {
		err := failure.Newf(failure.InvalidResponse, "%s switched to protocol %q, but %q was requested", at.dest.Addr,
			x.res.Upgrade, at.upgradeProto)
		x.body.stopPump() // it may be a request with a body
		at.closeConn()
		at.fail(failure.InvalidResponse)
		x.fail(err)
		return
	}
	at.end(node.Completed) // what comes now is no request
	at.countTunnel(1)
	defer at.countTunnel(-1)
	at.recordLoad()
	x.stopWatching()
	x.status = 101
	client := x.downstream.upgrade()
	at.conn.LookOut() // what is sent to a host that is gone would keep the tunnel for a quarter of an hour
	x.rewriteResponseURLs()
	x.prepareHopHeaders("")
	err := x.writeResponseHeader(x.responseVia())
	if err == nil {
		err = x.downstream.finish(nil)
	}
	if err != nil {
		x.reason, x.outcome.Err = failure.ReasonOf(err), err
	} else {
		t := &tunnel{idleTimeout: x.site.TunnelIdle, h: x.h, upload: x.body.pump}
		x.body.continueDuplex()
		t.run(client, &at.conn.Stream)
		x.bytesSent = t.toClient.Load()
	}
	x.downstream.abort()
	x.body.stopPump()
	at.closeConn()
	x.updateNow()
}

// tunnel passes bytes on in both directions until both have ended, one has failed, or both were silent for too long.
//
// A member may switch before it has read all of the request. Then the rest of that goes to it first, as it would have, while
// the member may talk already: the client does not speak the new protocol before it has ended its request (RFC 9110, section
// 7.8).
type tunnel struct {
	h           *Handler
	idleTimeout time.Duration
	upload      *bodyPump    // of the request's body; nil: all of it is there
	toClient    atomic.Int64 // bytes
	totalBytes  atomic.Int64 // bytes in both directions
}

func (t *tunnel) run(client, member *socket.Stream) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { t.copyStream(member, client, &t.toClient) })
	if t.upload != nil && !t.upload.waitSent() {
		_ = client.Conn().Close()
		_ = member.Conn().Close()
		return
	}
	client.ForgetDeadline() // whoever has read the body has changed it
	t.copyStream(client, member, nil)
}

// copyStream hands on what comes from one end to the other. If that ends well, the other is told so, and may go on talking;
// else both are cut off.
func (t *tunnel) copyStream(from, to *socket.Stream, count *atomic.Int64) {
	for {
		if from.Buffered() {
			p := from.Take(len(from.Data()))
			err := to.Write(t.idleTimeout, p)
			t.totalBytes.Add(int64(len(p)))
			if count != nil {
				count.Add(int64(len(p)))
			}
			from.LetGo()
			if err != nil {
				break
			}
		}
		err := t.readMore(from)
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

var errTunnelIdle = errors.New("the tunnel was idle for too long")

// readMore reads more, unless nothing moved in either direction for too long.
func (t *tunnel) readMore(s *socket.Stream) error {
	seen := t.totalBytes.Load()
	since := t.h.cfg.Now()
	for now := since; ; now = t.h.cfg.Now() {
		if m := t.totalBytes.Load(); m != seen {
			seen, since = m, now
		}
		if t.upload != nil && t.upload.lastProgress().After(since) {
			since = t.upload.lastProgress()
		}
		if now.Sub(since) >= t.idleTimeout {
			return errTunnelIdle
		}
		s.ReadBy(now, since.Add(t.idleTimeout))
		err := s.Fill()
		if err == nil || !socket.TimedOut(err) {
			return err
		}
		s.ForgetDeadline()
	}
}
