package proxy

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/codec/h2c"
	"backhand/proxy/internal/codec/socket"
	"backhand/proxy/internal/codec/stream"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/headers"
)

// This file has what requests over HTTP/2 and HTTP/3 share.

func http2Limits(s *Settings) stream.Limits {
	limits := stream.Limits{
		MaxStreams:   s.MaxStreams,
		HeaderLimits: s.Limits, HeaderTimeout: s.ClientHead, KeepAliveTimeout: s.KeepAlive, StallTimeout: s.ClientIdle,
		WebSocket: slices.ContainsFunc(s.Protocols, func(p string) bool { return strings.EqualFold(p, "websocket") }),
	}
	if s.UsesH2C {
		limits.HandlerMemory = h2c.StreamMemory
	}
	return limits
}

// parseStreamRequest applies the HTTP/1 parser's checks to a stream's translated headers. It parses
// them even if the translation has rejected the request, so that the log has the request line.
func (x *exchange) parseStreamRequest(head []byte, rejected *h1.Error) error {
	_, err := h1.ParseRequest(head, x.site.Limits, &x.req)
	if rejected != nil {
		return rejected
	}
	return err
}

// discardsUnreadBody reports whether the client may finish its upload after an early response.
// Otherwise its stream is reset at once.
func (x *exchange) discardsUnreadBody() bool {
	return x.reason != failure.ClientTimeout && !x.isGRPC()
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

// chargeStream charges a multiplexed request for n bytes, and for its stream to an h2c member. That
// replaces any earlier charge, including the one in advance for Settings.UsesH2C.
func (at *attempt) chargeStream(n int) {
	if at.dest.H2C {
		n += h2c.StreamMemory
	}
	if d, ok := at.x.downstream.(memoryCharger); ok {
		d.setHandlerMemory(n)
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

// streamResponse is the state of a response on a multiplexed stream.
type streamResponse struct {
	noBody    bool     // the response has no body
	isTunnel  bool     // the stream outlives the response
	lengthBuf [20]byte // backs the Content-Length value
}

// begin records whether the final response has a body, and returns the status to send.
func (r *streamResponse) begin(method string, status int) int {
	r.noBody = method == "HEAD" || status == 204 || status == 304
	if status == 101 {
		return 200 // RFC 8441, section 5, and RFC 9220
	}
	return status
}

// buildHeaders returns the headers to send. They use the spare capacity of res.Fields.
func (r *streamResponse) buildHeaders(res *h1.Response, via []byte, omitLength bool) []h1.Field {
	own := len(res.Fields)
	fields := appendResponseHeaders(res.Fields, res)
	if len(via) > 0 {
		fields = append(fields, h1.Field{Name: viaHeaderName, Value: via})
	}
	if res.Length >= 0 && res.Status != 204 && !r.isTunnel && !omitLength {
		length := strconv.AppendInt(r.lengthBuf[:0], res.Length, 10)
		fields = append(fields, h1.Field{Name: lengthHeaderName, Value: length})
	}
	res.Fields = fields[:own]
	return fields[own:]
}

// wrapStreamWriteError distinguishes the total timeout from a slow client.
func wrapStreamWriteError(x *exchange, err error) error {
	if err != nil && socket.TimedOut(err) && x.reason == failure.None && x.totalTimeoutPassed(time.Now()) {
		return failure.New(failure.TotalTimeout, err)
	}
	return err
}
