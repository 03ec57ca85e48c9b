// Package h2 implements the server side of HTTP/2 (RFC 9113). It translates each request's headers
// to HTTP/1.1, so that one parser validates the requests of both versions. Sockets and TLS are
// hidden behind [Transport].
//
// # Memory
//
// All connections share a [stream.Budget]. A stream starts when the budget has space for it. Until
// then it is queued, and its connection is throttled: SETTINGS shrink the initial stream window, so
// that the client holds back the bodies of queued streams while running ones continue.
//
// # Concurrency
//
// One goroutine per connection reads. It processes all available frames, then starts their streams,
// and holds no pooled buffer while it waits. It never writes or waits for a stream, so it sees
// resets and window updates even if everything else is blocked.
//
// Each stream has a goroutine, which appends frames to the connection's write buffer. The first to
// flush lets the others append theirs, then makes a single non-blocking write, so that one stream
// can flush for many connections. A temporary goroutine writes any remainder, and the control
// frames that the read loop queues.
//
// One mutex guards a connection and its streams. Exported methods and the entry points of
// goroutines and timers lock it, and unlock it with defer so that a panic releases it. All other
// functions expect it to be held, unless documented otherwise.
package h2
