package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"backhand/gossip/pace"
	"backhand/gossip/wire"
)

const (
	// readBufferSize exceeds the largest valid datagram, so that oversized ones are detected.
	readBufferSize = 2048
	// Bounds of the exponential backoff after a receive error.
	minReceiveBackoff = 10 * time.Millisecond
	maxReceiveBackoff = time.Second
	// maxNodesForReplyBeat is the largest cluster in which a node gets an immediate beat in reply.
	// In larger ones, such beats could exceed maxClusterBeatRate.
	maxNodesForReplyBeat = 256
)

// receiver processes the datagrams of one transport. It is used by one goroutine.
type receiver struct {
	g      *Gossiper
	link   *link
	path   arrivalPath
	parser *wire.Parser
	beat   wire.Beat
	note   wire.Note

	unicast *Unicast // the link's transport, if it is one
	port    uint16   // source port of the current datagram
}

// startReceivers starts a goroutine for each of the link's sockets. g.mu must be held.
func (g *Gossiper) startReceivers(l *link) {
	ctx, path := g.runCtx, pathListed
	if t, ok := l.Transport.(groupTransport); ok {
		path = pathGroup
		g.receivers.Go(func() { g.receiveLoop(ctx, l, pathDirect, t.ReceiveDirect) })
	}
	g.receivers.Go(func() { g.receiveLoop(ctx, l, path, l.Receive) })
}

// receiveLoop reads datagrams until the transport is closed.
func (g *Gossiper) receiveLoop(ctx context.Context, l *link, path arrivalPath, receive func([]byte) (int, netip.AddrPort, error)) {
	r := receiver{g: g, link: l, path: path, parser: wire.NewParser(g.cluster)}
	r.unicast, _ = l.Transport.(*Unicast)
	buf := make([]byte, readBufferSize)
	backoff := minReceiveBackoff
	for {
		n, from, err := receive(buf)
		switch {
		case errors.Is(err, net.ErrClosed), errors.Is(err, errors.ErrUnsupported):
			return
		case err != nil:
			g.counters.receiveErrors.Add(1)
			l.health.recordReceiveError(err, time.Now())
			if isDue(&g.receiveLogThrottle) {
				g.cfg.Log.Warn("cannot receive beats; retrying", "from", l.String(), "err", err)
			}
			if !pace.Sleep(ctx, backoff) {
				return
			}
			backoff = min(2*backoff, maxReceiveBackoff)
			continue
		}
		backoff = minReceiveBackoff
		l.health.recordReceiveSuccess()
		r.port = from.Port()
		r.handleDatagram(buf[:n], from.Addr())
	}
}

// handleDatagram processes one datagram. It checks the source address before parsing anything.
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
		r.recordDrop(DropUnsealed, b, from, nil) // our beats are encrypted, so this is not a clone
		return
	}
	// The announced address may differ from the source but must be accepted too. Otherwise any
	// sender of beats could direct client requests to hosts outside the cluster's networks.
	if a := r.beat.Node.Addr.Addr(); a != from && !g.acceptsAddr(a) {
		r.recordDrop(DropAddress, b, from, nil)
		return
	}
	if r.isFromOtherGroup(from) {
		r.recordDrop(DropCluster, b, from, errOtherGroup)
		return
	}
	now, path := time.Now(), r.beatPath()
	g.mu.Lock()
	wasSilent := g.table.isSilent(r.beat.Node.ID, now)
	result, nodeCount := g.table.Observe(&r.beat, from, now), g.table.Len()
	var beginsToAsk, isDirectCopy bool
	if e := g.table.latest(&r.beat.Node); e != nil {
		beginsToAsk = g.direct.recordBeat(e, &r.beat.Node, len(b), path, r.link, now)
		isDirectCopy = path == pathDirect || e.cameDirectly
		e.cameDirectly = path == pathDirect
	}
	g.mu.Unlock()
	// Reply at once to a node that has just started, is new, is back after a partition, or asks for
	// beats: it needs to know its peers, and it rejects our requests until it has received one of
	// our beats.
	isNew := result == Added || (result == Updated && (wasSilent || r.beat.Node.Sequence <= startupBeats))
	if (isNew || beginsToAsk) && nodeCount <= maxNodesForReplyBeat {
		g.Beat()
	}
	switch result {
	case Added, Updated:
		select {
		case g.changed <- struct{}{}:
		default:
		}
		if r.unicast != nil {
			r.unicast.recordAcceptedBeat(netip.AddrPortFrom(from, r.port), len(b), r.beat.Node.Interval)
		}
	case Own:
		if path != pathDirect {
			r.link.health.recordLoopback()
		}
	case Clone:
		r.handleClone(from)
	case Replay:
		if !isDirectCopy { // a direct copy beside the group's is no fault
			r.recordDrop(DropReplay, b, from, nil)
		}
		g.sendBootNotice(&r.beat.Node, from, r.link, now)
	case Unsealed:
		r.recordDrop(DropUnsealed, b, from, nil)
	case Full:
		r.recordDrop(DropFull, b, from, nil)
	case Malformed:
		r.recordDrop(DropMalformed, b, from, errors.New("the parts of a beat are inconsistent"))
	}
}

// acceptsAddr checks from against Config.Accept. It runs for every datagram and does not allocate.
func (g *Gossiper) acceptsAddr(from netip.Addr) bool {
	from = from.WithZone("") // prefixes never contain a zoned address
	for _, p := range *g.acceptPrefixes.Load() {
		if p.Contains(from) {
			return true
		}
	}
	return false
}

// recordDrop counts a dropped datagram, and logs each reason at most once a minute.
func (r *receiver) recordDrop(reason Reason, b []byte, from netip.Addr, err error) {
	g := r.g
	g.counters.dropped[reason].Add(1)
	if reason == DropReplay {
		return // normal with two transports to the same peers
	}
	if !isDue(&g.dropLogThrottle[reason]) {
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
		if err == errOtherGroup { // normal for a week after a host has moved
			log.Info("dropped unicast beats from a host that has other groups in gossip.send",
				"name", r.beat.Node.Name)
			return
		}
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
	case DropStranger: // normal just after either node has started
		log.Info("dropped notes from a node whose beats are not received", "id", r.note.ID.String())
	case DropFlood:
		log.Warn("dropped notes from a node that exceeds the rate limit", "id", r.note.ID.String(),
			"limit_a_second", maxNotesPerSecond)
	default:
		log.Warn("dropped invalid datagrams", "err", err)
	}
}

// handleClone reports another agent with our ID.
func (r *receiver) handleClone(from netip.Addr) {
	g := r.g
	g.counters.clones.Add(1)
	g.mu.Lock()
	g.clone.recordBeat(&r.beat.Node, from, time.Now())
	ours := g.announcedAddr
	g.mu.Unlock()
	if !isDue(&g.cloneLogThrottle) {
		return
	}
	g.cfg.Log.Error("another agent has this node's id; if state_dir was copied, "+
		"remove it on one of the two hosts",
		"id", g.cfg.ID.String(), "our_address", ours.String(), "their_address", r.beat.Node.Addr.String(),
		"their_name", r.beat.Node.Name, "from", from.String())
}
