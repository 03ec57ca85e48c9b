package liveness

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/hostnet"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

func numberedNodes(numbers ...byte) (nodes []*node.Node) {
	for _, n := range numbers {
		nodes = append(nodes, &node.Node{ID: node.ID{15: n}, Boot: 1, Sequence: 1, Interval: time.Second})
	}
	return nodes
}

// formatNodes lists the numbers of the nodes, with a "+" after each node whose Kept field is set.
func formatNodes(nodes []*node.Node) string {
	var out []string
	for _, n := range nodes {
		text := fmt.Sprint(n.ID[15])
		if n.Kept {
			text += "+"
		}
		out = append(out, text)
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func suspectsOf(numbers ...byte) map[node.ID]netip.AddrPort {
	all := map[node.ID]netip.AddrPort{}
	for _, n := range numbers {
		all[node.ID{15: n}] = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, n}), 80)
	}
	return all
}

func TestLivenessTracker(t *testing.T) {
	k := New(Options{})
	steps := []struct {
		name     string
		nodes    []byte
		suspects []byte
		answers  map[byte]bool // the results of the probes
		asked    string
		want     string
	}{
		{
			"no node is kept before the first probe",
			[]byte{1, 2, 3, 4},
			[]byte{1, 2, 3},
			map[byte]bool{1: true, 2: true, 3: false},
			"1 2 3", "1 2 3 4",
		},
		{"a node that responds is kept", []byte{1, 2, 3, 4}, []byte{1, 2, 3}, nil, "1 2 3", "1+ 2+ 3 4"},
		{"it is kept even when no longer listed", []byte{2, 4}, []byte{1, 2, 3}, nil, "1 2", "1+ 2+ 4"},
		{"it is kept until a probe fails", []byte{2, 4}, []byte{1, 2, 3}, map[byte]bool{1: false}, "1 2", "1+ 2+ 4"},
		{"then it is removed", []byte{2, 4}, []byte{1, 2, 3}, nil, "2", "2+ 4"},
		{"a node that sends beats is not marked as kept", []byte{2, 3, 4}, []byte{3}, map[byte]bool{2: true, 3: true}, "3", "2 3 4"},
		{"a node that sends beats is not probed", []byte{2, 3, 4}, []byte{3}, nil, "3", "2 3+ 4"},
	}
	for _, s := range steps {
		k.mu.Lock()
		got := k.markReachable(numberedNodes(s.nodes...), suspectsOf(s.suspects...))
		k.mu.Unlock()
		if formatNodes(got) != s.want {
			t.Errorf("%s: %s, want %s", s.name, formatNodes(got), s.want)
		}
		var asked []string
		for id, addr := range k.probeTargets(suspectsOf(s.suspects...)) {
			asked = append(asked, fmt.Sprint(id[15]))
			if addr.Addr().As4()[3] != id[15] {
				t.Errorf("%v is probed at the wrong address %v", id, addr)
			}
		}
		slices.Sort(asked)
		if got := strings.Join(asked, " "); got != s.asked {
			t.Errorf("%s: probed %s, want %s", s.name, got, s.asked)
		}
		for n, accepted := range s.answers {
			k.recordProbe(node.ID{15: n}, accepted)
		}
	}
}

// To mark a silent but reachable node as Kept, the tracker copies it. It must reuse that copy until
// there is newer data about the node.
func TestKeptNodeIsCopiedOnce(t *testing.T) {
	k := New(Options{})
	again := func(nodes []*node.Node) *node.Node {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.markReachable(nodes, suspectsOf(1))[0]
	}
	again(numberedNodes(1))
	k.recordProbe(node.ID{15: 1}, true)
	source := numberedNodes(1)
	first := again(slices.Clone(source))
	if second := again(slices.Clone(source)); first != second || source[0].Kept || !first.Kept {
		t.Errorf("want the same marked copy twice, and the original unmarked")
	}
	source = numberedNodes(1)
	source[0].Sequence = 2
	if third := again(source); third == first || third.Sequence != 2 || !third.Kept {
		t.Errorf("after a newer beat: got %+v, want a new marked copy", third)
	}
}

func newLoopbackTracker() (k *Tracker, changes *atomic.Int32) {
	cfg := &config.Config{}
	cfg.Node.Address = netip.MustParseAddrPort("127.0.0.1:80")
	changes = new(atomic.Int32)
	return New(Options{
		Network: hostnet.System, Config: func() *config.Config { return cfg }, OnChange: func() { changes.Add(1) },
	}), changes
}

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

func TestProbePeers(t *testing.T) {
	ln := listen(t)
	here := netip.MustParseAddrPort(ln.Addr().String())
	closed := netip.AddrPortFrom(here.Addr(), lab.Port(t))
	k, changes := newLoopbackTracker()
	nodes, suspects := []*node.Node{}, map[node.ID]netip.AddrPort{}
	for i := range 200 {
		id := node.ID{14: 1, 15: byte(i)}
		suspects[id] = here
		if i%2 == 1 {
			suspects[id] = closed
		}
		nodes = append(nodes, &node.Node{ID: id})
	}
	k.markReachable(nodes, suspects)
	k.probePeers(t.Context(), suspects)
	kept := 0
	for _, n := range k.markReachable(nodes, suspects) {
		if n.Kept {
			kept++
		}
		if n.Kept != (n.ID[15]%2 == 0) {
			t.Errorf("node %d is kept: %v", n.ID[15], n.Kept)
		}
	}
	if changes.Load() == 0 {
		t.Error("a successful probe was not signaled")
	}
	for range 100 { // each connection was closed at once
		conn, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		if n, err := conn.Read(make([]byte, 1)); n != 0 || err == nil {
			t.Errorf("read %d bytes, want a closed connection", n)
		}
		conn.Close()
	}
}

func TestProbePeersStopsOnCancel(t *testing.T) {
	k, _ := newLoopbackTracker()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	id, open := node.ID{15: 1}, listen(t).Addr().String()
	nodes := []*node.Node{{ID: id}}
	suspects := map[node.ID]netip.AddrPort{id: netip.MustParseAddrPort(open)}
	k.markReachable(nodes, suspects)
	k.probePeers(ctx, suspects)
	if k.markReachable(nodes, suspects)[0].Kept {
		t.Error("the probe connected although its context was canceled")
	}
}
