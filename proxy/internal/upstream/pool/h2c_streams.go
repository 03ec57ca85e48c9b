package pool

import (
	"context"
	"net"
	"sync/atomic"
)

// StreamTransport is a multiplexing transport. Its pool hands out streams, not connections.
type StreamTransport interface {
	// Open returns a new stream; dialled reports whether that required a new connection. The error
	// is ctx's error, ErrQueueFull or a dial error.
	Open(ctx context.Context, s *Settings, w *ConnRequest) (st Stream, dialled bool, err error)
	// CloseIdle closes connections without streams.
	CloseIdle()
	// Empty reports whether there is no connection and no dial in progress.
	Empty() bool
}

// Stream presents one multiplexed request as a connection. It is never reused.
type Stream interface {
	net.Conn
	// PriorStreams returns the number of earlier streams on the same connection.
	PriorStreams() int
	// HostGone reports whether that connection was closed by [Pool.WatchHost].
	HostGone() bool
}

// WatchHost monitors nc. If its host dies, WatchHost sets hostDead and then closes nc.
func (p *Pool) WatchHost(nc net.Conn, hostDead *atomic.Bool) { p.set.deadHosts.watch(nc, hostDead) }
