package agent

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/channel"
	"backhand/agent/internal/component"
	"backhand/agent/internal/replicated"
	"backhand/agent/internal/statedir"
	"backhand/gossip/node"
)

const (
	// A starting load balancer asks a few peers at a time for their entries. It waits longer for a
	// table that needs several messages.
	catchUpPeers       = 4
	catchUpTimeout     = time.Second
	largeTableTimeout  = 5 * time.Second
	tableRetryInterval = 100 * time.Millisecond

	// tableSyncGrace is how long exchanges must fail before that is a finding.
	tableSyncGrace  = 10 * time.Second
	tableSyncRemedy = "enforce keys on both hosts, and let them connect to each other's node.address"

	// Limits for sending a command to all peers.
	maxConcurrentPeerCalls = 64
	peerCallTimeout        = 3 * time.Second
	silentPeerTimeout      = 500 * time.Millisecond
)

// sharedTable connects a replicated table to the state directory, gossip and the channel.
type sharedTable struct {
	*replicated.Table
	agent   *Agent
	name    string                           // of its file, and of its channel message type
	failure atomic.Pointer[tableSyncFailure] // nil after a successful exchange
}

// tableSyncFailure describes a series of failed exchanges.
type tableSyncFailure struct {
	first, last time.Time
	peer        string
	err         error
}

// openTable loads a table from the named file in state_dir. It completes cfg, except for Changed
// and the functions that reach other agents.
func (a *Agent) openTable(name string, cfg replicated.Config) *replicated.Table {
	cfg.Self, cfg.Save = a.state.id, func(text string) { a.state.Save(name, text) }
	cfg.BeginChange = func() (func(), error) {
		if !a.upgradeMu.TryRLock() {
			return nil, errUpgrading // the new process would miss the change
		}
		return a.upgradeMu.RUnlock, nil
	}
	table := replicated.New(cfg)
	statedir.Read(a.state.Dir, name, func(text string) (struct{}, error) { return struct{}{}, table.Load(text) })
	return table
}

// openSharedTable is like openTable, and also serves the table to other agents.
func (a *Agent) openSharedTable(name string, cfg replicated.Config) *sharedTable {
	t := &sharedTable{agent: a, name: name}
	cfg.Call, cfg.Tell = t.callPeer, func(note []byte) {
		if a.channel.Enabled() {
			_ = a.gossip.Tell(note) // gossip reports send errors as a finding
		}
	}
	t.Table = a.openTable(name, cfg)
	channel.Handle(a.channel, name, allowAnyNode,
		func(_ *node.Node, m replicated.Message) (replicated.Message, error) { return t.Serve(m) })
	a.tables = append(a.tables, t)
	return t
}

func allowAnyNode(*node.Node) error { return nil }

// hearTableNote passes a note to all tables, each of which ignores those of the others.
func (a *Agent) hearTableNote(from node.ID, note []byte) (err error) {
	for _, t := range a.tables {
		err = cmp.Or(err, t.Receive(from, note))
	}
	return err
}

// errNotCallable is the result of an exchange with a node that has to call this one instead.
var errNotCallable = errors.New("the node cannot be called")

func (t *sharedTable) callPeer(ctx context.Context, id node.ID, m replicated.Message) (response replicated.Message, err error) {
	n := t.agent.nodeByID(id)
	if n == nil || !isCallable(n) {
		return response, errNotCallable
	}
	err = t.agent.channel.Call(ctx, n, t.name, m, &response)
	return response, err
}

// isCallable reports whether an agent listens on the node's address.
func isCallable(n *node.Node) bool { return !n.Direct && !n.Untrusted }

// catchUp fetches the entries of a peer. It precedes the first client, so that a load balancer that
// was away does not act on outdated entries.
func (t *sharedTable) catchUp(ctx context.Context) {
	peer, more := t.syncWithAnyPeer(ctx)
	ctx, cancel := context.WithTimeout(ctx, largeTableTimeout)
	defer cancel()
	for more && ctx.Err() == nil {
		more, _ = t.Sync(ctx, peer) // after an error, notes cause further exchanges
	}
}

// syncWithAnyPeer tries peers until an exchange succeeds, and returns its peer and result.
func (t *sharedTable) syncWithAnyPeer(ctx context.Context) (peer node.ID, more bool) {
	a, tooOld := t.agent, map[node.ID]bool{}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for a.channel.Enabled() {
		snap, now := a.snapshot.Load(), time.Now()
		peers := a.gossip.Matching(func(n *node.Node) bool { return isCallable(n) && isAlive(snap, n, now) && !tooOld[n.ID] })
		rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
		var wg sync.WaitGroup
		var mu sync.Mutex
		isDone := len(peers) == 0
		for _, n := range peers[:min(len(peers), catchUpPeers)] {
			wg.Go(func() {
				hasMore, err := t.Sync(ctx, n.ID)
				mu.Lock()
				defer mu.Unlock()
				tooOld[n.ID], isDone = errors.Is(err, channel.ErrUnknownType), isDone || err == nil
				if hasMore {
					peer, more = n.ID, true
				}
			})
		}
		if wg.Wait(); isDone || !component.Sleep(ctx, tableRetryInterval) {
			break
		}
	}
	return peer, more
}

// replicate exchanges entries with other agents until ctx is done.
func (t *sharedTable) replicate(ctx context.Context) { t.Run(ctx, t.recordExchange) }

func (t *sharedTable) recordExchange(peer node.ID, err error) {
	switch now, old := time.Now(), t.failure.Load(); {
	case err == nil:
		t.failure.Store(nil)
	case !errors.Is(err, errNotCallable):
		f := &tableSyncFailure{first: now, last: now, peer: peer.Short(), err: err}
		if n := t.agent.nodeByID(peer); n != nil {
			f.peer = n.Name
		}
		if old != nil && now.Sub(old.last) < tableSyncGrace {
			f.first = old.first
		}
		t.failure.Store(f)
	}
}

// lastingFailure returns the failure that deserves a finding, or nil.
func (t *sharedTable) lastingFailure(now time.Time) *tableSyncFailure {
	if f := t.failure.Load(); f != nil && f.last.Sub(f.first) >= tableSyncGrace && now.Sub(f.last) < tableSyncGrace {
		return f
	}
	return nil
}

// askPeers calls ask for every callable peer, the busiest load balancers first. The channel yields
// the results as they arrive, and is closed after the last.
func askPeers[T any](a *Agent, ask func(*node.Node) T) <-chan T {
	peers := a.gossip.Matching(isCallable)
	slices.SortFunc(peers, func(a, b *node.Node) int { return cmp.Compare(b.Stats.Dispatched, a.Stats.Dispatched) })
	results, slots := make(chan T, len(peers)), make(chan struct{}, maxConcurrentPeerCalls)
	go func() {
		var wg sync.WaitGroup
		for _, n := range peers {
			slots <- struct{}{}
			wg.Go(func() {
				results <- ask(n)
				<-slots
			})
		}
		wg.Wait()
		close(results)
	}()
	return results
}

// sendTableCommand calls a peer, and words the error for the operator. It calls a silent peer too,
// because only its beats may be lost. The message type is the name of the command.
func (a *Agent) sendTableCommand(ctx context.Context, n *node.Node, command string, in, out any) (err error) {
	isSilent := !isAlive(a.snapshot.Load(), n, time.Now())
	if isSilent {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, silentPeerTimeout)
		defer cancel()
	}
	for tries := 1; ; tries++ { // the peer may be restarting or upgrading
		err = a.channel.Call(ctx, n, command, in, out)
		isFinal := err == nil || errors.Is(err, channel.ErrNoKeys) || errors.Is(err, channel.ErrUnknownType)
		if isFinal || tries == 3 || !component.Sleep(ctx, tableRetryInterval) {
			break
		}
	}
	switch {
	case err == nil:
	case errors.Is(err, channel.ErrNoKeys):
		return errors.New("keys are not enforced, so run the command on that host too")
	case n.State == node.Leaving:
		return errors.New("stopped; it catches up when it returns")
	case isSilent:
		return errors.New("silent; it catches up when it returns")
	case errors.Is(err, channel.ErrUnknownType):
		return errors.New("its version of backhand is too old for " + command + "s: upgrade it")
	}
	return err
}
