package listeners

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/proxy"
	"backhand/status"
)

// Servers is the component that runs a proxy server on each [[listen]] port.
type Servers struct {
	component.Base
	Ports    *Ports
	New      func(proxy.ServerConfig) *proxy.Server
	OnAccept func(from, to net.Addr) // called for each connection
	Log      *slog.Logger
	Auto     AutoCertFunc
	// ResetSecret returns the secret from which the keys for QUIC's stateless resets are derived.
	ResetSecret func() string

	bySocket  map[*pausableListener]*server
	udpPorts  map[string]*udpPort // by config.Listen.Key
	published atomic.Pointer[[]publishedServer]
}

// Prepare opens nothing; [Ports] owns the sockets.
func (ss *Servers) Prepare(_, _ *config.Config) (component.Change, error) {
	return component.Change{Commit: ss.syncListeners}, nil
}

// Repair starts serving on reopened ports.
func (ss *Servers) Repair(g *component.Group) { ss.syncListeners(g) }

// Leave asks clients to close their connections.
func (ss *Servers) Leave(context.Context) time.Duration {
	for _, s := range ss.bySocket {
		s.proxy.SetLeaving(true)
	}
	return 0
}

// Vacate calls [proxy.Server.Vacate] for each port. It is safe for concurrent use.
func (ss *Servers) Vacate(local netip.Addr, abort bool) (remain bool) {
	if all := ss.published.Load(); all != nil {
		for _, s := range *all {
			remain = s.proxy.Vacate(local, abort) || remain
		}
	}
	return remain
}

// Lingering calls [proxy.Server.Lingering] for each port. It is safe for concurrent use.
func (ss *Servers) Lingering(local netip.Addr, ask bool) (requests, tunnels bool) {
	if all := ss.published.Load(); all != nil {
		for _, s := range *all {
			r, t := s.proxy.Lingering(local, ask)
			requests, tunnels = requests || r, tunnels || t
		}
	}
	return requests, tunnels
}

// Drain closes the ports and waits for their connections.
func (ss *Servers) Drain(ctx context.Context) {
	var wg sync.WaitGroup
	for _, s := range ss.bySocket {
		wg.Go(func() { _ = s.proxy.Shutdown(ctx) }) // the agent reports what remains
	}
	wg.Wait()
}

// server is the proxy server of one port.
type server struct {
	port  *Port
	auto  AutoCertFunc
	certs *certSelector // nil if the port has never used TLS
	proxy *proxy.Server
}

// configure installs l's certificates and returns the corresponding proxy settings.
func (s *server) configure(l config.Listen) proxy.ServerConfig {
	cfg := proxy.ServerConfig{NoHops: !l.Peers, MaxConns: l.Connections, MaxConnsPerAddr: l.ConnectionsPerAddress}
	cfg.Name = l.Key()
	cfg.MinTLS = l.MinTLS
	cfg.AskFor = l.ClientCAs
	cfg.HTTP3 = l.HTTP3
	var auto AutoCertFunc
	if l.Auto {
		auto = s.auto
	}
	switch {
	case !l.TLS():
	case s.certs == nil:
		s.certs = newCertSelector(auto, l.Certificates)
		cfg.TLS = s.certs.tls
	default:
		s.certs.replace(auto, l.Certificates)
		cfg.TLS = s.certs.tls
	}
	if l.TLS() {
		s.certs.strictSNI.Store(l.StrictSNI)
	}
	_, isUnix := l.UnixPath()
	if len(l.ProxyProtocol) > 0 {
		cfg.ProxyFrom = func(addr netip.Addr) bool { return isUnix || component.ContainsAddr(l.ProxyProtocol, addr) }
	}
	return cfg
}

// reconfigure applies reloaded settings to a running server.
func (ss *Servers) reconfigure(s *server, p *Port) {
	if p.conf.Mode != s.port.conf.Mode {
		ss.Ports.setMode(p)
	}
	s.port = p
	s.proxy.SetConfig(s.configure(p.conf))
}

// serve starts a server. Its connections are closed at shutdown, even if its port was removed.
func (ss *Servers) serve(g *component.Group, p *Port) *server {
	s := &server{port: p, auto: ss.Auto}
	p.sock.onAccept = ss.OnAccept
	s.proxy = ss.New(s.configure(p.conf))
	g.Go(func(context.Context) { ss.Ports.ServeEnded(p, s.proxy.Serve(p.sock)) })
	g.Go(func(ctx context.Context) {
		<-ctx.Done()
		_ = s.proxy.Close()
	})
	ss.Ports.logListening(p)
	return s
}

// syncListeners starts servers for new ports and reconfigures the others. Servers of removed ports
// finish their requests without a deadline, so a reload aborts nothing.
func (ss *Servers) syncListeners(g *component.Group) {
	next := map[*pausableListener]*server{}
	for _, p := range ss.Ports.ForTable(Listen) {
		s := ss.bySocket[p.sock]
		if s == nil {
			s = ss.serve(g, p)
		} else if s.port != p {
			ss.reconfigure(s, p)
		}
		next[p.sock] = s
	}
	for sock, s := range ss.bySocket {
		if next[sock] != nil {
			continue
		}
		if !s.port.broken.Load() {
			ss.Log.Info("stopped listening", "address", s.port.Address())
		}
		g.Go(func(ctx context.Context) { _ = s.proxy.Shutdown(ctx) })
	}
	ss.setServers(next)
	ss.syncHTTP3(g)
}

// setServers replaces the set of servers and publishes it for the metrics.
func (ss *Servers) setServers(servers map[*pausableListener]*server) {
	ss.bySocket = servers
	shown := make([]publishedServer, 0, len(servers))
	for _, s := range servers {
		shown = append(shown, publishedServer{s.port.Address(), s.proxy})
	}
	slices.SortFunc(shown, func(a, b publishedServer) int { return strings.Compare(a.name, b.name) })
	ss.published.Store(&shown)
}

// publishedServer is the part of a server that AddStatus can read during a reload.
type publishedServer struct {
	name  string
	proxy *proxy.Server
}

// AddStatus adds each listener's connection counters.
func (ss *Servers) AddStatus(info *status.Info, _ time.Time) {
	shown := ss.published.Load()
	if shown == nil {
		return
	}
	for _, s := range *shown {
		n := s.proxy.Stats()
		var http2 []status.Count
		for reason, times := range s.proxy.HTTP2Faults() {
			http2 = append(http2, status.Count{Name: reason, N: times})
		}
		info.Listeners = append(info.Listeners, status.Listener{
			Name: s.name, Open: n.Open, Accepted: n.Accepted, Handshake: n.BadTLS, HTTP2: http2,
			HTTP3Open: n.OpenHTTP3, HTTP3Faults: n.BadHTTP3,
			Refused: []status.Count{
				{Name: "total", N: n.RefusedConns},
				{Name: "address", N: n.RefusedPerAddr},
				{Name: "proxy", N: n.BadProxy},
				{Name: "accept", N: n.AcceptErrors},
				{Name: "panic", N: n.Panics},
			},
		})
	}
}
