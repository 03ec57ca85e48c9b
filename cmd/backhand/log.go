package main

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// logQueue is a non-blocking log writer. Without it, a hung journal or a paused terminal would
// block every goroutine that logs, including the one that publishes snapshots.
type logQueue struct {
	lines      chan []byte
	dropped    atomic.Int64
	written    atomic.Int64
	quit, done chan struct{}
}

const (
	maxQueuedLogLines = 1024
	logFlushTimeout   = 5 * time.Second
)

// newQueuedLogger returns a non-blocking logger and a function that flushes and stops it.
func newQueuedLogger(w io.Writer, asJSON bool, level slog.Leveler) (*slog.Logger, func()) {
	q := &logQueue{lines: make(chan []byte, maxQueuedLogLines), quit: make(chan struct{}), done: make(chan struct{})}
	go q.run(w, newLogger(w, asJSON, level))
	return newLogger(q, asJSON, level), q.flushAndStop
}

// Write queues a line, or drops it if the queue is full.
func (q *logQueue) Write(line []byte) (int, error) {
	select {
	case q.lines <- bytes.Clone(line):
	default:
		q.dropped.Add(1)
	}
	return len(line), nil
}

func (q *logQueue) run(w io.Writer, direct *slog.Logger) {
	defer close(q.done)
	for {
		select {
		case line := <-q.lines:
			_, _ = w.Write(line) // there is nowhere to report the error
			q.written.Add(1)
			if n := q.dropped.Swap(0); n > 0 {
				direct.Warn("dropped log lines because the log reader is too slow", "lines", n)
			}
		case <-q.quit:
			if len(q.lines) == 0 {
				return
			}
		}
	}
}

// flushAndStop waits for the queued lines, unless the reader accepts none for logFlushTimeout.
func (q *logQueue) flushAndStop() {
	close(q.quit)
	for before := int64(-1); before != q.written.Load(); {
		before = q.written.Load()
		select {
		case <-q.done:
			return
		case <-time.After(logFlushTimeout):
		}
	}
}

func newLogger(w io.Writer, asJSON bool, level slog.Leveler) *slog.Logger {
	opts := &slog.HandlerOptions{Level: level}
	if asJSON {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}
