package setup

import (
	"context"
	"net/netip"
	"slices"
	"strings"
)

// readSites returns the sites in the configuration of a web server. It returns none for a program
// whose configuration it cannot read.
func readSites(ctx context.Context, program string) *siteInventory {
	if server, known := webServers[program]; known {
		if sites, err := (&serverEdit{server: server}).readConfiguration(ctx); err == nil {
			return sites
		}
	}
	return new(siteInventory)
}

// siteNames returns the host names in the configuration of a web server.
func siteNames(ctx context.Context, program string) (names []string) {
	sites := readSites(ctx, program)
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
