package gossip_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// beatOf returns a well-formed beat from a node that is not one of the test's agents.
func beatOf(t *testing.T, change func(*node.Node), cluster string) []byte {
	t.Helper()
	n := node.Node{
		ID: node.ID{0: 0xee}, Boot: 1, Sequence: 1, Name: "stranger", Addr: netip.MustParseAddrPort("10.58.4.66:80"),
		State: node.Up, VersionMin: 1, VersionMax: 1, Interval: time.Second, Stats: node.Stats{CPUs: 1},
	}
	if change != nil {
		change(&n)
	}
	parts, err := wire.Append(nil, &n, wire.HashCluster(cluster), nil)
	if err != nil {
		t.Fatal(err)
	}
	return parts[0]
}

func TestDrops(t *testing.T) {
	inside, outside := netip.MustParseAddrPort("10.58.4.66:9"), netip.MustParseAddrPort("192.0.2.1:9")
	set := func(at int, to byte) func(*testing.T) []byte {
		return func(t *testing.T) []byte {
			b := beatOf(t, nil, "web")
			b[at] = to
			return b
		}
	}
	size := func(n int) func(*testing.T) []byte {
		return func(t *testing.T) []byte { return append(beatOf(t, nil, "web"), make([]byte, n)...)[:n] }
	}
	for name, tc := range map[string]struct {
		from   netip.AddrPort
		b      func(*testing.T) []byte
		reason gossip.Reason
		log    string
	}{
		"beat from outside accept":    {outside, size(300), gossip.DropCIDR, "gossip.accept"},
		"garbage from outside accept": {outside, size(0), gossip.DropCIDR, "from=192.0.2.1"},
		"no bytes":                    {inside, size(0), gossip.DropSize, "bytes=0"},
		"1 byte":                      {inside, size(1), gossip.DropSize, "bytes=1"},
		"1201 bytes":                  {inside, size(1201), gossip.DropSize, "bytes=1201"},
		"65507 bytes":                 {inside, size(65507), gossip.DropSize, "bytes=2048"},
		"other magic":                 {inside, set(0, 0), gossip.DropMagic, "not a beat"},
		"version 9":                   {inside, set(4, 9), gossip.DropVersion, `version=9 understood="1 to 1"`},
		"another cluster": {
			inside, func(t *testing.T) []byte { return beatOf(t, nil, "other") }, gossip.DropCluster, `ours="\"web\" `,
		},
		"sealed":    {inside, set(5, 1), gossip.DropSeal, "unknown key"},
		"malformed": {inside, set(16, 99), gossip.DropMalformed, "part number"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(1)
				a := startAgent(t, network, 1)
				time.Sleep(time.Second)
				b := tc.b(t)
				for range 100 {
					network.Inject(tc.from, b)
				}
				a.wantPeers(t, "after the flood", "")
				var want [gossip.Reasons]uint64
				want[tc.reason] = 100
				if got := a.Counters().Dropped; got != want {
					t.Errorf("dropped %v, want 100 by reason %v", got, tc.reason)
				}
				lines := a.log.linesWith("reason=" + tc.reason.String())
				if len(lines) != 1 || !strings.Contains(lines[0], tc.log) {
					t.Errorf("logged %q, want one line with %q", lines, tc.log)
				}
				time.Sleep(time.Minute)
				network.Inject(tc.from, b)
				synctest.Wait()
				if got := len(a.log.linesWith("reason=")); got != 2 {
					t.Errorf("%d lines a minute later, want 2", got)
				}
			})
		})
	}
}

func TestHostileNameIsStoredVerbatim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a := startAgent(t, network, 1)
		name := strings.Repeat("<script>", 31) + "\x00\n\xff\"'&;"
		network.Inject(address(66), beatOf(t, func(n *node.Node) { n.Name = name }, "web"))
		a.wantPeers(t, "after the beat", name+" up")
	})
}

func TestReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a := startAgent(t, network, 1)
		old := beatOf(t, nil, "web")
		network.Inject(address(66), old)
		network.Inject(address(66), beatOf(t, func(n *node.Node) { n.Sequence, n.State = 2, node.Leaving }, "web"))
		a.wantPeers(t, "first", "stranger leaving")
		time.Sleep(2 * time.Hour)
		a.wantPeers(t, "gone", "")
		network.Inject(address(66), old)
		a.wantPeers(t, "after the replay", "")
		if got := a.Counters().Dropped[gossip.DropReplay]; got != 1 {
			t.Errorf("%d replays counted, want 1", got)
		}
	})
}

func TestClone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a := startAgent(t, network, 1)
		synctest.Wait() // wait until the agent has announced its address
		twin := beatOf(t, func(n *node.Node) { n.ID, n.Boot = a.id, 7 }, "web")
		for range 10 {
			network.Inject(address(66), twin)
			time.Sleep(time.Second)
		}
		a.wantPeers(t, "a clone is not a peer", "")
		lines := a.log.linesWith("if state_dir was copied")
		if len(lines) != 1 || !strings.Contains(lines[0], "our_address=10.58.4.1:80 their_address=10.58.4.66:80") {
			t.Errorf("logged %q, want one line with both addresses", lines)
		}
		if c := a.Counters(); c.Clones != 10 || c.Dropped != [gossip.Reasons]uint64{} {
			t.Errorf("got counters %+v, want 10 clone beats and no drops", c)
		}
		clone := func() (found []finding.Finding) {
			return slices.DeleteFunc(a.Findings(time.Now()), func(f finding.Finding) bool { return f.Kind != finding.Clone.Name })
		}
		if f := clone(); len(f) != 1 || !strings.Contains(f[0].Text, "at 10.58.4.66:80, sending beats from 10.58.4.66") ||
			time.Since(f[0].Since) != 10*time.Second {
			t.Errorf("got findings %+v, want one about the clone that began 10 s ago", f)
		}
		time.Sleep(time.Minute)
		if f := clone(); f != nil {
			t.Errorf("a minute after the clone's last beat: got findings %+v, want none", f)
		}
	})
}

// A node that uses encryption must not report a duplicate of its node ID because of an unencrypted
// beat, which anyone could send.
func TestUnencryptedSenderIsNotAClone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a := &agent{}
		cfg := a.config(1, network.Transport(address(1)))
		keys, err := wire.NewKeyring("web", []wire.Key{wire.NewKey(1)}, wire.Permissive)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Keys = keys
		cfg.Raise = func(heard uint64) uint64 {
			t.Errorf("Raise(%d) was called", heard)
			return 0
		}
		a.run(t, cfg)
		network.Inject(address(66), beatOf(t, func(n *node.Node) { n.ID, n.Boot = a.id, 1<<40 }, "web"))
		synctest.Wait()
		if c := a.Counters(); c.Clones != 0 || c.Dropped[gossip.DropUnsealed] != 1 {
			t.Errorf("got counters %+v, want 1 unsealed drop and no clones", c)
		}
	})
}

// A second agent with the same node ID (a clone) runs for a while. The original agent must raise
// its boot number above the clone's, or peers would ignore it even after the clone has stopped.
func TestOriginalComesBackAfterItsClone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		peer := startAgent(t, network, 1)
		a := &agent{}
		cfg := a.config(2, network.Transport(address(2)))
		cfg.Raise = func(heard uint64) uint64 { return heard + 1 }
		a.run(t, cfg)
		time.Sleep(time.Second)
		clone := &agent{}
		cfg = clone.config(3, network.Transport(address(3)))
		cfg.ID, cfg.Boot = a.id, 5000
		clone.run(t, cfg)
		time.Sleep(time.Second)
		clone.Leave(t.Context())
		clone.stop()
		time.Sleep(2 * time.Second)
		nodes := peer.Nodes(time.Now())
		if len(nodes) != 1 || nodes[0].Name != "www2" || nodes[0].State != node.Up || nodes[0].Age(time.Now()) > 1200*time.Millisecond {
			t.Errorf("the peer sees %+v, want a fresh beat from www2", nodes[0])
		}
		if n := len(a.log.linesWith("if state_dir was copied")); n != 1 {
			t.Errorf("got %d log lines about the clone, want 1", n)
		}
	})
}

// When a second agent with the same node ID stops, the original agent must be back as soon as that
// one counts as silent, without waiting for the rate limit on raising its boot number.
func TestOriginalComesBackWhenItsCloneIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		peer := startAgent(t, network, 1)
		raises := func(a *agent, n byte) gossip.Config {
			cfg := a.config(n, network.Transport(address(n)))
			cfg.Raise = func(heard uint64) uint64 { return heard + 1 }
			return cfg
		}
		original, clone := &agent{}, &agent{}
		original.run(t, raises(original, 2))
		cfg := raises(clone, 3)
		cfg.ID, cfg.Boot = original.id, 5000
		clone.run(t, cfg)
		time.Sleep(30 * time.Second) // by now both agents have raised their boot numbers once
		clone.stop()
		time.Sleep(8 * time.Second)
		nodes := peer.Nodes(time.Now())
		if len(nodes) != 1 || nodes[0].Name != "www2" || nodes[0].Age(time.Now()) > 1200*time.Millisecond {
			t.Errorf("the peer sees %+v, want a fresh beat from www2", nodes[0])
		}
	})
}

func TestNewNodeLearnsPeersImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		for n := range byte(9) {
			a := &agent{}
			cfg := a.config(n+1, network.Transport(address(n+1)))
			cfg.Interval = time.Minute
			a.run(t, cfg)
		}
		time.Sleep(10*time.Minute + 7*time.Second)
		late := startAgent(t, network, 66)
		time.Sleep(250 * time.Millisecond)
		if n := len(late.Nodes(time.Now())); n != 9 {
			t.Errorf("the new node knows %d of 9 nodes that send one beat per minute", n)
		}
	})
}

// A beat must be dropped if it announces an address outside gossip.accept. Otherwise anyone who can
// send a beat could direct requests, including their cookies, to any address.
func TestAnnouncedAddressOutsideAcceptIsRejected(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:6379", "169.254.169.254:80", "203.0.113.9:80", "[2001:db8::1]:80"} {
		synctest.Test(t, func(t *testing.T) {
			network := gossiptest.NewNetwork(1)
			a := startAgent(t, network, 1)
			network.Inject(address(66), beatOf(t, func(n *node.Node) { n.Addr = netip.MustParseAddrPort(addr) }, "web"))
			a.wantPeers(t, addr, "")
			if c := a.Counters(); c.Dropped[gossip.DropAddress] != 1 {
				t.Errorf("%s: got counters %+v, want 1 address drop", addr, c)
			}
			if n := len(a.log.linesWith("announce an address outside gossip.accept")); n != 1 {
				t.Errorf("%s: logged %d times, want once", addr, n)
			}
		})
	}
}

func TestOwnBeatsAreSilentlyIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAgent(t, gossiptest.NewNetwork(1), 1)
		time.Sleep(time.Minute)
		a.wantPeers(t, "alone", "")
		c := a.Counters()
		if c.Sent < 50 || c.Received != c.Sent || c.Dropped != [gossip.Reasons]uint64{} || len(a.log.linesWith("")) != 0 {
			t.Errorf("got counters %+v and log %q, want all beats received without drops or log lines", c, a.log.linesWith(""))
		}
	})
}

func TestSetAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a := startAgent(t, network, 1)
		accept := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
		a.SetAccept(accept)
		accept[0] = lan[0] // SetAccept must have copied the list
		network.Inject(address(66), beatOf(t, nil, "web"))
		a.wantPeers(t, "no longer accepted", "")
		there := beatOf(t, func(n *node.Node) { n.Addr = netip.MustParseAddrPort("192.0.2.8:80") }, "web")
		network.Inject(netip.MustParseAddrPort("[::ffff:192.0.2.7]:9"), there)
		a.wantPeers(t, "accepted in IPv4-mapped form", "stranger up")
	})
}
