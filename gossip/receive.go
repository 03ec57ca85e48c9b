package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"backhand/gossip/wire"
)

const (
	// readBufferSize is more than any beat or note has, so that one too long shows as such.
	readBufferSize = 2048
	// A transport that cannot receive is asked again after a pause, which doubles from the first to the longest.
	minReceiveBackoff = 10 * time.Millisecond
	maxReceiveBackoff = time.Second
	// maxNodesForReplyBeat is how many nodes there may be for a newcomer to be answered at once: of more, enough beat in any moment.
	maxNodesForReplyBeat = 256
)

// receiver takes in what comes over one transport. It is used by one goroutine.
type receiver struct {
	g      *Gossiper
	link   *link
	parser *wire.Parser
	beat   wire.Beat
	note   wire.Note
}

// receiveLoop listens until the transport is closed.
func (g *Gossiper) receiveLoop(ctx context.Context, l *link) {
	r := receiver{g: g, link: l, parser: wire.NewParser(g.cluster)}
	buf := make([]byte, readBufferSize)
	backoff := minReceiveBackoff
	for {
		n, from, err := l.Receive(buf)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			g.counters.receiveErrors.Add(1)
			l.health.recordReceiveError(err, time.Now())
			if g.receiveLogThrottle.allow(time.Since(g.start)) {
				g.cfg.Log.Warn("cannot receive beats; retrying", "from", l.String(), "err", err)
			}
			if !sleepContext(ctx, backoff) {
				return
			}
			backoff = min(2*backoff, maxReceiveBackoff)
			continue
		}
		backoff = minReceiveBackoff
		l.health.recordReceiveSuccess()
		r.handleDatagram(buf[:n], from.Addr())
	}
}

// sleepContext returns false if ctx ends before the time is over.
func sleepContext(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// handleDatagram judges one datagram. Where it came from is asked before it is looked at.
func (r *receiver) handleDatagram(b []byte, from netip.Addr) {
	g := r.g
	g.counters.received.Add(1)
	from = from.Unmap()
	if !g.acceptsAddr(from) {
		r.recordDrop(DropCIDR, b, from, nil)
		return
	}
	if wire.IsNote(b) {
		r.handleNote(b, from)
		return
	}
	if err := r.parser.Parse(b, g.keys.Load(), &r.beat); err != nil {
		r.recordDrop(dropReasonFor(err), b, from, err)
		return
	}
	if n := &r.beat.Node; n.ID == g.cfg.ID && n.Key == 0 && g.keys.Load().Sealing() != 0 {
		r.recordDrop(DropUnsealed, b, from, nil) // ours are sealed; this is no clone, but somebody who has no key
		return
	}
	// A beat says where requests are to go. That may be another address than it came from, but none of which we would take no
	// beats either: or whoever may send one could have our clients' requests sent out of the cluster's networks.
	if a := r.beat.Node.Addr.Addr(); a != from && !g.acceptsAddr(a) {
		r.recordDrop(DropAddress, b, from, nil)
		return
	}
	now := time.Now()
	g.mu.Lock()
	wasSilent := g.table.isSilent(r.beat.Node.ID, now)
	result, nodeCount := g.table.Observe(&r.beat, from, now), g.table.Len()
	g.mu.Unlock()
	switch result {
	case Added, Updated:
		select {
		case g.changed <- struct{}{}:
		default:
		}
		// A node that has just started wants to know its peers before it takes requests. One that is heard for the first time,
		// or again after the network between us was parted, has not heard us either, and takes no requests of ours before it does.
		if (r.beat.Node.Sequence <= startupBeats || result == Added || wasSilent) && nodeCount <= maxNodesForReplyBeat {
			g.Beat()
		}
	case Own:
		r.link.health.recordLoopback(time.Now())
	case Clone:
		r.handleClone(from)
	case Replay:
		r.recordDrop(DropReplay, b, from, nil)
	case Unsealed:
		r.recordDrop(DropUnsealed, b, from, nil)
	case Full:
		r.recordDrop(DropFull, b, from, nil)
	case Malformed:
		r.recordDrop(DropMalformed, b, from, errors.New("the parts of a beat are inconsistent"))
	}
}

// acceptsAddr is asked for every datagram that anybody sends, and allocates nothing.
func (g *Gossiper) acceptsAddr(from netip.Addr) bool {
	from = from.WithZone("") // which no prefix contains
	for _, p := range *g.acceptPrefixes.Load() {
		if p.Contains(from) {
			return true
		}
	}
	return false
}

// recordDrop counts a datagram that is not taken, and logs each reason at most once a minute.
func (r *receiver) recordDrop(reason Reason, b []byte, from netip.Addr, err error) {
	g := r.g
	g.counters.dropped[reason].Add(1)
	if reason == DropReplay {
		return // with two transports to the same peers every beat comes twice
	}
	if !g.dropLogThrottle[reason].allow(time.Since(g.start)) {
		return
	}
	log := g.cfg.Log.With("reason", reason.String(), "from", from.String(), "bytes", len(b))
	switch reason {
	case DropCIDR:
		log.Warn("dropped beats from an address outside gossip.accept")
	case DropVersion:
		log.Warn("dropped beats with an unsupported protocol version", "version", b[4],
			"understood", fmt.Sprintf("%d to %d", wire.VersionMin, wire.VersionMax))
	case DropCluster:
		log.Warn("dropped beats from another cluster", "cluster_hash", fmt.Sprintf("%x", b[8:16]),
			"ours", fmt.Sprintf("%q %x", g.cfg.Cluster, g.cluster))
	case DropUnsealed:
		log.Warn("dropped unencrypted beats: copy the key file to that host, " +
			"or set gossip.key_mode to permissive until all hosts have it")
	case DropSeal:
		log.Warn("dropped beats encrypted with an unknown key: use the same key file on all hosts",
			"key", wire.KeyNumber(b))
	case DropForged:
		log.Warn("dropped beats that failed authentication (a different key with the same "+
			"number, or modified in transit): compare the key files",
			"key", wire.KeyNumber(b))
	case DropAddress:
		log.Warn("dropped beats that announce an address outside gossip.accept; "+
			"add its network if the address is correct",
			"name", r.beat.Node.Name, "address", r.beat.Node.Addr.String())
	case DropFull:
		log.Warn("dropped beats: too many nodes", "name", r.beat.Node.Name,
			"limit", MaxNodes)
	case DropStranger: // as happens for a moment when one of the two has just started
		log.Info("dropped notes from a node whose beats are not received", "id", r.note.ID.String())
	case DropFlood:
		log.Warn("dropped notes from a node that exceeds the rate limit", "id", r.note.ID.String(),
			"limit_a_second", maxNotesPerSecond)
	default:
		log.Warn("dropped invalid datagrams", "err", err)
	}
}

// handleClone reports an agent that has our id. Two of them are one node to everybody else: that with the greater boot.
func (r *receiver) handleClone(from netip.Addr) {
	g := r.g
	g.counters.clones.Add(1)
	g.mu.Lock()
	g.clone.recordBeat(&r.beat.Node, from, time.Now())
	ours := g.announcedAddr
	g.mu.Unlock()
	if !g.cloneLogThrottle.allow(time.Since(g.start)) {
		return
	}
	g.raiseBoot(r.beat.Node.Boot)
	g.cfg.Log.Error("another agent has this node's id; if state_dir was copied, "+
		"remove it on one of the two hosts",
		"id", g.cfg.ID.String(), "our_address", ours.String(), "their_address", r.beat.Node.Addr.String(),
		"their_name", r.beat.Node.Name, "from", from.String())
}
