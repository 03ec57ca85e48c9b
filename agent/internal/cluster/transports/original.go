package transports

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip"
	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// addressFile stores the host's address at the last start. In a clone, it is the original's.
const addressFile = "address"

const (
	// originalReplyWait is how long a host that has kept its address waits for an answer. It delays
	// each start, and matters if this host was down while its clone started.
	originalReplyWait = 150 * time.Millisecond
	// maxOriginalWait limits how long a host at a new address waits. It waits for a whole beat
	// interval, because it is probably a copy, and its queries may be lost.
	maxOriginalWait = 2 * time.Second
	queryInterval   = 50 * time.Millisecond
	maxQueries      = 3
)

// Original is a running agent on another host that has this node's ID.
type Original struct {
	Name string
	From netip.Addr // the source of its beats
	// IsCopy is set if this host has the address of its last start, so the other one is the copy.
	IsCopy bool
}

// FindOriginal asks whether another host is running with the ID in state_dir, and returns it or
// nil. It must be called before anything uses the ID. It sends no beat, so peers notice nothing.
func (ts *Manager) FindOriginal(cfg *config.Config) *Original {
	self := cfg.Node.Address.Addr()
	previous, _ := statedir.Read(ts.Dir, addressFile, netip.ParseAddr)
	if previous != self && self.IsValid() {
		defer ts.Dir.Save(addressFile, self.String()) // last, in case this start is interrupted
	}
	ring, err := cfg.Keyring()
	if err != nil || ts.Dir.LastBootNumber() == 0 {
		return nil // the start will fail, or the ID is new
	}
	s := originalSearch{cfg: cfg, ring: ring, id: ts.Dir.ID(), minBoot: ts.Dir.LastBootNumber()}
	wait := originalReplyWait
	if previous != self {
		s.previous, wait = previous, min(max(wait, node.Beats(cfg.Gossip.Interval, 1)), maxOriginalWait)
	}
	for _, spec := range ts.configuredTransports(cfg) {
		if _, joins := spec.key.(memberlistKey); joins && previous == self {
			continue // joining takes longer than the wait
		}
		if t, err := spec.open(); err == nil { // Prepare reports errors
			s.transports = append(s.transports, t)
		}
	}
	o := s.run(wait)
	if o != nil {
		o.IsCopy = previous == self
	}
	return o
}

// originalSearch is one run of FindOriginal.
type originalSearch struct {
	cfg        *config.Config
	ring       *wire.Keyring
	id         node.ID
	minBoot    uint64     // earlier beats may be this host's own, replayed
	previous   netip.Addr // the address in state_dir, if it is not this host's
	transports []gossip.Transport
}

type receiveFunc = func([]byte) (int, netip.AddrPort, error)

// run sends the queries and waits for a beat with the ID. It closes the transports.
func (s *originalSearch) run(wait time.Duration) *Original {
	if len(s.transports) == 0 {
		return nil
	}
	found := make(chan *Original, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer closeAll(s.transports)
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	for _, t := range s.transports {
		wg.Go(func() { s.listen(ctx, t.Receive, found) })
		if group, ok := t.(interface {
			ReceiveDirect([]byte) (int, netip.AddrPort, error)
		}); ok {
			wg.Go(func() { s.listen(ctx, group.ReceiveDirect, found) })
		}
	}
	for queries := 0; ; queries++ {
		if queries < maxQueries {
			s.sendQuery()
		}
		select {
		case o := <-found:
			return o
		case <-ctx.Done():
			return nil
		case <-time.After(queryInterval):
		}
	}
}

// sendQuery sends an identity query to all nodes and, in case multicast has failed, to the previous
// address. A query that cannot be sent finds nothing, which is the usual result.
func (s *originalSearch) sendQuery() {
	// The payload is padding, which entitles the sender to a whole datagram in reply.
	note := wire.Note{ID: s.id, Sequence: 1, Payload: make([]byte, wire.MaxDatagram/3)}
	b, err := wire.AppendNote(nil, &note, wire.HashCluster(s.cfg.Cluster), s.ring)
	if err != nil {
		return
	}
	for _, t := range s.transports {
		_ = t.Send(b)
		if direct, ok := t.(interface {
			SendTo([]byte, netip.Addr, int) error
		}); ok && s.accepts(s.previous) {
			_ = direct.SendTo(b, s.previous, gossip.SystemTTL)
		}
	}
}

// listen reads datagrams until it has found the original, or the search has ended.
func (s *originalSearch) listen(ctx context.Context, receive receiveFunc, found chan<- *Original) {
	parser, buf := wire.NewParser(wire.HashCluster(s.cfg.Cluster)), make([]byte, wire.MaxDatagram)
	var beat wire.Beat
	for ctx.Err() == nil {
		size, from, err := receive(buf)
		if errors.Is(err, net.ErrClosed) || errors.Is(err, errors.ErrUnsupported) {
			return
		}
		if err == nil && s.accepts(from.Addr()) && parser.Parse(buf[:size], s.ring, &beat) == nil && s.isOriginal(&beat.Node) {
			select {
			case found <- &Original{Name: beat.Node.Name, From: from.Addr()}:
			default:
			}
			return
		}
	}
}

func (s *originalSearch) accepts(addr netip.Addr) bool {
	return slices.ContainsFunc(s.cfg.Gossip.Accept, func(p netip.Prefix) bool { return p.Contains(addr) })
}

func (s *originalSearch) isOriginal(n *node.Node) bool {
	isAuthentic := n.Key != 0 || s.ring.Sealing() == 0
	return isAuthentic && n.ID == s.id && n.Boot >= s.minBoot && n.Addr != s.cfg.Node.Address && n.State != node.Leaving
}
