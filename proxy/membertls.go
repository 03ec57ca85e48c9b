package proxy

import (
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/pool"
)

// serverName returns the name that TLS is begun with, where that is up to the client: a server of which only the address is
// known may have several sites, and chooses by the name. "": it is the same for all clients.
func (at *attempt) serverName(p *pool.Pool) string {
	if !p.TakesAnyName() || at.toAgent || at.instead != nil {
		return ""
	}
	name := headers.HostName(at.x.toldHost())
	if !headers.ValidServerName(name) {
		return ""
	}
	return name
}
