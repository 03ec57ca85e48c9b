package memberlist

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	hashicorp "github.com/hashicorp/memberlist"
)

// Cluster size limits.
const (
	MaxMembers   = 16384 // live members
	MaxAtAddress = 256   // live members with one IP address

	// maxKnownMembers limits the live and dead members that the library tracks; see deadRetention.
	maxKnownMembers = 2 * MaxMembers
	// reconnectTimeout is how long a departed member is retried, in case of a network partition.
	reconnectTimeout = 24 * time.Hour
)

// Beats also go to some departed members, so that service resumes before the library has rejoined.
const (
	// maxProbes is how many of the most recently departed members get beats while silent.
	maxProbes = 16
	// partitionSpread is the time between departures up to which they may have the same cause.
	partitionSpread = 2 * time.Minute
	// returnTimeout is how long departed members get beats after one of them has sent a datagram.
	returnTimeout = time.Minute
)

// departure describes a member that is dead or has left. The library does not report which.
type departure struct {
	beatAddr    netip.AddrPort
	at          time.Time
	targetUntil time.Time // see recordDatagram
}

// roster tracks the current members. It implements the library's delegate interfaces, whose methods
// the library calls from its own goroutines.
type roster struct {
	selfName         string
	meta             []byte                // our encoded metadata
	acceptsAddr      func(netip.Addr) bool // checks the accept list
	now              func() time.Time
	emptinessChanged chan struct{} // signaled on the first join and the last leave

	mu               sync.Mutex
	live             map[string]netip.AddrPort // beat address by member name
	departed         map[string]departure      // by member name
	countByAddr      map[netip.Addr]int        // live members per IP
	inheritedTargets []netip.AddrPort          // previous instance's targets, still in use
	targets          []netip.AddrPort          // live, inherited and returning addresses, deduplicated
	probes           []netip.AddrPort          // see maxProbes; none is in targets
	departedNames    map[netip.AddrPort]string // by beat address; rebuilt with targets
	targetsExpire    time.Time                 // when to rebuild targets, because departures age
	targetsStale     bool                      // targets must be rebuilt
}

func newRoster(self string, beatPort uint16, accept func(netip.Addr) bool) *roster {
	return &roster{
		selfName: self, meta: appendMeta(nil, beatPort), acceptsAddr: accept, now: time.Now,
		emptinessChanged: make(chan struct{}, 1),
		live:             map[string]netip.AddrPort{}, departed: map[string]departure{}, countByAddr: map[netip.Addr]int{},
	}
}

// NotifyAlive validates each alive message, including our own, before the library applies it.
func (r *roster) NotifyAlive(n *hashicorp.Node) error {
	m, err := parseMember(n)
	if err != nil || m.name == r.selfName {
		return err
	}
	if !r.acceptsAddr(m.beatAddr.Addr()) {
		return errors.New("node address is outside gossip.accept")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.live[m.name]; known {
		return nil
	}
	return r.checkLimits(m)
}

// checkLimits returns an error if adding m would exceed a limit. r.mu must be held.
func (r *roster) checkLimits(m member) error {
	if len(r.live) >= MaxMembers {
		return fmt.Errorf("limit of %d members reached", MaxMembers)
	}
	if r.countByAddr[m.beatAddr.Addr()] >= MaxAtAddress {
		return fmt.Errorf("limit of %d members per address reached", MaxAtAddress)
	}
	if _, known := r.departed[m.name]; known || len(r.live)+len(r.departed) < maxKnownMembers {
		return nil
	}
	r.pruneDeparted()
	if len(r.live)+len(r.departed) >= maxKnownMembers {
		return fmt.Errorf("limit of %d members within %v reached", maxKnownMembers, r.deadRetention())
	}
	return nil
}

// deadRetention is an upper bound on how long the library remembers a dead member. It prunes them
// after probing all others, at one per second, and only once it has stopped gossiping about them.
func (r *roster) deadRetention() time.Duration {
	return time.Minute + 2*time.Duration(len(r.live))*time.Second
}

// pruneDeparted removes the departed members that the library has forgotten.
func (r *roster) pruneDeparted() {
	now, after := r.now(), r.deadRetention()
	for name, d := range r.departed {
		if now.Sub(d.at) >= after {
			delete(r.departed, name)
			r.targetsStale = true
		}
	}
}

// NotifyJoin adds a member that NotifyAlive accepted.
func (r *roster) NotifyJoin(n *hashicorp.Node) { r.addOrUpdate(n) }

// NotifyUpdate applies a change in a member's metadata.
func (r *roster) NotifyUpdate(n *hashicorp.Node) { r.addOrUpdate(n) }

func (r *roster) addOrUpdate(n *hashicorp.Node) {
	m, err := parseMember(n)
	if err != nil || m.name == r.selfName {
		return // NotifyAlive has already rejected invalid members
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.live[m.name]; !known {
		r.countByAddr[m.beatAddr.Addr()]++
		delete(r.departed, m.name)
	}
	r.live[m.name] = m.beatAddr
	r.targetsStale = true
	if len(r.live) == 1 {
		r.signalEmptinessChanged()
	}
}

func (r *roster) signalEmptinessChanged() {
	select {
	case r.emptinessChanged <- struct{}{}:
	default:
	}
}

// NotifyLeave removes a member that is dead or has left.
func (r *roster) NotifyLeave(n *hashicorp.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	beats, known := r.live[n.Name]
	if !known {
		return
	}
	delete(r.live, n.Name)
	r.countByAddr[beats.Addr()]--
	if r.countByAddr[beats.Addr()] == 0 {
		delete(r.countByAddr, beats.Addr())
	}
	r.departed[n.Name] = departure{beatAddr: beats, at: r.now()}
	r.targetsStale = true
	if len(r.live) == 0 {
		r.signalEmptinessChanged()
	}
}

// destinations returns the addresses to send beats to. Callers must not modify the slice.
func (r *roster) destinations() []netip.AddrPort {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.updateTargets()
	return r.targets
}

// probeAddrs returns the addresses of the silent, departed members that also get beats. Callers
// must not modify the slice.
func (r *roster) probeAddrs() []netip.AddrPort {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.updateTargets()
	return r.probes
}

// recordDatagram notes a datagram on the beat socket. If it is from a departed member, a partition
// has probably healed, so all members that departed at about the same time become destinations.
func (r *roster) recordDatagram(from netip.AddrPort) {
	r.mu.Lock()
	defer r.mu.Unlock()
	sender, ok := r.departed[r.departedNames[from]]
	if !ok || sender.targetUntil.Sub(r.now()) > returnTimeout/2 {
		return
	}
	until := r.now().Add(returnTimeout)
	for name, d := range r.departed {
		if d.at.Sub(sender.at).Abs() <= partitionSpread {
			d.targetUntil = until
			r.departed[name] = d
		}
	}
	r.targetsStale = true
}

// updateTargets rebuilds targets, probes and departedNames if necessary. r.mu must be held.
func (r *roster) updateTargets() {
	now := r.now()
	if !r.targetsStale && now.Before(r.targetsExpire) {
		return
	}
	seen := make(map[netip.AddrPort]bool, len(r.live)+len(r.inheritedTargets))
	targets := make([]netip.AddrPort, 0, len(r.live)+len(r.inheritedTargets))
	add := func(to netip.AddrPort) {
		if !seen[to] && r.acceptsAddr(to.Addr()) {
			seen[to] = true
			targets = append(targets, to)
		}
	}
	for _, to := range r.live {
		add(to)
	}
	for _, to := range r.inheritedTargets {
		add(to)
	}
	var silent []departure
	r.probes, r.departedNames = nil, map[netip.AddrPort]string{}
	for name, d := range r.departed {
		if now.Sub(d.at) >= reconnectTimeout || seen[d.beatAddr] || !r.acceptsAddr(d.beatAddr.Addr()) {
			continue
		}
		r.departedNames[d.beatAddr] = name
		if now.Before(d.targetUntil) {
			add(d.beatAddr)
		} else {
			silent = append(silent, d)
		}
	}
	slices.SortFunc(silent, func(a, b departure) int { return b.at.Compare(a.at) })
	for _, d := range silent[:min(len(silent), maxProbes)] {
		r.probes = append(r.probes, d.beatAddr)
	}
	r.targets = targets
	r.targetsStale = false
	r.targetsExpire = now.Add(returnTimeout / 4)
}

// invalidateTargets forces the destinations to be rebuilt after the accept list changes.
func (r *roster) invalidateTargets() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.targetsStale = true
}

// inheritFrom takes over from a roster that no longer receives events. Its members become join
// candidates and keep receiving beats until dropInheritedTargets is called.
func (r *roster) inheritFrom(old *roster) {
	before := old.destinations()
	old.mu.Lock()
	defer old.mu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inheritedTargets, r.targetsStale = before, true
	for name, addr := range old.live {
		r.departed[name] = departure{beatAddr: addr, at: r.now()}
	}
	maps.Copy(r.departed, old.departed)
}

// dropInheritedTargets is called once the new instance has rejoined and knows the live members.
func (r *roster) dropInheritedTargets() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inheritedTargets, r.targetsStale = nil, true
}

func (r *roster) hasInheritedTargets() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.inheritedTargets) > 0
}

// liveCount returns the number of live members, excluding this node.
func (r *roster) liveCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.live)
}

func (r *roster) isLive(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, live := r.live[name]
	return live
}

// sampleDeparted returns how many departed members may still return, and a random sample.
func (r *roster) sampleDeparted(limit int) (total int, sample []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := make([]string, 0, len(r.departed))
	for name, d := range r.departed {
		if r.now().Sub(d.at) < reconnectTimeout {
			names = append(names, name)
		}
	}
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return len(names), names[:min(len(names), limit)]
}

// NodeMeta returns this node's metadata.
func (r *roster) NodeMeta(int) []byte { return r.meta }

// The remaining delegate methods carry application data, which this package does not use.

// NotifyMsg discards user messages. Beats use their own socket.
func (r *roster) NotifyMsg([]byte) {}

// GetBroadcasts returns nil.
func (r *roster) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState returns nil.
func (r *roster) LocalState(bool) []byte { return nil }

// MergeRemoteState discards the remote state.
func (r *roster) MergeRemoteState([]byte, bool) {}
