package pool

import (
	"context"
	"net"
	"sync/atomic"
)

// Streams is a multiplexing transport. Its pool counts and hands out streams, not connections.
type Streams interface {
	// Open returns a new stream; dialled reports whether that required a new connection. The error
	// is ctx's error, ErrQueueFull or a dial error.
	Open(ctx context.Context, s *Settings, w *Want) (st Stream, dialled bool, err error)
	// CloseIdle closes connections without streams.
	CloseIdle()
	// Empty reports whether there is no connection and no dial in progress.
	Empty() bool
}

// Stream presents one multiplexed request as a connection. It is never reused.
type Stream interface {
	net.Conn
	// Earlier returns the number of earlier streams on the same connection.
	Earlier() int
	// HostGone reports whether that connection was closed by [Pool.Watch].
	HostGone() bool
}

// Watch monitors nc. If its host dies, Watch sets hostDead and then closes nc.
func (p *Pool) Watch(nc net.Conn, hostDead *atomic.Bool) { p.set.deadHosts.watch(nc, hostDead) }
