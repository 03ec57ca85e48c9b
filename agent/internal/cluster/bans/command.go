package bans

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/control"
	"backhand/agent/internal/cluster/replicated"
	"backhand/agent/internal/process/component"
	"backhand/gossip/text/human"
)

const (
	// unbanMemory is how long an unban is kept if the ban that it lifts is shorter or unknown.
	unbanMemory = 24 * time.Hour

	bansFullRemedy = "unban some, use shorter bans, or ban networks instead of addresses"
)

// Execute applies a command here, and sends the change to all agents that can be reached.
func (b *List) Execute(ctx context.Context, c control.BanCommand) (report control.BanReport, err error) {
	if err := c.Check(); err != nil {
		return report, err
	}
	network, err := b.selectNetwork(c)
	if err != nil {
		return report, err
	}
	key := Format(network)
	report = control.BanReport{Network: key, IsLocal: !b.opt.Peers.Channel.Enabled(), Hosts: []control.BanHost{}}
	// The second round supersedes a change that only other agents knew of.
	var peers []control.BanHost
	for round, isOutdated := 0, true; round < 2 && isOutdated; round++ {
		changed, err := b.store(key, c)
		if err != nil {
			return report, err
		}
		report.Changed = report.Changed || changed
		report.IsBatched = round == 0 && !report.IsLocal && b.sender.queueInBurst(key)
		if report.IsBatched {
			break
		}
		peers, isOutdated = b.sender.send(ctx, []string{key})
	}
	if !b.opt.Announce {
		report.Hosts = append(report.Hosts, control.BanHost{Name: b.opt.Config().Node.Name, IsLoadBalancer: b.isLoadBalancer()})
	}
	report.Hosts, report.Ban = append(report.Hosts, peers...), b.find(key)
	for bits := range network.Bits() {
		if wider := b.find(Format(netip.PrefixFrom(network.Addr(), bits).Masked())); wider != nil {
			report.CoveredBy = append(report.CoveredBy, wider.Network)
		}
	}
	return report, nil
}

// selectNetwork returns the network of a valid command, unless it would ban a node or proxy.
func (b *List) selectNetwork(c control.BanCommand) (netip.Prefix, error) {
	network, _ := control.ParseBanNetwork(c.Address)
	single, _ := control.ParseBanNetwork(c.Address + "/128") // invalid unless Address is an IPv6 address
	if c.Unban {
		ban := b.find(Format(single))
		if ban != nil && (c.Reason == "" || ban.Reason == human.Truncate(c.Reason, maxBanReason)) {
			return single, nil
		}
		return network, nil
	}
	protected := b.refreshProtected()
	overlap := protected.Overlap(network)
	switch {
	case overlap == "":
		return network, nil
	case single.IsValid() && protected.Overlap(single) == "":
		overlap += fmt.Sprintf("; to ban only the address, write %v", single)
	}
	return network, fmt.Errorf("cannot ban %s, because it includes %s", Format(network), overlap)
}

// store applies a command to the enforced table and, if keys are enforced, to the shared one. It
// reports whether a ban has changed.
func (b *List) store(key string, c control.BanCommand) (changed bool, err error) {
	b.commandMu.Lock()
	defer b.commandMu.Unlock()
	if err := b.opt.CheckRunning(); err != nil && b.isStopped {
		return false, err
	}
	b.selectTable() // the control socket opens before this component starts
	tables := []*replicated.Table{b.enforced.Load()}
	if tables[0] == b.local && b.opt.Peers.Channel.Enabled() {
		tables = append(tables, b.shared.Table)
	}
	value, lifetime := banValuePrefix+human.Truncate(c.Reason, maxBanReason), c.For
	if c.Forever {
		lifetime = 0
	}
	by, now := component.FormatActor(c.User, b.opt.Config().Node.Name), time.Now()
	for _, table := range tables {
		old, _ := table.Get(key)
		isSet := old.IsSet(now)
		switch {
		case c.Unban && c.Reason != "" && (old.Value != value || old.Version.Node != b.opt.Self):
		case c.Unban:
			_, err = table.Set(key, "", by, unbanMemory)
			changed = changed || isSet
		case c.KeepLonger && isSet && (old.Expires.IsZero() || (!c.Forever && old.Expires.After(now.Add(c.For)))):
		default:
			_, err = table.Set(key, value, by, lifetime)
			changed = true
		}
		if errors.Is(err, replicated.ErrFull) {
			return false, fmt.Errorf("the limit of %d bans is reached: %s", maxBans, bansFullRemedy)
		} else if err != nil {
			return false, err
		}
	}
	return changed, nil
}

// find returns the ban with a key, or nil. It prefers the local table, which is empty unless it is
// enforced.
func (b *List) find(key string) *control.Ban {
	for _, table := range []*replicated.Table{b.local, b.shared.Table} {
		e, _ := table.Get(key)
		if !e.IsSet(time.Now()) {
			continue
		}
		network, reason, ok := parseBan(e)
		if !ok {
			continue
		}
		ban := &control.Ban{Network: key, By: human.Printable(e.By), Reason: reason}
		if !e.Expires.IsZero() { // the wall clock may have been stepped since
			ban.Expires = time.Now().Add(time.Until(e.Expires)).Round(time.Second)
		}
		if table != b.enforced.Load() {
			ban.Note = `not enforced here: node.obey does not list "ban" and "unban"`
		} else if overlap := b.protected.Load().Overlap(network); overlap != "" {
			ban.Note = "not enforced here for " + overlap
		}
		return ban
	}
	return nil
}

// All returns the bans that this agent knows, sorted by address.
func (b *List) All() []*control.Ban {
	b.refreshProtected()
	var networks []netip.Prefix
	for _, c := range banChanges(slices.Concat(b.local.List(time.Now()), b.shared.List(time.Now()))) {
		networks = append(networks, c.Network)
	}
	slices.SortFunc(networks, netip.Prefix.Compare)
	all := []*control.Ban{}
	for _, network := range slices.Compact(networks) {
		if ban := b.find(Format(network)); ban != nil {
			all = append(all, ban)
		}
	}
	return all
}
