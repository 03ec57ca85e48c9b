package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"backhand/agent/internal/bans"
	"backhand/agent/internal/component"
	"backhand/agent/internal/replicated"
	"backhand/gossip/node"
)

const (
	maxBanDuration = 10 * 365 * 24 * time.Hour
	// unbanMemory is how long an unban is kept if the ban that it lifts is shorter or unknown.
	unbanMemory = 24 * time.Hour

	bansFullRemedy = "unban some, use shorter bans, or ban networks instead of addresses"
)

// BanCommand bans or unbans an address or network.
type BanCommand struct {
	Address string `json:"address"`
	Unban   bool   `json:"unban"`
	User    string `json:"user"`
	// Reason is recorded with a ban. An unban with a reason lifts only a ban with the same reason
	// that was made on this host.
	Reason string `json:"reason"`

	// A ban needs one of For and Forever.
	For        time.Duration `json:"for_ns"`
	Forever    bool          `json:"forever"`
	KeepLonger bool          `json:"keep_longer"` // do not replace a ban that ends later
}

// Check validates the command without knowing the cluster.
func (c BanCommand) Check() error {
	if !c.Unban && !c.Forever && (c.For < time.Second || c.For > maxBanDuration) {
		return errors.New("the duration must be between 1s and 3650d, or forever")
	}
	_, err := bans.Parse(c.Address)
	return err
}

// BanReport is the result of a [BanCommand].
type BanReport struct {
	Network string `json:"network"` // as stored: an IPv6 address becomes its /64
	// Ban is the network's ban after the command, or nil. The command may have left it unchanged.
	Ban       *Ban      `json:"ban,omitempty"`
	Changed   bool      `json:"changed"`
	CoveredBy []string  `json:"covered_by,omitempty"` // wider networks that are banned
	Hosts     []BanHost `json:"hosts"`                // this host first, unless it only announces
	// IsLocal is set if keys are not enforced, so that no other host is affected.
	IsLocal bool `json:"local,omitempty"`
	// IsBatched is set if the command was part of a burst. Hosts then omits the other hosts, which
	// receive the change in the background.
	IsBatched bool `json:"batched,omitempty"`
}

// BanHost is the result of a [BanCommand] on one host.
type BanHost struct {
	Name           string `json:"name"`
	IsLoadBalancer bool   `json:"load_balancer"`     // a guess if the host did not answer
	Problem        string `json:"problem,omitempty"` // why it did not apply the change
	Exempt         string `json:"exempt,omitempty"`  // a node or proxy that it does not ban
}

// Ban is a banned address or network.
type Ban struct {
	Network string    `json:"network"`
	Expires time.Time `json:"expires,omitzero"` // zero for never
	By      string    `json:"by"`
	Reason  string    `json:"reason"`
	Note    string    `json:"note,omitempty"` // why this host does not enforce all of it
}

// Ban runs the command on all agents that can be reached. It waits up to 20 s for an upgrade.
func (c *Client) Ban(ctx context.Context, cmd BanCommand) (report BanReport, err error) {
	for tries := 1; ; tries++ {
		err = c.call(ctx, http.MethodPost, "/ban", cmd, &report)
		if !errors.Is(err, errUpgrading) || tries == 100 || !component.Sleep(ctx, 200*time.Millisecond) {
			return report, err
		}
	}
}

// Bans returns the bans that the agent knows, sorted by address.
func (c *Client) Bans(ctx context.Context) (all []Ban, err error) {
	err = c.call(ctx, http.MethodGet, "/bans", nil, &all)
	return all, err
}

func (b *banList) execute(ctx context.Context, c BanCommand) (report BanReport, err error) {
	if err := c.Check(); err != nil {
		return report, err
	}
	network, err := b.selectNetwork(c)
	if err != nil {
		return report, err
	}
	a, key := b.agent, bans.Format(network)
	report = BanReport{Network: key, IsLocal: !a.channel.Enabled(), Hosts: []BanHost{}}
	// The second round supersedes a change that only other agents knew of.
	var peers []BanHost
	for round, isOutdated := 0, true; round < 2 && isOutdated; round++ {
		changed, err := b.store(key, c)
		if err != nil {
			return report, err
		}
		report.Changed = report.Changed || changed
		if report.IsBatched = round == 0 && !report.IsLocal && b.sender.queueInBurst(key); report.IsBatched {
			break
		}
		peers, isOutdated = b.sender.send(ctx, []string{key})
	}
	if !a.opt.Announce {
		report.Hosts = append(report.Hosts, BanHost{Name: a.config.Load().Node.Name, IsLoadBalancer: a.isLoadBalancer()})
	}
	report.Hosts, report.Ban = append(report.Hosts, peers...), b.find(key)
	for bits := range network.Bits() {
		if wider := b.find(bans.Format(netip.PrefixFrom(network.Addr(), bits).Masked())); wider != nil {
			report.CoveredBy = append(report.CoveredBy, wider.Network)
		}
	}
	return report, nil
}

// selectNetwork returns the network of a valid command, unless it would ban a node or proxy.
func (b *banList) selectNetwork(c BanCommand) (netip.Prefix, error) {
	network, _ := bans.Parse(c.Address)
	single, _ := bans.Parse(c.Address + "/128") // invalid unless Address is an IPv6 address
	if c.Unban {
		if single.IsValid() && b.find(bans.Format(single)) != nil {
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
	return network, fmt.Errorf("cannot ban %s, because it includes %s", bans.Format(network), overlap)
}

// store applies a command to the enforced table and, if keys are enforced, to the shared one. It
// reports whether a ban has changed.
func (b *banList) store(key string, c BanCommand) (changed bool, err error) {
	b.commandMu.Lock()
	defer b.commandMu.Unlock()
	if b.isStopped && b.agent.State() == node.Leaving {
		return false, errStopping
	}
	b.selectTable() // the control socket opens before this component starts
	tables := []*replicated.Table{b.enforced.Load()}
	if tables[0] == b.local && b.agent.channel.Enabled() {
		tables = append(tables, b.shared.Table)
	}
	value, lifetime := banValuePrefix+component.TruncatePrintable(c.Reason, maxBanReason), c.For
	if c.Forever {
		lifetime = 0
	}
	by, now := component.FormatActor(c.User, b.agent.config.Load().Node.Name), time.Now()
	for _, table := range tables {
		old, _ := table.Get(key)
		isSet := old.IsSet(now)
		switch {
		case c.Unban && c.Reason != "" && (old.Value != value || old.Version.Node != b.agent.state.id):
		case c.Unban:
			_, err = table.Set(key, "", by, unbanMemory)
			changed = changed || isSet
		case c.KeepLonger && isSet && (old.Expires.IsZero() || !c.Forever && old.Expires.After(now.Add(c.For))):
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
func (b *banList) find(key string) *Ban {
	for _, table := range []*replicated.Table{b.local, b.shared.Table} {
		e, _ := table.Get(key)
		if !e.IsSet(time.Now()) {
			continue
		}
		network, reason, ok := parseBan(e)
		if !ok {
			continue
		}
		ban := &Ban{Network: key, By: node.Printable(e.By), Reason: reason}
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

func (b *banList) list() []*Ban {
	b.refreshProtected()
	var networks []netip.Prefix
	for _, c := range banChanges(slices.Concat(b.local.List(time.Now()), b.shared.List(time.Now()))) {
		networks = append(networks, c.Network)
	}
	slices.SortFunc(networks, netip.Prefix.Compare)
	all := []*Ban{}
	for _, network := range slices.Compact(networks) {
		if ban := b.find(bans.Format(network)); ban != nil {
			all = append(all, ban)
		}
	}
	return all
}
