package doctor

import (
	"net"
	"net/netip"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
)

func addr(s string) netip.Addr         { return netip.MustParseAddr(s) }
func addrPort(s string) netip.AddrPort { return netip.MustParseAddrPort(s) }
func prefix(s string) netip.Prefix     { return netip.MustParsePrefix(s) }

const groupText = "239.255.221.20:4445,1"

// samplePeer returns what the doctor command would have learned from the beats of one peer. The
// argument is the last byte of the peer's address, which is in 10.58.4.0/24.
func samplePeer(i byte) Heard {
	a := netip.AddrFrom4([4]byte{10, 58, 4, i})
	return Heard{
		ID: node.ID{i}, Name: "www" + string('0'+rune(i)), Addr: netip.AddrPortFrom(a, 80), State: node.Up, From: a,
	}
}

// beatSource returns a Source that has sent n datagrams of kind k from the given address. If
// the datagrams are accepted beats, the nodes argument lists the nodes that sent them.
func beatSource(from string, k datagramKind, n int, nodes ...Heard) Source {
	s := Source{From: addr(from), Nodes: nodes}
	s.Count[k] = n
	return s
}

// healthyFacts returns the Facts that the doctor command would collect on a host with a
// working network. The host, www1, exchanges beats with www2 and www3 but does not run an agent.
func healthyFacts() *Facts {
	const up = net.FlagUp | net.FlagRunning
	group, err := gossip.ParseDestination(groupText)
	if err != nil {
		panic(err)
	}
	two, three := samplePeer(2), samplePeer(3)
	return &Facts{
		File: "backhand.toml", Hash: "00000000000000aa", Cluster: "web", Name: "www1", Address: addrPort("10.58.4.1:80"),
		Send: []gossip.Destination{group}, Accept: []netip.Prefix{prefix("10.58.4.0/24")},
		Source: addr("10.58.4.1"), Interval: time.Second,
		NoAgent: "no agent answers at /state/control.sock",
		Took:    5 * time.Second,
		Interfaces: []Interface{
			{Name: "lo", Flags: up | net.FlagLoopback, MTU: 65536, Addrs: []netip.Prefix{prefix("127.0.0.1/8")}},
			{
				Name: "eth0", Flags: up | net.FlagMulticast | net.FlagBroadcast, MTU: 1500,
				Addrs: []netip.Prefix{prefix("10.58.4.1/24")},
			},
		},
		Kernel: Kernel{
			RPFilter: map[string]int{"all": 0, "eth0": 0}, IGMP: map[string]string{"lo": "V3", "eth0": "V3"}, BufferMax: 4 << 20,
			Routes: []Route{
				{Network: prefix("0.0.0.0/0"), Interface: "eth0"}, {Network: prefix("10.58.4.0/24"), Interface: "eth0"},
			},
		},
		Links: []Link{{
			To: groupText, Addr: group.Addr, TTL: 1, Sent: 7, Own: 7,
			Sources:   []Source{beatSource("10.58.4.2", kindAccepted, 5, two), beatSource("10.58.4.3", kindAccepted, 5, three)},
			WireKnown: true, Wire: []Arrival{{addr("10.58.4.2"), 5}, {addr("10.58.4.3"), 5}},
		}},
		Answers: []Answer{
			{Name: two.Name, Addr: two.Addr, Lists: true, Age: time.Second},
			{Name: three.Name, Addr: three.Addr, Lists: true, Age: time.Second},
		},
	}
}

// withoutPeers removes everything that was received from peers.
func (f *Facts) withoutPeers() *Facts {
	f.Links[0].Sources, f.Links[0].Wire, f.Answers = nil, nil, nil
	return f
}

// withAgent adds a running local agent to f. The agent knows the same peers as the doctor.
func (f *Facts) withAgent() *Facts {
	f.Agent = &Agent{
		ID: node.ID{1}.String(), Name: "www1", Cluster: "web", State: "up", ConfigHash: f.Hash, Uptime: 10 * time.Minute, Sent: 5,
	}
	for i := byte(2); i <= 3; i++ {
		w := samplePeer(i)
		f.Agent.Nodes = append(f.Agent.Nodes, Known{ID: w.ID.String(), Name: w.Name, Addr: w.Addr, Age: time.Second, Interval: time.Second})
	}
	f.NoAgent, f.Links[0].Sent = "", 0
	return f
}
