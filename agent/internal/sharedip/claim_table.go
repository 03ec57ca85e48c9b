package sharedip

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/gossip/node"
)

const (
	tellEvery = 190 * time.Millisecond // a claim that has not changed: every second round
	claimFor  = 700 * time.Millisecond // short, since the wire is asked before anything moves
	maxClaims = 256
	// faultAfter is for how long something must be wrong to be a finding; a move takes less.
	faultAfter = 5 * time.Second
)

// Report is what a keeper tells its agent. Keeper and agent may be of different versions: Report and News only grow.
type Report struct {
	Able, Holds []netip.Addr
	Troubles    map[netip.Addr]string
}

// News is the agent's answer.
type News struct {
	Shared []netip.Addr // by the file that the agent runs by
	File   uint64       // its hash
	Self   Claim
	Peers  []Claim // in the order of their ids
}

// Board has the claims that an agent knows. The zero value is ready, and any number of goroutines may use it.
type Board struct {
	mu       sync.Mutex
	claims   map[node.ID]heardClaim // with our own
	self     node.ID
	troubles map[netip.Addr]string
	told     []byte
	toldAt   time.Time
	hears    [3]uint16 // by the second, the newest first: when a partition has healed, the last is from before
	hearsAt  time.Time
	wrong    map[netip.Addr]time.Time // since when
}

type heardClaim struct {
	Claim
	at time.Time
}

// Hear takes in a peer's note.
func (b *Board) Hear(from node.ID, note []byte, now time.Time) error {
	c, err := parseNote(from, note)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forget(now)
	if _, known := b.claims[from]; known || len(b.claims) < maxClaims {
		b.claims[from] = heardClaim{c, now}
	}
	return nil
}

func (b *Board) forget(now time.Time) {
	if b.claims == nil {
		b.claims = map[node.ID]heardClaim{}
	}
	maps.DeleteFunc(b.claims, func(_ node.ID, c heardClaim) bool { return now.Sub(c.at) > claimFor })
}

// Post takes in the keeper's report, with how the agent stands. It returns the claims, and a note if one is due.
func (b *Board) Post(r Report, id node.ID, will Will, hears int, now time.Time) (n News, note []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.hearsAt) >= time.Second {
		b.hears, b.hearsAt = [3]uint16{uint16(min(hears, math.MaxUint16)), b.hears[0], b.hears[1]}, now
	}
	b.forget(now)
	n.Self = Claim{ID: id, Will: will, Hears: b.hears[2], Able: r.Able, Holds: r.Holds}
	b.self, b.claims[id], b.troubles = id, heardClaim{n.Self, now}, r.Troubles
	for _, c := range b.claims {
		if c.ID != id {
			n.Peers = append(n.Peers, c.Claim)
		}
	}
	slices.SortFunc(n.Peers, byID)
	note = n.Self.note()
	if bytes.Equal(note, b.told) && (now.Sub(b.toldAt) < tellEvery || len(r.Able) == 0) {
		return n, nil
	}
	b.told, b.toldAt = note, now
	return n, note
}

func byID(a, b Claim) int { return bytes.Compare(a.ID[:], b.ID[:]) }

// Owes reports whether this host holds an address that another one would take.
func (b *Board) Owes(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forget(now)
	for _, c := range b.claims {
		if c.ID != b.self && slices.ContainsFunc(b.claims[b.self].Holds, c.wants) {
			return true
		}
	}
	return false
}

// Standing is how it stands with an address.
type Standing struct {
	Holders, Spares []node.ID
	Problem, Remedy string // empty if nothing is wrong
	Lasting         bool   // the fault is no move under way
}

// Fault returns the problem followed by its remedy, or "" if nothing is wrong.
func (s Standing) Fault() string {
	if s.Problem == "" {
		return ""
	}
	return s.Problem + "; " + s.Remedy
}

// Standing looks at an address.
func (b *Board) Standing(a netip.Addr, now time.Time) (s Standing) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forget(now)
	for id, c := range b.claims {
		if c.holds(a) {
			s.Holders = append(s.Holders, id)
		} else if c.wants(a) {
			s.Spares = append(s.Spares, id)
		}
	}
	s.Remedy = "start 'backhand addresses' (backhand-addresses.service) on each load balancer, or run " +
		"'backhand doctor' if it is already running"
	switch _, keeps := b.claims[b.self]; {
	case keeps && b.troubles[a] != "":
		s.Problem = fmt.Sprintf("shared address %v: %s", a, b.troubles[a])
		s.Remedy = "see the log of backhand-addresses.service"
	case len(s.Holders) == 0:
		s.Problem = fmt.Sprintf("no node holds the shared address %v", a)
	case len(s.Holders)+len(s.Spares) == 1:
		s.Problem = fmt.Sprintf("no second node could take over the shared address %v", a)
	default:
		s.Remedy = ""
		delete(b.wrong, a)
		return s
	}
	if b.wrong == nil {
		b.wrong = map[netip.Addr]time.Time{}
	}
	if b.wrong[a].IsZero() {
		b.wrong[a] = now
	}
	s.Lasting = now.Sub(b.wrong[a]) >= faultAfter
	return s
}
