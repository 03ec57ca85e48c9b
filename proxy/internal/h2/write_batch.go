package h2

import (
	"runtime"
	"sync"
)

// writeBatch are the connections that have little to send, and are about to. Who flushes first lets all go on who are ready to run, and then
// sends for all of them: the others need not run again for it.
type writeBatch struct {
	mu    sync.Mutex
	n     int
	conns [maxBatchConns]*Conn
}

// What one stream does for other connections is bounded, since other cores could do it meanwhile.
const (
	maxBatchConns   = 32
	maxBatchedBytes = maxFrameSize
)

// add is called without the mutex of any connection.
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
