package agent

import (
	"backhand/gossip/node"
)

// countWebServerConnections completes the status of this node if it only announces and is draining.
// Its agent sees no requests, so the web server's open connections are the only sign of them.
func (a *Agent) countWebServerConnections(s *Standing) {
	if !a.opt.Announce || s.State != node.Draining.String() {
		return
	}
	n, err := a.network.CountClients(a.config.Load().Node.Address)
	if err != nil {
		a.log.Warn("cannot count the web server's connections", "error", err)
		return
	}
	s.Requests, s.Connections = n, true
}
