package proxy

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
	"backhand/proxy/internal/routing/filter"
)

// switchProtocols relays a 101 and then runs the tunnel (RFC 9110, section 7.8). Any method and
// body may be upgraded. Data after the body is held back until the 101.
func (x *exchange) switchProtocols() {
	at := &x.at
	if at.upgradeProto == "" || !headers.EqualFold(x.res.Upgrade, at.upgradeProto) {
		err := failure.Newf(failure.InvalidResponse, "%s switched to protocol %q, but %q was requested", at.dest.Addr,
			x.res.Upgrade, at.upgradeProto)
		x.body.stopPump() // the request may have a body
		at.closeConn()
		at.fail(failure.InvalidResponse)
		x.fail(err)
		return
	}
	at.end(node.Completed) // the tunnel does not count as a request
	at.countTunnel(1)
	defer at.countTunnel(-1)
	at.recordLoad()
	x.stopWatching()
	x.unmarkOpen()
	x.status = 101
	client := x.downstream.upgrade()
	at.conn.WatchHost() // or a dead host would hold the tunnel open for 15 minutes
	_, err := x.sendHeader(filter.FromTunnel, nil)
	if err == nil {
		err = x.downstream.finish(nil)
	}
	if err != nil {
		x.reason, x.outcome.Err = failure.ReasonOf(err), err
	} else {
		if x.trace != nil {
			finishTrace(x)
		}
		t := &tunnel{idleTimeout: x.site.TunnelIdle, h: x.h, upload: x.body.pump}
		if t.upload == nil { // otherwise its trailers still need the rules
			x.route = nil // the tunnel may last for many reloads
			x.rules.Release()
		}
		x.body.continueDuplex()
		t.run(client, &at.conn.Stream)
		x.bytesSent = t.toClient.Load()
	}
	x.downstream.abort()
	x.body.stopPump()
	at.closeConn()
	x.updateNow()
}

// tunnel copies bytes in both directions until both end, one fails, or both are idle for too long.
//
// If the member switches before it has read the whole request, it first gets the rest, while it may
// already send. The client starts the new protocol only after its request (RFC 9110, section 7.8).
type tunnel struct {
	h           *Proxy
	idleTimeout time.Duration
	upload      *bodyPump    // still sending the request body; may be nil
	toClient    atomic.Int64 // bytes
	totalBytes  atomic.Int64 // in both directions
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
	client.ForgetDeadline() // reading the body changed it
	t.copyStream(client, member, nil)
}

// copyStream copies one direction. EOF is forwarded as a half-close, and an error closes both ends.
func (t *tunnel) copyStream(from, to *socket.Stream, count *atomic.Int64) {
	var f readRun
	for {
		if from.Buffered() {
			p := from.Take(len(from.Data()))
			err := to.Write(t.idleTimeout, p)
			t.totalBytes.Add(int64(len(p)))
			if count != nil {
				count.Add(int64(len(p)))
			}
			from.ReleaseIfEmpty()
			if err != nil {
				break
			}
		}
		now := t.h.cfg.Now()
		t.recordRead(&f, now)
		err := t.readMore(from, now)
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

// minTunnelFlow tells a transfer from a burst of messages.
const minTunnelFlow = time.Second

// readRun is a run of reads without a pause of maxFlowGap, in Unix milliseconds.
type readRun struct{ first, last int64 }

// recordRead tells the handler when data has last flowed steadily through any tunnel.
func (t *tunnel) recordRead(f *readRun, now time.Time) {
	at, gap := now.UnixMilli(), maxFlowGap.Milliseconds()
	if at-f.last > gap {
		f.first = at
	}
	f.last = at
	if at-f.first >= minTunnelFlow.Milliseconds() && at-t.h.tunnelFlowAt.Load() > gap {
		t.h.tunnelFlowAt.Store(at)
	}
}

var errTunnelIdle = errors.New("the tunnel was idle for too long")

// readMore reads from s, failing if both directions are idle for too long.
func (t *tunnel) readMore(s *socket.Stream, since time.Time) error {
	seen := t.totalBytes.Load()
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
		s.SetLazyReadDeadline(now, since.Add(t.idleTimeout))
		err := s.Fill()
		if err == nil || !socket.TimedOut(err) {
			return err
		}
		s.ForgetDeadline()
	}
}
