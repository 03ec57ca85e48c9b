package main

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// logQueue writes the lines of a log without that anybody waits for its reader: a journal that hangs, or a terminal that was halted, would
// else stop whoever has something to say, such as the loop that makes the snapshots.
type logQueue struct {
	lines      chan []byte
	dropped    atomic.Int64
	quit, done chan struct{}
}

const (
	maxQueuedLogLines = 1024
	logFlushTimeout   = 5 * time.Second
)

// newQueuedLogger returns a log, and the function that writes what still waits, and ends it.
func newQueuedLogger(w io.Writer, asJSON bool, level slog.Leveler) (*slog.Logger, func()) {
	q := &logQueue{lines: make(chan []byte, maxQueuedLogLines), quit: make(chan struct{}), done: make(chan struct{})}
	go q.run(w, newLogger(w, asJSON, level))
	return newLogger(q, asJSON, level), q.flushAndStop
}

// Write queues a line, or counts it as lost.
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
			_, _ = w.Write(line) // there is nobody to tell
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

func (q *logQueue) flushAndStop() {
	close(q.quit)
	select {
	case <-q.done:
	case <-time.After(logFlushTimeout):
	}
}

// newLogger returns a log for people, or for programs.
func newLogger(w io.Writer, asJSON bool, level slog.Leveler) *slog.Logger {
	opts := &slog.HandlerOptions{Level: level}
	if asJSON {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}
