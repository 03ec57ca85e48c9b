package agent

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/bans"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/replicated"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/node"
	"backhand/status"
)

const (
	findingBan = "ban"

	bansFile      = "bans" // in state_dir, and the channel message type of the table
	localBansFile = "bans_local"
	bansTableID   = 2

	maxBans         = 20_000
	maxBanReason    = 128 // bytes
	maxBanEntrySize = 256
	banSaveInterval = time.Second

	// banValuePrefix precedes the reason in the tables, where an empty value is an unban.
	banValuePrefix = "ban:"
)

// banList is the component that holds the bans of 'backhand ban'. The keys of its tables come from
// [bans.Format].
//
// Every agent stores and passes on the shared table, so digests agree whatever node.obey says, and
// a command on any host knows the version that it has to supersede. node.obey only selects the
// table that is enforced: the shared one, or the local one, which only commands on this host change.
type banList struct {
	component.Base
	agent    *Agent
	shared   *cluster.SharedTable
	local    *replicated.Table // empty while the shared table is enforced
	sender   *banSender
	reporter *banReporter

	commandMu sync.Mutex // serializes commands and changes of enforced; precedes the tables' locks
	isStopped bool       // guarded by commandMu

	publishMu sync.Mutex // held to store the next three; follows the tables' locks
	enforced  atomic.Pointer[replicated.Table]
	set       atomic.Pointer[bans.Set]
	protected atomic.Pointer[bans.Protected]
}

// initBans loads the bans and registers the handlers for other agents.
func (a *Agent) initBans() {
	b := &banList{agent: a, reporter: newBanReporter(a.log, a.metrics.History().Add)}
	cfg := replicated.Config{ID: bansTableID, MaxEntries: maxBans, MaxEntrySize: maxBanEntrySize, SaveInterval: banSaveInterval}
	cfg.Changed = func(changed []replicated.Entry) { b.applyChanges(b.local, changed) }
	b.local = a.tables.Open(localBansFile, cfg)
	cfg.Changed = func(changed []replicated.Entry) { b.applyChanges(b.shared.Table, changed) }
	b.shared = a.tables.OpenShared(bansFile, cfg)
	b.sender = newBanSender(b)
	b.set.Store(&bans.Set{})
	b.protected.Store(&bans.Protected{})
	a.bans = b
}

// obeysBans reports whether the shared table applies. An announcing agent has no clients, so it
// needs no table of its own.
func (a *Agent) obeysBans() bool {
	obey := a.config.Load().Node.Obey
	return a.opt.Announce || slices.Contains(obey, "ban") && slices.Contains(obey, "unban")
}

func (b *banList) Prepare(old, _ *config.Config) (component.Change, error) {
	return component.Change{Commit: func(*component.Group) {
		a := b.agent
		b.refreshProtected()
		b.commandMu.Lock()
		b.selectTable()
		b.commandMu.Unlock()
		if old == nil && a.obeysBans() && !a.opt.Announce {
			b.shared.CatchUp()
		}
	}}, nil
}

// selectTable enforces the table that node.obey selects, after moving the bans that were made on
// this host into it. commandMu must be held.
func (b *banList) selectTable() {
	from, to := b.shared.Table, b.local
	if b.agent.obeysBans() {
		from, to = to, from
	}
	if b.enforced.Load() == to {
		return
	}
	var own []replicated.Record
	self, now := b.agent.state.id, time.Now()
	for e := range from.All {
		// A local entry replaces only this host's own decision, and is never replaced.
		other, exists := to.Get(e.Key)
		if e.Version.Node == self && (!exists || from == b.local && other.Version.Node == self) {
			own = append(own, e.Record(now))
		}
	}
	if err := to.Merge(own...); err != nil {
		b.agent.log.Warn("cannot keep all bans of this host after a change of node.obey", "err", err)
	} else if from == b.local {
		to.Flush()
		b.local.Clear()
	}
	b.publishMu.Lock()
	defer b.publishMu.Unlock()
	b.enforced.Store(to)
	b.publish((&bans.Set{}).With(banChanges(to.List(now))))
}

// parseBan returns the network and reason of an entry. It fails for a network that no host may
// ban, and for values of later versions.
func parseBan(e replicated.Entry) (network netip.Prefix, reason string, ok bool) {
	network, err := bans.Parse(e.Key)
	if err != nil || bans.Format(network) != e.Key {
		return netip.Prefix{}, "", false
	}
	reason, ok = strings.CutPrefix(e.Value, banValuePrefix)
	return network, node.Printable(reason), ok
}

func banChanges(entries []replicated.Entry) (changes []bans.Change) {
	now := time.Now()
	for _, e := range entries {
		if network, _, isBan := parseBan(e); network.IsValid() {
			changes = append(changes, bans.Change{Network: network, IsSet: isBan && e.IsSet(now), Expires: e.Expires})
		}
	}
	return changes
}

func (b *banList) applyChanges(table *replicated.Table, changed []replicated.Entry) {
	b.publishMu.Lock()
	defer b.publishMu.Unlock()
	if table == b.enforced.Load() {
		b.publish(b.set.Load().With(banChanges(changed)))
		b.reporter.report(changed, time.Now())
	}
}

// publish makes requests use set. publishMu must be held.
func (b *banList) publish(set *bans.Set) {
	if b.set.Store(set); set.Len() == 0 {
		b.agent.handler.SetBans(nil)
		return
	}
	b.agent.handler.SetBans(func(client netip.Addr, now time.Time) (netip.Prefix, bool) {
		network, isBanned := set.Find(client, now)
		return network, isBanned && !b.protected.Load().Contains(client)
	})
}

// refreshProtected collects the addresses to which no ban applies on this host.
func (b *banList) refreshProtected() *bans.Protected {
	b.publishMu.Lock()
	defer b.publishMu.Unlock()
	p, cfg := &bans.Protected{}, b.agent.config.Load()
	p.AddNetworks(cfg.Proxy.TrustedProxies, "a trusted proxy")
	for _, l := range cfg.Listen {
		p.AddNetworks(l.ProxyProtocol, "a trusted proxy")
	}
	for _, addr := range cfg.Addresses.Shared {
		p.AddAddress(addr, "a shared address of the nodes")
	}
	b.agent.gossip.Matching(func(n *node.Node) bool {
		p.AddAddress(n.Addr.Addr(), "the node "+node.Printable(n.Name))
		return false
	})
	p.AddAddress(cfg.Node.Address.Addr(), "the node "+cfg.Node.Name)
	b.protected.Store(p)
	return p
}

// Repair protects new nodes, removes expired bans, and summarizes unreported changes.
func (b *banList) Repair(*component.Group) {
	if b.set.Load().Len() > 0 {
		b.refreshProtected()
	}
	b.publishMu.Lock()
	defer b.publishMu.Unlock()
	now := time.Now()
	b.publish(b.set.Load().WithoutExpired(now))
	b.reporter.report(nil, now)
}

func (b *banList) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { b.sender.sendBatches(ctx) })
	b.shared.Replicate(ctx)
	wg.Wait()
	b.commandMu.Lock()
	defer b.commandMu.Unlock()
	b.isStopped = true
	b.flush()
}

// HandOver saves the tables, which the new process reads from state_dir.
func (b *banList) HandOver(*upgrade.Handover) (resume func()) {
	b.flush()
	return nil
}

func (b *banList) flush() {
	b.local.Flush()
	b.shared.Flush()
}

// AddStatus reports the number of bans. Addresses and reasons are omitted, because scripts of the
// site can read the status page.
func (b *banList) AddStatus(info *status.Info, now time.Time) {
	if info.Bans = b.set.Load().Len(); info.Bans >= maxBans {
		info.Findings = append(info.Findings, newFinding(findingBan,
			fmt.Sprintf("there are %d bans, so no more can be added", info.Bans), bansFullRemedy))
	}
	if b.agent.obeysBans() && !b.agent.opt.Announce {
		info.Findings = append(info.Findings, b.shared.Findings(findingBan, "bans", now)...)
	}
}
