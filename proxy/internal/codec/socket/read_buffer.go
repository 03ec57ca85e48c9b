package socket

// Buffered reports whether the stream holds a buffer. After ReleaseIfEmpty it is never empty.
func (s *Stream) Buffered() bool { return s.readBuf != nil }

// Data returns the buffered, unconsumed input.
func (s *Stream) Data() []byte {
	if s.readBuf == nil {
		return nil
	}
	return s.readBuf.Data()
}

// Take consumes up to n bytes of Data. They are valid until the next read or buffer release.
func (s *Stream) Take(n int) []byte {
	if s.readBuf == nil {
		return nil
	}
	return s.readBuf.Take(n)
}

// Full reports whether the read buffer has no space left at its end.
func (s *Stream) Full() bool { return s.readBuf != nil && s.readBuf.w == len(s.readBuf.b) }

// Unread makes a copy of p the buffered input. The stream must have none.
func (s *Stream) Unread(p []byte) { s.readBuf = BufferOf(p) }

// Reserve allocates a read buffer of n bytes for the next Fill, unless the stream has one.
func (s *Stream) Reserve(n int) {
	if s.readBuf == nil {
		s.readBuf = NewBuffer(n)
	}
}

// TopUp moves Data to a buffer of at least size bytes, and adds the input that has arrived. It
// never waits. It drops a read error, which the next Fill may report as io.EOF.
func (s *Stream) TopUp(size int) {
	if s.raw == nil || s.readBuf == nil || len(s.readBuf.b) >= size {
		return
	}
	if s.topUpFunc == nil {
		s.topUpFunc = func(fd uintptr) { s.readNonblocking(fd) }
	}
	s.readBuf = s.readBuf.WithSpace(size - s.readBuf.Len())
	_ = s.raw.Control(s.topUpFunc) // the next Fill fails too
}

// Detach hands the read buffer to the caller, so that the first n bytes of Data remain valid. The
// stream keeps a copy of the rest.
func (s *Stream) Detach(n int) *Buffer {
	b := s.readBuf
	s.readBuf = BufferOf(b.Data()[n:])
	return b
}

// Compact moves Data to the front of its buffer.
func (s *Stream) Compact() {
	if b := s.readBuf; b != nil && b.r > 0 {
		b.w = copy(b.b, b.Data())
		b.r = 0
	}
}

// Grow makes space for the next Fill, up to a buffer of maxSize bytes. It may move Data.
func (s *Stream) Grow(maxSize int) {
	s.Compact()
	if s.Full() && len(s.readBuf.b) < maxSize {
		s.readBuf = s.readBuf.Grown(maxSize)
	}
}

// ReleaseIfEmpty releases the read buffer if it is empty.
func (s *Stream) ReleaseIfEmpty() {
	if s.readBuf != nil && s.readBuf.Empty() {
		s.readBuf.Release()
		s.readBuf = nil
	}
}

// Discard releases the read buffer and drops any data in it.
func (s *Stream) Discard() {
	s.readBuf.Release()
	s.readBuf = nil
}
