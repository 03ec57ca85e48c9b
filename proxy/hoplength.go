package proxy

import (
	"strconv"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
)

// asksLengthAside reports whether the member is told that the length may come beside chunks.
func (at *attempt) asksLengthAside() bool { return at.toAgent && at.x.a.proto != "" }

// putLengthAside has the response go back over the hop in chunks, if the front has asked for that.
func (x *exchange) putLengthAside() {
	if x.hop == nil || x.res.Framing != h1.FramingLength {
		return
	}
	if _, asked := x.req.Lookup(hop.HeaderLength); asked {
		headers.Add(x.res, hop.HeaderLength, strconv.FormatInt(x.res.Length, 10))
		x.res.Framing = h1.FramingClose
	}
}

// takeLengthBack gives a response in chunks the length that stands beside them.
func (x *exchange) takeLengthBack() {
	if said, ok := x.res.Lookup(hop.HeaderLength); ok {
		if n, err := strconv.ParseUint(headers.UnsafeString(said), 10, 63); err == nil {
			x.res.Framing, x.res.Length = h1.FramingLength, int64(n)
		}
	}
}
