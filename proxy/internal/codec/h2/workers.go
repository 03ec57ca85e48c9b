package h2

import (
	"slices"
	"sync"
	"time"
)

// workerPool reuses handler goroutines, which saves growing a new stack for each stream. A worker
// exits after workerIdleTimeout without work, or when the server's last connection closes.
type workerPool struct {
	mu       sync.Mutex
	conns    int
	idle     []chan *Stream // one channel per idle worker; used as a stack
	unneeded int            // workers at the bottom of idle that were unused since timer started
	timer    *time.Timer    // nil if not running
}

const workerIdleTimeout = time.Second

func (w *workerPool) addConn() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conns++
}

func (w *workerPool) removeConn() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conns--
	if w.conns == 0 {
		w.stopIdle(len(w.idle))
	}
}

func (w *workerPool) start(s *Stream) {
	if next := w.popIdle(); next != nil {
		next <- s
	} else {
		go w.work(s)
	}
}

func (w *workerPool) popIdle() (next chan *Stream) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.idle); n > 0 {
		next, w.idle = w.idle[n-1], w.idle[:n-1]
		w.unneeded = min(w.unneeded, n-1)
	}
	return next
}

func (w *workerPool) work(s *Stream) {
	for next := make(chan *Stream, 1); s != nil; s = <-next {
		s.serve()
		w.markIdle(next)
	}
}

func (w *workerPool) markIdle(next chan *Stream) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.idle = append(w.idle, next)
	switch {
	case w.conns == 0:
		w.stopIdle(len(w.idle))
	case w.timer == nil:
		w.stopIdle(0)
	}
}

// stopIdle stops the n longest-idle workers and restarts the timer for the others.
func (w *workerPool) stopIdle(n int) {
	for _, next := range w.idle[:n] {
		close(next)
	}
	if w.timer != nil {
		w.timer.Stop()
	}
	w.idle, w.timer = slices.Delete(w.idle, 0, n), nil
	w.unneeded = len(w.idle)
	if w.unneeded > 0 {
		w.timer = time.AfterFunc(workerIdleTimeout, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.stopIdle(w.unneeded)
		})
	}
}
