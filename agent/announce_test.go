package agent

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// listenForBeats listens on the given destination address, and returns a channel with the beats
// that agents of the cluster "test" send there.
func listenForBeats(t *testing.T, to string) <-chan node.Node {
	t.Helper()
	dst, err := gossip.ParseDestination(to)
	if err != nil {
		t.Fatal(err)
	}
	tr, err := gossip.Open(dst, gossip.SocketConfig{Source: netip.MustParseAddr("127.0.0.1")})
	if err != nil {
		t.Fatal(err)
	}
	out, done := make(chan node.Node, 100), make(chan struct{})
	go func() {
		defer close(done)
		parser := wire.NewParser(wire.HashCluster("test"))
		b := make([]byte, 2048)
		for {
			n, _, err := tr.Receive(b)
			if err != nil {
				return
			}
			var beat wire.Beat
			if parser.Parse(b[:n], nil, &beat) == nil {
				out <- beat.Node
			}
		}
	}()
	t.Cleanup(func() {
		_ = tr.Close()
		<-done
	})
	return out
}

// The agent must send a beat as soon as its state changes. The regular interval is one minute here,
// so a beat that arrives within seconds can only have been triggered by a change.
func TestEachChangeIsAnnouncedImmediately(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	at := freePort(t) // stays reserved while the origin is down
	ln, err := net.Listen("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	hello := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") })
	origin := &httptest.Server{Listener: ln, Config: &http.Server{Handler: hello}}
	origin.Start()
	defer origin.Close()
	_, port, _ := net.SplitHostPort(freePort(t))
	to := "239.255.58.4:" + port + ",0"
	file := fmt.Sprintf(`{head}
clients = true
[gossip]
send     = [%q]
accept   = ["127.0.0.1/32"]
interval = "60s"
[proxy]
drain = "1s"
[[serve]]
farm     = "web"
origin   = "http://%s"
capacity = CAPACITY
`, to, at)
	beats := listenForBeats(t, to)
	f := startAgent(t, strings.Replace(file, "CAPACITY", "4", 1), Options{})
	next := func(change, want string, holds func(n *node.Node) bool) {
		t.Helper()
		for timeout := time.After(5 * time.Second); ; {
			select {
			case n := <-beats:
				if holds(&n) {
					return
				}
			case <-timeout:
				t.Fatalf("%s: no beat announced %s", change, want)
			}
		}
	}
	next("after the start", "that it is up and ready", func(n *node.Node) bool {
		return n.State == node.Up && n.Sequence >= 3 && n.Services[0].Ready
	})
	do := func(what func() error) {
		t.Helper()
		if err := what(); err != nil {
			t.Fatal(err)
		}
	}
	do(f.Drain)
	next("after a drain", "the drain", func(n *node.Node) bool { return n.State == node.Draining })
	do(f.Undrain)
	next("after an undrain", "that it is up", func(n *node.Node) bool { return n.State == node.Up })
	f.writeConfig(strings.Replace(file, "CAPACITY", "7", 1))
	do(f.Reload)
	next("after a capacity change", "the new capacity", func(n *node.Node) bool { return n.Services[0].Slots == 7 })

	_ = ln.Close()
	if status, _ := f.get("/"); status != http.StatusBadGateway && status != http.StatusServiceUnavailable {
		t.Errorf("without an origin: got status %d, want 502 or 503", status)
	}
	next("a request could not connect to the origin", "that it is down", func(n *node.Node) bool { return !n.Services[0].Ready })
	again, err := net.Listen("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	for range 2 {
		f.origins.List()[0].Health.Probe(t.Context())
	}
	next("after the origin recovered", "that it is up", func(n *node.Node) bool { return n.Services[0].Ready })
	f.stop()
	next("after the stop", "that it leaves", func(n *node.Node) bool { return n.State == node.Leaving })
}
