// Package conformance has only tests. They use the exported API of package proxy over real sockets,
// and check it against the specifications of HTTP, WebSocket and gRPC, and with real clients and
// servers.
//
// The tests need the build tag long.
package conformance
