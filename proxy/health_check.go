package proxy

import "net"

// DialHealthCheck calls dial, which must connect to a member at the given network and address, and
// returns the connection for use in a health check. If the check has to wait because the handler's
// keep-alive connections hold all workers of that server, the handler closes them.
func (h *Proxy) DialHealthCheck(network, addr string, dial func() (net.Conn, error)) (net.Conn, error) {
	return h.pools.DialHealthCheck(network, addr, dial)
}
