package h2

import (
	"runtime"
	"sync"
)

// due are the connections that have little to send, and are about to. Who flushes first lets all go on who are ready to run, and then
// sends for all of them: the others need not run again for it.
type due struct {
	mu    sync.Mutex
	n     int
	conns [dueMost]*Conn
}

// What one stream does for other connections is bounded, since other cores could do it meanwhile.
const (
	dueMost   = 32
	littleOut = frameSize
)

// add is called without the mutex of any connection.
func (d *due) add(c *Conn) {
	d.mu.Lock()
	d.conns[d.n] = c
	d.n++
	leave := d.n == dueMost
	if d.n == 1 {
		d.mu.Unlock()
		runtime.Gosched()
		d.mu.Lock()
		leave = d.conns[0] == c
	}
	if !leave {
		d.mu.Unlock()
		return
	}
	conns, n := d.conns, d.n
	clear(d.conns[:n])
	d.n = 0
	d.mu.Unlock()
	for _, c := range conns[:n] {
		c.sendDue()
	}
}

func (c *Conn) sendDue() {
	defer c.others.Done()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.claimed = false
	c.send()
}
