package heartbeat

import (
	"crypto/sha256"
	"net/netip"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
)

// Bounds of what is known.
const (
	MaxHosts = 1024 // hosts known at a time

	// maxHostsPerAddr is how many of them may have one address: a host that makes ports up shall not take all the room.
	maxHostsPerAddr = 16
	// evictionAge is for how long a host must have been silent to make room for a new one, before its hour is over. The living
	// are never touched. They are looked for at most once in roomEvery, since that takes a walk through all.
	evictionAge      = time.Minute
	evictionInterval = time.Second
)

// reasonNoWorkers is why a host is no candidate that has neither a ready worker nor a busy one.
const reasonNoWorkers = "announces no workers"

// hostTable is the hosts that were heard. It has no lock and no clock.
type hostTable struct {
	hosts        map[netip.AddrPort]*host
	hostsPerAddr map[netip.Addr]int // hosts at each address
	lastEviction time.Time          // when silent ones were looked for last
	service      Service
}

// host is one of them. It is told from others by address and port.
type host struct {
	addr          netip.AddrPort
	announcedPort bool // it has said its port itself
	lastMessage   Message
	firstSeen     time.Time
	lastSeen      time.Time
	messageCount  uint64

	cachedNode *node.Node // made when asked for; nil if something changed since
}

func newHostTable() *hostTable {
	return &hostTable{hosts: map[netip.AddrPort]*host{}, hostsPerAddr: map[netip.Addr]int{}}
}

// setService says what the hosts serve from now on.
func (t *hostTable) setService(s Service) {
	if t.service == s {
		return
	}
	t.service = s
	for _, h := range t.hosts {
		h.cachedNode = nil
		if !h.announcedPort && h.addr.Port() != s.Port {
			t.removeHost(h) // its next message makes it known where it is now
		}
	}
}

func (t *hostTable) removeHost(h *host) {
	delete(t.hosts, h.addr)
	from := h.addr.Addr()
	if t.hostsPerAddr[from]--; t.hostsPerAddr[from] == 0 {
		delete(t.hostsPerAddr, from)
	}
}

// recordMessage takes in what came from an address, and returns false if there is no room for its sender.
func (t *hostTable) recordMessage(m Message, from netip.Addr, at time.Time) bool {
	key := netip.AddrPortFrom(from, t.service.Port)
	if m.Port != 0 {
		key = netip.AddrPortFrom(from, m.Port)
	}
	h := t.hosts[key]
	if h == nil {
		if !t.ensureCapacity(from, at) {
			return false
		}
		h = &host{addr: key, firstSeen: at}
		t.hosts[key] = h
		t.hostsPerAddr[from]++
	}
	h.lastMessage, h.lastSeen, h.cachedNode = m, at, nil
	h.announcedPort = h.announcedPort || m.Port != 0
	h.messageCount++
	return true
}

// ensureCapacity reports whether one more host of that address may be listed.
func (t *hostTable) ensureCapacity(from netip.Addr, now time.Time) bool {
	if len(t.hosts) < MaxHosts && t.hostsPerAddr[from] < maxHostsPerAddr {
		return true
	}
	if since := now.Sub(t.lastEviction); since < 0 || since >= evictionInterval {
		t.lastEviction = now
		t.removeSilent(now, evictionAge)
	}
	return len(t.hosts) < MaxHosts && t.hostsPerAddr[from] < maxHostsPerAddr
}

// expire takes hosts off the list that have been silent for an hour, as other nodes are. If now is before a host was heard,
// then the clock was set back; its silence counts from now.
func (t *hostTable) expire(now time.Time) {
	for _, h := range t.hosts {
		if h.lastSeen.After(now) {
			h.lastSeen, h.cachedNode = now, nil
		}
	}
	t.removeSilent(now, gossip.Shown)
}

func (t *hostTable) removeSilent(now time.Time, silent time.Duration) {
	for _, h := range t.hosts {
		if now.Sub(h.lastSeen) >= silent {
			t.removeHost(h)
		}
	}
}

// toNode returns the host as a node, which never changes.
func (h *host) toNode(s Service) *node.Node {
	if h.cachedNode != nil {
		return h.cachedNode
	}
	svc := node.Service{
		Farm: s.Farm, Ready: h.lastMessage.Ready+h.lastMessage.Busy > 0, Slots: s.Capacity, Workers: h.lastMessage.Ready + h.lastMessage.Busy,
		Busy: h.lastMessage.Busy, InFlight: h.lastMessage.Busy, Average: float64(h.lastMessage.Busy),
	}
	if !svc.Ready {
		svc.Why = reasonNoWorkers
	}
	h.cachedNode = &node.Node{
		ID: hostID(h.addr), Boot: uint64(h.firstSeen.UnixMilli()), Sequence: h.messageCount, Name: hostName(h.addr, s.Port), Addr: h.addr,
		Direct: true, Untrusted: true, State: node.Up, Interval: Interval, Services: []node.Service{svc},
		Heard: h.lastSeen, From: h.addr.Addr(),
	}
	return h.cachedNode
}

// hostName returns what people call the host: its address, and the port if that is not the one that is usual here.
func hostName(addr netip.AddrPort, defaultPort uint16) string {
	if addr.Port() == defaultPort {
		return addr.Addr().String()
	}
	return addr.String()
}

// hostID returns the id of the host at that address: the same on every agent and for ever.
func hostID(addr netip.AddrPort) node.ID {
	sum := sha256.Sum256([]byte("backhand heartbeat " + addr.String()))
	return node.ID(sum[:len(node.ID{})])
}

// appendNodes appends the hosts that none of those in the list stands for already.
func (t *hostTable) appendNodes(nodes []*node.Node, now time.Time, physicals []node.Physical) []*node.Node {
	t.expire(now)
	if len(t.hosts) == 0 {
		return nodes
	}
	known := collectKnownServers(nodes, physicals, t.service.Farm, now)
	for _, h := range t.hosts {
		if n := h.toNode(t.service); !known.covers(h, n.ID) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// knownServers is where others stand, so that a host of that address is not listed beside them.
type knownServers struct {
	ids     map[node.ID]bool
	addrs   map[netip.AddrPort]bool
	farmIPs map[netip.Addr]bool // that serve the farm, on whichever port
}

// collectKnownServers gathers it. A node that has left, and is silent since, stands for nothing any more: Apache may have its place.
func collectKnownServers(nodes []*node.Node, physicals []node.Physical, farm string, now time.Time) knownServers {
	t := knownServers{
		ids: make(map[node.ID]bool, len(nodes)), addrs: make(map[netip.AddrPort]bool, len(nodes)), farmIPs: map[netip.Addr]bool{},
	}
	for _, n := range nodes {
		t.ids[n.ID] = true
		if n.State == node.Leaving && now.Sub(n.Heard) > 3*n.Interval {
			continue
		}
		t.addrs[n.Addr] = true
		for i := range n.Services {
			if n.Services[i].Farm == farm {
				t.farmIPs[n.Addr.Addr()] = true
			}
		}
	}
	for _, p := range physicals {
		if addr, err := netip.ParseAddrPort(node.HostPort(p.URL)); err == nil && p.Farm == farm {
			t.addrs[addr] = true
		}
	}
	return t
}

// covers reports whether somebody stands for the host. One that covers not said its port is the whole host to us: if an agent
// there serves the farm, that is its origin.
func (t knownServers) covers(h *host, id node.ID) bool {
	return t.ids[id] || t.addrs[h.addr] || !h.announcedPort && t.farmIPs[h.addr.Addr()]
}
