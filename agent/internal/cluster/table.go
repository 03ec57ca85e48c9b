package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

const (
	// A starting front asks a few peers at a time for their entries. It waits longer for a
	// table that needs several messages.
	catchUpPeers      = 4
	catchUpTimeout    = time.Second
	largeTableTimeout = 5 * time.Second

	// tableSyncGrace is how long exchanges must fail before that is a finding.
	tableSyncGrace  = 10 * time.Second
	tableSyncRemedy = "enforce keys on both hosts, and let them connect to each other's node.address"
)

// Tables opens the replicated tables of one agent. All exported fields are required, and all tables
// must be opened before gossip and the channel run.
type Tables struct {
	Peers     Peers
	Dir       *statedir.Dir
	Node      func(node.ID) *node.Node // returns nil for an unknown node
	Broadcast func(note []byte) error
	// BeginChange is called before each change, and end after it. An error prevents the change.
	BeginChange func() (end func(), err error)
	// StartContext returns a context that is canceled if the agent is stopped while it starts.
	StartContext func() context.Context
	IsUpgrade    bool // the old process has kept the files current

	shared []*SharedTable
}

// SharedTable connects a replicated table to the state directory, gossip and the channel.
type SharedTable struct {
	*replicated.Table
	tables  *Tables
	name    string                           // of its file, and of its channel message type
	failure atomic.Pointer[tableSyncFailure] // nil after a successful exchange
}

// tableSyncFailure describes a series of failed exchanges.
type tableSyncFailure struct {
	first, last time.Time
	peer        string
	err         error
}

// Open loads a table from the named file in state_dir. It completes cfg, except for Changed
// and the functions that reach other agents.
func (ts *Tables) Open(name string, cfg replicated.Config) *replicated.Table {
	cfg.Self, cfg.Save = ts.Dir.ID(), func(text string) { ts.Dir.Save(name, text) }
	cfg.BeginChange = ts.BeginChange
	table := replicated.New(cfg)
	statedir.Read(ts.Dir, name, func(text string) (struct{}, error) { return struct{}{}, table.Load(text) })
	return table
}

// OpenShared is like Open, and also serves the table to other agents.
func (ts *Tables) OpenShared(name string, cfg replicated.Config) *SharedTable {
	t := &SharedTable{tables: ts, name: name}
	cfg.Call, cfg.SendNote = t.callPeer, func(note []byte) {
		if ts.Peers.Channel.Enabled() {
			_ = ts.Broadcast(note) // gossip reports send errors as a finding
		}
	}
	t.Table = ts.Open(name, cfg)
	Handle(ts.Peers, name, t.Serve)
	ts.shared = append(ts.shared, t)
	return t
}

// Receive passes a note to all tables, each of which ignores those of the others.
func (ts *Tables) Receive(from node.ID, note []byte) (err error) {
	for _, t := range ts.shared {
		err = cmp.Or(err, t.Receive(from, note))
	}
	return err
}

// errNotCallable is the result of an exchange with a node that has to call this one instead.
var errNotCallable = errors.New("the node cannot be called")

func (t *SharedTable) callPeer(ctx context.Context, id node.ID, m replicated.Message) (response replicated.Message, err error) {
	n := t.tables.Node(id)
	if n == nil || !IsCallable(n) {
		return response, errNotCallable
	}
	err = t.tables.Peers.Channel.Call(ctx, n, t.name, m, &response)
	return response, err
}

// CatchUp fetches the entries of a peer. It precedes the first client, so that a front that
// was away does not act on outdated entries.
func (t *SharedTable) CatchUp() {
	if t.tables.IsUpgrade {
		return
	}
	ctx := t.tables.StartContext()
	peer, more := t.syncWithAnyPeer(ctx)
	ctx, cancel := context.WithTimeout(ctx, largeTableTimeout)
	defer cancel()
	for more && ctx.Err() == nil {
		more, _ = t.Sync(ctx, peer) // after an error, notes cause further exchanges
	}
}

// syncWithAnyPeer tries peers until an exchange succeeds, and returns its peer and result.
func (t *SharedTable) syncWithAnyPeer(ctx context.Context) (peer node.ID, more bool) {
	ts, tooOld := t.tables, map[node.ID]bool{}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for ts.Peers.Channel.Enabled() {
		now := time.Now()
		peers := ts.Peers.Matching(func(n *node.Node) bool { return IsCallable(n) && IsLive(n, now) && !tooOld[n.ID] })
		rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
		var wg sync.WaitGroup
		var mu sync.Mutex
		isDone := len(peers) == 0
		for _, n := range peers[:min(len(peers), catchUpPeers)] {
			wg.Go(func() {
				hasMore, err := t.Sync(ctx, n.ID)
				mu.Lock()
				defer mu.Unlock()
				tooOld[n.ID], isDone = errors.Is(err, ErrTooOld), isDone || err == nil
				if hasMore {
					peer, more = n.ID, true
				}
			})
		}
		wg.Wait()
		if isDone || !pace.Sleep(ctx, RetryInterval) {
			break
		}
	}
	return peer, more
}

// Replicate exchanges entries with other agents until ctx is done.
func (t *SharedTable) Replicate(ctx context.Context) { t.Run(ctx, t.recordExchange) }

func (t *SharedTable) recordExchange(peer node.ID, err error) {
	switch now, old := time.Now(), t.failure.Load(); {
	case err == nil:
		t.failure.Store(nil)
	case !errors.Is(err, errNotCallable):
		f := &tableSyncFailure{first: now, last: now, peer: peer.Short(), err: err}
		if n := t.tables.Node(peer); n != nil {
			f.peer = n.Name
		}
		if old != nil && now.Sub(old.last) < tableSyncGrace {
			f.first = old.first
		}
		t.failure.Store(f)
	}
}

// Findings reports exchanges that keep failing. contents names the entries, as in "bans".
func (t *SharedTable) Findings(kind *finding.Kind, contents string, now time.Time) []finding.Finding {
	f := t.failure.Load()
	if f == nil || f.last.Sub(f.first) < tableSyncGrace || now.Sub(f.last) >= tableSyncGrace {
		return nil
	}
	problem := fmt.Sprintf("%s has other %s, and they cannot be exchanged: %v", f.peer, contents, f.err)
	return []finding.Finding{finding.New(kind, problem, tableSyncRemedy, f.first)}
}

// ExplainTableError words the error of a reply, which may be nil, for the operator. command is the
// name of a command that changes a table.
func ExplainTableError(command string, err error) error {
	switch {
	case errors.Is(err, ErrNoKeys):
		return errors.New("keys are not enforced, so run the command on that host too")
	case errors.Is(err, ErrStopped), errors.Is(err, ErrSilent):
		return fmt.Errorf("%w; it catches up when it returns", err)
	case errors.Is(err, ErrTooOld):
		return errors.New("its version of backhand is too old for " + command + "s: upgrade it")
	}
	return err
}
