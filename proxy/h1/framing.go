package h1

import (
	"bytes"
	"math"
)

// Framing is how a message's body is delimited (RFC 9112, section 6.3).
type Framing uint8

const (
	// FramingNone means that the message has no body.
	FramingNone Framing = iota
	// FramingLength means a body of Length bytes, which may be 0.
	FramingLength
	// FramingChunked means a chunked body; see Chunked.
	FramingChunked
	// FramingClose means a response body that ends when the connection closes.
	FramingClose
	// FramingTunnel means that the connection leaves HTTP after 101, or after 2xx to CONNECT.
	FramingTunnel
)

// Head is the header section and framing information common to requests and responses.
type Head struct {
	Section

	Upgrade []byte // the sole Upgrade header, if Connection lists it in HTTP/1.1; else nil
	Length  int64  // Content-Length, or -1 if absent or forbidden; may accompany FramingNone
	Framing Framing
	Minor   uint8 // minor version, 0 or 1; higher versions are treated as 1

	Close     bool // Connection lists "close"
	KeepAlive bool // Connection lists "keep-alive"

	chunked        bool
	framingFailure parseResult // ambiguous response framing; fatal only if there is a body
}

// Persistent reports whether the connection may be reused after this message (RFC 9112, section
// 9.3). HTTP/1.0 keep-alive is honored, because to its clients the proxy is a gateway. A normalized
// response is never persistent, since its sender may have made other, undetected errors.
func (h *Head) Persistent() bool {
	return !h.Close && h.parser.repairs == nil && (h.Minor >= 1 || h.KeepAlive) && h.Framing < FramingClose
}

// readFramingHeaders interprets Content-Length, Transfer-Encoding and Connection. A plain GET has
// few of them, so it tests for presence first.
func (h *Head) readFramingHeaders(lim *Limits) parseResult {
	h.Length = -1
	if h.Has(ContentLength) {
		if v := h.readContentLength(); v != parseOK {
			if !h.parser.lenient {
				return v
			}
			h.repairContentLength(v)
		}
	}
	if h.Has(TransferEncoding) {
		if v := h.readTransferEncoding(); v != parseOK {
			if !h.parser.lenient {
				return v
			}
			h.repairTransferEncoding(v)
		}
	}
	if h.Has(Connection) {
		return h.readConnection(lim)
	}
	return parseOK
}

// readContentLength parses Content-Length (RFC 9110, section 8.6; RFC 9112, section 6.3). The RFCs
// allow accepting identical duplicates, but no legitimate client sends them, so they are rejected.
func (h *Head) readContentLength() parseResult {
	for i := range h.Fields {
		f := &h.Fields[i]
		if f.ID != ContentLength {
			continue
		}
		n, ok := parseDecimal(f.Value)
		switch {
		case !ok:
			return badContentLength
		case h.Length >= 0:
			return contentLengthRepeated
		}
		h.Length = n
	}
	return parseOK
}

// parseDecimal parses 1*DIGIT. It fails if the value overflows an int64.
func parseDecimal(b []byte) (n int64, ok bool) {
	for _, c := range b {
		if c < '0' || '9' < c {
			return 0, false
		}
		d := int64(c - '0')
		if n >= math.MaxInt64/10 && n > (math.MaxInt64-d)/10 {
			return 0, false
		}
		n = n*10 + d
	}
	return n, len(b) > 0
}

// readTransferEncoding parses all Transfer-Encoding headers as one list (RFC 9112, sections 6.1 and
// 6.3). It rejects empty elements, because implementations disagree about them here.
func (h *Head) readTransferEncoding() parseResult {
	switch {
	case h.Minor == 0:
		return encodingInHTTP10
	case h.Length >= 0:
		return lengthWithEncoding
	}
	other := false
	for i := range h.Fields {
		if h.Fields[i].ID != TransferEncoding {
			continue
		}
		for list, more := h.Fields[i].Value, true; more; {
			var coding []byte
			coding, list, more = bytes.Cut(list, comma)
			coding = trimSpace(coding)
			isChunked := equalKnownName(coding, "chunked")
			switch {
			case classPrefixLen(coding, isTokenChar) == 0:
				return badTransferEncoding
			case isChunked && h.chunked:
				return chunkedRepeated
			case h.chunked:
				return chunkedNotLast
			}
			h.chunked = isChunked
			other = other || !isChunked
		}
	}
	switch {
	case !h.chunked:
		return chunkedNotLast
	case other:
		return unsupportedEncoding
	}
	return parseOK
}

var comma = []byte(",")

// readConnection parses Connection (RFC 9110, section 7.6.1) and marks the headers that it lists.
// The number of options is limited, because each is compared with every header.
func (h *Head) readConnection(lim *Limits) parseResult {
	remaining := lim.maxHeaders()
	for i := range h.Fields {
		if h.Fields[i].ID != Connection {
			continue
		}
		for list := h.Fields[i].Value; ; remaining-- {
			option, rest, ok := cutListElement(list)
			if !ok {
				break
			}
			if remaining == 0 {
				return tooManyConnOptions
			}
			if v := h.readConnectionOption(option); v != parseOK {
				return v
			}
			list = rest
		}
	}
	return parseOK
}

func (h *Head) readConnectionOption(option []byte) parseResult {
	if string(option) == "keep-alive" && !h.Has(KeepAlive) { // by far the most common case
		h.KeepAlive = true
		return parseOK
	}
	if !ValidToken(option) {
		return h.parser.tolerate(badConnectionHeader)
	}
	switch {
	case equalKnownName(option, "close"):
		h.Close = true
		return parseOK
	case equalKnownName(option, "keep-alive"):
		h.KeepAlive = true
	}
	id := lookupID(option)
	switch id {
	case Host, ContentLength:
		return h.parser.tolerate(badConnectionOption)
	case Upgrade:
		h.readUpgrade()
	}
	if id != Unknown && !h.Has(id) {
		return parseOK
	}
	for i := range h.Fields {
		if f := &h.Fields[i]; len(f.Name) == len(option) && equalFold(f.Name, option) {
			f.Named = true
		}
	}
	return parseOK
}

// readUpgrade sets h.Upgrade, except in HTTP/1.0 (RFC 9110, section 7.8). Repeated Upgrade headers
// are ambiguous and are ignored, as the RFC allows.
func (h *Head) readUpgrade() {
	if h.Minor == 0 || !h.Has(Upgrade) {
		return
	}
	h.Upgrade = nil
	for i := range h.Fields {
		if h.Fields[i].ID != Upgrade {
			continue
		}
		if h.Upgrade != nil {
			h.Upgrade = nil
			return
		}
		h.Upgrade = h.Fields[i].Value
	}
}
