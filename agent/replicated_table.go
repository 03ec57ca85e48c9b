package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/replicated"
	"backhand/agent/internal/statedir"
	"backhand/gossip/node"
)

const (
	// A starting load balancer asks a few peers at a time for their entries. It waits longer for a
	// table that needs several messages.
	catchUpPeers      = 4
	catchUpTimeout    = time.Second
	largeTableTimeout = 5 * time.Second

	// tableSyncGrace is how long exchanges must fail before that is a finding.
	tableSyncGrace  = 10 * time.Second
	tableSyncRemedy = "enforce keys on both hosts, and let them connect to each other's node.address"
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
	cluster.Handle(a.peers, name, t.Serve)
	a.tables = append(a.tables, t)
	return t
}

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
	if n == nil || !cluster.IsCallable(n) {
		return response, errNotCallable
	}
	err = t.agent.channel.Call(ctx, n, t.name, m, &response)
	return response, err
}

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
		peers := a.gossip.Matching(func(n *node.Node) bool { return cluster.IsCallable(n) && isAlive(snap, n, now) && !tooOld[n.ID] })
		rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
		var wg sync.WaitGroup
		var mu sync.Mutex
		isDone := len(peers) == 0
		for _, n := range peers[:min(len(peers), catchUpPeers)] {
			wg.Go(func() {
				hasMore, err := t.Sync(ctx, n.ID)
				mu.Lock()
				defer mu.Unlock()
				tooOld[n.ID], isDone = errors.Is(err, cluster.ErrTooOld), isDone || err == nil
				if hasMore {
					peer, more = n.ID, true
				}
			})
		}
		if wg.Wait(); isDone || !component.Sleep(ctx, cluster.RetryInterval) {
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

// explainTableError words the error of a reply, which may be nil, for the operator. command is the
// name of a command that changes a table.
func explainTableError(command string, err error) error {
	switch {
	case errors.Is(err, cluster.ErrNoKeys):
		return errors.New("keys are not enforced, so run the command on that host too")
	case errors.Is(err, cluster.ErrStopped), errors.Is(err, cluster.ErrSilent):
		return fmt.Errorf("%w; it catches up when it returns", err)
	case errors.Is(err, cluster.ErrTooOld):
		return errors.New("its version of backhand is too old for " + command + "s: upgrade it")
	}
	return err
}
