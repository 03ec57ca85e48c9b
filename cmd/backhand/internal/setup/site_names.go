package setup

import (
	"context"
	"net/netip"
	"slices"
	"strings"
)

// siteNames returns the host names in the configuration of a web server. It returns none for a
// program whose configuration it cannot read.
func siteNames(ctx context.Context, program string) (names []string) {
	server, known := webServers[program]
	if !known {
		return nil
	}
	sites, err := (&webServerMove{server: server}).readConfiguration(ctx)
	if err != nil {
		return nil
	}
	for _, u := range siteURLs("http", slices.Concat(sites.names, sites.httpsNames)) {
		name := strings.Trim(strings.TrimPrefix(u, "http:"), "/")
		if addr, _ := netip.ParseAddr(name); name != "localhost" && !addr.IsLoopback() {
			names = append(names, name)
		}
	}
	return names
}

// CurrentEndpoint returns the web server's addresses before the move.
func (m *webServerMove) CurrentEndpoint() endpoint { return m.current }
