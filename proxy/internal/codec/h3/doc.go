// Package h3 implements the server side of HTTP/3 (RFC 9114) on quic-go's QUIC and QPACK. Like
// package h2, it uses package stream for its limits and memory budget, and to translate each
// request's headers to HTTP/1.1.
//
// It does not use quic-go's http3.Server, because a proxy needs what that lacks: GOAWAY for a
// single connection and without rejecting the requests that are on their way, headers in their
// original order, limits that a reload can change, and admission of streams by their memory.
//
// Each stream has a goroutine. Another one may read its body, and any may set deadlines or reset
// it.
//
// # Flow control
//
// An upload's window grows while the member keeps up and the memory budget allows. It cannot shrink
// before the request ends, so growth leaves a part of the budget free. An upload whose window may
// not grow is read at a sixth of the window per round trip.
//
// Less urgent responses keep a small share of a busy connection, and a response that the client
// does not read holds up no other.
package h3
