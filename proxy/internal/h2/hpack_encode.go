package h2

import (
	"slices"

	"golang.org/x/net/http2/hpack"
)

// hpackEncoder writes the fields of responses. What is likely to come again goes to the table, and takes one byte from then on. The rest
// goes as it is: Huffman's code would save a fifth of few bytes, and be worked out each time.
type hpackEncoder struct {
	dynamicTable
	sizeUpdatePending bool // and the client is yet to be told
	minSize           int  // size that the table has had since it was
}

// setMaxTableSize takes the size that the client allows the table.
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

// beginBlock begins a block: of a response with that status, or of trailers with 0.
func (e *hpackEncoder) beginBlock(b []byte, status int) []byte {
	if e.sizeUpdatePending {
		if e.minSize < e.maxSize { // RFC 7541, section 4.2
			b = appendInt(b, 0x20, 5, e.minSize)
		}
		b, e.sizeUpdatePending = appendInt(b, 0x20, 5, e.maxSize), false
	}
	const first = 8 // index of these in the static table
	if i := slices.Index([]int{200, 204, 206, 304, 400, 404, 500}, status); i >= 0 {
		return append(b, 0x80|byte(first+i))
	}
	if status == 0 {
		return b
	}
	return append(b, first, 3, '0'+byte(status/100), '0'+byte(status/10%10), '0'+byte(status%10))
}

// staticIndexByName are the indexes of names in the static table.
var staticIndexByName = func() map[string]int {
	m := map[string]int{}
	for i, f := range staticTable[1:] {
		m[f.name] = i + 1
	}
	return m
}()

// Those that nearly every response has are not looked up each time.
var dateIndex, contentLengthIndex = staticIndexByName["date"], staticIndexByName["content-length"]

// appendHeader appends a field, whose name may be in any case.
func (e *hpackEncoder) appendHeader(b, rawName, value []byte) []byte {
	var buf [64]byte
	name := append(buf[:0], rawName...)
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			name[i] = c | 0x20
		}
	}
	switch string(name) {
	case "set-cookie", "www-authenticate", "authentication-info": // secrets: sizes must not tell that one was guessed (section 7.1)
		return appendRawString(appendLiteralName(b, 0x10, 4, name), value)
	case "date":
		return appendRawString(appendInt(b, 0, 4, dateIndex), value)
	case "content-length":
		return appendRawString(appendInt(b, 0, 4, contentLengthIndex), value)
	case "etag", "last-modified", "expires", "age", "content-range", "location", "x-request-id":
		return appendRawString(appendLiteralName(b, 0, 4, name), value)
	}
	for i, f := range e.fields {
		if f.value == string(value) && f.name == string(name) {
			return appendInt(b, 0x80, 7, len(staticTable)+len(e.fields)-1-i)
		}
	}
	if len(name)+len(value)+headerFieldOverhead > e.maxSize*3/4 { // it would push all others out
		return appendRawString(appendLiteralName(b, 0, 4, name), value)
	}
	f := headerField{string(name), string(value)}
	e.add(f)
	b = appendLiteralName(b, 0x40, 6, name)
	if n := int(hpack.HuffmanEncodeLength(f.value)); n < len(value) {
		return hpack.AppendHuffmanString(appendInt(b, 0x80, 7, n), f.value)
	}
	return appendRawString(b, value)
}

// appendLiteralName begins a literal of the kind that first says.
func appendLiteralName(b []byte, first byte, bits int, name []byte) []byte {
	if i := staticIndexByName[string(name)]; i > 0 {
		return appendInt(b, first, bits, i)
	}
	return appendRawString(append(b, first), name)
}

func appendRawString(b, text []byte) []byte { return append(appendInt(b, 0, 7, len(text)), text...) }

// appendInt appends one that begins in so many bits of first.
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
