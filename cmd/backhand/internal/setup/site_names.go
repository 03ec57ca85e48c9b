package setup

import (
	"context"
	"net/netip"
	"slices"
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
func siteNames(ctx context.Context, program string) []string {
	sites := readSites(ctx, program)
	return slices.DeleteFunc(siteHosts(slices.Concat(sites.names, sites.httpsNames)), isLocalName)
}

func isLocalName(name string) bool {
	addr, _ := netip.ParseAddr(name)
	return name == "localhost" || addr.IsLoopback()
}

// CurrentEndpoint returns the web server's addresses before the move.
func (m *webServerMove) CurrentEndpoint() endpoint { return m.current }
