package h2c

import (
	"io"
	"os"
	"sync"
	"time"

	"backhand/proxy/internal/codec/socket"
)

// pausableBody adds resumable read deadlines to a net/http body. A goroutine reads the body on
// demand, at most one buffer ahead.
type pausableBody struct {
	body     io.Reader
	deadline bodyDeadline

	buf         *socket.Buffer // owned by the goroutine while readPending
	err         error          // ended the reading; owned like buf
	readPending bool
	readRequest chan struct{}
	readDone    chan struct{} // capacity 1
	exited      chan struct{} // closed when the goroutine ends; nil if it never started
}

// bodyBufferSize is the default size of an HTTP/2 frame.
const bodyBufferSize = 16 << 10

// Read must not be called concurrently. With an empty p, it waits for data or the end.
func (b *pausableBody) Read(p []byte) (int, error) {
	for {
		passed := b.deadline.wait()
		select {
		case <-passed:
			return 0, os.ErrDeadlineExceeded
		default:
		}
		if !b.readPending {
			if n, err := b.readBuffered(p); n > 0 || err != nil || (b.buf != nil && !b.buf.Empty()) {
				return n, err
			}
			b.startRead()
		}
		select {
		case <-b.readDone:
			b.readPending = false
		case <-passed:
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func (b *pausableBody) readBuffered(p []byte) (int, error) {
	if b.buf == nil {
		return 0, b.err
	}
	n := copy(p, b.buf.Take(len(p)))
	if b.buf.Empty() {
		return n, b.err
	}
	return n, nil
}

// startRead makes the goroutine read once more.
func (b *pausableBody) startRead() {
	if b.exited == nil {
		b.buf = socket.NewBuffer(bodyBufferSize)
		b.readRequest = make(chan struct{})
		b.readDone = make(chan struct{}, 1)
		b.exited = make(chan struct{})
		go b.run()
	}
	b.readPending = true
	b.readRequest <- struct{}{}
}

func (b *pausableBody) run() {
	defer close(b.exited)
	for range b.readRequest {
		b.buf.Reset()
		n, err := b.body.Read(b.buf.Space())
		b.buf.Add(n)
		b.err = err
		b.readDone <- struct{}{}
	}
}

// stop ends the goroutine. interrupt must unblock a pending read. Read must not be running.
func (b *pausableBody) stop(interrupt func()) {
	b.deadline.set(time.Time{})
	if b.exited == nil {
		return
	}
	if b.readPending {
		interrupt()
	}
	close(b.readRequest)
	<-b.exited
	b.buf.Release()
	b.buf = nil
}

// done reports whether the body was read to its end. Read must not be running.
func (b *pausableBody) done() bool { return !b.readPending && b.err == io.EOF }

// bodyDeadline is a deadline that can be changed while goroutines wait for it.
type bodyDeadline struct {
	mu      sync.Mutex
	at      time.Time     // zero: none
	expired chan struct{} // closed when at has passed
	closed  bool          // expired is closed
	timer   *time.Timer
}

// wait returns a channel that is closed when the deadline has passed.
func (d *bodyDeadline) wait() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.expired == nil {
		d.expired = make(chan struct{})
	}
	return d.expired
}

func (d *bodyDeadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.at = t
	if d.closed || d.expired == nil {
		d.expired, d.closed = make(chan struct{}), false
	}
	left := time.Until(t)
	switch {
	case t.IsZero():
		if d.timer != nil {
			d.timer.Stop()
		}
	case left <= 0:
		d.expire()
	case d.timer == nil:
		d.timer = time.AfterFunc(left, d.fire)
	default:
		d.timer.Reset(left)
	}
}

// fire is called by the timer, possibly after the deadline has changed.
func (d *bodyDeadline) fire() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.at.IsZero() && !time.Now().Before(d.at) {
		d.expire()
	}
}

func (d *bodyDeadline) expire() {
	if !d.closed {
		close(d.expired)
		d.closed = true
	}
}
