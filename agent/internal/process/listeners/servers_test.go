package listeners

import (
	"net/netip"
	"testing"

	"backhand/agent/config"
)

func TestTheOptionsOfAListenerReachTheProxy(t *testing.T) {
	c := new(server).configure(config.Listen{
		Address: ":80", Connections: 100, ConnectionsPerAddress: 5, ProxyProtocol: []netip.Prefix{netip.MustParsePrefix("10.58.4.0/24")},
	})
	if !c.NoHops || c.MaxConns != 100 || c.MaxConnsPerAddr != 5 || c.TLS != nil {
		t.Errorf("unexpected listener settings: %+v", c)
	}
	if !c.ProxyFrom(netip.MustParseAddr("10.58.4.9")) || c.ProxyFrom(netip.MustParseAddr("10.58.5.9")) {
		t.Error("want PROXY headers to be accepted only from the configured network")
	}
}
