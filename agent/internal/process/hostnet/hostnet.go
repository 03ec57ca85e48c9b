// Package hostnet is the agent's interface to the network of its host, which tests replace in order
// to run whole clusters in memory. It covers requests, health checks, commands, probes, queries to
// name servers, webhooks, and gossip by multicast and unicast. HTTP/3, memberlist, the system's
// resolver, shared addresses and the clients of other external services always use the operating
// system.
package hostnet

import (
	"context"
	"net"
	"net/netip"
	"os"

	"backhand/agent/internal/process/tcptable"
	"backhand/gossip"
)

// Network opens the sockets of one host.
type Network interface {
	// Dial is d.DialContext.
	Dial(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error)
	// Listen is lc.Listen.
	Listen(lc *net.ListenConfig, network, addr string) (net.Listener, error)
	// LocalAddrs returns the addresses of the interfaces.
	LocalAddrs() []netip.Addr
	// ProxyDialer returns the dial function for requests, or nil for the proxy's own.
	ProxyDialer() ProxyDial
	// OpenGroup opens a transport for a multicast or broadcast destination.
	OpenGroup(gossip.SocketConfig) (gossip.Transport, error)
	// OpenUnicast opens a transport for a list of peers.
	OpenUnicast(gossip.UnicastConfig) (gossip.Transport, error)
	// CountClients returns the number of connections from other hosts to a server on this host.
	CountClients(server netip.AddrPort) (int, error)
}

// ProxyDial is the type of proxy.Config.Dial.
type ProxyDial = func(ctx context.Context, from netip.Addr, addr string) (net.Conn, error)

// System is the operating system's network.
var System Network = system{}

type system struct{}

func (system) Dial(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error) {
	return d.DialContext(ctx, network, addr)
}

func (system) Listen(lc *net.ListenConfig, network, addr string) (net.Listener, error) {
	return lc.Listen(context.Background(), network, addr)
}

func (system) LocalAddrs() (all []netip.Addr) {
	addrs, _ := net.InterfaceAddrs() // without any, the host counts as behind NAT
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			all = append(all, prefix.Addr())
		}
	}
	return all
}

func (system) ProxyDialer() ProxyDial { return nil }

func (system) OpenGroup(cfg gossip.SocketConfig) (gossip.Transport, error) {
	return gossip.Watch(gossip.WatchConfig{
		Open: func() (gossip.Transport, error) { return gossip.Open(cfg.Destination, cfg) },
		Way:  cfg.Way,
	})
}

func (system) OpenUnicast(cfg gossip.UnicastConfig) (gossip.Transport, error) {
	return gossip.ListenUnicast(cfg)
}

func (system) CountClients(server netip.AddrPort) (int, error) {
	return tcptable.CountClients(os.DirFS("/proc"), server)
}
