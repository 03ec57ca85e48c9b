package listeners

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/finding"
)

// openTestGroup opens a group of UDP sockets on a free port, and takes the first socket for this
// process.
func openTestGroup(t *testing.T) (g *udpGroup, address string) {
	t.Helper()
	err := error(syscall.EADDRINUSE)
	for try := 0; try < 10 && errors.Is(err, syscall.EADDRINUSE); try++ {
		var free net.PacketConn
		free, err = net.ListenPacket("udp", "127.0.0.1:0")
		if err == nil {
			address = free.LocalAddr().String()
			_ = free.Close()
			g, err = openUDPGroup(address)
		}
	}
	if err == nil {
		t.Cleanup(g.close)
		err = g.claim()
	}
	if err != nil {
		t.Fatal(err)
	}
	return g, address
}

// checkSteering sends a packet to the group's port, and checks that the socket with the index want
// receives it.
func checkSteering(t *testing.T, g *udpGroup, what, packet string, want int) {
	t.Helper()
	c, err := net.Dial("udp", g.sockets[0].LocalAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = c.Write([]byte(packet))
	_ = g.sockets[want].SetReadDeadline(time.Now().Add(10 * time.Second))
	b := make([]byte, 100)
	if n, err := g.sockets[want].Read(b); err != nil || string(b[:n]) != packet {
		t.Errorf("%s: socket %d received %q, %v", what, want, b[:n], err)
	}
}

func TestUDPGroupThroughAnUpgrade(t *testing.T) {
	const initial = "\xc0\x00\x00\x00\x01\x08\x00abcdefg"
	group, address := openTestGroup(t)
	if _, err := openUDPGroup(address); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("opening a second group returned %v", err)
	}
	old, next, handover := &Servers{Log: slog.Default()}, &Servers{}, upgrade.NewHandover()
	old.addUDPPort("key", group)
	resume := old.HandOver(handover)
	next.TakeOver(handover)
	g := next.udpPorts["key"].udpGroup
	defer g.close()
	if err := errors.Join(handover.Err(), g.claim()); err != nil || g.own != 1 {
		t.Fatalf("the new process has socket %d, %v", g.own, err)
	}
	checkSteering(t, g, "an old connection", "\x40\x00abcdef.", 0)
	checkSteering(t, g, "an old handshake", "\xe0\x00\x00\x00\x01\x07\x00abcdef", 0)
	checkSteering(t, g, "a new connection", "\x40\x01abcdef.", 1)
	checkSteering(t, g, "a first packet whose ID starts like an old one", initial, 1)
	checkSteering(t, g, "a socket that no process reads", "\x40\x05abcdef.", 1)
	checkSteering(t, g, "a short packet", "\xc0", 1)

	resume()
	checkSteering(t, g, "a first packet after a failed upgrade", initial, 0)
	checkSteering(t, g, "a connection of the failed process", "\x40\x01abcdef.", 0)
}

func TestUDPGroupReusesTheSocketsOfExitedProcesses(t *testing.T) {
	g, _ := openTestGroup(t)
	g.own = -1
	for i := range g.readers {
		g.readers[i] = os.Getpid()
	}
	if g.forgetExited() || g.claim() != errNoFreeSocket {
		t.Error("a socket of a running process was claimed")
	}
	g.readers[5] = 1 << 30 // above any process ID
	if !g.forgetExited() || g.claim() != nil || g.own != 5 {
		t.Errorf("claimed socket %d, want 5", g.own)
	}
	checkSteering(t, g, "the last socket", "\x40\x0fabcdef.", 15)
}

func TestSmallUDPBuffersAreAFinding(t *testing.T) {
	ss := &Servers{Ports: &Ports{Problems: new(component.Problems)}}
	port := &Port{conf: config.Listen{Address: ":443"}}
	for _, tc := range []struct {
		size int
		want bool
	}{{208 << 10, true}, {wantedUDPBuffer, false}} {
		ss.reportUDPBuffers(port, tc.size)
		if got := ss.Ports.Problems.Has(finding.UDPBuffers, port.conf.Key()); got != tc.want {
			t.Errorf("with %d bytes, the finding exists: %v", tc.size, got)
		}
	}
	if g, _ := openTestGroup(t); g.growBuffers() <= 0 {
		t.Error("the buffers have no size")
	}
}
