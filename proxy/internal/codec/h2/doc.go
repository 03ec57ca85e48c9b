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
//
// # What clients and members see
//
//   - Headers keep their order and get their usual capitalization. Several Cookie headers are
//     joined.
//   - A WebSocket reaches the member as an HTTP/1.1 upgrade, and a 2xx in reply becomes a 502.
//   - After an early response, the rest of the request is discarded and the stream is reset with
//     NO_ERROR, at once for gRPC. An early 2xx response to an upload of unknown length loses its
//     Content-Length, or curl 7 would hang.
//   - The most urgent response is sent first, and equal ones take turns. Some turns go to the
//     response that has waited longest, so none starves.
//   - A connection ends with two GOAWAY frames a round trip apart, so no request in transit is
//     lost.
//   - While a client's share of the memory is used up, each of its connections can still run one
//     upload and one other request.
package h2
