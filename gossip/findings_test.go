package gossip_test

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip"
	"backhand/gossip/finding"
	"backhand/gossip/gossiptest"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

// The findings method returns the kinds of all problems that the agent currently reports, and the
// text of the first problem.
func (a *agent) findings() (kinds, text string) {
	synctest.Wait()
	var all []string
	for i, f := range a.Findings(time.Now()) {
		all = append(all, f.Kind)
		if i == 0 {
			text = f.Text
		}
	}
	return strings.Join(all, " "), text
}

func (a *agent) wantFindings(t *testing.T, when, want string, says ...string) {
	t.Helper()
	got, text := a.findings()
	if got != want {
		t.Errorf("%s: %v has findings %q, want %q: %s", when, a.addr, got, want, text)
	}
	for _, s := range says {
		if !strings.Contains(text, s) {
			t.Errorf("%s: finding %q does not contain %q", when, text, s)
		}
	}
}

// wantLogged checks how often the agent has logged a finding of the given kind. The began argument
// is the expected number of times it was raised, and the over argument is the expected number of
// times it was resolved.
func (a *agent) wantLogged(t *testing.T, kind string, began, over int) {
	t.Helper()
	lines := a.log.linesWith("finding=" + kind)
	ended := slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return !strings.Contains(l, "finding resolved") })
	if len(lines)-len(ended) != began || len(ended) != over {
		t.Errorf("%s was logged as raised %d times and resolved %d times, want %d and %d: %q",
			kind, len(lines)-len(ended), len(ended), began, over, lines)
	}
}

func TestIsolationFinding(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		a, b, c, d := startAgent(t, network, 1), startAgent(t, network, 2), startAgent(t, network, 3), startAgent(t, network, 4)
		time.Sleep(10 * time.Second)
		a.wantFindings(t, "at first", "")
		cut := time.Now()
		network.Partition(addressesOf(1), addressesOf(2, 3, 4))
		time.Sleep(3500 * time.Millisecond)
		a.wantFindings(t, "partitioned", "alone", "all 3 peers", "backhand doctor")
		since := a.Findings(time.Now())[0].Since
		if since.After(cut) || cut.Sub(since) > 1100*time.Millisecond {
			t.Errorf("the finding started %v before the partition, want 0 to 1.1s", cut.Sub(since))
		}
		for _, other := range []*agent{b, c, d} {
			other.wantFindings(t, "on the majority side", "")
		}
		a.Find(b.id, time.Now())
		for range 15 { // as the agent does while requests pass
			time.Sleep(5 * time.Minute)
			a.Find(b.id, time.Now())
		}
		a.wantPeers(t, "after more than an hour", "www2 up")
		network.Partition()
		time.Sleep(2 * time.Second)
		a.wantFindings(t, "healed", "")
		a.wantLogged(t, finding.Alone.Name, 1, 1)
	})
}

func addressesOf(numbers ...byte) (list []netip.Addr) {
	for _, n := range numbers {
		list = append(list, address(n).Addr())
	}
	return list
}

// With 30% packet loss, an agent should only rarely report that it has lost contact with all peers.
func TestPacketLossIsNotIsolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(5)
		var all []*agent
		for n := range byte(5) {
			all = append(all, startAgent(t, network, n+1))
		}
		time.Sleep(3 * time.Second)
		network.Set(gossiptest.Conditions{Loss: 0.3})
		time.Sleep(10 * time.Minute)
		alone := 0
		for _, a := range all {
			alone += len(a.log.linesWith("finding=alone"))
		}
		if alone > 2 {
			t.Errorf("got %d log lines about isolation from 5 nodes in 10 minutes at 30%% loss, want at most 2", alone)
		}
	})
}

// fakeMulticast is a transport that simulates IPv4 multicast through a switch. The switch stops
// forwarding datagrams when the host's IGMP membership expires.
type fakeMulticast struct {
	gossip.Transport
	own          netip.Addr
	mute         atomic.Bool  // drop this host's own beats
	expiresAfter atomic.Int64 // time after a join until the membership expires
	joined       atomic.Int64 // ns since 1970
	rejoins      atomic.Int32
	broadcast    bool
}

func newFakeMulticast(network *gossiptest.Network, n byte) *fakeMulticast {
	g := &fakeMulticast{Transport: network.Transport(address(n)), own: address(n).Addr()}
	g.joined.Store(time.Now().UnixNano())
	return g
}

func (g *fakeMulticast) Multicast() bool { return !g.broadcast }

func (g *fakeMulticast) Rejoin() error {
	if g.broadcast {
		return errors.ErrUnsupported
	}
	g.rejoins.Add(1)
	g.joined.Store(time.Now().UnixNano())
	return nil
}

func (g *fakeMulticast) Receive(b []byte) (int, netip.AddrPort, error) {
	for {
		n, from, err := g.Transport.Receive(b)
		own := from.Addr() == g.own
		lost := g.expiresAfter.Load() != 0 && time.Now().UnixNano()-g.joined.Load() > g.expiresAfter.Load()
		if err != nil || (own && !g.mute.Load()) || (!own && !lost) {
			return n, from, err
		}
	}
}

func TestNoLoopback(t *testing.T) {
	for name, tc := range map[string]struct {
		accept []netip.Prefix
		mute   bool
		says   string
	}{
		"firewall": {lan, true, "firewall on this host"},
		"accept list excludes this host": {
			[]netip.Prefix{netip.MustParsePrefix("10.58.4.2/31")}, false, "this host's own address 10.58.4.1 to gossip.accept",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(1)
				link := newFakeMulticast(network, 1)
				link.broadcast = tc.mute
				a := &agent{}
				cfg := a.config(1, link)
				a.run(t, cfg)
				startAgent(t, network, 2)
				time.Sleep(10 * time.Second)
				a.wantFindings(t, "well", "")
				link.mute.Store(tc.mute)
				a.SetAccept(tc.accept)
				time.Sleep(3 * time.Second)
				a.wantFindings(t, "after three beats", "")
				time.Sleep(4 * time.Second)
				a.wantFindings(t, "after seven beats", finding.Loopback.Name, "does not receive its own beats", tc.says)
				link.mute.Store(false)
				a.SetAccept(lan)
				time.Sleep(2 * time.Second)
				a.wantFindings(t, "recovered", "")
				a.wantLogged(t, finding.Loopback.Name, 1, 1)
			})
		})
	}
}

// Agents up to 1.8 do not answer by unicast, so only rejoining the group brings them back.
func TestRejoinWhenAllPeersAreSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		link := newFakeMulticast(network, 1)
		link.expiresAfter.Store(int64(70 * time.Second))
		a := &agent{}
		a.run(t, a.config(1, link))
		startAgent(t, network, 2)
		if worst := worstAge(10*time.Minute, a); worst > defaultMaxAge || link.rejoins.Load() != 8 {
			t.Errorf("the longest silence was %v, with %d rejoins; want at most 5s, with 8", worst, link.rejoins.Load())
		}
	})
}

func TestLateFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &agent{}
		cfg := a.config(1, gossiptest.NewNetwork(1).Transport(address(1)))
		describe := cfg.Describe
		var busy atomic.Int64
		cfg.Describe = func(now time.Time) node.Node {
			time.Sleep(time.Duration(busy.Load())) // simulate an overloaded host
			return describe(now)
		}
		a.run(t, cfg)
		busy.Store(int64(400 * time.Millisecond))
		time.Sleep(time.Minute)
		a.wantFindings(t, "less than half an interval late", "")
		busy.Store(int64(700 * time.Millisecond))
		time.Sleep(3500 * time.Millisecond)
		a.wantFindings(t, "two beats later", "")
		time.Sleep(3 * time.Second)
		a.wantFindings(t, "some more beats later", finding.Late.Name, "700ms", "CPU")
		if since := time.Since(a.Findings(time.Now())[0].Since); since < 5*time.Second || since > 8*time.Second {
			t.Errorf("the finding started %v ago, want 5 to 8 s", since)
		}
		busy.Store(0)
		time.Sleep(15 * time.Second)
		a.wantFindings(t, "after beats are on time again", "")
		a.wantLogged(t, finding.Late.Name, 1, 1)
	})
}

// When an interface comes back with a different address, the host sends and receives beats again
// within two intervals.
func TestHostNetworkChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		var down atomic.Bool
		var number atomic.Int32
		number.Store(1)
		errGone := errors.New(`unknown interface "eth0"`)
		link, err := gossip.Watch(gossip.WatchConfig{
			Open: func() (gossip.Transport, error) { return newFakeMulticast(network, byte(number.Load())), nil },
			Way: func() (string, error) {
				if down.Load() {
					return "", errGone
				}
				return "eth0 from " + address(byte(number.Load())).Addr().String(), nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		a, b := &agent{}, startAgent(t, network, 2)
		a.run(t, a.config(1, link))
		time.Sleep(10 * time.Second)
		network.Partition(addressesOf(1), addressesOf(2)) // the sockets die with the interface
		down.Store(true)
		time.Sleep(6 * time.Second) // there is no notification, so polling must detect it
		a.wantFindings(t, "gone", finding.Outage.Name, `unknown interface "eth0"`)
		network.Partition(addressesOf(1), addressesOf(2, 9))
		number.Store(9)
		down.Store(false)
		time.Sleep(2 * time.Second)
		a.wantFindings(t, "back", "")
		for _, x := range []*agent{a, b} {
			if n := x.Nodes(time.Now())[0]; n.Age(time.Now()) > 1100*time.Millisecond {
				t.Errorf("last beat of %s is %v old, want at most 1.1s", n.Name, n.Age(time.Now()))
			}
		}
		if from := b.Nodes(time.Now())[0].From; from != address(9).Addr() {
			t.Errorf("beats come from %v, want the new address", from)
		}
		if down, up := len(a.log.linesWith("cannot send beats; retrying")), len(a.log.linesWith("sending beats again")); down != 1 || up != 1 {
			t.Errorf("logged the outage %d times and the recovery %d times, want 1 and 1", down, up)
		}
	})
}

func TestReceiveOutageFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(1)
		link := &failingTransport{Transport: network.Transport(address(1))}
		a := &agent{}
		a.run(t, a.config(1, link))
		startAgent(t, network, 2)
		time.Sleep(5 * time.Second)
		a.wantFindings(t, "well", "")
		link.receive.Store(true)
		time.Sleep(5 * time.Second)
		a.wantFindings(t, "broken", finding.Outage.Name, "cannot receive beats", "network is unreachable")
		link.receive.Store(false)
		time.Sleep(4 * time.Second)
		a.wantFindings(t, "recovered", "")
	})
}

func TestWatchedIsATransport(t *testing.T) {
	network := gossiptest.NewNetwork(1)
	gossiptest.TestTransport(t, address(1).Addr(), func(t *testing.T) gossip.Transport {
		w, err := gossip.Watch(gossip.WatchConfig{
			Open: func() (gossip.Transport, error) { return network.Transport(address(1)), nil },
			Way:  func() (string, error) { return "memory", nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		return w
	})
}
