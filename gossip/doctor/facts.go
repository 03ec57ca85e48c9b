package doctor

import (
	"net"
	"net/netip"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
)

// Facts are the observations that [Judge] evaluates. It uses no other input.
type Facts struct {
	Config
	Mistakes []string // configuration errors; if there are any, the other fields are unset

	Interfaces []Interface
	Kernel     Kernel
	Agent      *Agent // the local agent; if nil, NoAgent gives the reason
	NoAgent    string
	Took       time.Duration // time spent listening

	Links      []Link
	PeerPlaces []Place // resolved entries of gossip.peers
	SeedPlaces []Place // resolved memberlist seeds
	Clones     []Heard // other hosts that use our node ID
	Answers    []Answer

	Trials     []Trial
	TrialError string // why Trials is empty

	Extra []Result // of checks that the caller has made
}

// Interface describes a local network interface.
type Interface struct {
	Name  string
	Flags net.Flags
	MTU   int
	Addrs []netip.Prefix
}

// Kernel holds network settings and counters from /proc. Unreadable values are left unset.
type Kernel struct {
	RPFilter  map[string]int    // 0 off, 1 strict, 2 loose; by interface name, and "all"
	IGMP      map[string]string // version by interface; V3 unless an older querier was seen
	Routes    []Route           // IPv4 only
	BufferMax int               // maximum socket receive buffer in bytes; 0 if unknown

	// ReversePath and Overrun count the datagrams dropped host-wide while the doctor listened, by
	// the reverse path filter and because of full receive buffers respectively.
	ReversePath, Overrun uint64
}

// Route is an entry in the main routing table.
type Route struct {
	Network   netip.Prefix
	Interface string
	Metric    int
}

// Agent is the local agent's report on itself and the other nodes.
type Agent struct {
	ID         string // node ID
	Name       string
	Cluster    string
	State      string
	ConfigHash string // hash of the running configuration
	Uptime     time.Duration
	Sent       uint64   // datagrams sent while the doctor listened
	Rejected   []Count  // datagrams dropped in the same period, by reason
	Nodes      []Known  // the other nodes
	Findings   []string // problems that the agent has detected
	Doubles    bool     // a finding reports a duplicate node ID or name
}

// Known is a node in the local agent's table.
type Known struct {
	ID       string
	Name     string
	Addr     netip.AddrPort // zero if the node announces no address
	Age      time.Duration  // time since its last beat
	Interval time.Duration
	Left     bool // the node announced its shutdown
	TLS      bool // Addr serves TLS
	Direct   bool // the node only sends beats and does not proxy
}

// isSilent reports whether the node has missed too many beats.
func (k *Known) isSilent() bool { return k.Age > node.Beats(k.Interval, node.SilentBeats) }

// Link is a transport for beats: a destination in gossip.send, or the socket for gossip.peers.
type Link struct {
	To        string // as written in the configuration file
	Addr      netip.AddrPort
	TTL       int  // multicast TTL
	Unicast   bool // Addr is our listen address
	Refused   string
	Taken     bool     // Refused is set because another process has the port
	Holders   []string // names and PIDs of the visible processes that use the port
	Sent      int      // datagrams sent by the doctor
	SendError string   // most recent send error

	Own       int         // the agent's or doctor's own beats that looped back
	Sources   []Source    // received datagrams, sorted by sender
	Wire      []Arrival   // captured datagrams from other hosts, sorted by sender
	WireKnown bool        // packet capture, which requires root, was available
	Crowded   bool        // Sources was truncated
	ByAgent   bool        // the port is bound by a local agent that we could not query
	Elsewhere []Elsewhere // our cluster's beats on other interfaces, by interface and sender
}

// Source summarizes the datagrams received from one address.
type Source struct {
	From  netip.Addr
	Count [numKinds]int
	KeyID uint8   // key number of the last beat with an unknown or mismatched key
	Nodes []Heard // nodes announced in accepted beats
}

// datagramKind classifies a datagram by the result of parsing it.
type datagramKind uint8

const (
	kindAccepted datagramKind = iota
	kindNotBeat
	kindMalformed
	kindOtherVersion
	kindOtherCluster
	kindUnknownKey  // encrypted with a key number that we do not have
	kindKeyMismatch // encrypted with a key that differs from ours of that number
	kindUnencrypted // not encrypted although encryption is required
	numKinds
)

// clusterBeatCount counts the beats from our cluster, including those rejected over encryption.
func (s *Source) clusterBeatCount() int {
	return s.Count[kindAccepted] + s.Count[kindUnknownKey] + s.Count[kindKeyMismatch] + s.Count[kindUnencrypted]
}

// Heard is a node from which a beat was received.
type Heard struct {
	ID     node.ID
	Name   string // untrusted
	Addr   netip.AddrPort
	TLS    bool
	Direct bool
	State  node.State
	From   netip.Addr
	Key    uint8          // number of the key that encrypts its beats, or 0
	Keys   []node.KeyMark // keys that it advertises
}

// String returns the node's name and source address.
func (h Heard) String() string { return formatNode(h.Name, h.From) }

// Arrival counts one sender's datagrams as captured on the interface, before any firewall.
type Arrival struct {
	From  netip.Addr
	Count int
}

// Elsewhere is a sender in our cluster whose beats arrive on another interface.
type Elsewhere struct {
	Interface string
	From      netip.Addr
}

// Place is a configured peer or seed and the addresses it resolves to.
type Place struct {
	Name  string // as written in the configuration file
	Error string // why the name did not resolve
	Addrs []netip.AddrPort
	Self  bool              // one of Addrs is this host's
	Doors map[string]string // for a seed, the dial error by address; "" means success
}

// Answer is what a peer's status page reports about this host.
type Answer struct {
	Name  string
	Addr  netip.AddrPort
	Error string // why the query failed; if set, the fields below are unknown

	Lists    bool          // the peer lists this host
	Age      time.Duration // time since the peer received a beat from this host
	Rejected []Count       // beats that the peer has dropped since it started, by reason
	Ahead    time.Duration // how far the peer's wall clock is ahead of ours
}

// Count is a named counter.
type Count struct {
	Name string `json:"Name"`
	N    uint64 `json:"N"`
}

// Config holds the gossip settings from this host's configuration file.
type Config struct {
	File      string // path of the configuration file
	Hash      string // hash of its contents, as shown on status pages
	Cluster   string
	Name      string         // this node's name
	Address   netip.AddrPort // where peers reach the agent
	TLS       bool           // Address serves TLS
	Send      []gossip.Destination
	Peers     []gossip.Peer
	Listen    netip.AddrPort // where beats from Peers are received
	Members   bool           // memberlist is enabled
	Seeds     []gossip.Peer  // memberlist seeds
	Advertise netip.AddrPort // this host's advertised memberlist address
	Accept    []netip.Prefix
	Interface string     // interface for beats; "" means the one that has Source
	Source    netip.Addr // source address of outgoing beats
	Interval  time.Duration
	Sealing   uint8          // number of the key that encrypts our beats, or 0
	Held      []node.KeyMark // keys that this host has
}

// isStandalone reports whether the agent neither sends nor receives beats.
func (c *Config) isStandalone() bool { return len(c.Send)+len(c.Peers) == 0 && !c.Members }

// acceptsAddr reports whether a is in gossip.accept.
func (c *Config) acceptsAddr(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	for _, p := range c.Accept {
		if p.Contains(a) {
			return true
		}
	}
	return false
}
