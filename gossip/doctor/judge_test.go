package doctor

import (
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"backhand/gossip"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

var update = flag.Bool("update", false, "rewrite testdata/judge.txt")

var publicPeer = []Place{{Name: "203.0.113.12:4445", Addrs: []netip.AddrPort{addrPort("203.0.113.12:4445")}}}

// judgeCases holds the test cases for Judge. Each case modifies the Facts of a healthy host
// and lists the checks that must then fail. The expected reports are in testdata/judge.txt.
var judgeCases = []struct {
	name   string
	change func(f *Facts)
	failed string
}{
	{"healthy", func(*Facts) {}, ""},
	{"healthy, with a running agent", func(f *Facts) { f.withAgent() }, ""},
	{"the configuration has errors", func(f *Facts) { f.Mistakes = []string{"backhand.toml:3: no such thing", "backhand.toml:9: nor this"} }, "configuration"},
	{"a standalone agent", func(f *Facts) { f.Send = nil }, ""},
	{"the agent runs with another configuration", func(f *Facts) { f.withAgent().Agent.ConfigHash = "00000000000000bb" }, ""},
	{"the agent runs in another cluster", func(f *Facts) { f.withAgent().Agent.Cluster = "wbe" }, "agent"},

	{"no interface has the address", func(f *Facts) { f.Source = addr("10.58.4.77"); f.withoutPeers().Links[0].Refused = "no" }, "interface"},
	{"the named interface does not exist", func(f *Facts) { f.Interface = "eth7"; f.withoutPeers().Links[0].Refused = "no" }, "interface"},
	{"the interface is down", func(f *Facts) { f.withoutPeers().Interfaces[1].Flags = net.FlagMulticast }, "interface"},
	{"the cable is pulled", func(f *Facts) { f.withoutPeers().Interfaces[1].Flags = net.FlagUp | net.FlagMulticast }, "interface"},
	{"an interface without MULTICAST", func(f *Facts) { f.withoutPeers().Interfaces[1].Flags = net.FlagUp | net.FlagRunning }, "interface"},
	{"an interface without an address", func(f *Facts) { f.Interface = "eth0"; f.withoutPeers().Interfaces[1].Addrs = nil }, "interface"},
	{"beats leave on another interface than that of node.address", func(f *Facts) { f.withoutPeers().withSecondInterface(); f.Interface = "eth1" }, "interface"},
	{"beats leave on another interface, which also receives the peers' beats", func(f *Facts) { f.withSecondInterface(); f.Interface = "eth1" }, ""},
	{"beats arrive on an interface without a listener", func(f *Facts) {
		f.withoutPeers().withSecondInterface()
		f.Links[0].Elsewhere = []Elsewhere{{"eth1", addr("10.9.9.2")}}
	}, "elsewhere"},
	{"an MTU of 576", func(f *Facts) { f.Interfaces[1].MTU = 576 }, "mtu"},
	{"a small receive buffer", func(f *Facts) { f.Kernel.BufferMax = 212992 }, ""},
	{"a receive buffer that overflowed", func(f *Facts) { f.Kernel.Overrun = 1 }, ""},

	{"the port is in use", func(f *Facts) {
		f.withoutPeers().Links[0] = Link{To: groupText, Addr: f.Links[0].Addr, TTL: 1, Refused: "in use", Taken: true, Holders: []string{"dnsmasq (pid 7)"}}
	}, "port"},
	{"the port is in use by another user's program", func(f *Facts) {
		f.withoutPeers().Links[0] = Link{To: groupText, Addr: f.Links[0].Addr, TTL: 1, Refused: "in use", Taken: true}
	}, "port"},
	{"the local agent shares the port", func(f *Facts) { f.withAgent().Links[0].Holders = []string{"backhand (pid 12)", "backhand (pid 13)"} }, ""},
	{"the socket cannot be opened", func(f *Facts) {
		f.withoutPeers().Links[0] = Link{To: groupText, Addr: f.Links[0].Addr, TTL: 1, Refused: "join the group: permission denied"}
	}, "port"},
	{"beats cannot be sent", func(f *Facts) {
		l := &f.withoutPeers().Links[0]
		l.Sent, l.Own, l.SendError = 0, 0, "sendmsg: network is unreachable"
	}, "sending"},
	{"the agent does not send", func(f *Facts) { f.withAgent().withoutPeers().Agent.Sent = 0; f.Links[0].Own = 0 }, "sending"},
	{"the interval is longer than the listening time", func(f *Facts) {
		f.withAgent().Agent.Sent, f.Interval = 0, time.Minute
		f.Links[0].Own = 0
	}, ""},
	{"TTL 0 on a real interface", func(f *Facts) { f.withoutPeers().Links[0].TTL = 0; f.Links[0].To = "239.255.221.20:4445,0" }, "ttl"},
	{"TTL 0 on loopback", func(f *Facts) {
		f.Source, f.Address, f.Accept = addr("127.0.0.1"), addrPort("127.0.0.1:80"), []netip.Prefix{prefix("127.0.0.0/8")}
		f.Links[0].TTL = 0
		f.Links[0].Sources = []Source{beatSource("127.0.0.1", kindAccepted, 5, Heard{ID: node.ID{2}, Name: "www2", Addr: addrPort("127.0.0.2:80"), State: node.Up, From: addr("127.0.0.1")})}
		f.Links[0].Wire, f.Answers = []Arrival{{addr("127.0.0.1"), 5}}, f.Answers[:1]
	}, ""},
	{"no peers, on loopback", func(f *Facts) {
		f.withoutPeers().Source, f.Address, f.Accept = addr("127.0.0.1"), addrPort("127.0.0.1:80"), []netip.Prefix{prefix("127.0.0.0/8")}
		f.Links[0].WireKnown = false
	}, "peers"},
	{"TTL 1, and all peers are expected in other networks", func(f *Facts) { f.withoutPeers().Accept = []netip.Prefix{prefix("10.77.0.0/16")} }, "ttl"},
	{"TTL 1, all peers are expected in other networks, and a firewall drops their beats", func(f *Facts) {
		f.Accept, f.Links[0].Sources, f.Answers = []netip.Prefix{prefix("10.77.0.0/16")}, nil, nil
		f.Links[0].Wire = []Arrival{{addr("10.77.0.9"), 5}}
	}, "firewall"},
	{"TTL 1, and some peers may be in other networks", func(f *Facts) { f.Accept = append(f.Accept, prefix("10.77.0.0/16")) }, ""},
	{"TTL 1, and a peer in another network does not receive this host's beats", func(f *Facts) {
		far := Heard{ID: node.ID{9}, Name: "far", Addr: addrPort("10.77.0.9:80"), State: node.Up, From: addr("10.77.0.9")}
		f.Accept = append(f.Accept, prefix("10.77.0.0/16"))
		f.Links[0].Sources = []Source{beatSource("10.77.0.9", kindAccepted, 5, far)}
		f.Links[0].Wire = []Arrival{{far.From, 5}}
		f.Answers = []Answer{{Name: "far", Addr: far.Addr}}
	}, "ttl hears"},
	{"broadcast", func(f *Facts) { f.withBroadcast("10.58.4.255:4445") }, ""},
	{"broadcast to a network that this host is not in", func(f *Facts) { f.withoutPeers().withBroadcast("10.58.5.255:4445") }, "broadcast"},
	{"broadcast without peers", func(f *Facts) { f.withoutPeers().withBroadcast("10.58.4.255:4445") }, "peers"},

	{"a firewall drops UDP, seen as root", func(f *Facts) { f.Links[0].Sources, f.Links[0].Own, f.Answers = nil, 0, nil }, "loopback"},
	{"a firewall drops UDP, seen without root", func(f *Facts) { l := &f.withoutPeers().Links[0]; l.Own, l.WireKnown = 0, false }, "loopback"},
	{"a firewall drops what one peer sends", func(f *Facts) { f.Links[0].Sources = f.Links[0].Sources[1:]; f.Answers = f.Answers[1:] }, "firewall"},
	{"a firewall drops what all peers send", func(f *Facts) { f.Links[0].Sources, f.Answers = nil, nil }, "firewall"},
	{"strict rp_filter, and no other route", func(f *Facts) { f.Kernel.RPFilter["all"] = 1 }, ""},
	{"strict rp_filter drops a network that is routed elsewhere", func(f *Facts) {
		f.withoutPeers().Kernel.RPFilter["eth0"] = 1
		f.Accept = append(f.Accept, prefix("192.168.77.0/24"))
		f.Kernel.Routes[0].Interface = "eth1"
		f.Links[0].Wire = []Arrival{{addr("192.168.77.9"), 5}}
	}, "rp_filter"},
	{"strict rp_filter drops one peer, and a firewall another", func(f *Facts) {
		f.Kernel.RPFilter["all"] = 1
		f.Accept = append(f.Accept, prefix("192.168.77.0/24"))
		f.Kernel.Routes[0].Interface = "eth1"
		f.Links[0].TTL = 2
		f.Links[0].Wire = append(f.Links[0].Wire, Arrival{addr("192.168.77.9"), 5}, Arrival{addr("10.58.4.7"), 5})
	}, "rp_filter firewall"},
	{"loose rp_filter drops a network without a route, with no packet capture", func(f *Facts) {
		f.withoutPeers().Kernel.RPFilter["all"] = 2
		f.Accept = []netip.Prefix{prefix("192.168.77.0/24")}
		f.Kernel.Routes = f.Kernel.Routes[1:]
		f.Links[0].WireKnown, f.Links[0].TTL = false, 2
	}, "rp_filter"},

	{"only another cluster's beats", func(f *Facts) {
		f.Links[0].Sources, f.Answers = []Source{beatSource("10.58.4.2", kindOtherCluster, 5), beatSource("10.58.4.3", kindOtherCluster, 5)}, nil
	}, "cluster"},
	{"another cluster beside this one", func(f *Facts) { f.Links[0].add(beatSource("10.58.4.9", kindOtherCluster, 5)) }, ""},
	{"another version", func(f *Facts) {
		f.Links[0].Sources, f.Answers = []Source{beatSource("10.58.4.2", kindOtherVersion, 5)}, nil
		f.Links[0].Wire = nil
	}, "version"},
	{"other traffic on the port", func(f *Facts) { f.Links[0].add(beatSource("10.58.4.9", kindNotBeat, 5)) }, ""},
	{"a CIDR that excludes all peers", func(f *Facts) { f.Accept = []netip.Prefix{prefix("10.58.0.0/26")}; f.Answers = nil }, "accept"},
	{"nothing is accepted", func(f *Facts) { f.Accept, f.Answers = nil, nil }, "accept"},
	{"a CIDR that excludes one peer", func(f *Facts) {
		f.Accept = []netip.Prefix{prefix("10.58.4.0/30")}
		f.Links[0].add(beatSource("10.58.4.8", kindAccepted, 5, samplePeer(8)))
	}, ""},
	{"a peer beyond this network is not accepted", func(f *Facts) { f.Links[0].TTL = 3; f.Links[0].add(beatSource("192.168.77.9", kindAccepted, 5)) }, ""},

	{"no local keys, and the peers encrypt", func(f *Facts) { f.withUnreadableBeats(kindUnknownKey, 3) }, "keys"},
	{"an unknown key", func(f *Facts) { f.withKey(1).withUnreadableBeats(kindUnknownKey, 3) }, "keys"},
	{"another secret with the same key number", func(f *Facts) { f.withKey(1).withUnreadableBeats(kindKeyMismatch, 1) }, "keys"},
	{"unencrypted beats while keys are enforced", func(f *Facts) { f.withKey(1).withUnreadableBeats(kindUnencrypted, 0) }, "keys"},
	{"one peer has no keys", func(f *Facts) { f.withKey(1).Links[0].add(beatSource("10.58.4.8", kindUnencrypted, 5)) }, "keys"},
	{"a peer lacks this host's key", func(f *Facts) { f.withKey(2).Links[0].Sources[0].Nodes[0].Keys = []node.KeyMark{{ID: 1, Mark: 7}} }, "keys"},
	{"all peers have this host's key", func(f *Facts) { f.withKey(1) }, ""},
	{"a node announces an address that is not accepted", func(f *Facts) {
		odd := samplePeer(8)
		odd.Addr = addrPort("10.9.0.8:80")
		f.Links[0].add(beatSource("10.58.4.8", kindAccepted, 5, odd))
	}, "address"},
	{"another host has this host's ID", func(f *Facts) { f.Clones = []Heard{samplePeer(8)} }, "identity"},

	{"no peers", func(f *Facts) { f.withoutPeers() }, "peers"},
	{"no beats from peers, although there is a querier", func(f *Facts) { f.withoutPeers().Kernel.IGMP["eth0"] = "V2" }, "peers"},
	{"no beats from peers over IPv6", func(f *Facts) {
		f.Interfaces[1].Addrs = append(f.Interfaces[1].Addrs, prefix("fd58:4::1/64"))
		l := &f.withoutPeers().Links[0]
		l.To, l.Addr = "[ff05::db8:4445]:4445,1", addrPort("[ff05::db8:4445]:4445")
	}, "peers"},
	{"all peers fell silent: IGMP snooping without a querier", func(f *Facts) {
		f.withAgent().withoutPeers()
		for i := range f.Agent.Nodes {
			f.Agent.Nodes[i].Age = time.Duration(200+i) * time.Second
		}
	}, "peers"},
	{"one of the peers fell silent", func(f *Facts) {
		f.withAgent().Links[0].Sources = f.Links[0].Sources[:1]
		f.Links[0].Wire, f.Answers = f.Links[0].Wire[:1], f.Answers[:1]
		f.Agent.Nodes[1].Age = 5 * time.Minute
	}, ""},
	{"only another doctor sends beats", func(f *Facts) {
		d := samplePeer(2)
		d.State, f.TrialError = node.Leaving, "no agent is running"
		f.withoutPeers().Links[0].add(beatSource("10.58.4.2", kindAccepted, 5, d))
	}, ""},
	{"other hosts are clones", func(f *Facts) { f.withAgent().Agent.Doubles = true }, ""},
	{"the agent has findings", func(f *Facts) { f.withAgent().Agent.Findings = []string{"this agent is late by 3 s"} }, ""},

	{"one-way", func(f *Facts) {
		f.Answers[0].Lists = false
		f.Answers[0].Rejected = []Count{{"cidr", 12}, {"replay", 9}, {"full", 0}, {"stranger", 3}, {"flood", 2}}
	}, "hears"},
	{"beats have flowed only one way for a while", func(f *Facts) { f.Answers[0].Age, f.Answers[1].Age = time.Minute, time.Hour }, "hears"},
	{"the peers deny access to their status pages", func(f *Facts) { f.Answers[0].Error, f.Answers[1].Error = "status 403", "nothing within 3s" }, ""},
	{"one peer denies access to its status page", func(f *Facts) { f.Answers[0].Error = "status 403" }, ""},
	{"clocks differ", func(f *Facts) { f.Answers[0].Ahead = 37 * time.Second }, ""},
	{"a clock is behind", func(f *Facts) { f.Answers[1].Ahead = -2 * time.Hour }, ""},

	{"unicast", func(f *Facts) { f.withUnicast() }, ""},
	{"unicast: a name does not resolve", func(f *Facts) {
		f.withUnicast().PeerPlaces[1] = Place{Name: "web.example.com:4445", Error: "no such host"}
	}, "names"},
	{"unicast: no name resolves", func(f *Facts) {
		f.withUnicast().withoutPeers().PeerPlaces = []Place{{Name: "web.example.com:4445", Error: "no such host"}}
		f.Links[0].Sent = 0
	}, "names"},
	{"unicast: one peer does not respond", func(f *Facts) { f.withUnicast().PeerPlaces[1].Addrs = []netip.AddrPort{addrPort("10.58.4.9:4445")} }, "answers"},
	{"unicast: this host is behind NAT", func(f *Facts) {
		f.withUnicast().withoutPeers().PeerPlaces = publicPeer
	}, "nat answers"},
	{"unicast: a peer is behind NAT", func(f *Facts) {
		far := Heard{ID: node.ID{9}, Name: "far", Addr: addrPort("172.31.0.5:80"), State: node.Up, From: addr("203.0.113.12")}
		l := &f.withUnicast().Links[0]
		l.Sources = append(l.Sources, beatSource("203.0.113.12", kindAccepted, 5, far))
		f.Accept = append(f.Accept, prefix("203.0.113.0/24"))
	}, "nat address"},
	{"unicast: the agent drops the beats of a peer behind NAT", func(f *Facts) {
		f.withUnicast().withAgent().PeerPlaces = publicPeer
		f.Agent.Rejected = []Count{{"address", 5}}
	}, "nat answers"},
	{"unicast: a public peer is down in a working cluster", func(f *Facts) { f.withUnicast().PeerPlaces = publicPeer }, "answers"},
	{"unicast: a firewall drops the peers' beats", func(f *Facts) { f.withUnicast().Links[0].Sources, f.Answers = nil, nil }, "firewall"},
	{"unicast: a CIDR excludes one peer", func(f *Facts) {
		f.withUnicast().Accept = []netip.Prefix{prefix("10.58.4.0/31"), prefix("10.58.4.2/32")}
		f.Answers = f.Answers[:1]
	}, "accept"},
	{"unicast: the agent receives the peers' beats", func(f *Facts) { f.withAgent().withUnicast().Links = nil }, ""},
	{"unicast: the agent drops all incoming beats", func(f *Facts) {
		f.withAgent().withUnicast().Links = nil
		f.Agent.Nodes, f.Answers = nil, nil
		f.Agent.Rejected = []Count{{"cidr", 0}, {"forged", 5}}
	}, "answers"},
	{"unicast: an agent holds the port and cannot be queried", func(f *Facts) {
		f.withUnicast().withoutPeers().PeerPlaces = nil
		f.Links[0] = Link{To: "gossip.peers", Addr: addrPort("10.58.4.1:4445"), Unicast: true, ByAgent: true}
	}, ""},
	{"unicast beside multicast that delivers nothing", func(f *Facts) {
		group := f.withoutPeersButAnswers().Links[0]
		f.withUnicast().Links = []Link{group, {
			To: "gossip.peers", Addr: addrPort("10.58.4.1:4445"), Unicast: true, Sent: 5,
			Sources: []Source{beatSource("10.58.4.2", kindAccepted, 5, samplePeer(2)), beatSource("10.58.4.3", kindAccepted, 5, samplePeer(3))},
		}}
	}, "peers 239.255.221.20:4445,1"},
	{"seeds", func(f *Facts) { f.withAgent().withMemberlist("", "") }, ""},
	{"seeds: one does not respond", func(f *Facts) { f.withAgent().withMemberlist("", "connection refused") }, ""},
	{"seeds: none responds", func(f *Facts) {
		f.withAgent().withMemberlist("nothing within 2s", "connection refused").Agent.Nodes = nil
		f.Answers = nil
	}, "doors"},

	{"seeds: no peer is known yet", func(f *Facts) {
		f.withAgent().withMemberlist("", "").Agent.Nodes = nil
		f.Answers = nil
	}, "members"},
	{"seeds, and no agent runs", func(f *Facts) { f.withMemberlist("", "").Answers = nil }, ""},

	{"names with terminal escapes", func(f *Facts) {
		evil := "\x1b[2J\x1b]0;owned\a\u202eevil\n" + strings.Repeat("x", 300)
		f.Links[0].Sources[0].Nodes[0].Name = evil
		f.Answers[0].Name, f.Answers[0].Lists = evil, false
		f.Answers[0].Rejected = []Count{{evil[:20], 1}}
		f.Clones = []Heard{{Name: evil, From: addr("10.58.4.66")}}
	}, "identity hears"},
}

// withSecondInterface adds another network interface to the host.
func (f *Facts) withSecondInterface() *Facts {
	f.Interfaces = append(f.Interfaces, Interface{
		Name: "eth1", Flags: net.FlagUp | net.FlagRunning | net.FlagMulticast, MTU: 1500, Addrs: []netip.Prefix{prefix("10.9.9.1/24")},
	})
	return f
}

func (f *Facts) withBroadcast(to string) *Facts {
	f.Send = []gossip.Destination{{Addr: addrPort(to)}}
	f.Links[0].To, f.Links[0].Addr, f.Links[0].TTL = to, addrPort(to), 0
	return f
}

// withKey gives the host and all peers the same key.
func (f *Facts) withKey(id uint8) *Facts {
	f.Held, f.Sealing = []node.KeyMark{{ID: id, Mark: 42}}, id
	for i := range f.Links[0].Sources {
		n := &f.Links[0].Sources[i].Nodes[0]
		n.Keys, n.Key = f.Held, id
	}
	return f
}

// withUnreadableBeats replaces each peer's beats with datagrams that the doctor cannot read. The
// datagrams are of kind k and carry the given encryption key ID.
func (f *Facts) withUnreadableBeats(k datagramKind, key uint8) *Facts {
	f.Answers = nil
	for i, s := range f.Links[0].Sources {
		f.Links[0].Sources[i] = beatSource(s.From.String(), k, 5)
		f.Links[0].Sources[i].KeyID = key
	}
	return f
}

func (l *Link) add(s Source) {
	l.Sources, l.Wire = append(l.Sources, s), append(l.Wire, Arrival{s.From, 5})
}

func (f *Facts) withoutPeersButAnswers() *Facts {
	answers := f.Answers
	f.withoutPeers().Answers = answers
	return f
}

// withUnicast changes f to describe a host that sends its beats by unicast, as configured with the
// gossip.peers setting, instead of by multicast.
func (f *Facts) withUnicast() *Facts {
	f.Send, f.Listen = nil, addrPort("10.58.4.1:4445")
	f.Config.Peers = []gossip.Peer{{Host: "10.58.4.2", Port: 4445}, {Host: "web.example.com", Port: 4445}}
	f.PeerPlaces = []Place{
		{Name: "10.58.4.2:4445", Addrs: []netip.AddrPort{addrPort("10.58.4.2:4445")}},
		{Name: "web.example.com:4445", Addrs: []netip.AddrPort{addrPort("10.58.4.3:4445")}},
		{Name: "10.58.4.1:4445", Addrs: []netip.AddrPort{addrPort("10.58.4.1:4445")}, Self: true},
	}
	l := &f.Links[0]
	l.To, l.Addr, l.Unicast, l.TTL, l.Own = "gossip.peers", f.Listen, true, 0, 0
	return f
}

// withMemberlist changes f to use the memberlist transport with the seed nodes 10.58.4.2 and
// 10.58.4.3. The two arguments are the errors from dialing these nodes. An empty string means
// success.
func (f *Facts) withMemberlist(two, three string) *Facts {
	f.Send, f.Links = nil, nil
	f.Members = true
	f.Seeds = []gossip.Peer{{Host: "10.58.4.2", Port: 4446}, {Host: "10.58.4.3", Port: 4446}}
	for i, why := range []string{two, three} {
		a := addrPort(fmt.Sprintf("10.58.4.%d:4446", 2+i))
		f.SeedPlaces = append(f.SeedPlaces, Place{
			Name: a.String(), Addrs: []netip.AddrPort{a}, Doors: map[string]string{a.String(): why},
		})
	}
	return f
}

func TestJudge(t *testing.T) {
	const golden = "testdata/judge.txt"
	var all strings.Builder
	for _, c := range judgeCases {
		f := healthyFacts()
		c.change(f)
		r := Judge(f)
		var failed []string
		for _, res := range r.Checks {
			if res.State == Fail {
				failed = append(failed, res.Check)
			}
		}
		if got := strings.Join(failed, " "); got != c.failed || r.Failed != len(failed) {
			t.Errorf("%s: got failed checks %q (Failed = %d), want %q", c.name, got, r.Failed, c.failed)
		}
		fmt.Fprintf(&all, "-- %s --\n", c.name)
		if err := r.WriteText(&all); err != nil {
			t.Fatal(err)
		}
		all.WriteString("\n")
	}
	if *update {
		if err := os.WriteFile(golden, []byte(all.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatalf("%v; run go test -update to create it", err)
	}
	if diff := cmp.Diff(string(want), all.String()); diff != "" {
		t.Errorf("%s differs (run go test -update if the change is intended):\n%s", golden, diff)
	}
}

// Judge must depend only on the Facts that it is given, must not modify them, and must tolerate
// missing fields.
func TestJudgeIsPure(t *testing.T) {
	for _, c := range judgeCases {
		f := healthyFacts()
		c.change(f)
		first := Judge(f)
		if diff := cmp.Diff(first, Judge(f)); diff != "" {
			t.Errorf("%s: a second call gave a different report: %s", c.name, diff)
		}
	}
	Judge(&Facts{Send: []gossip.Destination{{}}, Links: []Link{{}}}) // must not panic on empty facts
}

// Control characters from untrusted peers must not reach any part of the report.
func TestReportHasNoControlCharacters(t *testing.T) {
	for _, c := range judgeCases {
		f := healthyFacts()
		c.change(f)
		r := Judge(f)
		texts := []string{r.Verdict}
		for _, res := range r.Checks {
			texts = append(texts, res.Check, res.Text, res.Do)
		}
		for _, s := range texts {
			if human.Printable(s) != s || strings.ContainsAny(s, "\x1b\n\a\u202e") {
				t.Errorf("%s: unprintable text %q", c.name, s)
			}
			if len(s) > 1000 {
				t.Errorf("%s: got %d bytes, want at most 1000: %.80q", c.name, len(s), s)
			}
		}
	}
}

func TestVerdictNamesEachCheckOnce(t *testing.T) {
	for checks, want := range map[string]string{
		"dns dns":     "2 checks failed. The first is dns: broken.",
		"nat dns dns": "3 checks failed. The first is nat: broken. Also failed: dns.",
	} {
		var r Report
		for name := range strings.FieldsSeq(checks) {
			r.Checks = append(r.Checks, Result{Check: name, State: Fail, Text: "broken"})
		}
		if got := r.verdict(&Facts{}); got != want {
			t.Errorf("%s: got %q, want %q", checks, got, want)
		}
	}
}
