package pool

import (
	"context"
	"net"
	"sync/atomic"
)

// Streams are the connections to a member that takes many requests on each. What the pool counts and hands out then are the streams.
type Streams interface {
	// Open returns a stream; dialled says that a connection was made for it. Errors are ctx's own, ErrQueueFull, or of the dial.
	Open(ctx context.Context, s *Settings, w *Want) (st Stream, dialled bool, err error)
	// CloseIdle closes connections without streams.
	CloseIdle()
	// Empty reports whether there is no connection, and none is being made.
	Empty() bool
}

// Stream is one request in the shape of a connection. It is never idle.
type Stream interface {
	net.Conn
	// Earlier returns how many there were on the same connection before.
	Earlier() int
	// HostGone reports whether that connection was closed by [Pool.Watch].
	HostGone() bool
}

// Watch closes a connection when its host is gone, and sets gone before.
func (p *Pool) Watch(nc net.Conn, hostDead *atomic.Bool) { p.set.deadHosts.watch(nc, hostDead) }
