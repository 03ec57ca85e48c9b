// Package h2 is the server's side of HTTP/2 (RFC 9113). It hands each request on as the head that it would have had in HTTP/1.1,
// so that one codec judges the requests of both versions. Sockets and TLS are behind a Wire.
//
//	conn.go     a connection's life: its times, GOAWAY, its end; streams.go: those that are open
//	read.go     frames as they come; control.go: those that carry no part of a request
//	request.go  from HEADERS to a stream that is served; workers.go: by whom
//	hpack.go    fields as they come; hpack_encode.go: as they go
//	head.go     from fields to a head, and what is refused on that way
//	stream.go   a stream's life; body.go: its request's body; response.go: its response, and whose turn it is
//	websocket.go  stream limits and closing of WebSockets
//	write.go    frames as they go; due.go: those of several connections
//	limits.go   what bounds a client, and the reasons by which it is counted
//
// # Who runs
//
// One goroutine reads. It takes all frames that are there, then starts their streams, and holds no buffer while it waits for
// the next. It never writes, and waits for no stream: so it sees a reset, or a window that opens, whatever else is stuck.
//
// Each stream has a goroutine, which appends frames to what the connection is to send. The first that flushes lets the others
// append theirs, and has it sent for all: once, and only what the socket takes without waiting, so that one stream can do that for
// many connections. What is left then, and the reader's replies, a goroutine sends that lasts for as long as there are any.
//
// One mutex guards a connection and its streams. Exported methods, and what a goroutine or a timer begins with, take it, and
// give it back by defer, so that a panic leaves it free. All others expect it to be held unless they say otherwise.
package h2
