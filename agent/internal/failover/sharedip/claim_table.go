package sharedip

import (
	"bytes"
	"cmp"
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
	claimResendInterval = 190 * time.Millisecond // every second round, if unchanged
	claimTTL            = 700 * time.Millisecond // can be short: the link is probed before a move
	maxClaims           = 256
	// findingDelay is how long a problem must last to become a finding. A failover takes less.
	findingDelay = 5 * time.Second

	// A holder that cannot serve waits before it yields to a peer that can, because hosts notice a
	// farm's failure and recovery at different times. The delay is minYieldDelay plus the time for
	// which neither host could serve, and at most maxYieldDelay.
	minYieldDelay = time.Second
	maxYieldDelay = 2500 * time.Millisecond
)

// Report is the message from a [Manager] to its agent. The two may be different versions, so fields
// of Report and [ClusterView] may be added but not renamed or removed.
type Report struct {
	Able     []netip.Addr          `json:"Able"`
	Holds    []netip.Addr          `json:"Holds"`
	Troubles map[netip.Addr]string `json:"Troubles"`
	CutOff   bool                  `json:"CutOff"` // from the clients, while a peer is not
	LinkReport

	// The agent lets the connections to the addresses in Vacate finish, and resets those in Abort.
	Vacate   []netip.Addr `json:"Vacate"`
	Abort    []netip.Addr `json:"Abort"`
	Await    []netip.Addr `json:"Await"`    // should move, once that would reset no request
	Rehearse []netip.Addr `json:"Rehearse"` // of those; the agent lets the present connections finish, except WebSockets
	InUse    []netip.Addr `json:"InUse"`    // a host without a claim keeps answering for them
}

// AgentState is the agent's part of a claim.
type AgentState struct {
	ID          node.ID
	Readiness   Readiness
	CannotServe bool
	LivePeers   int
}

// ClusterView is the agent's response to a [Report].
type ClusterView struct {
	Shared []netip.Addr `json:"Shared"` // addresses in the agent's current configuration
	File   uint64       `json:"File"`   // hash of that configuration
	Self   Claim        `json:"Self"`
	Peers  []Claim      `json:"Peers"` // sorted by ID
	Busy   []netip.Addr `json:"Busy"`  // those of Report.Vacate that still have connections

	// Of Report.Await, these have connections from before the last rehearsal, and these WebSockets.
	Lingering []netip.Addr `json:"Lingering"`
	Tunneled  []netip.Addr `json:"Tunneled"`
	// Patience is how long an agent that is not ready would rather go on serving than reset a request.
	Patience time.Duration `json:"Patience"`
}

// ClaimTable holds the known claims. The zero value is ready and safe for concurrent use.
type ClaimTable struct {
	mu           sync.Mutex
	claims       map[node.ID]receivedClaim // including this node's
	self         node.ID
	localErrors  map[netip.Addr]string
	lastNote     []byte
	lastNoteAt   time.Time
	peerCounts   [3]uint16 // one per second, newest first; the last predates a healed partition
	peerCountsAt time.Time
	faultySince  map[netip.Addr]time.Time

	unableSince      time.Time // zero while this host can serve
	replaceableSince time.Time // zero unless, in addition, peers can take its place
}

type receivedClaim struct {
	Claim
	at time.Time
}

// Receive records the claim in a peer's note.
func (b *ClaimTable) Receive(from node.ID, note []byte, now time.Time) error {
	c, err := parseNote(from, note)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expire(now)
	if _, known := b.claims[from]; known || len(b.claims) < maxClaims {
		b.claims[from] = receivedClaim{c, now}
	}
	return nil
}

func (b *ClaimTable) expire(now time.Time) {
	if b.claims == nil {
		b.claims = map[node.ID]receivedClaim{}
	}
	maps.DeleteFunc(b.claims, func(_ node.ID, c receivedClaim) bool { return now.Sub(c.at) > claimTTL })
}

// Update records the manager's report and the agent's state. It returns all claims,
// and a note to broadcast if one is due.
func (b *ClaimTable) Update(r Report, agent AgentState, now time.Time) (n ClusterView, note []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.peerCountsAt) >= time.Second {
		b.peerCounts, b.peerCountsAt = [3]uint16{uint16(min(agent.LivePeers, math.MaxUint16)), b.peerCounts[0], b.peerCounts[1]}, now
	}
	b.expire(now)
	n.Self = Claim{
		ID: agent.ID, Hears: b.peerCounts[2], Able: r.Able, Holds: r.Holds,
		CannotServe: agent.CannotServe || r.CutOff, LinkReport: r.LinkReport,
	}
	for _, c := range b.claims {
		if c.ID != agent.ID {
			n.Peers = append(n.Peers, c.Claim)
		}
	}
	slices.SortFunc(n.Peers, byID)
	n.Self.Will = max(agent.Readiness, b.rankAbility(&n, r.CutOff, now))
	b.self = agent.ID
	b.claims[agent.ID] = receivedClaim{n.Self, now}
	b.localErrors = r.Troubles
	note = n.Self.marshal()
	if bytes.Equal(note, b.lastNote) && (now.Sub(b.lastNoteAt) < claimResendInterval || len(r.Able) == 0) {
		return n, nil
	}
	b.lastNote, b.lastNoteAt = note, now
	return n, note
}

// rankAbility returns the best readiness that this host's ability to serve allows. A host that
// cannot serve gives way even to a draining one that can, but it keeps its addresses from others
// that cannot serve either. cutOff needs no delay, because the manager has already waited.
func (b *ClaimTable) rankAbility(n *ClusterView, cutOff bool, now time.Time) Readiness {
	if !n.Self.CannotServe {
		b.unableSince, b.replaceableSince = time.Time{}, time.Time{}
		return Ready
	}
	b.unableSince = cmp.Or(b.unableSince, now)
	replaceable := 0
	for _, a := range n.Self.Able {
		if slices.ContainsFunc(n.Peers, func(p Claim) bool { return p.wants(a) && !p.CannotServe }) {
			replaceable++
		}
	}
	b.replaceableSince = cmp.Or(b.replaceableSince, now)
	if replaceable == 0 {
		b.replaceableSince = time.Time{}
	}
	delay := min(minYieldDelay+b.replaceableSince.Sub(b.unableSince), maxYieldDelay)
	switch yields := replaceable > 0 && (cutOff || now.Sub(b.replaceableSince) >= delay); {
	case len(n.Self.Holds) > 0 && !yields:
		return Ready
	case replaceable > 0 && replaceable == len(n.Self.Able):
		return Leaving
	}
	return Standby
}

func byID(a, b Claim) int { return bytes.Compare(a.ID[:], b.ID[:]) }

// HandoverPending reports whether the node holds an address that another host would take, given the
// node's readiness.
func (b *ClaimTable) HandoverPending(id node.ID, readiness Readiness, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expire(now)
	holder := b.claims[id]
	for _, c := range b.claims {
		if c.ID != id && c.Will < readiness && slices.ContainsFunc(holder.Holds, c.wants) {
			return true
		}
	}
	return false
}

// FindUnbacked returns an address at which this host can serve, and no ready peer that stays in
// service could. It returns the zero value if there is none.
func (b *ClaimTable) FindUnbacked(stays func(node.ID) bool, now time.Time) netip.Addr {
	b.mu.Lock()
	b.expire(now)
	own, all := b.claims[b.self], slices.Collect(maps.Values(b.claims))
	b.mu.Unlock()
	for _, a := range own.Able {
		canReplace := func(c receivedClaim) bool {
			return c.ID != own.ID && c.Will == Ready && !c.CannotServe && c.wants(a) && stays(c.ID)
		}
		if !own.CannotServe && !slices.ContainsFunc(all, canReplace) {
			return a
		}
	}
	return netip.Addr{}
}

// Holders returns the nodes that hold each address.
func (b *ClaimTable) Holders(now time.Time) map[netip.Addr][]node.ID {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expire(now)
	holders := map[netip.Addr][]node.ID{}
	for id, c := range b.claims {
		for _, addr := range c.Holds {
			holders[addr] = append(holders[addr], id)
		}
	}
	return holders
}

// AddressStatus is the status of one shared address.
type AddressStatus struct {
	Holders, Spares []node.ID
	Problem, Remedy string // empty if nothing is wrong
	Persistent      bool   // the problem has outlasted a normal failover
}

// Fault returns the problem followed by its remedy, or "" if nothing is wrong.
func (s AddressStatus) Fault() string {
	if s.Problem == "" {
		return ""
	}
	return s.Problem + "; " + s.Remedy
}

// Status returns the status of address a.
func (b *ClaimTable) Status(a netip.Addr, now time.Time) (s AddressStatus) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expire(now)
	unable := false // some host would be a spare if it could serve
	for id, c := range b.claims {
		unable = unable || (c.CannotServe && !c.holds(a) && slices.Contains(c.Able, a))
		if c.holds(a) {
			s.Holders = append(s.Holders, id)
		} else if c.wants(a) {
			s.Spares = append(s.Spares, id)
		}
	}
	s.Remedy = "on each front that is neither holder nor standby, start backhand and restart " +
		"'backhand addresses' (backhand-addresses.service); if that does not help, run 'backhand doctor'"
	switch _, hasManager := b.claims[b.self]; {
	case hasManager && b.localErrors[a] != "":
		s.Problem = fmt.Sprintf("shared address %v: %s", a, b.localErrors[a])
		s.Remedy = "see the log of backhand-addresses.service"
	case len(s.Holders) == 0:
		s.Problem = fmt.Sprintf("no node holds the shared address %v", a)
	case len(s.Holders)+len(s.Spares) == 1:
		s.Problem = fmt.Sprintf("the shared address %v has no standby", a)
		s.Remedy += "; to keep only one front, make the address permanent as described " +
			"in cluster.md in the manual"
		if unable {
			s.Remedy = "a standby reaches no member or is cut off from the clients: " +
				"run 'backhand doctor' there"
		}
	default:
		s.Remedy = ""
		delete(b.faultySince, a)
		return s
	}
	if b.faultySince == nil {
		b.faultySince = map[netip.Addr]time.Time{}
	}
	if b.faultySince[a].IsZero() {
		b.faultySince[a] = now
	}
	s.Persistent = now.Sub(b.faultySince[a]) >= findingDelay
	return s
}
