package agent

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/node"
	"backhand/gossip/wire"
	"backhand/proxy"
)

// newTestAuthenticator returns the hopAuthenticator, which signs and verifies forwarded requests,
// for an agent that has the given keys and knows one other node.
func newTestAuthenticator(t testing.TB, mode wire.Mode, known *node.Node, keys ...wire.Key) *hopAuthenticator {
	t.Helper()
	var ring atomic.Pointer[wire.Keyring]
	if keys != nil {
		r, err := wire.NewKeyring("web", keys, mode)
		if err != nil {
			t.Fatal(err)
		}
		ring.Store(r)
	}
	s := node.NewSnapshot(node.Parts{Taken: time.Now(), Self: node.ID{9}, Nodes: []*node.Node{known}, Live: node.NewLiveSet()})
	return &hopAuthenticator{
		ring: &ring, latestBeat: func() (uint64, uint64) { return known.Boot, known.Sequence }, nodeByID: s.Node,
	}
}

func sampleClaim() *proxy.Claim {
	return &proxy.Claim{
		Sender: node.ID{1}, Method: []byte("GET"), Target: []byte("/x?y"), Hop: []byte("v1 01 web 192.0.2.7 http"), Limit: []byte("3"),
	}
}

func TestHopSignatureBetweenAgents(t *testing.T) {
	key, other := wire.NewKey(1), wire.NewKey(2)
	at := func(boot, sequence uint64) *node.Node {
		return &node.Node{ID: node.ID{1}, Boot: boot, Sequence: sequence}
	}
	late := key
	late.ReceiveOnly = true
	for _, row := range []struct {
		name     string
		from, to *hopAuthenticator
		change   func(c *proxy.Claim)
		want     string // part of the error, or "" for none
	}{
		{"a valid signature is accepted", newTestAuthenticator(t, wire.Enforce, at(7, 100), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, ""},
		{"ten delayed or lost beats are tolerated", newTestAuthenticator(t, wire.Enforce, at(7, 110), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, ""},
		{"ten beats that the sender had not yet seen are tolerated", newTestAuthenticator(t, wire.Enforce, at(7, 90), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, ""},
		{"beats lost during a partition are tolerated", newTestAuthenticator(t, wire.Enforce, at(7, 5000), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, ""},
		{"a signature from eleven beats ago is rejected", newTestAuthenticator(t, wire.Enforce, at(7, 89), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, "refers to beat 89"},
		{"a signature from the previous boot is rejected", newTestAuthenticator(t, wire.Enforce, at(6, 100), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, "different runs"},
		{
			"an unknown node is rejected", newTestAuthenticator(t, wire.Enforce, at(7, 100), key), newTestAuthenticator(t, wire.Enforce, &node.Node{ID: node.ID{3}}, key), nil,
			"an unknown node",
		},
		{
			"a modified message is rejected", newTestAuthenticator(t, wire.Enforce, at(7, 100), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key),
			func(c *proxy.Claim) { c.Target = []byte("/z") }, "invalid signature",
		},
		{
			"a signature from a response is rejected", newTestAuthenticator(t, wire.Enforce, at(7, 100), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key),
			func(c *proxy.Claim) { c.Response = true }, "invalid signature",
		},
		{"an unknown key", newTestAuthenticator(t, wire.Enforce, at(7, 100), other), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, "key 2, which this agent does not have"},
		{"a receive-only key verifies", newTestAuthenticator(t, wire.Enforce, at(7, 100), key), newTestAuthenticator(t, wire.ReceiveOnly, at(7, 100), late), nil, ""},
		{"receive-only mode does not sign, which permissive mode accepts", newTestAuthenticator(t, wire.ReceiveOnly, at(7, 100), key), newTestAuthenticator(t, wire.Permissive, at(7, 100), key), nil, ""},
		{"receive-only mode does not sign, which enforce mode rejects", newTestAuthenticator(t, wire.ReceiveOnly, at(7, 100), key), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, "missing signature"},
		{"without keys nothing is signed", newTestAuthenticator(t, 0, at(7, 100)), newTestAuthenticator(t, wire.Enforce, at(7, 100), key), nil, "missing signature"},
		{"without keys nothing is verified", newTestAuthenticator(t, wire.Enforce, at(7, 100), key), newTestAuthenticator(t, 0, at(7, 100)), nil, ""},
		{"an invalid signature is rejected even if optional", newTestAuthenticator(t, wire.Permissive, at(6, 100), key), newTestAuthenticator(t, wire.Permissive, at(7, 100), key), nil, "different runs"},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := sampleClaim()
			line := string(row.from.Append(nil, c))
			if row.change != nil {
				row.change(c)
			}
			err := row.to.Check(line, c)
			switch {
			case row.want == "" && err != nil:
				t.Errorf("%q: %v", line, err)
			case row.want != "" && (err == nil || !strings.Contains(err.Error(), row.want)):
				t.Errorf("%q: the error is %v, want %q in it", line, err, row.want)
			}
		})
	}
}

// A signed request from a node whose beats have stopped proves that the node is alive, if the
// signature is newer than its last beat. Without keys, a request counts as much as a beat.
func TestHopSignatureShowsSilentNodeIsAlive(t *testing.T) {
	key := wire.NewKey(1)
	heard := &node.Node{ID: node.ID{1}, Boot: 7, Sequence: 100}
	for _, row := range []struct {
		name           string
		boot, sequence uint64
		from, to       []wire.Key
		mode           wire.Mode
		want           bool
	}{
		{"newer", 7, 101, []wire.Key{key}, []wire.Key{key}, wire.Enforce, true},
		{"newer, in permissive mode", 7, 5000, []wire.Key{key}, []wire.Key{key}, wire.Permissive, true},
		{"as old as the last beat, so possibly replayed", 7, 100, []wire.Key{key}, []wire.Key{key}, wire.Enforce, false},
		{"from another boot", 8, 101, []wire.Key{key}, []wire.Key{key}, wire.Enforce, false},
		{"with another key", 7, 101, []wire.Key{wire.NewKey(1)}, []wire.Key{key}, wire.Enforce, false},
		{"the sender has no key", 7, 101, nil, []wire.Key{key}, wire.Permissive, false},
		{"the receiver has no key", 7, 101, []wire.Key{key}, nil, 0, true},
	} {
		c := sampleClaim()
		line := string(newTestAuthenticator(t, wire.Enforce, &node.Node{ID: node.ID{1}, Boot: row.boot, Sequence: row.sequence}, row.from...).Append(nil, c))
		if got := newTestAuthenticator(t, row.mode, heard, row.to...).Newer(line, c); got != row.want {
			t.Errorf("%s: %v, want %v", row.name, got, row.want)
		}
	}
}

func TestHopSignatureDoesNotAllocate(t *testing.T) {
	n := &node.Node{ID: node.ID{1}, Boot: 1_795_000_000_000, Sequence: 100}
	p := newTestAuthenticator(t, wire.Enforce, n, wire.NewKey(1))
	c, buf := sampleClaim(), make([]byte, 0, 128)
	c.Quick = true
	line := string(p.Append(nil, c))
	var iface proxy.Proof = p // as the proxy calls it
	allocs := componenttest.AllocsPerRun(func() {
		buf = iface.Append(buf[:0], c)
		if err := iface.Check(line, c); err != nil {
			t.Fatal(err)
		}
	})
	if allocs != 0 {
		t.Errorf("signing and verifying made %v allocations, want 0", allocs)
	}
}

func BenchmarkHopSignature(b *testing.B) {
	p := newTestAuthenticator(b, wire.Enforce, &node.Node{ID: node.ID{1}, Boot: 1_795_000_000_000, Sequence: 100}, wire.NewKey(1))
	c, buf := sampleClaim(), make([]byte, 0, 128)
	c.Quick = true
	line := string(p.Append(nil, c))
	b.ReportAllocs()
	for b.Loop() {
		buf = p.Append(buf[:0], c)
		if err := p.Check(line, c); err != nil {
			b.Fatal(err)
		}
	}
}
