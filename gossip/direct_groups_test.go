package gossip_test

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"backhand/gossip"
	"backhand/gossip/gossiptest/lab"
	"backhand/gossip/node"
)

func groupsOf(t *testing.T, texts ...string) (all []gossip.Destination) {
	t.Helper()
	for _, text := range texts {
		d, err := gossip.ParseDestination(text)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, d)
	}
	return all
}

const production, staging = "239.255.221.20:4445", "239.255.221.21:4445"

func TestUnicastNeedsACommonGroup(t *testing.T) {
	for name, c := range map[string]struct {
		first, second []string
		meet          bool
	}{
		"the same group":       {[]string{production}, []string{production + ",2"}, true},
		"another group":        {[]string{production}, []string{staging}, false},
		"one of several":       {[]string{production, staging}, []string{staging}, true},
		"broadcast":            {[]string{production}, []string{"10.58.4.255:4445"}, false},
		"a peer that has none": {[]string{production}, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lan := newFakeLAN()
				lan.setDrops(dropAll)
				a, b := lan.start(t, 1, nil), lan.start(t, 2, nil)
				a.SetGroups(groupsOf(t, c.first...))
				b.SetGroups(groupsOf(t, c.second...))
				a.AddPeerAddresses([]gossip.PeerAddress{{ID: node.ID{9}, Addr: address(2).Addr(), Heard: time.Now()}})
				time.Sleep(time.Minute)
				if got := [2]bool{a.peerStates() != "", b.peerStates() != ""}; got != [2]bool{c.meet, c.meet} {
					t.Errorf("the hosts know each other: %v, want %t", got, c.meet)
				}
			})
		})
	}
}

// Release 1.9 names no group in its questions.
func TestQuestionWithoutGroupsIsAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		lan.start(t, 1, nil).SetGroups(groupsOf(t, production))
		_ = lan.open(2).SendTo(beatOf(t, func(n *node.Node) { n.Asks = true }, "web"), address(1).Addr(), gossip.SystemTTL)
		time.Sleep(time.Second)
		if sent := lan.takeUnicast(); sent[[2]byte{1, 2}].datagrams == 0 {
			t.Errorf("unicast is %v, want an answer", sent)
		}
	})
}

func TestHostThatMovesToAnotherGroupIsDroppedUntilItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := newFakeLAN()
		a, b := lan.start(t, 1, nil), lan.start(t, 2, nil)
		a.SetGroups(groupsOf(t, production))
		b.SetGroups(groupsOf(t, production))
		time.Sleep(5 * time.Second)
		lan.setDrops(dropAll)
		b.SetGroups(groupsOf(t, staging))
		time.Sleep(5 * time.Second)
		a.wantPeers(t, "after the move", "")
		b.wantPeers(t, "after the move", "")
		b.SetGroups(groupsOf(t, production))
		time.Sleep(5 * time.Second)
		a.wantPeers(t, "after the return", "www2 up")
		b.wantPeers(t, "after the return", "www1 up")
	})
}

// The router forwards no multicast, so only unicast can connect the two hosts.
func TestUnicastAcrossARouter(t *testing.T) {
	near, far := lab.New(t, 1), lab.NewOn(t, netip.MustParsePrefix("10.58.5.0/24"), 1)
	lab.Connect(t, near, far)
	one, two := near.Host(1), far.Host(1)
	accept := []netip.Prefix{netip.MustParsePrefix("10.58.0.0/16"), loopbackNets[0]}
	start := func(t *testing.T, h *lab.Host, groups []gossip.Destination, lists *lab.Host) *socketAgent {
		var all []gossip.Transport
		for _, d := range groups {
			cfg := gossip.SocketConfig{Source: h.Addr, Direct: lists == nil}
			all = append(all, openOnHost(t, h, func() (gossip.Transport, error) { return gossip.Open(d, cfg) }))
		}
		if lists != nil {
			cfg := gossip.UnicastConfig{Listen: netip.AddrPortFrom(h.Addr, gossip.DefaultPort), Peers: peersOf(t, lists.Addr.String()+":4445")}
			all = append(all, openOnHost(t, h, func() (gossip.Transport, error) { return gossip.ListenUnicast(cfg) }))
		}
		s := startSocketAgent(t, h.Name, accept, all...)
		s.SetGroups(groups)
		return s
	}
	for name, c := range map[string]struct {
		first, second []string
		lists         *lab.Host // in the first host's gossip.peers
		meet          bool
	}{
		"TTL 0":                   {[]string{production + ",0"}, []string{production + ",2"}, nil, false},
		"TTL 1":                   {[]string{production}, []string{production}, nil, false},
		"TTL 1, beside a list":    {[]string{production}, []string{production}, &lab.Host{Addr: near.Host(1).Addr.Next()}, false},
		"TTL 2":                   {[]string{production + ",2"}, []string{production + ",2"}, nil, true},
		"a second port":           {[]string{staging, "239.255.221.22:4446,2"}, []string{"239.255.221.22:4446,2"}, nil, true},
		"listed":                  {nil, []string{production}, two, true},
		"listed in another group": {[]string{staging}, []string{production}, two, true},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := start(t, one, groupsOf(t, c.first...), c.lists), start(t, two, groupsOf(t, c.second...), nil)
			a.AddPeerAddresses([]gossip.PeerAddress{{ID: b.id, Addr: two.Addr, Heard: time.Now()}})
			if c.meet {
				a.waitForPeers(t, b)
				b.waitForPeers(t, a)
				return
			}
			time.Sleep(time.Second) // ten beats
			b.waitForPeers(t)
		})
	}
}
