package h2

import (
	"runtime"
	"sync"
)

// writeBatch collects connections with small pending writes. The first goroutine to flush yields to
// the other runnable goroutines and then writes for all, so they need not be scheduled again.
type writeBatch struct {
	mu    sync.Mutex
	n     int
	conns [maxBatchConns]*Conn
}

// Limits on the work done for other connections, which other cores could do in parallel.
const (
	maxBatchConns   = 32
	maxBatchedBytes = maxFrameSize
)

// add adds c to the batch. The caller must not hold any connection's mutex.
func (b *writeBatch) add(c *Conn) {
	b.mu.Lock()
	b.conns[b.n] = c
	b.n++
	mustSend := b.n == maxBatchConns
	if b.n == 1 {
		b.mu.Unlock()
		runtime.Gosched()
		b.mu.Lock()
		mustSend = b.conns[0] == c
	}
	if !mustSend {
		b.mu.Unlock()
		return
	}
	conns, n := b.conns, b.n
	clear(b.conns[:n])
	b.n = 0
	b.mu.Unlock()
	for _, c := range conns[:n] {
		c.sendBatched()
	}
}

func (c *Conn) sendBatched() {
	defer c.goroutines.Done()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inBatch = false
	c.sendNonblocking()
}
