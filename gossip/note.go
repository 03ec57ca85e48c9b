package gossip

import (
	"cmp"
	"fmt"
	"net/netip"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

const (
	// MaxNote is the maximum size of a note's payload in bytes.
	MaxNote = wire.MaxNote

	// maxNotesPerSecond limits the notes accepted from one node.
	maxNotesPerSecond = 500
	// noteReplayWindow is how far a reordered note may lag behind its node's newest one.
	noteReplayWindow = 64
)

// SendNote sends a note to all other nodes on all transports. payload must have 1 to MaxNote bytes and
// is not retained. Delivery is unreliable and new nodes miss earlier notes, so repeat important
// ones.
//
// Before the first beat, or without transports, SendNote sends nothing and returns nil, because no peer
// would accept the note. It returns an error if sending fails on every transport.
func (g *Gossiper) SendNote(payload []byte) error {
	n := wire.Note{ID: g.cfg.ID, Boot: g.boot.Load(), Sequence: g.noteSequence.Add(1), Payload: payload}
	b, err := wire.AppendNote(nil, &n, g.cluster, g.keys.Load())
	if err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	if !g.hasSentBeat.Load() {
		return nil
	}
	g.mu.Lock()
	links, direct := g.links, g.direct.planNote(len(b), g.groups.Load().ttl, time.Now())
	g.mu.Unlock()
	for _, route := range direct {
		g.sendDirect(links, b, route)
	}
	failed := 0
	var firstErr error
	for _, l := range links {
		if err := l.Send(b); err != nil {
			g.counters.sendErrors.Add(1)
			failed++
			firstErr = cmp.Or(firstErr, err)
			continue
		}
		g.counters.sent.Add(1)
	}
	if failed > 0 && failed == len(links) {
		return fmt.Errorf("gossip: send note: %w", firstErr)
	}
	return nil
}

// handleNote processes a datagram that has the note flag and comes from an accepted address.
func (r *receiver) handleNote(b []byte, from netip.Addr) {
	g, n := r.g, &r.note
	if err := r.parser.ParseNote(b, g.keys.Load(), n); err != nil {
		r.recordDrop(dropReasonFor(err), b, from, err)
		return
	}
	if n.ID == g.cfg.ID && n.Key == 0 && g.keys.Load().Sealing() != 0 {
		r.recordDrop(DropUnsealed, b, from, nil) // our own notes are encrypted
		return
	}
	if n.Boot == 0 { // an identity query
		if n.ID == g.cfg.ID {
			g.handleBootNotice(n.Sequence, from)
			g.answerIdentityQuery(from, r.link, len(b))
		}
		return
	}
	now := time.Now()
	g.mu.Lock()
	result := g.table.ObserveNote(n, now)
	g.mu.Unlock()
	switch result {
	case Own:
	case Replay:
		r.recordDrop(DropReplay, b, from, nil)
	case Unsealed:
		r.recordDrop(DropUnsealed, b, from, nil)
	case Flood:
		r.recordDrop(DropFlood, b, from, nil)
	case Updated:
		if g.cfg.OnNote == nil {
			return
		}
		if err := g.cfg.OnNote(n.ID, n.Payload, now); err != nil {
			r.recordDrop(DropMalformed, b, from, fmt.Errorf("note from node %s: %w", n.ID.Short(), err))
		}
	default: // a clone is reported through its beats
		r.recordDrop(DropStranger, b, from, nil)
	}
}

// noteState holds the replay and rate-limit state for one node's notes. As with beats, encrypted
// notes are compared only with each other, so that a sender without a key cannot suppress them.
type noteState struct {
	all, encrypted replayWindow
	periodStart    time.Time // start of the second that accepted counts
	accepted       int
}

// replayWindow records which notes of a node's latest boot have been received.
type replayWindow struct {
	boot   uint64
	newest uint64 // highest sequence number
	seen   uint64 // bit i is set if note newest-i was received
}

// isNew reports whether n is neither a duplicate nor too old for the window.
func (h *replayWindow) isNew(n *wire.Note) bool {
	switch {
	case n.Boot != h.boot:
		return n.Boot > h.boot
	case n.Sequence > h.newest:
		return true
	}
	behind := h.newest - n.Sequence
	return behind < noteReplayWindow && h.seen&(1<<behind) == 0
}

func (h *replayWindow) markSeen(n *wire.Note) {
	switch {
	case n.Boot > h.boot:
		*h = replayWindow{boot: n.Boot, newest: n.Sequence, seen: 1}
	case n.Boot < h.boot: // an unencrypted note has claimed a higher boot number
	case n.Sequence > h.newest:
		h.seen = h.seen<<(n.Sequence-h.newest) | 1
		h.newest = n.Sequence
	default:
		h.seen |= 1 << (h.newest - n.Sequence) // a no-op beyond the window
	}
}

// allowNote reports whether the rate limit allows another note, and counts it if so.
func (t *noteState) allowNote(at time.Time) bool {
	if since := at.Sub(t.periodStart); since < 0 || since >= time.Second {
		t.periodStart, t.accepted = at, 0
	}
	if t.accepted >= maxNotesPerSecond {
		return false
	}
	t.accepted++
	return true
}

// ObserveNote returns [Updated] if a note received at the given time is acceptable, or else the
// reason for rejecting it. Its node must be sending beats with the same boot number, and the note
// must be encrypted if the beats are. A note does not refresh the node's age. n is not retained.
func (t *Table) ObserveNote(n *wire.Note, at time.Time) Result {
	if n.ID == t.self {
		if n.Boot == t.boot || n.Boot == t.previousBoot {
			return Own
		}
		return Clone
	}
	e := t.nodes[n.ID]
	if e == nil || at.Sub(e.receivedAt) > node.Beats(e.interval, node.SilentBeats) {
		return Stranger
	}
	boot := e.lastBeat.boot
	if n.Key != 0 {
		boot = e.lastEncrypted.boot
	}
	switch {
	case n.Key == 0 && e.keyID != 0:
		return Unsealed
	case n.Boot < boot:
		return Replay
	case n.Boot > boot: // no beat of that boot has arrived yet, or no encrypted one
		return Stranger
	}
	if e.notes == nil {
		e.notes = &noteState{}
	}
	window := &e.notes.all
	if n.Key != 0 {
		window = &e.notes.encrypted
	}
	switch {
	case !window.isNew(n):
		return Replay
	case !e.notes.allowNote(at):
		return Flood
	}
	e.notes.all.markSeen(n)
	if n.Key != 0 {
		e.notes.encrypted.markSeen(n)
	}
	return Updated
}
