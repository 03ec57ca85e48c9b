package proxy

import (
	"errors"
	"log/slog"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/upstream/hop"
	"backhand/proxy/internal/upstream/pool"
)

// An exchange is the pool.Holder of its member connection, so that a pool that has run out of
// connections can take them from a client that has stalled.

// clientKey identifies the request's client, also behind a trusted proxy or another agent.
func (x *exchange) clientKey() uint64 { return node.ClientKey(x.client.Client) }

// holdConn counts the attempt's connection toward its client's share, if the member has a limit.
func (at *attempt) holdConn() {
	if at.reach.Conns > 0 {
		at.conn.Hold(at.x.clientKey(), at.x.outcome.Farm, at.x)
	}
}

// holdConnToAgent does the same for a long response from another agent; see reclaimAtAgent.
func (at *attempt) holdConnToAgent() {
	if res := at.x.res; at.toAgent && (res.Framing != h1.FramingLength || res.Length > bulkReadSize) {
		at.conn.Hold(at.x.clientKey(), at.x.outcome.Farm, at.x)
	}
}

// addConnectionsHeader tells the front if its request found no free connection to the origin.
func (x *exchange) addConnectionsHeader(o *Origin) {
	if x.reason == failure.OriginBusy && errors.Is(x.outcome.Err, pool.ErrQueueFull) {
		x.res.Fields = append(x.res.Fields,
			h1.Field{Name: []byte(hop.HeaderConnections), Value: strconv.AppendInt(nil, int64(o.Conns.Conns), 10)})
	}
}

// reclaimAtAgent handles a refusal by an agent that has run out of connections. If this front can
// free one, the request may return to that member once.
func (at *attempt) reclaimAtAgent() {
	x := at.x
	value, _ := x.res.Lookup(hop.HeaderConnections)
	limit, err := strconv.Atoi(string(value))
	if err != nil || limit <= 0 || x.unreached.reclaimed {
		return
	}
	if at.pool().ReclaimRemote(x.clientKey(), x.outcome.Farm, limit) {
		x.unreached.reclaimed, x.busyMembers = true, append(x.busyMembers, at.member)
	}
}

// clientWait tells other goroutines since when a read or write has been waiting for the client.
type clientWait struct{ since atomic.Int64 } // see node.Nanos; 0: not waiting

func (w *clientWait) set(waiting bool, now time.Time) {
	if waiting {
		w.since.Store(node.Nanos(now) | 1)
	} else {
		w.since.Store(0)
	}
}

func (w *clientWait) duration(now time.Time) time.Duration {
	if since := w.since.Load(); since != 0 {
		return time.Duration(node.Nanos(now) - since)
	}
	return 0
}

// StalledFor returns for how long the client has neither continued its upload nor accepted more of
// the response. A stream or tunnel on which there is nothing to send has not stalled.
func (x *exchange) StalledFor(now time.Time) time.Duration {
	d := x.timeouts.clientWrite.duration(now)
	if d == 0 {
		return x.timeouts.clientRead.duration(now)
	}
	// A proxy in between reads in bursts of megabytes, with long pauses even if its client keeps
	// up.
	if x.hop != nil || x.client.Client != x.connInfo.socketPeer {
		return 0
	}
	return x.downstream.stalledFor(now, d)
}

// Evict ends a stalled upload with 408, which a front does not count against this member, and a
// stalled download as if its client had disconnected.
func (x *exchange) Evict() {
	x.h.lastEviction.Store(&eviction{x.client.Client, x.h.cfg.Now()})
	// Not here, where the pool is locked and must not wait for the log.
	go x.h.logLimited(slog.LevelWarn, "aborted a stalled request to free a member connection for another client",
		"client", x.client.Client.String(), "setting", "connections")
	if x.timeouts.clientRead.since.Load() != 0 || x.hop != nil {
		x.timeouts.uploadEvicted.Store(true)
		x.downstream.setBodyDeadline(socket.LongAgo)
		return
	}
	x.downstream.evict()
}

// eviction records a call of Evict.
type eviction struct {
	client netip.Addr
	at     time.Time
}

func (h *Proxy) evictionFindings() []finding.Finding {
	const shownFor = 10 * time.Minute
	e := h.lastEviction.Load()
	if e == nil || h.cfg.Now().Sub(e.at) > shownFor {
		return nil
	}
	problem := "stalled requests from " + e.client.String() + " were aborted because a member had " +
		"no free connection for other clients"
	const remedy = "raise connections in [[farm]] or [[serve]], or block that client"
	return []finding.Finding{finding.New(finding.Stalled, problem, remedy, time.Time{})}
}
