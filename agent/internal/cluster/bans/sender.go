package bans

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/replicated"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	// banMessage is the channel message type with a banUpdate.
	banMessage = "ban"

	// Commands beyond this allowance are sent in batches, and are not confirmed.
	confirmedBanBurst    = 50
	confirmedBanInterval = 200 * time.Millisecond
	banBatchInterval     = 200 * time.Millisecond
	banBatchTimeout      = time.Second
	maxBanBatch          = 2000 // at most 3.5 MB in JSON

	// A peer that has missed several messages in a row is skipped for a while, so that it does not
	// slow down every command. It catches up through notes.
	maxMissedBanMessages = 3
	banSkipTime          = 10 * time.Second
)

// banUpdate carries changes to a peer, which responds with a banReceipt. The JSON keys of both are
// part of the protocol.
type banUpdate struct {
	Changes []replicated.Record `json:"changes"`
}

type banReceipt struct {
	Obeys          bool                `json:"obeys"`
	IsLoadBalancer bool                `json:"load_balancer"`
	Newer          []replicated.Record `json:"newer,omitempty"`  // entries that supersede changes
	Exempt         string              `json:"exempt,omitempty"` // a protected address in a single ban
}

// sender sends changes of bans directly to all peers, so that lost datagrams do not delay them.
type sender struct {
	list *List
	wake chan struct{} // queued is not empty

	mu        sync.Mutex
	confirmed Allowance
	queued    map[string]bool // keys for the next batch
	missed    map[node.ID]missedMessages
}

type missedMessages struct {
	count int
	boot  uint64 // of the peer
	last  time.Time
}

func newSender(b *List) *sender {
	cluster.Handle(b.opt.Peers, banMessage, b.receive)
	return &sender{
		list: b, wake: make(chan struct{}, 1), queued: map[string]bool{}, missed: map[node.ID]missedMessages{},
		confirmed: Allowance{Burst: confirmedBanBurst, Every: confirmedBanInterval},
	}
}

// receive stores a peer's changes in the shared table.
func (b *List) receive(u banUpdate) (banReceipt, error) {
	protected := b.refreshProtected()
	if err := b.shared.Merge(u.Changes...); err != nil {
		return banReceipt{}, err
	}
	out, now := banReceipt{Obeys: b.obeysBans(), IsLoadBalancer: b.isLoadBalancer()}, time.Now()
	for _, r := range u.Changes {
		e, exists := b.shared.Get(r.Key)
		if exists && (e.Version.Counter != r.Counter || e.Version.Node.String() != r.Node) {
			out.Newer = append(out.Newer, e.Record(now))
		}
		if network, _, isBan := parseBan(e); isBan && len(u.Changes) == 1 && e.IsSet(now) {
			out.Exempt = protected.Overlap(network)
		}
	}
	return out, nil
}

// isLoadBalancer reports whether this agent has routes for clients.
func (b *List) isLoadBalancer() bool { return !b.opt.Announce && len(b.opt.Config().Route) > 0 }

// queueInBurst queues the key for a batch and returns true, if commands exceed their allowance.
func (s *sender) queueInBurst(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.confirmed.Take(time.Now()) {
		return false
	}
	if len(s.queued) < maxBans { // the rest spreads through notes
		s.queued[key] = true
	}
	s.wakeUp()
	return true
}

func (s *sender) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// sendBatches sends the queued keys until ctx is done.
func (s *sender) sendBatches(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		pace.Sleep(ctx, banBatchInterval)
		if keys := s.takeBatch(); len(keys) > 0 {
			batchCtx, cancel := context.WithTimeout(ctx, banBatchTimeout)
			s.send(batchCtx, keys)
			cancel()
		}
	}
}

func (s *sender) takeBatch() (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.queued {
		if len(keys) == maxBanBatch {
			s.wakeUp()
			break
		}
		keys = append(keys, key)
		delete(s.queued, key)
	}
	return keys
}

// send sends the shared entries of the keys to all peers, merges any newer ones from their
// responses, and returns the results sorted by name. isOutdated is set if a peer had a newer one.
func (s *sender) send(ctx context.Context, keys []string) (hosts []control.BanHost, isOutdated bool) {
	var update banUpdate
	for _, key := range keys {
		if e, exists := s.list.shared.Get(key); exists {
			update.Changes = append(update.Changes, e.Record(time.Now()))
		}
	}
	var asked []*node.Node
	for _, n := range s.list.opt.Peers.Callable() {
		if s.skips(n) {
			hosts = append(hosts, describeReply(cluster.Reply[banReceipt]{Node: n, Err: errSkipped}))
		} else {
			asked = append(asked, n)
		}
	}
	q := cluster.Question[banUpdate]{Type: banMessage, Body: update, Retry: true}
	for r := range cluster.Ask[banReceipt](ctx, s.list.opt.Peers, asked, q) {
		s.recordAnswer(r.Node, r.Err == nil || r.Elapsed < cluster.RetryInterval)
		_ = s.list.shared.Merge(r.Answer.Newer...) // after an error, notes cause an exchange
		hosts, isOutdated = append(hosts, describeReply(r)), isOutdated || len(r.Answer.Newer) > 0
	}
	slices.SortFunc(hosts, func(a, b control.BanHost) int { return strings.Compare(a.Name, b.Name) })
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.missed, func(_ node.ID, m missedMessages) bool { return time.Since(m.last) > 2*banSkipTime })
	return hosts, isOutdated
}

var errSkipped = errors.New("no answer to the last messages; it catches up when it returns")

func describeReply(r cluster.Reply[banReceipt]) control.BanHost {
	h := control.BanHost{Name: r.Node.Name, IsLoadBalancer: r.Answer.IsLoadBalancer, Exempt: r.Answer.Exempt}
	switch {
	case r.Err != nil:
		h.IsLoadBalancer, h.Problem = cluster.MayBeLoadBalancer(r.Node), cluster.ExplainTableError(banMessage, r.Err).Error()
	case !r.Answer.Obeys:
		h.Problem = `its node.obey does not list "ban" and "unban"`
	case len(r.Answer.Newer) > 0:
		h.Problem = "it has a later change from another host"
	}
	return h
}

func (s *sender) skips(n *node.Node) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.missed[n.ID]
	return m.count >= maxMissedBanMessages && m.boot == n.Boot && time.Since(m.last) < banSkipTime
}

// recordAnswer counts the calls in a row that have failed slowly.
func (s *sender) recordAnswer(n *node.Node, isPrompt bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if isPrompt {
		delete(s.missed, n.ID)
	} else {
		s.missed[n.ID] = missedMessages{s.missed[n.ID].count + 1, n.Boot, time.Now()}
	}
}
