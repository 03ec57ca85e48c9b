package agent

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster/routedrift"
	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/wire"
	"backhand/status"
)

// beatListener is a test socket that receives an agent's beats.
type beatListener struct {
	t    *testing.T
	conn *net.UDPConn
	addr netip.AddrPort
}

func freeUDP(t *testing.T) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), lab.Port(t))
}

func newBeatListener(t *testing.T) *beatListener {
	t.Helper()
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &beatListener{t: t, conn: c, addr: c.LocalAddr().(*net.UDPAddr).AddrPort()}
}

// wantBeatFrom waits for a new beat, and checks that it comes from the given address.
func (e *beatListener) wantBeatFrom(from netip.AddrPort) {
	e.t.Helper()
	for e.nextSource(time.Millisecond) != (netip.AddrPort{}) {
		// Discard the beats that arrived before this call.
	}
	if got := e.nextSource(10 * time.Second); got != from {
		e.t.Fatalf("a beat came from %v, want %v", got, from)
	}
}

// nextSource returns the source of the next datagram, or the zero AddrPort.
func (e *beatListener) nextSource(patience time.Duration) netip.AddrPort {
	_ = e.conn.SetReadDeadline(time.Now().Add(patience)) // cannot fail on an open socket
	_, from, err := e.conn.ReadFromUDPAddrPort(make([]byte, 2048))
	if err != nil {
		return netip.AddrPort{}
	}
	return from
}

// gossipConfig returns the [gossip] table of an agent that sends to peers from the listen address.
func gossipConfig(listen netip.AddrPort, more string, peers ...*beatListener) string {
	var list []string
	for _, p := range peers {
		list = append(list, fmt.Sprintf("%q", p.addr))
	}
	return fmt.Sprintf("{head}\n[gossip]\naccept = [\"127.0.0.0/8\"]\ninterval = \"100ms\"\nlisten = %q\npeers = [%s]\n%s", listen,
		strings.Join(list, ", "), more)
}

func TestReloadOfPeers(t *testing.T) {
	t.Parallel()
	first, second, listen := newBeatListener(t), newBeatListener(t), freeUDP(t)
	f := startAgent(t, gossipConfig(listen, "", first), Options{})
	reload := func(text string) error {
		t.Helper()
		f.writeConfig(text)
		return f.Reload()
	}
	good := func(text string) {
		t.Helper()
		if err := reload(text); err != nil {
			t.Fatal(err)
		}
	}
	first.wantBeatFrom(listen)

	good(gossipConfig(listen, "", first, second))
	second.wantBeatFrom(listen)

	// After a multicast group is added, the agent must keep sending beats to its unicast peers.
	group := fmt.Sprintf("239.255.%d.%d:%d", rand.IntN(256), 1+rand.IntN(254), freeUDP(t).Port())
	good(gossipConfig(listen, fmt.Sprintf("send = [%q]\n", group+",0"), second))
	d, err := gossip.ParseDestination(group + ",0")
	if err != nil {
		t.Fatal(err)
	}
	g, err := gossip.Open(d, gossip.SocketConfig{Source: netip.MustParseAddr("127.0.0.1")})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	n, from, err := g.Receive(make([]byte, 2048))
	if err != nil || n == 0 || from.Addr() != listen.Addr() {
		t.Errorf("the group received %d bytes from %v, %v, want a beat from the listen address", n, from, err)
	}
	second.wantBeatFrom(listen)

	// A reload to a port that is in use must fail and leave the old settings in place.
	if err := reload(gossipConfig(second.addr, "", first)); err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("port in use: got %v, want \"address already in use\"", err)
	}
	second.wantBeatFrom(listen)

	// Moving to another port frees the old one.
	other := freeUDP(t)
	good(gossipConfig(other, "", first))
	first.wantBeatFrom(other)
	again, err := gossip.ListenUnicast(gossip.UnicastConfig{Listen: listen})
	if err != nil {
		t.Errorf("the old port is still in use: %v", err)
	} else {
		_ = again.Close()
	}

	// Without any transport, the agent is standalone.
	good("{head}\n")
	if !f.config.Load().Gossip.Alone() {
		t.Error("the agent is not standalone")
	}
	if n := f.gossip.Counters().SendErrors; n != 0 {
		t.Errorf("%d datagrams could not be sent", n)
	}
}

// Two agents that use only unicast find each other, compare their routes and exchange commands.
// Tests on the simulated cluster cover the details of these features.
func TestUnicastPeersOnRealSockets(t *testing.T) {
	t.Parallel()
	one, two, keys := freePort(t), freePort(t), t.TempDir()+"/keys"
	replaceFile(t, keys, keyText(wire.NewKey(1)))
	startPeer := func(listen, rule string) *fixture {
		return startAgent(t, fmt.Sprintf("{head}[gossip]\naccept = ['127.0.0.0/8']\ninterval = '250ms'\n"+
			"listen = %q\npeers = [%q, %q]\nkeys = %q\n", listen, one, two, keys)+
			serveWeb(startOrigin(t, "o").URL)+farmOfOne("green", startOrigin(t, "green").URL)+
			"[[route]]\npath = '/'\nsplit = { web = 100, green = 0 }\n"+rule, Options{})
	}
	a, b := startPeer(one, ""), startPeer(two, "[[route]]\npath = '/admin'\nallow = ['192.0.2.1']\n")
	for _, f := range []*fixture{a, b} {
		f.eventually(func() error {
			if m := f.Snapshot().Farm("web"); m == nil || len(m.Members) != 2 {
				return fmt.Errorf("the farm is %+v, want two members", m)
			}
			return nil
		})
	}
	b.get("/admin")
	a.eventually(func() error {
		info := status.Info{Findings: a.View().Findings}
		a.routeDrift.AddStatus(&info, time.Now().Add(routedrift.ReportDelay))
		if got := fmt.Sprint(info.Findings); !strings.Contains(got, finding.RoutesDiffer.Name) || !strings.Contains(got, finding.AccessDiffers.Name) {
			return fmt.Errorf("the findings are %s", got)
		}
		if r, err := a.client().Errors(t.Context(), control.FailureQuery{Status: 403}); len(r.Failures) != 1 {
			return fmt.Errorf("the recent errors are %+v, %v", r, err)
		}
		_, err := a.client().Split(t.Context(), control.SplitCommand{Route: "/", Shares: "green=100"})
		if _, body := b.get("/"); !strings.HasPrefix(body, "green") {
			return fmt.Errorf("the response after a split is %q, %v", body, err)
		}
		return err
	})
	b.stopAndWait()
	a.eventually(func() error {
		_, err := a.client().Forget(t.Context(), b.state.ID().String(), "ann")
		if a.Snapshot().Node(b.state.ID()) != nil {
			return fmt.Errorf("the forgotten node is still listed: %v", err)
		}
		return nil
	})
}
