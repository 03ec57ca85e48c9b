package socket

// Buffered reports whether the stream holds a buffer. After LetGo that means: something was read and not taken.
func (s *Stream) Buffered() bool { return s.readBuf != nil }

// Data returns what was read and not taken.
func (s *Stream) Data() []byte {
	if s.readBuf == nil {
		return nil
	}
	return s.readBuf.Data()
}

// Take takes at most n bytes of Data. They hold until the stream is read from again, or lets go.
func (s *Stream) Take(n int) []byte {
	if s.readBuf == nil {
		return nil
	}
	return s.readBuf.Take(n)
}

// Full reports whether the buffer was filled to its end.
func (s *Stream) Full() bool { return s.readBuf != nil && s.readBuf.w == len(s.readBuf.b) }

// Unread makes a copy of p the Data of a stream that has none.
func (s *Stream) Unread(p []byte) { s.readBuf = BufferOf(p) }

// Reserve has the next Fill read into a buffer of n bytes, unless there is one.
func (s *Stream) Reserve(n int) {
	if s.readBuf == nil {
		s.readBuf = NewBuffer(n)
	}
}

// Detach gives the buffer to the caller, so that the first n bytes of Data stay where they are. The rest is copied to another one.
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

// Grow makes room for the next Fill, for which Data may move. The stream stays Full if it holds most bytes, or more.
func (s *Stream) Grow(maxSize int) {
	s.Compact()
	if s.Full() && len(s.readBuf.b) < maxSize {
		s.readBuf = s.readBuf.Grown(maxSize)
	}
}

// LetGo gives the buffer back if nothing is in it.
func (s *Stream) LetGo() {
	if s.readBuf != nil && s.readBuf.Empty() {
		s.readBuf.Release()
		s.readBuf = nil
	}
}

// Discard gives the buffer back, whatever is in it.
func (s *Stream) Discard() {
	s.readBuf.Release()
	s.readBuf = nil
}
