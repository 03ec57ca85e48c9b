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

// field is one as HPACK has it.
type field struct{ name, value string }

// fieldOverhead is by how much a field counts as larger than its name and value.
const fieldOverhead = 32

func (f field) size() int { return len(f.name) + len(f.value) + fieldOverhead }

// static is the static table, by index; there is no 0.
var static = func() (t [62]field) {
	d := hpack.NewDecoder(0, nil)
	for i := 1; i < len(t); i++ {
		f, _ := d.DecodeFull([]byte{0x80 | byte(i)})
		t[i] = field{f[0].Name, f[0].Value}
	}
	return t
}()

// table is a dynamic table.
type table struct {
	fields     []field // the newest is the last
	size, most int
}

func (t *table) add(f field) {
	t.fields, t.size = append(t.fields, f), t.size+f.size()
	t.resize(t.most)
}

func (t *table) resize(most int) {
	n := 0
	for t.most = most; t.size > most; n++ {
		t.size -= t.fields[n].size()
	}
	t.fields = slices.Delete(t.fields, 0, n)
}

func (t *table) at(i int) (f field, ok bool) {
	if i < len(static) {
		return static[i], i > 0
	}
	if i -= len(static); i < len(t.fields) {
		return t.fields[len(t.fields)-1-i], true
	}
	return field{}, false
}

// list is a block, decoded. Its strings hold for as long as the block does, and until free.
type list struct {
	fields []field
	size   int          // of all; of a list that is too large, more than its limit, and fields has only the first
	text   bytes.Buffer // what was in Huffman's code
}

var lists = sync.Pool{New: func() any { return new(list) }}

func (l *list) free() {
	clear(l.fields)
	l.fields, l.size = l.fields[:0], 0
	l.text.Reset()
	lists.Put(l)
}

// decode reads a block into l, and reports whether it is one. Fields beyond most bytes change only the table: so the work depends on
// the size of the block, and not on what it stands for.
func (t *table) decode(block []byte, l *list, most int) bool {
	r := blockReader{rest: block, text: &l.text}
	for len(r.rest) > 0 && !r.bad {
		var f field
		switch first := r.rest[0]; {
		case first&0x80 != 0:
			f = r.indexed(t, r.number(7))
		case first&0x40 != 0:
			i := r.number(6)
			if f = r.literal(t, i); i == 0 {
				f.name = strings.Clone(f.name)
			}
			f.value = strings.Clone(f.value)
			t.add(f)
		case first&0x20 != 0:
			size := r.number(5)
			if size > tableSize || l.size > 0 {
				return false
			}
			t.resize(size)
			continue
		default:
			f = r.literal(t, r.number(4))
		}
		if l.size <= most {
			l.fields, l.size = append(l.fields, f), l.size+f.size()
		}
	}
	return !r.bad
}

// blockReader reads the parts of a block. What it cannot read is zero, and makes it bad.
type blockReader struct {
	rest []byte
	text *bytes.Buffer
	bad  bool
}

// number reads one that begins in so many bits of the next byte (section 5.1). None that makes sense has more than 28.
func (r *blockReader) number(bits int) int {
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
	r.bad = true
	return 0
}

func (r *blockReader) string() string {
	huffman := len(r.rest) > 0 && r.rest[0]&0x80 != 0
	n := r.number(7)
	if n > len(r.rest) {
		r.bad = true
		return ""
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	if huffman {
		from := r.text.Len()
		if _, err := hpack.HuffmanDecode(r.text, b); err != nil {
			r.bad = true
		}
		b = r.text.Bytes()[from:]
	}
	return unsafe.String(unsafe.SliceData(b), len(b))
}

func (r *blockReader) indexed(t *table, i int) field {
	f, ok := t.at(i)
	r.bad = r.bad || !ok
	return f
}

// literal reads a field whose name has that index, or follows if that is 0.
func (r *blockReader) literal(t *table, i int) (f field) {
	if i == 0 {
		f.name = r.string()
	} else {
		f.name = r.indexed(t, i).name
	}
	f.value = r.string()
	return f
}
