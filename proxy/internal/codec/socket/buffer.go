package socket

import "sync"

// Buffer is a pooled byte buffer. Its unconsumed data is b[r:w].
type Buffer struct {
	b    []byte
	r, w int
}

// bufferSizes are the size classes. The first fits most header sections, the second small
// responses, and the last the largest single write of an HTTP/2 connection.
var bufferSizes = [...]int{2 << 10, 4 << 10, 16 << 10, 68 << 10, 152 << 10}

// DefaultBufferSize is the default buffer size.
const DefaultBufferSize = 4 << 10

var bufferPools = [len(bufferSizes)]sync.Pool{}

// NewBuffer returns an empty buffer of at least n bytes.
func NewBuffer(n int) *Buffer {
	for i, size := range &bufferSizes {
		if n > size {
			continue
		}
		if b, ok := bufferPools[i].Get().(*Buffer); ok {
			b.r, b.w = 0, 0
			return b
		}
		return &Buffer{b: make([]byte, size)}
	}
	return &Buffer{b: make([]byte, n)}
}

// Release returns the buffer to its pool. b may be nil.
func (b *Buffer) Release() {
	if b == nil {
		return
	}
	for i, size := range &bufferSizes {
		if len(b.b) == size {
			bufferPools[i].Put(b)
			return
		}
	}
}

// BufferOf returns a buffer with a copy of p, or nil if p is empty.
func BufferOf(p []byte) *Buffer {
	if len(p) == 0 {
		return nil
	}
	b := NewBuffer(len(p))
	b.w = copy(b.b, p)
	return b
}

// Data returns the unconsumed bytes. The caller may append to them; see [Buffer.SetData].
func (b *Buffer) Data() []byte { return b.b[b.r:b.w] }

// Space returns the free space after Data; see Add.
func (b *Buffer) Space() []byte { return b.b[b.w:] }

// Len returns the length of Data.
func (b *Buffer) Len() int { return b.w - b.r }

// Add records that n bytes were written to Space.
func (b *Buffer) Add(n int) { b.w += n }

// SetData replaces the contents with data, which is typically the result of appending to Data.
func (b *Buffer) SetData(data []byte) {
	b.b = data[:cap(data)]
	b.r = 0
	b.w = len(data)
}

// Take consumes and returns up to n bytes. They are valid until the next write to the buffer.
func (b *Buffer) Take(n int) []byte {
	p := b.b[b.r : b.r+min(n, b.w-b.r)]
	b.r += len(p)
	return p
}

// Reset empties the buffer.
func (b *Buffer) Reset() { b.r, b.w = 0, 0 }

// Empty reports whether the buffer has no data.
func (b *Buffer) Empty() bool { return b.r == b.w }

// Grown moves the data to a buffer of twice the size, capped at maxSize but rounded up to a size
// class, and releases b. It returns nil if b has reached maxSize.
func (b *Buffer) Grown(maxSize int) *Buffer {
	if len(b.b) >= maxSize {
		return nil
	}
	g := NewBuffer(min(2*len(b.b), maxSize))
	g.w = copy(g.b, b.Data())
	b.Release()
	return g
}

// WithSpace returns b, or replaces and releases it, so that n more bytes fit. b may be nil.
func (b *Buffer) WithSpace(n int) *Buffer {
	if b == nil {
		return NewBuffer(n)
	}
	if len(b.Space()) >= n {
		return b
	}
	g := NewBuffer(max(b.Len()+n, b.Len()*5/4))
	g.w = copy(g.b, b.Data())
	b.Release()
	return g
}

// Append appends p and returns the buffer, which it may replace as [Buffer.WithSpace] does.
func (b *Buffer) Append(p []byte) *Buffer {
	b = b.WithSpace(len(p))
	b.w += copy(b.Space(), p)
	return b
}
