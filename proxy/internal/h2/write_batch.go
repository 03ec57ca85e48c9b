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
func (d *writeBatch) add(c *Conn) {
	d.mu.Lock()
	d.conns[d.n] = c
	d.n++
	mustSend := d.n == maxBatchConns
	if d.n == 1 {
		d.mu.Unlock()
		runtime.Gosched()
		d.mu.Lock()
		mustSend = d.conns[0] == c
	}
	if !mustSend {
		d.mu.Unlock()
		return
	}
	conns, n := d.conns, d.n
	clear(d.conns[:n])
	d.n = 0
	d.mu.Unlock()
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
