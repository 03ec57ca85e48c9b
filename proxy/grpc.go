package proxy

import (
	"bytes"

	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/headers"
)

// gRPC, as far as it is not like other HTTP: the head of a response comes with the first message, and the client says how
// long the whole call may take. At that time client and member end it alike, and who is heard first is chance. So a member
// that breaks a call off then has not failed, and the client is told what it finds out itself: that the deadline has passed.

// isGRPC reports whether the request is a call of gRPC or gRPC-Web, or a stream of Connect, which is alike.
func (x *exchange) isGRPC() bool {
	if !x.req.Has(h1.ContentType) {
		return false
	}
	kind := x.req.Value(h1.ContentType)
	return bytes.HasPrefix(kind, grpcType) || bytes.HasPrefix(kind, connectType)
}

var grpcType, connectType = []byte("application/grpc"), []byte("application/connect+")

// callOver reports whether the request is a call of gRPC whose deadline has passed.
func (x *exchange) callOver() bool {
	if !x.isGRPC() {
		return false
	}
	for i := range x.req.Fields {
		if f := &x.req.Fields[i]; f.ID == h1.Unknown && headers.SameName(f.Name, "grpc-timeout") {
			limit, ok := headers.ParseGRPCTimeout(f.Value)
			// The member's time began after ours, but its clock may be faster.
			return ok && x.now.Sub(x.out.Start) >= limit-limit/1000
		}
	}
	return false
}

// endCall ends a response that the member has broken off, if that was at the call's deadline, such that the client reads so.
// It returns false if it was not, or the client cannot be told.
func (x *exchange) endCall() bool {
	return x.reason == failure.GRPCDeadline && x.res.Length < 0 && x.f.finish(headers.GRPCDeadlineExceeded()) == nil
}
