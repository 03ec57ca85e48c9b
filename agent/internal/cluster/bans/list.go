// Package bans implements 'backhand ban'. It stores bans, sends them to the other agents, and
// publishes the set that requests consult.
//
// These invariants hold:
//
//   - No ban applies to a node, a trusted proxy or localhost, whichever host has made it.
//   - Every agent stores and passes on all shared bans, even if node.obey keeps it from enforcing
//     them.
//   - A request's lookup takes no lock and allocates nothing.
//   - The number of bans is bounded, and so are the messages, log lines and events of a burst.
package bans

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/finding"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
	"backhand/status"
)

const (
	bansTableID = 2

	maxBans         = 20_000
	maxBanReason    = 128 // bytes
	maxBanEntrySize = 256
	banSaveInterval = time.Second

	// banValuePrefix precedes the reason in the tables, where an empty value is an unban.
	banValuePrefix = "ban:"
)

// The files in state_dir.
const (
	SharedFile = "bans" // also the channel message type of the table
	LocalFile  = "bans_local"
)

// Options holds the values that a [List] uses. All are required.
type Options struct {
	Self     node.ID
	Announce bool // the agent accepts no clients
	Config   func() *config.Config
	Peers    cluster.Peers
	Tables   *cluster.Tables
	Log      *slog.Logger
	AddEvent func(status.Event)
	// Enforce makes requests use find, which is nil if there are no bans. New does not call it.
	Enforce func(find FindFunc)
	// CheckRunning returns an error once the agent is shutting down.
	CheckRunning func() error
}

// FindFunc returns the banned network that covers a client.
type FindFunc func(client netip.Addr, now time.Time) (network netip.Prefix, isBanned bool)

// List is the component that holds the bans of 'backhand ban'. The keys of its tables come from
// [Format].
//
// Every agent stores and passes on the shared table, so digests agree whatever node.obey says, and
// a command on any host knows the version that it has to supersede. node.obey only selects the
// table that is enforced: the shared one, or the local one, which only commands on this host change.
type List struct {
	component.Base
	opt      Options
	shared   *cluster.SharedTable
	local    *replicated.Table // empty while the shared table is enforced
	sender   *sender
	reporter *reporter

	commandMu sync.Mutex // serializes commands and changes of enforced; precedes the tables' locks
	isStopped bool       // guarded by commandMu

	isHandedOver atomic.Bool // the files belong to the new process of an upgrade

	publishMu sync.Mutex // held to store the next three; follows the tables' locks
	enforced  atomic.Pointer[replicated.Table]
	set       atomic.Pointer[Set]
	protected atomic.Pointer[Protected]
}

// New loads the bans and registers the handlers for other agents.
func New(opt Options) *List {
	b := &List{opt: opt, reporter: newReporter(opt.Log, opt.AddEvent)}
	cfg := replicated.Config{ID: bansTableID, MaxEntries: maxBans, MaxEntrySize: maxBanEntrySize, SaveInterval: banSaveInterval}
	cfg.Changed = func(changed []replicated.Entry) { b.applyChanges(b.local, changed) }
	b.local = opt.Tables.Open(LocalFile, cfg)
	cfg.Changed = func(changed []replicated.Entry) { b.applyChanges(b.shared.Table, changed) }
	b.shared = opt.Tables.OpenShared(SharedFile, cfg)
	b.sender = newSender(b)
	b.set.Store(&Set{})
	b.protected.Store(&Protected{})
	return b
}

// obeysBans reports whether the shared table applies. An announcing agent has no clients, so it
// needs no table of its own.
func (b *List) obeysBans() bool {
	obey := b.opt.Config().Node.Obey
	return b.opt.Announce || (slices.Contains(obey, "ban") && slices.Contains(obey, "unban"))
}

// Prepare implements [component.Component].
func (b *List) Prepare(old, _ *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		b.refreshProtected()
		b.commandMu.Lock()
		b.selectTable()
		b.commandMu.Unlock()
		if old == nil && b.obeysBans() && !b.opt.Announce {
			b.shared.CatchUp()
		}
	}}, nil
}

// selectTable enforces the table that node.obey selects, after moving the bans that were made on
// this host into it. commandMu must be held.
func (b *List) selectTable() {
	from, to := b.shared.Table, b.local
	if b.obeysBans() {
		from, to = to, from
	}
	if b.enforced.Load() == to {
		return
	}
	var own []replicated.Record
	self, now := b.opt.Self, time.Now()
	for e := range from.All {
		// A local entry replaces only this host's own decision, and is never replaced.
		other, exists := to.Get(e.Key)
		if e.Version.Node == self && (!exists || (from == b.local && other.Version.Node == self)) {
			own = append(own, e.Record(now))
		}
	}
	if err := to.Merge(own...); err != nil {
		b.opt.Log.Warn("cannot keep all bans of this host after a change of node.obey", "err", err)
	} else if from == b.local {
		to.Flush()
		b.local.Clear()
	}
	b.publishMu.Lock()
	defer b.publishMu.Unlock()
	b.enforced.Store(to)
	b.publish((&Set{}).With(banChanges(to.List(now))))
}

// parseBan returns the network and reason of an entry. It fails for a network that no host may
// ban, and for values of later versions.
func parseBan(e replicated.Entry) (network netip.Prefix, reason string, ok bool) {
	network, err := control.ParseBanNetwork(e.Key)
	if err != nil || Format(network) != e.Key {
		return netip.Prefix{}, "", false
	}
	reason, ok = strings.CutPrefix(e.Value, banValuePrefix)
	return network, human.Printable(reason), ok
}

func banChanges(entries []replicated.Entry) (changes []Change) {
	now := time.Now()
	for _, e := range entries {
		if network, _, isBan := parseBan(e); network.IsValid() {
			changes = append(changes, Change{Network: network, IsSet: isBan && e.IsSet(now), Expires: e.Expires})
		}
	}
	return changes
}

func (b *List) applyChanges(table *replicated.Table, changed []replicated.Entry) {
	b.publishMu.Lock()
	defer b.publishMu.Unlock()
	if table == b.enforced.Load() {
		b.publish(b.set.Load().With(banChanges(changed)))
		b.reporter.report(changed, time.Now())
	}
}

// publish makes requests use set. publishMu must be held.
func (b *List) publish(set *Set) {
	b.set.Store(set)
	if set.Len() == 0 {
		b.opt.Enforce(nil)
		return
	}
	b.opt.Enforce(func(client netip.Addr, now time.Time) (netip.Prefix, bool) {
		network, isBanned := set.Find(client, now)
		return network, isBanned && !b.protected.Load().Contains(client)
	})
}

// refreshProtected collects the addresses to which no ban applies on this host.
func (b *List) refreshProtected() *Protected {
	b.publishMu.Lock()
	defer b.publishMu.Unlock()
	p, cfg := &Protected{}, b.opt.Config()
	p.AddNetworks(cfg.Proxy.Trusted, "a trusted proxy")
	for _, l := range cfg.Listen {
		p.AddNetworks(l.ProxyProtocol, "a trusted proxy")
	}
	for _, addr := range cfg.Addresses.Shared {
		p.AddAddress(addr, "a shared address of the nodes")
	}
	b.opt.Peers.Matching(func(n *node.Node) bool {
		p.AddAddress(n.Addr.Addr(), "the node "+human.Printable(n.Name))
		return false
	})
	p.AddAddress(cfg.Node.Address.Addr(), "the node "+cfg.Node.Name)
	b.protected.Store(p)
	return p
}

// Repair protects new nodes, removes expired bans, and summarizes unreported changes.
func (b *List) Repair(*component.Group) {
	if b.set.Load().Len() > 0 {
		b.refreshProtected()
	}
	b.publishMu.Lock()
	defer b.publishMu.Unlock()
	now := time.Now()
	b.publish(b.set.Load().WithoutExpired(now))
	b.reporter.report(nil, now)
}

// Run implements [component.Component].
func (b *List) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { b.sender.sendBatches(ctx) })
	b.shared.Replicate(ctx)
	wg.Wait()
	b.commandMu.Lock()
	defer b.commandMu.Unlock()
	b.isStopped = true
	if !b.isHandedOver.Load() {
		b.saveTables()
	}
}

// HandOver saves the tables, which the new process reads from state_dir.
func (b *List) HandOver(*upgrade.Handover) (resume func()) {
	b.saveTables()
	b.isHandedOver.Store(true)
	return func() { b.isHandedOver.Store(false) }
}

func (b *List) saveTables() {
	b.local.Checkpoint()
	b.shared.Checkpoint()
}

// AddStatus reports the number of bans. Addresses and reasons are omitted, because scripts of the
// site can read the status page.
func (b *List) AddStatus(info *status.Info, now time.Time) {
	info.Bans = b.set.Load().Len()
	if info.Bans >= maxBans {
		info.Findings = append(info.Findings, finding.New(finding.Ban,
			fmt.Sprintf("there are %d bans, so no more can be added", info.Bans), bansFullRemedy, time.Time{}))
	}
	if b.obeysBans() && !b.opt.Announce {
		info.Findings = append(info.Findings, b.shared.Findings(finding.Ban, "bans", now)...)
	}
}
