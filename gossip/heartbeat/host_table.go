package heartbeat

import (
	"crypto/sha256"
	"net/netip"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
)

// Limits on the host table.
const (
	MaxHosts = 1024 // maximum number of hosts tracked at a time

	// maxHostsPerAddr keeps a host that invents ports from filling the table.
	maxHostsPerAddr = 16
	// When the table is full, hosts silent for evictionAge are evicted early; live hosts never are.
	// Eviction scans the whole table, so it runs at most once per evictionInterval.
	evictionAge      = time.Minute
	evictionInterval = time.Second
)

// reasonNoWorkers is the not-ready reason of a host with neither ready nor busy workers.
const reasonNoWorkers = "announces no workers"

// hostTable tracks the senders of heartbeats. Callers provide locking and the current time.
type hostTable struct {
	hosts        map[netip.AddrPort]*host
	hostsPerAddr map[netip.Addr]int
	lastEviction time.Time // time of the last scan for silent hosts
	service      Service
}

// host is a sender of heartbeats, identified by address and port.
type host struct {
	addr          netip.AddrPort
	announcedPort bool // the port came from a message, not from the Service
	lastMessage   Message
	firstSeen     time.Time
	lastSeen      time.Time
	messageCount  uint64

	cachedNode *node.Node // built on demand; nil after any change
}

func newHostTable() *hostTable {
	return &hostTable{hosts: map[netip.AddrPort]*host{}, hostsPerAddr: map[netip.Addr]int{}}
}

// setService changes the service that all hosts are assumed to provide.
func (t *hostTable) setService(s Service) {
	if t.service == s {
		return
	}
	t.service = s
	for _, h := range t.hosts {
		h.cachedNode = nil
		if !h.announcedPort && h.addr.Port() != s.Port {
			t.removeHost(h) // its next message adds it again with the new port
		}
	}
}

func (t *hostTable) removeHost(h *host) {
	delete(t.hosts, h.addr)
	from := h.addr.Addr()
	t.hostsPerAddr[from]--
	if t.hostsPerAddr[from] == 0 {
		delete(t.hostsPerAddr, from)
	}
}

// recordMessage stores a message. It returns false if the table cannot hold a new sender.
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
	h.lastMessage = m
	h.lastSeen = at
	h.cachedNode = nil
	h.announcedPort = h.announcedPort || m.Port != 0
	h.messageCount++
	return true
}

// ensureCapacity reports whether a host at from can be added, evicting silent hosts if needed.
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

// expire removes hosts that have been silent for an hour, as for other nodes. If a host was last
// seen after now, the clock was set back, and its silence is counted from now.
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

// toNode returns the host as an immutable node.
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
		AnnounceOnly: true, Untrusted: true, State: node.Up, Interval: Interval, Services: []node.Service{svc},
		Heard: h.lastSeen, From: h.addr.Addr(),
	}
	return h.cachedNode
}

// hostName returns a host's display name: its address, with the port unless it is the default.
func hostName(addr netip.AddrPort, defaultPort uint16) string {
	if addr.Port() == defaultPort {
		return addr.Addr().String()
	}
	return addr.String()
}

// hostID derives a host's node ID from its address, so it is stable and the same on all agents.
func hostID(addr netip.AddrPort) node.ID {
	sum := sha256.Sum256([]byte("backhand heartbeat " + addr.String()))
	return node.ID(sum[:len(node.ID{})])
}

// appendNodes appends the hosts that are not already represented in nodes or physicals.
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

// knownServers indexes nodes and physicals so that a host is not listed a second time.
type knownServers struct {
	ids     map[node.ID]bool
	addrs   map[netip.AddrPort]bool
	farmIPs map[netip.Addr]bool // IPs that serve the farm on any port
}

// collectKnownServers builds the index. It ignores the address of a node that has left and gone
// silent, because Apache may have replaced it.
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

// covers reports whether a known server represents h. A host that announced no port matches by IP
// alone: if an agent at that IP serves the farm, the host is that agent's origin.
func (t knownServers) covers(h *host, id node.ID) bool {
	return t.ids[id] || t.addrs[h.addr] || (!h.announcedPort && t.farmIPs[h.addr.Addr()])
}
