package accesslog

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync/atomic"
	"time"

	"backhand/gossip/finding"
)

// stallSeconds is how long the log may accept nothing before it counts as blocked.
const stallSeconds = 10

// run writes queued lines until stop is called, and then waits for the queue to be flushed as long
// as the log accepts data. A write to standard output or to a hung file system cannot be
// interrupted, so a blocked writeLoop is left behind. It ends if the write ever returns.
func (l *writer) run(context.Context) {
	if l == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.writeLoop()
	}()
	// Counting ticks instead of reading the clock keeps a pause of this process from counting.
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for seen, idleSeconds := uint64(0), 0; ; {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		if progress := l.progress.Load(); progress != seen {
			seen, idleSeconds = progress, 0
			l.stall.Store(nil)
			continue
		}
		idleSeconds++
		if idleSeconds < stallSeconds {
			continue
		}
		if l.stall.Load() == nil {
			l.stall.Store(new(finding.New(finding.Log,
				"writing to the access log is blocked, so lines are lost once the buffer is full",
				"restart the program that reads the log, or check its file system",
				time.Now().Add(-stallSeconds*time.Second))))
		}
		select {
		case <-l.quit:
			l.log.Error("the access log is blocked; not waiting for its buffered lines",
				"file", l.path, "bytes", l.queue.pendingBytes())
			return
		default:
		}
	}
}

// pipeBuf is PIPE_BUF: the largest write that a pipe does not interleave with those of others.
const pipeBuf = 4096

// streamWriter writes to a pipe, socket or terminal in small pieces, so that a slow reader can be
// told from a blocked one. Pieces end at the end of a line if possible.
type streamWriter struct {
	io.WriteCloser
	progress *atomic.Uint64
}

// wrapStream returns out, which writes to f, as a streamWriter unless f is a regular file.
func (l *writer) wrapStream(f *os.File, out io.WriteCloser) io.WriteCloser {
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		return out
	}
	return streamWriter{out, &l.progress}
}

// Write implements io.Writer.
func (s streamWriter) Write(lines []byte) (written int, err error) {
	for written < len(lines) && err == nil {
		piece := lines[written:min(len(lines), written+pipeBuf)]
		if end := bytes.LastIndexByte(piece, '\n'); end >= 0 {
			piece = piece[:end+1]
		}
		var n int
		n, err = s.WriteCloser.Write(piece)
		written += n
		s.progress.Add(1)
	}
	return written, err
}
