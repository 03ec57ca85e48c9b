package h2

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/net/http2/hpack"

	"backhand/proxy/internal/codec/stream"
)

// HPACK (RFC 7541). Only the Huffman code and static table come from x/net, whose decoder and
// encoder each keep two maps per connection, even when idle, and allocate every literal.

// staticTable is the HPACK static table. Index 0 is unused.
var staticTable = func() (t [62]stream.Field) {
	d := hpack.NewDecoder(0, nil)
	for i := 1; i < len(t); i++ {
		f, _ := d.DecodeFull([]byte{0x80 | byte(i)})
		t[i] = stream.Field{Name: f[0].Name, Value: f[0].Value}
	}
	return t
}()

type dynamicTable struct {
	fields        []stream.Field // oldest first
	size, maxSize int
}

func (t *dynamicTable) add(f stream.Field) {
	t.fields, t.size = append(t.fields, f), t.size+f.Size()
	t.resize(t.maxSize)
}

func (t *dynamicTable) resize(maxSize int) {
	n := 0
	for t.maxSize = maxSize; t.size > maxSize; n++ {
		t.size -= t.fields[n].Size()
	}
	t.fields = slices.Delete(t.fields, 0, n)
}

func (t *dynamicTable) lookup(i int) (f stream.Field, ok bool) {
	if i < len(staticTable) {
		return staticTable[i], i > 0
	}
	i -= len(staticTable)
	if i < len(t.fields) {
		return t.fields[len(t.fields)-1-i], true
	}
	return stream.Field{}, false
}

// headerList is a decoded header block. Its strings may alias the block, and last until release.
type headerList struct {
	stream.FieldSection
	huffmanBuf bytes.Buffer // backs the Huffman-decoded strings
}

var headerListPool = sync.Pool{New: func() any { return new(headerList) }}

func (l *headerList) release() {
	clear(l.Fields)
	l.Fields, l.Size = l.Fields[:0], 0
	l.huffmanBuf.Reset()
	headerListPool.Put(l)
}

// decode decodes a header block into l and reports whether it is valid. Fields beyond maxSize bytes
// only update the table, so the work depends on the block's encoded size, not its decoded size.
func (t *dynamicTable) decode(block []byte, l *headerList, maxSize int) bool {
	r := hpackReader{rest: block, huffmanBuf: &l.huffmanBuf}
	for len(r.rest) > 0 && !r.failed {
		var f stream.Field
		switch first := r.rest[0]; {
		case first&0x80 != 0:
			f = r.lookupIndex(t, r.readInt(7))
		case first&0x40 != 0:
			i := r.readInt(6)
			f = r.readLiteral(t, i)
			if i == 0 {
				f.Name = strings.Clone(f.Name)
			}
			f.Value = strings.Clone(f.Value)
			t.add(f)
		case first&0x20 != 0:
			size := r.readInt(5)
			if size > maxTableSize || l.Size > 0 {
				return false
			}
			t.resize(size)
			continue
		default:
			f = r.readLiteral(t, r.readInt(4))
		}
		if l.Size <= maxSize {
			l.Add(f)
		}
	}
	return !r.failed
}

// hpackReader reads HPACK primitives. On invalid input it returns zero values and sets failed.
type hpackReader struct {
	rest       []byte
	huffmanBuf *bytes.Buffer
	failed     bool
}

// readInt reads an integer with a prefix of the given number of bits (RFC 7541, section 5.1). No
// legitimate value needs more than 28 bits.
func (r *hpackReader) readInt(bits int) int {
	prefix := 1<<bits - 1
	n := 0
	for i, c := range r.rest[:min(len(r.rest), 5)] {
		more := c&0x80 != 0
		if i == 0 {
			n = int(c) & prefix
			more = n == prefix
		} else {
			n += int(c&0x7f) << (7 * (i - 1))
		}
		if !more {
			r.rest = r.rest[i+1:]
			return n
		}
	}
	r.failed = true
	return 0
}

func (r *hpackReader) readString() string {
	huffman := len(r.rest) > 0 && r.rest[0]&0x80 != 0
	n := r.readInt(7)
	if n > len(r.rest) {
		r.failed = true
		return ""
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	if huffman {
		from := r.huffmanBuf.Len()
		if _, err := hpack.HuffmanDecode(r.huffmanBuf, b); err != nil {
			r.failed = true
		}
		b = r.huffmanBuf.Bytes()[from:]
	}
	return unsafe.String(unsafe.SliceData(b), len(b))
}

func (r *hpackReader) lookupIndex(t *dynamicTable, i int) stream.Field {
	f, ok := t.lookup(i)
	r.failed = r.failed || !ok
	return f
}

// readLiteral reads a literal field. Its name has table index i, or is a literal too if i is 0.
func (r *hpackReader) readLiteral(t *dynamicTable, i int) (f stream.Field) {
	if i == 0 {
		f.Name = r.readString()
	} else {
		f.Name = r.lookupIndex(t, i).Name
	}
	f.Value = r.readString()
	return f
}
