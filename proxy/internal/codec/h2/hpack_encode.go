package h2

import (
	"slices"

	"golang.org/x/net/http2/hpack"

	"backhand/proxy/internal/codec/stream"
)

// hpackEncoder encodes response headers. Those likely to repeat are indexed and then take one byte.
// Others are sent raw: Huffman coding each time would save only a fifth of a few bytes.
type hpackEncoder struct {
	dynamicTable
	sizeUpdatePending bool // the client has not been told of a table size change
	minSize           int  // smallest table size since the last size update
}

// setMaxTableSize applies the client's SETTINGS_HEADER_TABLE_SIZE.
func (e *hpackEncoder) setMaxTableSize(allowed uint32) {
	size := int(min(allowed, maxTableSize))
	if size == e.maxSize {
		return
	}
	if !e.sizeUpdatePending || size < e.minSize {
		e.minSize = size
	}
	e.sizeUpdatePending = true
	e.resize(size)
}

// beginBlock starts a header block with the given :status, or a trailer block if status is 0.
func (e *hpackEncoder) beginBlock(b []byte, status int) []byte {
	if e.sizeUpdatePending {
		if e.minSize < e.maxSize { // RFC 7541, section 4.2
			b = appendInt(b, 0x20, 5, e.minSize)
		}
		b, e.sizeUpdatePending = appendInt(b, 0x20, 5, e.maxSize), false
	}
	const first = 8 // static table index of ":status: 200"
	if i := slices.Index([]int{200, 204, 206, 304, 400, 404, 500}, status); i >= 0 {
		return append(b, 0x80|byte(first+i))
	}
	if status == 0 {
		return b
	}
	return append(b, first, 3, '0'+byte(status/100), '0'+byte(status/10%10), '0'+byte(status%10))
}

var staticIndexByName = func() map[string]int {
	m := map[string]int{}
	for i, f := range staticTable[1:] {
		m[f.Name] = i + 1
	}
	return m
}()

// Nearly every response has these headers, so their indexes are cached.
var dateIndex, contentLengthIndex = staticIndexByName["date"], staticIndexByName["content-length"]

// appendHeader encodes a header. The name may be in any case.
func (e *hpackEncoder) appendHeader(b, rawName, value []byte) []byte {
	var buf [64]byte
	name := append(buf[:0], rawName...)
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			name[i] = c | 0x20
		}
	}
	switch string(name) {
	// Never index secrets: sizes would reveal a correct guess (RFC 7541, section 7.1).
	case "set-cookie", "www-authenticate", "authentication-info":
		return appendRawString(appendLiteralName(b, 0x10, 4, name), value)
	case "date":
		return appendRawString(appendInt(b, 0, 4, dateIndex), value)
	case "content-length":
		return appendRawString(appendInt(b, 0, 4, contentLengthIndex), value)
	case "etag", "last-modified", "expires", "age", "content-range", "location", "x-request-id":
		return appendRawString(appendLiteralName(b, 0, 4, name), value)
	}
	for i, f := range e.fields {
		if f.Value == string(value) && f.Name == string(name) {
			return appendInt(b, 0x80, 7, len(staticTable)+len(e.fields)-1-i)
		}
	}
	if len(name)+len(value)+stream.FieldOverhead > e.maxSize*3/4 { // it would evict the rest
		return appendRawString(appendLiteralName(b, 0, 4, name), value)
	}
	f := stream.Field{Name: string(name), Value: string(value)}
	e.add(f)
	b = appendLiteralName(b, 0x40, 6, name)
	if n := int(hpack.HuffmanEncodeLength(f.Value)); n < len(value) {
		return hpack.AppendHuffmanString(appendInt(b, 0x80, 7, n), f.Value)
	}
	return appendRawString(b, value)
}

// appendLiteralName starts a literal field, whose representation is selected by the bits in first.
func appendLiteralName(b []byte, first byte, bits int, name []byte) []byte {
	if i := staticIndexByName[string(name)]; i > 0 {
		return appendInt(b, first, bits, i)
	}
	return appendRawString(append(b, first), name)
}

func appendRawString(b, text []byte) []byte { return append(appendInt(b, 0, 7, len(text)), text...) }

// appendInt appends n as an integer whose prefix is the low bits of first.
func appendInt(b []byte, first byte, bits, n int) []byte {
	prefix := 1<<bits - 1
	if n < prefix {
		return append(b, first|byte(n))
	}
	b = append(b, first|byte(prefix))
	for n -= prefix; n >= 0x80; n >>= 7 {
		b = append(b, byte(n)|0x80)
	}
	return append(b, byte(n))
}
