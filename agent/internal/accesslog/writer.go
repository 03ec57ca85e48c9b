package accesslog

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/proxy"
	"backhand/status"
)

// writer writes a line for each request that has ended, never two: see combinedLine and jsonLines for what is in it.
//
// The line is made and queued while the request ends, and written by a goroutine of its own, some hundred lines at a time
// and at least once a second. Nobody waits for the disk: if it is too slow or full, lines are lost and counted, not
// requests delayed. A line is written whole or lost, so that several agents and logrotate's copies may share a file.
type writer struct {
	path     string
	json     *jsonFormatter // nil: combined
	combined sync.Pool      // of *combinedLine
	queue    lineQueue
	reopen   chan struct{}
	quit     chan struct{}
	lost     atomic.Uint64
	log      *slog.Logger
	failure  atomic.Pointer[status.Finding] // nil: all is well

	// Only run uses these.
	out         io.WriteCloser
	partialLine bool // the last line in out has no end, since the disk was full
}

const (
	maxFieldBytes  = 4096 // bytes of a text that a line has at most, before it is escaped
	flushInterval  = time.Second
	reopenInterval = 10 * time.Second // a file that could not be opened is tried again
)

// openWriter opens the file, or standard output for "-". For "" it returns nil, whose methods do nothing. A file that cannot be
// opened now is tried again: requests need none.
func openWriter(cfg config.Log, log *slog.Logger) *writer {
	if cfg.Access == "" {
		return nil
	}
	l := &writer{
		path: cfg.Access, queue: newLineQueue(), reopen: make(chan struct{}, 1), quit: make(chan struct{}), log: log,
	}
	l.combined.New = func() any { return new(combinedFormatter) }
	if cfg.Format == config.LogJSON {
		l.json = newJSONFormatter(l.add)
	}
	out, err := l.open()
	if err != nil {
		out = unopenedFile{err}
		l.recordResult(err)
	}
	l.out = out
	return l
}

// findingKind is the kind of the findingKind that lines are being lost.
const findingKind = "log"

// recordResult takes in how opening or writing went.
func (l *writer) recordResult(err error) {
	switch {
	case err == nil:
		l.failure.Store(nil)
	case l.failure.Load() == nil:
		problem := fmt.Sprintf("cannot write the access log, so lines are being lost: %v", err)
		l.failure.Store(new(component.NewFinding(findingKind, problem, "check that the disk is not full or "+
			"read-only, that the agent's user can write the file, and that a pipe has a reader", time.Now())))
	}
}

// unopenedFile stands for a file until it can be opened.
type unopenedFile struct{ error }

// Write says why it cannot be.
func (u unopenedFile) Write([]byte) (int, error) { return 0, u.error }

// Close has nothing to close.
func (unopenedFile) Close() error { return nil }

func (l *writer) open() (io.WriteCloser, error) {
	if l.path == "-" {
		return nopCloser{os.Stdout}, nil
	}
	if err := os.MkdirAll(filepath.Dir(l.path), 0o750); err != nil {
		return nil, err
	}
	// Without O_NONBLOCK, a named pipe that nobody reads would hold up the start.
	return os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND|syscall.O_NONBLOCK, 0o640)
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// Reopen makes the writer go on in a new file of the same name: logrotate has moved the old one.
func (l *writer) Reopen() {
	if l == nil {
		return
	}
	select {
	case l.reopen <- struct{}{}:
	default: // one is under way
	}
}

// Log queues the line of a request that has ended. It keeps nothing of o.
func (l *writer) Log(o *proxy.Outcome) {
	switch {
	case l == nil:
	case l.json != nil:
		l.json.log(o)
	default:
		c := l.combined.Get().(*combinedFormatter)
		l.add(c.render(o))
		l.combined.Put(c)
	}
}

// add queues a copy of a line.
func (l *writer) add(line []byte) {
	if !l.queue.add(line) {
		l.lost.Add(1)
	}
}

// Lost returns how many lines were not written.
func (l *writer) Lost() uint64 {
	if l == nil {
		return 0
	}
	return l.lost.Load()
}

// run writes until stop is called, and then what is still queued.
func (l *writer) run(context.Context) {
	if l == nil {
		return
	}
	flush := time.NewTicker(flushInterval)
	defer flush.Stop()
	retry := time.NewTicker(reopenInterval)
	defer retry.Stop()
	for {
		select {
		case <-l.queue.full:
			l.writeChunks(l.queue.fullChunks())
		case <-flush.C:
			l.writeChunks(l.queue.pendingChunks())
		case <-l.reopen:
			l.writeChunks(l.queue.pendingChunks())
			l.reopenFile()
		case <-retry.C:
			if _, isUnopened := l.out.(unopenedFile); isUnopened {
				l.reopenFile()
			}
		case <-l.quit:
			l.queue.close()
			l.writeChunks(l.queue.pendingChunks())
			_ = l.out.Close()
			return
		}
	}
}

// close closes the file of a log that never ran.
func (l *writer) close() {
	if l != nil {
		_ = l.out.Close()
	}
}

// stop makes run write what is queued and end. What is logged later is lost. It may be called once.
func (l *writer) stop() {
	if l != nil {
		close(l.quit)
	}
}

// writeChunks writes that many chunks; those that are added meanwhile must not keep it for ever.
func (l *writer) writeChunks(chunks int) {
	for range chunks {
		c := l.queue.pop()
		l.writeLines(c)
		l.queue.release(c)
	}
}

// writeLines writes what it can. The lines that did not get out whole are lost.
func (l *writer) writeLines(lines []byte) {
	written, err := 0, error(nil)
	if l.partialLine {
		if _, err = l.out.Write([]byte("\n")); err == nil {
			l.partialLine = false
		}
	}
	if err == nil {
		written, err = l.out.Write(lines)
	}
	if err != nil {
		l.lost.Add(uint64(bytes.Count(lines[written:], []byte("\n"))))
		l.partialLine = l.partialLine || written > 0 && lines[written-1] != '\n'
	}
	l.recordResult(err)
}

// reopenFile goes on in a fresh file. If there can be none, the old one is better than nothing.
func (l *writer) reopenFile() {
	out, err := l.open()
	if err != nil {
		if _, isUnopened := l.out.(unopenedFile); !isUnopened {
			l.log.Error("cannot reopen the access log; still writing to the old file", "err", err)
		}
		return
	}
	_ = l.out.Close()
	l.out, l.partialLine = out, false
	l.recordResult(nil)
}
