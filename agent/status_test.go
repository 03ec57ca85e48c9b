package agent

import (
	"net/netip"
	"testing"

	"backhand/agent/config"
	"backhand/gossip"
)

func TestLocalOnlyStatusPageFinding(t *testing.T) {
	for _, tt := range []struct {
		name, address, allow string
		alone, want          bool
	}{
		{"the default, in a cluster", "10.58.4.1:80", "127.0.0.0/8", false, true},
		{"only the host's own address is allowed", "10.58.4.1:80", "10.58.4.1/32", false, true},
		{"a network is allowed", "10.58.4.1:80", "10.58.4.0/24", false, false},
		{"a standalone agent", "10.58.4.1:80", "127.0.0.0/8", true, false},
		{"the whole cluster is on this host", "127.0.0.1:80", "127.0.0.0/8", false, false},
	} {
		cfg := &config.Config{Listen: make([]config.Listen, 1)}
		cfg.Node.Address, cfg.Status.Allow = netip.MustParseAddrPort(tt.address), []netip.Prefix{netip.MustParsePrefix(tt.allow)}
		if !tt.alone {
			cfg.Gossip.Send = make([]gossip.Destination, 1)
		}
		if got := isMapPrivate(cfg); got != tt.want {
			t.Errorf("%s: got %v", tt.name, got)
		}
	}
}
