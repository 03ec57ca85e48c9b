package socket

import "sync"

// Buffer is a piece of memory that is kept for the next who needs one. What has been read is b[r:w].
type Buffer struct {
	b    []byte
	r, w int
}

// The sizes of buffers: most heads fit into the first, small answers into the second, all that a connection of HTTP/2
// sends at once into the last.
var bufferSizes = [...]int{2 << 10, 4 << 10, 16 << 10, 68 << 10, 152 << 10}

// Ordinary is the size of what is made to be sent.
const Ordinary = 4 << 10

var bufferPools = [len(bufferSizes)]sync.Pool{}

// NewBuffer returns an empty buffer of at least n bytes.
func NewBuffer(n int) *Buffer {
	for i, size := range bufferSizes {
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

// Release gives the buffer back. nil is none.
func (b *Buffer) Release() {
	if b == nil {
		return
	}
	for i, size := range bufferSizes {
		if len(b.b) == size {
			bufferPools[i].Put(b)
			return
		}
	}
}

// BufferOf returns a buffer with a copy of p; nil if that is empty.
func BufferOf(p []byte) *Buffer {
	if len(p) == 0 {
		return nil
	}
	b := NewBuffer(len(p))
	b.w = copy(b.b, p)
	return b
}

// Data returns what is in it and was not taken. It may be appended to, see Keep.
func (b *Buffer) Data() []byte { return b.b[b.r:b.w] }

// Space returns the room behind Data, see Add.
func (b *Buffer) Space() []byte { return b.b[b.w:] }

// Len returns how long Data is.
func (b *Buffer) Len() int { return b.w - b.r }

// Add says that n bytes were written to Space.
func (b *Buffer) Add(n int) { b.w += n }

// Keep takes Data back, with what was appended to it.
func (b *Buffer) Keep(data []byte) { b.b, b.r, b.w = data[:cap(data)], 0, len(data) }

// Take takes at most n bytes. They hold until the buffer is written to.
func (b *Buffer) Take(n int) []byte {
	p := b.b[b.r : b.r+min(n, b.w-b.r)]
	b.r += len(p)
	return p
}

// Reset makes all of it Space.
func (b *Buffer) Reset() { b.r, b.w = 0, 0 }

// Empty reports whether there is no Data.
func (b *Buffer) Empty() bool { return b.r == b.w }

// Grown returns a buffer of at least twice the size, but never more than most, with what was read; b is given back. It
// returns nil if b is as large already.
func (b *Buffer) Grown(maxSize int) *Buffer {
	if len(b.b) >= maxSize {
		return nil
	}
	g := NewBuffer(min(2*len(b.b), maxSize))
	g.w = copy(g.b, b.Data())
	b.Release()
	return g
}

// WithRoom returns a buffer with the Data of b, which may be nil, and Space for n bytes. If it is another one, b is given back.
func (b *Buffer) WithRoom(n int) *Buffer {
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

// Append returns a buffer as WithRoom does, with p behind its Data.
func (b *Buffer) Append(p []byte) *Buffer {
	b = b.WithRoom(len(p))
	b.w += copy(b.Space(), p)
	return b
}
