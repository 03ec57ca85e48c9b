package memberlist

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	hashicorp "github.com/hashicorp/memberlist"
)

// Bounds of a cluster.
const (
	MaxMembers   = 16384 // live members
	MaxAtAddress = 256   // live members with one IP address

	// maxKnownMembers are the members that the library has in mind, live or dead. It forgets the dead when it has looked at each of
	// the live ones once, see forgottenAfter.
	maxKnownMembers = 2 * MaxMembers
	// A member that is gone is called again now and then for as long as this, in case that only the network between us was.
	reconnectTimeout = 24 * time.Hour
)

// roster knows who is a member now. It is what the library tells of changes, by goroutines of its own.
type roster struct {
	selfName         string                // our own name
	meta             []byte                // what we announce
	acceptsAddr      func(netip.Addr) bool // whose beats count
	now              func() time.Time
	emptinessChanged chan struct{} // something comes when the first other member has come, or the last has gone

	mu               sync.Mutex
	live             map[string]netip.AddrPort // where beats go, by name
	departedAt       map[string]time.Time      // when it went, by name
	countByAddr      map[netip.Addr]int        // live members
	inheritedTargets []netip.AddrPort          // where beats went before the library was started anew; they still do
	targets          []netip.AddrPort          // all these, each once
	targetsStale     bool                      // targets are not right any more
}

func newRoster(self string, beatPort uint16, accept func(netip.Addr) bool) *roster {
	return &roster{
		selfName: self, meta: appendMeta(nil, beatPort), acceptsAddr: accept, now: time.Now,
		emptinessChanged: make(chan struct{}, 1),
		live:             map[string]netip.AddrPort{}, departedAt: map[string]time.Time{}, countByAddr: map[netip.Addr]int{},
	}
}

// NotifyAlive is asked before anything that is said of a live member is taken in. Our own start is among it.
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

// checkLimits returns an error if there is none for one more. It is called with mu held.
func (r *roster) checkLimits(m member) error {
	if len(r.live) >= MaxMembers {
		return fmt.Errorf("limit of %d members reached", MaxMembers)
	}
	if r.countByAddr[m.beatAddr.Addr()] >= MaxAtAddress {
		return fmt.Errorf("limit of %d members per address reached", MaxAtAddress)
	}
	if _, known := r.departedAt[m.name]; known || len(r.live)+len(r.departedAt) < maxKnownMembers {
		return nil
	}
	r.pruneDeparted()
	if len(r.live)+len(r.departedAt) >= maxKnownMembers {
		return fmt.Errorf("limit of %d members within %v reached", maxKnownMembers, r.deadRetention())
	}
	return nil
}

// deadRetention is when the library has surely forgotten one that is dead: it does so when it has probed all the others,
// one a second, and then only those that it did not want to tell of it any more.
func (r *roster) deadRetention() time.Duration {
	return time.Minute + 2*time.Duration(len(r.live))*time.Second
}

// pruneDeparted drops those that are gone, and that the library has forgotten.
func (r *roster) pruneDeparted() {
	now, after := r.now(), r.deadRetention()
	for name, at := range r.departedAt {
		if now.Sub(at) >= after {
			delete(r.departedAt, name)
		}
	}
}

// NotifyJoin takes in a member that NotifyAlive let pass.
func (r *roster) NotifyJoin(n *hashicorp.Node) { r.addOrUpdate(n) }

// NotifyUpdate takes in that a member announces something else now.
func (r *roster) NotifyUpdate(n *hashicorp.Node) { r.addOrUpdate(n) }

func (r *roster) addOrUpdate(n *hashicorp.Node) {
	m, err := parseMember(n)
	if err != nil || m.name == r.selfName {
		return // the former was checked by NotifyAlive
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.live[m.name]; !known {
		r.countByAddr[m.beatAddr.Addr()]++
		delete(r.departedAt, m.name)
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

// NotifyLeave takes out a member that is dead or has left.
func (r *roster) NotifyLeave(n *hashicorp.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	beats, known := r.live[n.Name]
	if !known {
		return
	}
	delete(r.live, n.Name)
	if r.countByAddr[beats.Addr()]--; r.countByAddr[beats.Addr()] == 0 {
		delete(r.countByAddr, beats.Addr())
	}
	r.departedAt[n.Name] = r.now()
	r.targetsStale = true
	if len(r.live) == 0 {
		r.signalEmptinessChanged()
	}
}

// destinations returns where beats go. Nobody may write to it.
func (r *roster) destinations() []netip.AddrPort {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.targetsStale {
		return r.targets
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
	r.targets, r.targetsStale = targets, false
	return targets
}

// invalidateTargets has the destinations made anew: others are accepted now.
func (r *roster) invalidateTargets() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.targetsStale = true
}

// inheritFrom takes over from a roster that is not told of anything any more: beats go on to the members of then until settle, and
// all are called.
func (r *roster) inheritFrom(old *roster) {
	before := old.destinations()
	old.mu.Lock()
	defer old.mu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inheritedTargets, r.targetsStale = before, true
	for name := range old.live {
		r.departedAt[name] = r.now()
	}
	maps.Copy(r.departedAt, old.departedAt)
}

// dropInheritedTargets says that the library has met others again, and knows who is alive.
func (r *roster) dropInheritedTargets() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inheritedTargets, r.targetsStale = nil, true
}

// hasInheritedTargets reports whether beats still go to the members of before settle.
func (r *roster) hasInheritedTargets() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.inheritedTargets) > 0
}

// liveCount returns how many live members there are beside us.
func (r *roster) liveCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.live)
}

// isLive reports whether there is a live member of that name.
func (r *roster) isLive(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, live := r.live[name]
	return live
}

// sampleDeparted returns how many members are gone and may come back, and some of them by chance.
func (r *roster) sampleDeparted(limit int) (total int, sample []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := make([]string, 0, len(r.departedAt))
	for name, at := range r.departedAt {
		if r.now().Sub(at) < reconnectTimeout {
			names = append(names, name)
		}
	}
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return len(names), names[:min(len(names), limit)]
}

// NodeMeta returns what we announce.
func (r *roster) NodeMeta(int) []byte { return r.meta }

// The library asks the following for what else is to be carried. There is nothing.

// NotifyMsg drops what somebody sent through memberlist: beats do not come that way.
func (r *roster) NotifyMsg([]byte) {}

// GetBroadcasts has nothing to spread.
func (r *roster) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState has nothing to exchange.
func (r *roster) LocalState(bool) []byte { return nil }

// MergeRemoteState drops what somebody had to exchange.
func (r *roster) MergeRemoteState([]byte, bool) {}
