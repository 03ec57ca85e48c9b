package accesslog

import (
	"bytes"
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
	"backhand/gossip/finding"
	"backhand/proxy"
)

// writer writes one line per selected request; see combinedFormatter and jsonFormatter.
//
// Lines are formatted and queued by the request's goroutine, and written in batches by writeLoop at
// least once per second. Requests never wait for the disk: if it is slow or full, lines are dropped
// and counted. Writes to a file contain only whole lines, so several agents and logrotate's copies
// can share it.
type writer struct {
	path     string
	filter   filter
	json     *jsonFormatter // nil for the combined format
	combined sync.Pool      // of *combinedFormatter
	queue    lineQueue
	reopen   chan struct{}
	quit     chan struct{}
	lost     atomic.Uint64
	log      *slog.Logger
	failure  atomic.Pointer[finding.Finding] // nil while writing works
	stall    atomic.Pointer[finding.Finding] // nil unless writing is blocked
	progress atomic.Uint64                   // advances unless writeLoop is blocked

	// Used only by writeLoop.
	out         io.WriteCloser
	partialLine bool // a short write left the last line unterminated
}

const (
	maxFieldBytes  = 4096 // before escaping
	flushInterval  = time.Second
	reopenInterval = 10 * time.Second // retry interval after a failed open
)

// openWriter opens the log file, or standard output for "-". For "" it returns a nil writer, whose
// methods do nothing. A failed open is retried later rather than reported, since requests can be
// served without a log.
func openWriter(cfg config.Log, log *slog.Logger) *writer {
	if cfg.Access == "" {
		return nil
	}
	l := &writer{
		path: cfg.Access, queue: newLineQueue(), reopen: make(chan struct{}, 1), quit: make(chan struct{}), log: log,
	}
	l.filter = filter{minStatus: cfg.MinStatus, minDuration: cfg.MinDuration}
	l.combined.New = func() any { return new(combinedFormatter) }
	if fields := Fields(cfg); fields != nil {
		l.json = newJSONFormatter(l.add)
		l.json.fields = *fields
	}
	out, err := l.open()
	if err != nil {
		out = unopenedFile{err}
		l.recordResult(err)
	}
	l.out = out
	return l
}

// recordResult sets or clears the finding after an open or write.
func (l *writer) recordResult(err error) {
	switch {
	case err == nil:
		l.failure.Store(nil)
	case l.failure.Load() == nil:
		problem := fmt.Sprintf("cannot write the access log, so lines are being lost: %v", err)
		l.failure.Store(new(finding.New(finding.Log, problem, "check that the disk is not full or "+
			"read-only, that the agent's user can write the file, and that a pipe has a reader", time.Now())))
	}
}

// unopenedFile is a placeholder for a file that could not be opened.
type unopenedFile struct{ error }

// Write returns the error from opening the file.
func (u unopenedFile) Write([]byte) (int, error) { return 0, u.error }

// Close does nothing.
func (unopenedFile) Close() error { return nil }

func (l *writer) open() (io.WriteCloser, error) {
	// Opening a standard stream by name fails if it is the journal's socket or another user's pipe.
	switch l.path {
	case "-", "/dev/stdout":
		return l.wrapStream(os.Stdout, nopCloser{os.Stdout}), nil
	case "/dev/stderr":
		return l.wrapStream(os.Stderr, nopCloser{os.Stderr}), nil
	}
	if err := os.MkdirAll(filepath.Dir(l.path), 0o750); err != nil {
		return nil, err
	}
	// Without O_NONBLOCK, a named pipe without a reader would block startup.
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND|syscall.O_NONBLOCK, 0o640)
	if err != nil {
		return nil, err
	}
	return l.wrapStream(f, f), nil
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// Reopen asks writeLoop to reopen the file after it has been rotated.
func (l *writer) Reopen() {
	if l == nil {
		return
	}
	select {
	case l.reopen <- struct{}{}:
	default: // already requested
	}
}

// Log queues the line for a finished request. It does not retain o.
func (l *writer) Log(o *proxy.Outcome) {
	switch {
	case l == nil || !l.filter.selects(o):
	case l.json != nil:
		l.json.log(o)
	default:
		c := l.combined.Get().(*combinedFormatter)
		l.add(c.render(o))
		l.combined.Put(c)
	}
}

// add queues a copy of line, or counts it as lost.
func (l *writer) add(line []byte) {
	if !l.queue.add(line) {
		l.lost.Add(1)
	}
}

// Lost returns the number of dropped lines.
func (l *writer) Lost() uint64 {
	if l == nil {
		return 0
	}
	return l.lost.Load()
}

// writeLoop writes queued lines until stop is called, and then flushes the queue.
func (l *writer) writeLoop() {
	flush := time.NewTicker(flushInterval)
	defer flush.Stop()
	retry := time.NewTicker(reopenInterval)
	defer retry.Stop()
	for {
		l.progress.Add(1)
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

// close closes the file of a writer that was never run.
func (l *writer) close() {
	if l != nil {
		_ = l.out.Close()
	}
}

// stop makes run flush and return. Later lines are lost. It may be called only once.
func (l *writer) stop() {
	if l != nil {
		close(l.quit)
	}
}

// writeChunks writes a fixed number of chunks, so that new lines cannot keep it busy forever.
func (l *writer) writeChunks(chunks int) {
	for range chunks {
		c := l.queue.pop()
		l.writeLines(c)
		l.queue.release(c)
		l.progress.Add(1)
	}
}

// writeLines writes lines and counts those not written completely as lost.
func (l *writer) writeLines(lines []byte) {
	written, err := 0, error(nil)
	if l.partialLine {
		_, err = l.out.Write([]byte("\n"))
		if err == nil {
			l.partialLine = false
		}
	}
	if err == nil {
		written, err = l.out.Write(lines)
	}
	if err != nil {
		l.lost.Add(uint64(bytes.Count(lines[written:], []byte("\n"))))
		l.partialLine = l.partialLine || (written > 0 && lines[written-1] != '\n')
	}
	l.recordResult(err)
}

// reopenFile switches to a newly opened file, or keeps the old one if that fails.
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
