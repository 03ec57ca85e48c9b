package h2

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/net/http2/hpack"
)

// HPACK (RFC 7541). Huffman's code and the static table are those of x/net. Its decoder and encoder are not used: they keep two
// maps each for every connection, however idle, and make a string of every literal.

// headerField is one as HPACK has it.
type headerField struct{ name, value string }

// headerFieldOverhead is by how much a field counts as larger than its name and value.
const headerFieldOverhead = 32

func (f headerField) size() int { return len(f.name) + len(f.value) + headerFieldOverhead }

// staticTable is the staticTable table, by index; there is no 0.
var staticTable = func() (t [62]headerField) {
	d := hpack.NewDecoder(0, nil)
	for i := 1; i < len(t); i++ {
		f, _ := d.DecodeFull([]byte{0x80 | byte(i)})
		t[i] = headerField{f[0].Name, f[0].Value}
	}
	return t
}()

// dynamicTable is a dynamic dynamicTable.
type dynamicTable struct {
	fields        []headerField // the newest is the last
	size, maxSize int
}

func (t *dynamicTable) add(f headerField) {
	t.fields, t.size = append(t.fields, f), t.size+f.size()
	t.resize(t.maxSize)
}

func (t *dynamicTable) resize(maxSize int) {
	n := 0
	for t.maxSize = maxSize; t.size > maxSize; n++ {
		t.size -= t.fields[n].size()
	}
	t.fields = slices.Delete(t.fields, 0, n)
}

func (t *dynamicTable) lookup(i int) (f headerField, ok bool) {
	if i < len(staticTable) {
		return staticTable[i], i > 0
	}
	if i -= len(staticTable); i < len(t.fields) {
		return t.fields[len(t.fields)-1-i], true
	}
	return headerField{}, false
}

// headerList is a block, decoded. Its strings hold for as long as the block does, and until free.
type headerList struct {
	fields     []headerField
	size       int          // of all; of a list that is too large, more than its limit, and fields has only the first
	huffmanBuf bytes.Buffer // what was in Huffman's code
}

var headerListPool = sync.Pool{New: func() any { return new(headerList) }}

func (l *headerList) release() {
	clear(l.fields)
	l.fields, l.size = l.fields[:0], 0
	l.huffmanBuf.Reset()
	headerListPool.Put(l)
}

// decode reads a block into l, and reports whether it is one. Fields beyond most bytes change only the table: so the work depends on
// the size of the block, and not on what it stands for.
func (t *dynamicTable) decode(block []byte, l *headerList, maxSize int) bool {
	r := hpackReader{rest: block, huffmanBuf: &l.huffmanBuf}
	for len(r.rest) > 0 && !r.failed {
		var f headerField
		switch first := r.rest[0]; {
		case first&0x80 != 0:
			f = r.lookupIndex(t, r.readInt(7))
		case first&0x40 != 0:
			i := r.readInt(6)
			if f = r.readLiteral(t, i); i == 0 {
				f.name = strings.Clone(f.name)
			}
			f.value = strings.Clone(f.value)
			t.add(f)
		case first&0x20 != 0:
			size := r.readInt(5)
			if size > maxTableSize || l.size > 0 {
				return false
			}
			t.resize(size)
			continue
		default:
			f = r.readLiteral(t, r.readInt(4))
		}
		if l.size <= maxSize {
			l.fields, l.size = append(l.fields, f), l.size+f.size()
		}
	}
	return !r.failed
}

// hpackReader reads the parts of a block. What it cannot read is zero, and makes it bad.
type hpackReader struct {
	rest       []byte
	huffmanBuf *bytes.Buffer
	failed     bool
}

// readInt reads one that begins in so many bits of the next byte (section 5.1). None that makes sense has more than 28.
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

func (r *hpackReader) lookupIndex(t *dynamicTable, i int) headerField {
	f, ok := t.lookup(i)
	r.failed = r.failed || !ok
	return f
}

// readLiteral reads a field whose name has that index, or follows if that is 0.
func (r *hpackReader) readLiteral(t *dynamicTable, i int) (f headerField) {
	if i == 0 {
		f.name = r.readString()
	} else {
		f.name = r.lookupIndex(t, i).name
	}
	f.value = r.readString()
	return f
}
