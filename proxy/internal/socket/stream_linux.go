package socket

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// writeNonblocking writes as much of writeBufs as it can without blocking, and advances them.
func (s *Stream) writeNonblocking(fd uintptr) {
	pieces := s.writeBufs[:s.numWriteBufs]
	for {
		var n int
		var err error
		if len(pieces) == 1 {
			n, err = send(fd, pieces[0])
		} else {
			n, err = unix.Writev(int(fd), pieces)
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
