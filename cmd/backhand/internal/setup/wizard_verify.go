package setup

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/gossip"
)

// This file compares the meaning of a changed file with what was asked for. configText only edits
// text, and a variable or another setting can undo its change.

// trustLists are the lists of networks that name the cluster's hosts.
var trustLists = []struct {
	table, key string
	networks   func(*config.Config) []netip.Prefix
}{
	{"gossip", "accept", func(c *config.Config) []netip.Prefix { return c.Gossip.Accept }},
	{"status", "allow", func(c *config.Config) []netip.Prefix { return c.Status.Allow }},
}

const removePeers = "remove that line, so that hosts decides"

func containsAddr(networks []netip.Prefix, addr netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(addr) })
}

func getsBeats(cfg *config.Config, addr netip.Addr) bool {
	return slices.ContainsFunc(cfg.Gossip.Peers, func(p gossip.Peer) bool { return p.AddrPort().Addr() == addr })
}

// verifyHosts requires that the added hosts are listed, trusted and get beats, that the kept ones
// have lost none of that, and that the addresses which are gone have.
func (w *wizard) verifyHosts(kept, added []config.Host, gone []netip.Addr) error {
	cfg := w.parsed
	old := w.original.parsed
	refuse := w.original.refuse
	for _, h := range slices.Concat(kept, added) {
		isNew := containsHost(added, h)
		// A name among the peers may stand for the host.
		hasNames := slices.ContainsFunc(cfg.Gossip.Peers, func(p gossip.Peer) bool { return !p.AddrPort().IsValid() })
		switch {
		case !containsHost(cfg.Hosts, h):
			return refuse("hosts", fmt.Sprint("would lack ", h), "change it by hand")
		case h[0] == cfg.Node.Address.Addr():
		case !getsBeats(cfg, h[0]) && (isNew || getsBeats(old, h[0])) && !hasNames && cfg.Gossip.Memberlist == nil:
			return refuse("gossip.peers", fmt.Sprint("would send no beats to ", h[0]), removePeers)
		case !containsAddr(cfg.Gossip.Accept, h[0]) && (isNew || containsAddr(old.Gossip.Accept, h[0])):
			return refuse("gossip.accept", fmt.Sprint("would not trust ", h[0]), `add "hosts" to it`)
		}
	}
	for _, addr := range gone {
		if err := w.verifyRemoval(addr); err != nil {
			return err
		}
	}
	return nil
}

func (w *wizard) verifyRemoval(addr netip.Addr) error {
	cfg, only := w.parsed, netip.PrefixFrom(addr, addr.BitLen())
	switch {
	case containsHost(cfg.Hosts, config.Host{addr}):
		return w.original.refuse("hosts", fmt.Sprint("would still list ", addr), "change it by hand")
	case getsBeats(cfg, addr):
		return w.original.refuse("gossip.peers", fmt.Sprint("would still send beats to ", addr), removePeers)
	}
	for _, list := range trustLists {
		key := list.table + "." + list.key
		switch networks := list.networks(cfg); {
		case addr.IsLoopback():
		case slices.Contains(networks, only):
			return w.original.refuse(key, fmt.Sprint("would still trust ", addr), "remove it there by hand")
		case containsAddr(networks, addr):
			fmt.Fprintf(w.out, "%s (%s) stays in force, and has a network that includes %v.\n", key, w.original.locate(key), addr)
		}
	}
	if slices.Contains(cfg.Proxy.Trusted, only) {
		fmt.Fprintf(w.out, "proxy.trusted_proxies (%s) still has %v.\n", w.original.locate("proxy.trusted_proxies"), addr)
	}
	for _, r := range cfg.Route {
		if slices.Contains(r.Allow, only) {
			fmt.Fprintf(w.out, "allow in the route %s still has %v.\n", r.Label(), addr)
		}
	}
	return nil
}

// verifyEdge requires that the settings for the proxy and for DNS failover are in force.
func (w *wizard) verifyEdge(e edgeConfig) error {
	if w.original == nil {
		return nil
	}
	cfg, dns := w.parsed, w.parsed.DNSFailover.DNS
	for _, s := range []struct {
		key       string
		isInForce bool
	}{
		{"proxy.trusted_proxies", !e.Cloudflare || cfg.Proxy.Cloudflare},
		{"proxy.real_ip_header", !e.Cloudflare || strings.EqualFold(cfg.Proxy.ClientHeader, cloudflareHeader)},
		{"dns_failover.names", len(e.Names) == 0 || slices.Equal(slices.Sorted(slices.Values(e.Names)), slices.Sorted(slices.Values(cfg.DNSFailover.Names)))},
		{"dns_failover.provider", dns.Provider == cmp.Or(e.Provider, dns.Provider)},
	} {
		if !s.isInForce {
			return w.original.refuse(s.key, "would keep another value", "change it by hand")
		}
	}
	if !e.Cloudflare {
		return nil
	}
	if idle := new(cfg.Proxy.Settings).KeepAlive; idle < cloudflareIdle {
		fmt.Fprintf(w.out, "proxy.idle (%s) stays %v. Cloudflare can then get errors on the connections that it reuses; %v avoids that.\n",
			w.original.locate("proxy.idle"), idle, cloudflareIdle)
	}
	if err := w.verifyOtherProxies(); err != nil {
		return err
	}
	return w.verifyVisitorsGetIn()
}

// verifyOtherProxies protects the proxies that were trusted before. There is one real_ip_header for
// all, and a proxy that does not set Cloudflare's lets its clients choose their addresses.
func (w *wizard) verifyOtherProxies() error {
	old := w.original.parsed.Proxy
	i := slices.IndexFunc(old.Trusted, func(p netip.Prefix) bool { return !isCloudflareAddr(p.Addr()) })
	if i < 0 || strings.EqualFold(old.ClientHeader, cloudflareHeader) {
		return nil
	}
	problem := fmt.Sprintf("also has %v, whose clients could then choose their addresses with %s", old.Trusted[i], cloudflareHeader)
	if old.ClientHeader == "" { // probably a load balancer that passes Cloudflare's headers on
		fmt.Fprintf(w.out, "warning: proxy.trusted_proxies %s: let only Cloudflare reach that proxy\n", problem)
		return nil
	}
	return w.original.refuse("proxy.trusted_proxies", problem, fmt.Sprintf("remove that proxy or, if only Cloudflare "+
		"can reach it, set real_ip_header = %q", cloudflareHeader))
}

// verifyVisitorsGetIn requires that each route which admits a visitor through Cloudflare still
// does. Until Cloudflare is trusted, rules judge its address, and afterwards the visitor's.
func (w *wizard) verifyVisitorsGetIn() error {
	route, setting := w.parsed.FindLockout(w.original.parsed)
	if route == "" {
		return nil
	}
	key := "route." + setting
	var lines []string
	for _, s := range w.original.settings {
		if s.key == key {
			lines = append(lines, fmt.Sprintf("%s:%d", s.file, s.line))
		}
	}
	return fmt.Errorf("setup: nothing was changed, because visitors would get 403 from the route %s. It admits "+
		"Cloudflare's addresses, but would then judge the visitors': remove that %s (%s), and let the "+
		"firewall admit only Cloudflare and the other hosts", route, key, cmp.Or(strings.Join(lines, " or "), w.original.path))
}
