//go:build long

package conformance

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"testing"
	"time"

	"backhand/candidacy"
	"backhand/gossip/admit"
	"backhand/gossip/node"
	"backhand/proxy"
	"backhand/proxy/route"
)

// topologies lists the topologies to test. Each function starts one or two agents in front of a
// web server, over real sockets.
var topologies = map[string]func(t *testing.T, server *url.URL, cfg proxy.ServerConfig) (front string){
	"one agent":  startOneAgent,
	"two agents": startTwoAgents,

	"two agents with TLS": startTwoAgentsWithTLS,
}

// startOneAgent starts a front whose local origin is the given server.
func startOneAgent(t *testing.T, server *url.URL, cfg proxy.ServerConfig) string {
	t.Helper()
	ln := listenAt(t, "127.0.0.1")
	routes, err := proxy.NewRoutes([]route.Route{{Rules: streamed}})
	if err != nil {
		t.Fatal(err)
	}
	runAgent(t, "front", ln, cfg, nil, &proxy.Settings{Routes: routes, Origins: []*proxy.Origin{localOrigin(server)}})
	return ln.Addr().String()
}

// startTwoAgents starts a front that forwards to a member's agent, whose origin is the given
// server.
func startTwoAgents(t *testing.T, server *url.URL, cfg proxy.ServerConfig) string {
	t.Helper()
	addr, _, _ := startAgentPair(t, server, cfg)
	return addr
}

func startTwoAgentsWithTLS(t *testing.T, server *url.URL, cfg proxy.ServerConfig) string {
	t.Helper()
	addr, front, member := startAgentPair(t, server, cfg)
	identity, trust := testTLS(t)
	front.SetAgentTLS(trust, identity)
	member.SetAgentTLS(nil, identity)
	return addr
}

// streamed lets request bodies keep their framing and trailers, which the tests examine.
var streamed = route.Rules{Buffer: route.BufferNone}

// startAgentPair returns the front's address, and the handlers of the front and the member.
func startAgentPair(t *testing.T, server *url.URL, cfg proxy.ServerConfig) (string, *proxy.Proxy, *proxy.Proxy) {
	t.Helper()
	front, member := listenAt(t, "127.0.0.2"), listenAt(t, "127.0.0.3")
	nodes := []*node.Node{newNode("front", front), newNode("www1", member, node.Service{Farm: "web", Ready: true})}
	chain, errs := candidacy.Builtin().Parse(nil)
	if errs != nil {
		t.Fatal(errs)
	}
	routes, err := proxy.NewRoutes([]route.Route{{Farm: "web", Chain: chain, Rules: streamed}})
	if err != nil {
		t.Fatal(err)
	}
	return front.Addr().String(), runAgent(t, "front", front, cfg, nodes, &proxy.Settings{Routes: routes}),
		runAgent(t, "www1", member, proxy.ServerConfig{}, nodes, &proxy.Settings{Origins: []*proxy.Origin{localOrigin(server)}})
}

func newNode(name string, ln net.Listener, farms ...node.Service) *node.Node {
	return &node.Node{
		ID: nodeID(name), Name: name, Addr: netip.MustParseAddrPort(ln.Addr().String()), State: node.Up, Interval: time.Minute,
		Heard: time.Now(), Services: farms,
	}
}

func nodeID(name string) (id node.ID) {
	copy(id[:], name)
	return id
}

func localOrigin(server *url.URL) *proxy.Origin {
	return &proxy.Origin{Farm: "web", URL: server, Meter: admit.NewMeter(4, time.Now())}
}

func listenAt(t *testing.T, addr string) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", addr+":0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

// runAgent runs an agent with the given node name on the listener ln until the test ends.
func runAgent(t *testing.T, name string, ln net.Listener, cfg proxy.ServerConfig, nodes []*node.Node, s *proxy.Settings) *proxy.Proxy {
	t.Helper()
	h := proxy.New(newAgentConfig(name, ln, nodes), s)
	serveAgent(t, ln, h, cfg)
	return h
}

func newAgentConfig(name string, ln net.Listener, nodes []*node.Node) proxy.Config {
	snap := node.NewSnapshot(node.Parts{Taken: time.Now(), Self: nodeID(name), Nodes: nodes, Live: node.NewLiveSet()})
	return proxy.Config{
		Self: nodeID(name), Snapshot: func() *node.Snapshot { return snap },
		LocalAddr: netip.MustParseAddrPort(ln.Addr().String()).Addr,
		Accept:    netip.MustParsePrefix("127.0.0.0/8").Contains,
	}
}

func serveAgent(t *testing.T, ln net.Listener, h *proxy.Proxy, cfg proxy.ServerConfig) {
	srv := h.NewServer(cfg)
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() {
		_ = srv.Close()
		ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
		defer cancel()
		if err := h.Drain(ctx); err != nil {
			t.Errorf("%v: %v", ln.Addr(), err)
		}
	})
}

// testTLS returns a server TLS configuration and a client configuration that trusts it.
func testTLS(t *testing.T) (server, client *tls.Config) {
	t.Helper()
	s := httptest.NewTLSServer(nil) // only for its certificate, which also covers example.com
	defer s.Close()
	roots := s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	return &tls.Config{Certificates: s.TLS.Certificates}, &tls.Config{RootCAs: roots, ServerName: "example.com"}
}
