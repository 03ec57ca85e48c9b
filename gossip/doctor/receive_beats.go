package doctor

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"backhand/gossip"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// Limits on the state kept for received datagrams, which are untrusted.
const (
	maxSources        = 4096
	maxNodesPerSource = 8
	maxClones         = 8
	receiveBufferSize = 2048 // larger than any beat
	receiveRetryDelay = 50 * time.Millisecond
)

// A receiver reads datagrams from one transport and records them.
type receiver struct {
	linkIndex        int    // index into Facts.Links
	otherInterface   string // interface name, if it is not the configured one
	transport        gossip.Transport
	counter          *datagramCounter
	sniffer          sniffer // nil if packet capture is unavailable
	capturedBySender map[netip.Addr]int
	beatsSent        int
	sendErr          error
}

// receiveLoop records datagrams until the transport is closed.
func (r *receiver) receiveLoop() {
	buf := make([]byte, receiveBufferSize)
	for {
		n, from, err := r.transport.Receive(buf)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(receiveRetryDelay)
			continue
		}
		r.counter.record(buf[:n], from.Addr())
	}
}

// captureLoop counts captured datagrams until the sniffer is closed.
func (r *receiver) captureLoop() {
	r.capturedBySender = map[netip.Addr]int{}
	for {
		from, err := r.sniffer.nextSender()
		if err != nil {
			return
		}
		if _, known := r.capturedBySender[from]; known || len(r.capturedBySender) < maxSources {
			r.capturedBySender[from]++
		}
	}
}

// storeResults copies the results into f. Both loops must have returned.
func (r *receiver) storeResults(f *Facts) {
	l := &f.Links[r.linkIndex]
	sources := r.counter.sortedSources()
	if r.otherInterface != "" {
		for _, s := range sources {
			if s.clusterBeatCount() > 0 && !f.isLocalAddr(s.From) {
				l.Elsewhere = append(l.Elsewhere, Elsewhere{Interface: r.otherInterface, From: s.From})
			}
		}
		return
	}
	l.Own = r.counter.ownBeats
	l.Sources = sources
	l.Crowded = r.counter.overflowed
	f.Clones = append(f.Clones, r.counter.clones...)
	l.Sent = r.beatsSent
	if r.sendErr != nil {
		l.SendError = r.sendErr.Error()
	}
	l.WireKnown = r.sniffer != nil
	for from, n := range r.capturedBySender {
		if !f.isLocalAddr(from) {
			l.Wire = append(l.Wire, Arrival{From: from, Count: n})
		}
	}
	slices.SortFunc(l.Wire, func(a, b Arrival) int { return a.From.Compare(b.From) })
}

// datagramCounter counts datagrams by sender and kind. It is not safe for concurrent use.
type datagramCounter struct {
	facts  *Facts // the configuration and host fields read here do not change while counting
	ownIDs []node.ID
	keys   *wire.Keyring
	parser *wire.Parser
	beat   wire.Beat
	note   wire.Note

	ownBeats   int
	overflowed bool // maxSources was exceeded
	sources    map[netip.Addr]*Source
	clones     []Heard
}

func (ex *examination) newDatagramCounter() *datagramCounter {
	return &datagramCounter{
		facts: ex.facts, ownIDs: ex.ownIDs(), keys: ex.opt.Keys, parser: wire.NewParser(wire.HashCluster(ex.facts.Cluster)),
		sources: map[netip.Addr]*Source{},
	}
}

func (c *datagramCounter) record(b []byte, from netip.Addr) {
	from = from.Unmap().WithZone("")
	k, beat := c.classify(b)
	n := &c.beat.Node
	local := c.facts.isLocalAddr(from)
	ourID := beat && slices.Contains(c.ownIDs, n.ID)
	switch {
	case k == kindAccepted && !beat && local:
		return // a note from this host; its beats are more informative
	case beat && local && (ourID || n.Addr == c.facts.Address):
		c.ownBeats++
		return
	case ourID:
		if len(c.clones) < maxClones {
			c.clones = append(c.clones, newHeard(n, from))
		}
		return
	case local && from == c.facts.Source && (k == kindUnknownKey || k == kindKeyMismatch || k == kindUnencrypted):
		c.ownBeats++ // from the local agent, whose keys no longer match the key file
	}
	s := c.sources[from]
	if s == nil {
		if len(c.sources) == maxSources {
			c.overflowed = true
			return
		}
		s = &Source{From: from}
		c.sources[from] = s
	}
	s.Count[k]++
	if k == kindUnknownKey || k == kindKeyMismatch {
		s.KeyID = wire.KeyNumber(b)
	}
	if beat {
		s.recordNode(newHeard(n, from))
	}
}

// classify returns the kind of datagram b and reports whether it is a valid beat, which is then in
// c.beat. The only other datagrams that agents send are notes.
func (c *datagramCounter) classify(b []byte) (k datagramKind, beat bool) {
	if wire.IsNote(b) {
		return kindFromParseError(c.parser.ParseNote(b, c.keys, &c.note)), false
	}
	k = kindFromParseError(c.parser.Parse(b, c.keys, &c.beat))
	return k, k == kindAccepted
}

// recordNode stores the node's latest announcement.
func (s *Source) recordNode(h Heard) {
	i := slices.IndexFunc(s.Nodes, func(o Heard) bool { return o.ID == h.ID })
	switch {
	case i >= 0:
		if h.Keys == nil {
			h.Keys = s.Nodes[i].Keys // only the first part of a beat lists the keys
		}
		s.Nodes[i] = h
	case len(s.Nodes) < maxNodesPerSource:
		s.Nodes = append(s.Nodes, h)
	}
}

func newHeard(n *node.Node, from netip.Addr) Heard {
	h := Heard{ID: n.ID, Name: n.Name, Addr: n.Addr, TLS: n.TLS, Direct: n.AnnounceOnly, State: n.State, From: from, Key: n.Key}
	if len(n.Keys) > 0 {
		h.Keys = slices.Clone(n.Keys)
	}
	return h
}

// kindFromParseError classifies the error from [wire.Parser.Parse] or [wire.Parser.ParseNote].
func kindFromParseError(err error) datagramKind {
	for _, k := range []struct {
		err  error
		kind datagramKind
	}{
		{nil, kindAccepted},
		{wire.ErrSize, kindNotBeat},
		{wire.ErrMagic, kindNotBeat},
		{wire.ErrVersion, kindOtherVersion},
		{wire.ErrCluster, kindOtherCluster},
		{wire.ErrSeal, kindUnknownKey},
		{wire.ErrForged, kindKeyMismatch},
		{wire.ErrUnsealed, kindUnencrypted},
	} {
		if errors.Is(err, k.err) {
			return k.kind
		}
	}
	return kindMalformed
}

// sortedSources returns the sources sorted by address.
func (c *datagramCounter) sortedSources() []Source {
	all := make([]Source, 0, len(c.sources))
	for _, s := range c.sources {
		all = append(all, *s)
	}
	slices.SortFunc(all, func(a, b Source) int { return a.From.Compare(b.From) })
	return all
}
