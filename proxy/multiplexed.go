package proxy

import (
	"crypto/sha1"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/h2c"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/socket"
	"backhand/proxy/internal/stream"
)

// This file has what requests over HTTP/2 and HTTP/3 share.

func http2Limits(s *Site) stream.Limits {
	return stream.Limits{
		MaxStreams:   s.MaxStreams,
		HeaderLimits: s.Limits, HeaderTimeout: s.ClientHead, KeepAliveTimeout: s.KeepAlive, StallTimeout: s.ClientIdle,
		WebSocket: slices.ContainsFunc(s.Protocols, func(p string) bool { return strings.EqualFold(p, "websocket") }),
	}
}

// mustSaveMemory reports whether the request is a multiplexed stream and the budget for those is in
// demand. It should then prefer small buffers.
func (x *exchange) mustSaveMemory() bool {
	return x.isMultiplexed && !x.h.connLimiter.streams.IsPlentiful()
}

// bulkBufferSize returns the size of the buffer for reading a long response.
func (x *exchange) bulkBufferSize() int {
	if x.mustSaveMemory() {
		return 16 << 10
	}
	return bulkReadSize
}

// chargeH2CStream charges a multiplexed request for its stream to an h2c member.
func (x *exchange) chargeH2CStream() {
	if d, ok := x.downstream.(memoryCharger); ok {
		d.setHandlerMemory(h2c.StreamMemory)
	}
}

// checkStreamResponse returns an error for a response that a multiplexed stream cannot carry.
func checkStreamResponse(x *exchange, res *h1.Response, isWebSocket bool) error {
	switch {
	case res.Status == 401 && x.connInfo.tls && x.loginNeedsHTTP1(res): // h2c cannot fall back
		return failure.New(failure.HTTP1Required, nil)
	case isWebSocket && res.Status < 300 && !isValidWebSocketAccept(&x.req, res):
		return failure.Newf(failure.WebSocketRejected, "the response status is %d", res.Status)
	}
	return nil
}

var viaHeaderName, lengthHeaderName = []byte("via"), []byte("content-length")

func appendResponseHeaders(fields []h1.Field, res *h1.Response) []h1.Field {
	for i := range res.Fields {
		if field := &res.Fields[i]; headers.PassesInResponse(field) &&
			(res.Status != 101 || !headers.EqualFold(field.Name, webSocketAccept)) {
			fields = append(fields, *field)
		}
	}
	return fields
}

// wrapStreamWriteError distinguishes the total timeout from a slow client.
func wrapStreamWriteError(x *exchange, err error) error {
	if err != nil && socket.TimedOut(err) && x.reason == failure.None && x.totalTimeoutPassed(time.Now()) {
		return failure.New(failure.TotalTimeout, err)
	}
	return err
}

// Package stream presents a WebSocket (RFC 8441, RFC 9220) as an HTTP/1.1 upgrade request.

const webSocketAccept = "Sec-WebSocket-Accept"

// isValidWebSocketAccept verifies the member's handshake (RFC 6455, section 4.1). The client
// cannot: the proxy chose the key, and the client accepts any 2xx.
func isValidWebSocketAccept(req *h1.Request, res *h1.Response) bool {
	key, _ := req.Lookup("Sec-WebSocket-Key")
	proof, _ := res.Lookup(webSocketAccept)
	sum := sha1.Sum([]byte(string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	return res.Status == 101 && string(proof) == base64.StdEncoding.EncodeToString(sum[:])
}
