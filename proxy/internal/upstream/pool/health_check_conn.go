package pool

import (
	"net"
	"sync"
)

// DialHealthCheck calls dial, which connects to addr, and returns its connection, which belongs to
// no pool. If pooled connections hold the worker that it needs, they are closed.
func (ps *Set) DialHealthCheck(network, addr string, dial func() (net.Conn, error)) (net.Conn, error) {
	file := ""
	if network == "unix" {
		file = addr
	}
	nc, a, err := ps.dialTracked(nil, file, dial)
	if a == nil {
		return nc, err
	}
	ps.scheduleSweep(ps.Config.Now().Add(UnusedPoolTTL)) // to forget the server
	return &healthCheckConn{Conn: nc, arrival: a}, nil
}

// healthCheckConn reports its first data and its end to the server's accept queue.
type healthCheckConn struct {
	net.Conn
	arrival          *arrival
	answered, closed sync.Once
}

func (c *healthCheckConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.answered.Do(c.arrival.markAccepted)
	}
	return n, err
}

func (c *healthCheckConn) Close() error {
	a := c.arrival
	timedOut := a.server.set.Config.Now().Sub(a.connectedAt) > maxProbeDelay
	c.closed.Do(func() { a.markClosed(timedOut) })
	return c.Conn.Close()
}
