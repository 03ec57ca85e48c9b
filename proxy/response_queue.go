package proxy

import (
	"cmp"
	"io"
	"runtime/debug"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/spool"
	"backhand/proxy/internal/routing/filter"
)

// responseQueue is the filter.Body of a buffered response. It accepts the body at the member's
// speed, while its goroutine sends it at the client's speed. That goroutine is the only writer to
// the client until wait returns.
type responseQueue struct {
	h        *Proxy
	out      filter.Body
	timeouts *timeoutState // woken if the client fails
	pipe     *spool.Pipe
	trailers []h1.Field
	sent     chan error
}

// startResponseQueue starts sending the headers and the queued body to out.
func (h *Proxy) startResponseQueue(cfg spool.Config, out filter.Body, t *timeoutState) *responseQueue {
	q := &responseQueue{h: h, out: out, timeouts: t, pipe: h.spool.NewPipe(cfg), sent: make(chan error, 1)}
	t.wakeable = true
	go func() { q.sent <- q.send() }()
	return q
}

func (q *responseQueue) Write(p []byte) error {
	if err := q.pipe.Write(p); err != nil {
		return failure.New(failure.ClientGone, err)
	}
	return nil
}

// Flush does nothing, because the goroutine flushes whenever it has sent all queued data.
func (q *responseQueue) Flush() error { return nil }

// Finish keeps the trailers for wait.
func (q *responseQueue) Finish(trailers []h1.Field) error {
	q.trailers = trailers
	return nil
}

// wait sends the rest of the body. It finishes the response unless readErr, the error from reading
// the member's body, is set. It returns the first error.
func (q *responseQueue) wait(readErr error) error {
	q.pipe.CloseWrite()
	if err := cmp.Or(<-q.sent, readErr); err != nil {
		return failure.WrapClientError(err)
	}
	return failure.WrapClientError(q.out.Finish(q.trailers))
}

func (q *responseQueue) send() (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = failure.Newf(failure.BufferFailed, "panic: %v", r)
			q.h.cfg.Log.Error("panic while sending a buffered response; please report it",
				"panic", r, "stack", string(debug.Stack()))
		}
		q.pipe.CloseRead()
		if err != nil {
			q.timeouts.clientGone.Store(true)
			q.timeouts.waker.wake()
		}
	}()
	delay := newFlushDelay(q.out, bufferedFlush)
	if err := q.out.Flush(); err != nil { // the headers
		return err
	}
	for {
		block, err := q.pipe.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return failure.New(failure.BufferFailed, err)
		}
		err = q.out.Write(block.Data())
		block.Release()
		if err != nil {
			return err
		}
		if delay == nil {
			err = q.out.Flush()
		} else if wait := delay.remaining(q.h.cfg.Now()); wait <= 0 || !q.pipe.Wait(wait) {
			err = delay.flush()
		}
		if err != nil {
			return err
		}
	}
}
