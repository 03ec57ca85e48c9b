package socket

import "syscall"

// writeNonblocking writes as much of writeBufs as it can without blocking, and advances them.
func (s *Stream) writeNonblocking(fd uintptr) {
	pieces := s.writeBufs[:s.numWriteBufs]
	for {
		var n int
		var err error
		if len(pieces) == 1 {
			n, err = send(fd, pieces[0], uintptr(s.sendFlags))
		} else {
			n, err = sendPieces(fd, pieces, uintptr(s.sendFlags))
		}
		switch {
		case err == syscall.EINTR:
			continue
		case err == syscall.EAGAIN:
			return
		case err != nil:
			s.writeErr = err
			return
		}
		for i := range pieces {
			k := min(n, len(pieces[i]))
			pieces[i] = pieces[i][k:]
			n -= k
		}
		return
	}
}

// HoldUntilClose lets the kernel delay the next write, so that it shares a packet with the FIN of
// Close. Close or a half-close must follow at once.
func (s *Stream) HoldUntilClose() {
	if s.tcp != nil {
		s.sendFlags = syscall.MSG_MORE
	}
}

// Close closes the connection.
func (s *Stream) Close() error {
	if s.sendFlags != 0 {
		_ = s.tcp.CloseWrite() // with unread input, closing alone would drop the delayed write
	}
	return s.nc.Close()
}
