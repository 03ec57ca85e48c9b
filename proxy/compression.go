package proxy

import (
	"cmp"
	"slices"

	"backhand/proxy/h1"
	"backhand/proxy/internal/compression"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/socket"
)

// compresses reports whether compression is enabled for the request. Behind a hop it never is, so
// only the front compresses. gRPC has its own compression.
func (x *exchange) compresses() bool {
	if !x.mayHaveResponseRules() {
		return false
	}
	rules, _ := x.findResponseRules(hasCompress)
	return len(rules.Compress) > 0 && !x.isGRPC()
}

func (x *exchange) compressionSettings() compression.Settings {
	codings, _ := x.findResponseRules(hasCompress)
	types, _ := x.findResponseRules(hasCompressTypes)
	size, _ := x.findResponseRules(hasCompressMinSize)
	s := compression.Settings{
		Codings: codings.Compress, Types: types.CompressTypes,
		MinSize: cmp.Or(size.CompressMinSize, compression.DefaultMinSize),
	}
	if s.Types == nil {
		s.Types = compression.DefaultTypes
	}
	return s
}

// appendETagCondition appends an If-Match or If-None-Match header with the member's own tags.
func (x *exchange) appendETagCondition(b []byte, f *h1.Field) []byte {
	s := x.compressionSettings()
	return h1.AppendField(b, headers.UnsafeString(f.Name), s.RestoreETags(&x.req, f))
}

// writeCompressibleHeader is like writeResponseHeader, and returns the body's encoder if it is to
// be compressed. The header rules apply first, so that they can prevent compression and cannot
// remove its Vary.
func (x *exchange) writeCompressibleHeader(via []byte) (*compression.Writer, error) {
	via = x.applyResponseRules(via)
	res, s := x.res, x.compressionSettings()
	framing, length := res.Framing, res.Length
	coding := s.EditHeaders(&x.req, res)
	err := x.downstream.writeHeader(res, via)
	res.Framing, res.Length = framing, length // they decide whether the connection is reused
	if coding == "" || x.req.MethodID == h1.MethodHead {
		return nil, err
	}
	return compression.NewWriter(coding, x.writeToClient), err
}

// In the following functions, enc is nil unless the body is compressed.

func (x *exchange) writeBody(enc *compression.Writer, p []byte) error {
	if enc != nil {
		return enc.Write(p)
	}
	return x.writeToClient(p)
}

func (x *exchange) writeToClient(p []byte) error {
	x.bytesSent += int64(len(p))
	return x.downstream.write(p)
}

func (x *exchange) flushBody(enc *compression.Writer) error {
	if enc != nil {
		if err := enc.Flush(); err != nil {
			return err
		}
	}
	return x.downstream.flush()
}

// finishBody ends a complete body.
func (x *exchange) finishBody(enc *compression.Writer, trailers []h1.Field) error {
	if enc != nil {
		if err := enc.Close(); err != nil {
			return err
		}
		trailers = slices.DeleteFunc(trailers, func(f h1.Field) bool { // these were not announced
			return compression.ProtectsBody(headers.UnsafeString(f.Name))
		})
	}
	return x.downstream.finish(trailers)
}

// memberHasMoreData reports whether the next read from the member is known not to block.
func (x *exchange) memberHasMoreData() bool {
	m := x.at.conn
	return m.TCP() != nil && m.Peek() == socket.PeekData
}
