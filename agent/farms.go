package agent

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/interop/farmstore"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/node"
	"backhand/gossip/pace"
)

// farmRegistry is the component that makes a new configuration current together with its farm
// layout, and runs the store of pushed farm and physical state.
type farmRegistry struct {
	component.Base
	config   *atomic.Pointer[config.Config]
	store    *farmstore.Store
	layoutMu sync.Mutex // keeps config and the store's layout consistent
}

func (f *farmRegistry) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old == nil {
		return component.Change{}, nil // New has already applied cfg
	}
	return component.Change{Commit: func(*component.Group) {
		f.layoutMu.Lock()
		defer f.layoutMu.Unlock()
		f.store.SetLayout(farmLayout(cfg), time.Now())
		f.config.Store(cfg)
	}}, nil
}

func (f *farmRegistry) HandOver(e *upgrade.Handover) (resume func()) {
	text, resume, err := f.store.HandOver(time.Now())
	e.PutRaw("farms", text, err)
	return resume
}

func (f *farmRegistry) TakeOver(e *upgrade.Handover) {
	var checked []string
	for _, c := range f.config.Load().Farm {
		if c.Check.On() {
			checked = append(checked, c.Name)
		}
	}
	f.restoreState(e, checked)
}

func (f *farmRegistry) restoreState(e *upgrade.Handover, checked []string) {
	e.GetRaw("farms", func(text []byte) error { return f.store.TakeOver(text, checked, time.Now()) })
}

func (f *farmRegistry) Run(ctx context.Context) { f.store.Run(ctx) }

// current returns the configuration and the state of its physicals and farms. All results belong to
// the same configuration, even during a reload.
func (f *farmRegistry) current(now time.Time) (*config.Config, []node.Physical, []node.FarmInfo) {
	f.layoutMu.Lock()
	defer f.layoutMu.Unlock()
	cfg := f.config.Load()
	listed := configuredPhysicals(cfg)
	f.store.Fill(listed, now)
	return cfg, listed, f.store.Farms(now)
}

// farmLayout returns the farms and physicals in cfg, which are the ones that accept updates.
func farmLayout(cfg *config.Config) (l farmstore.Layout) {
	for _, f := range cfg.Farm {
		e := farmstore.FarmEntry{Name: f.Name, Forwards: f.Forwards}
		for _, m := range f.Member {
			// ExpectUpdate is set per member, not per farm, because a member may opt out of it.
			e.Members = append(e.Members, farmstore.MemberEntry{Name: m.Name, ExpectUpdate: m.ExpectUpdate, Forwards: m.Forwards})
		}
		l.Farms = append(l.Farms, e)
	}
	for _, name := range config.ConfiguredFarms(cfg)[len(cfg.Farm):] {
		l.Farms = append(l.Farms, farmstore.FarmEntry{Name: name})
	}
	return l
}

// configuredPhysicals returns the static servers in cfg, without their pushed state.
func configuredPhysicals(cfg *config.Config) []node.Physical {
	var out []node.Physical
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			out = append(out, node.Physical{
				Farm: f.Name, Name: m.Name, URL: m.URL, Capacity: m.Capacity, Weight: m.Weight, Labels: m.Labels,
			})
		}
	}
	return out
}

const (
	// minBroadcastInterval is the minimum time between two checks for updates to send.
	minBroadcastInterval = 5 * time.Millisecond
	// idleBroadcastInterval is the time between checks if nothing is due, or gossip is off.
	idleBroadcastInterval = time.Second
)

// broadcastFarmUpdates sends changes of farm and physical state to the other agents and triggers
// local snapshots, until ctx is done.
func (a *Agent) broadcastFarmUpdates(ctx context.Context) {
	var errLog component.ErrorLog
	look := time.NewTimer(0)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.farmStore.Changed():
			a.requestSnapshot()
		case <-look.C:
		}
		look.Reset(a.sendFarmUpdates(time.Now(), &errLog))
	}
}

// sendFarmUpdates sends the updates that are due and returns the maximum delay until the next call.
func (a *Agent) sendFarmUpdates(now time.Time, errLog *component.ErrorLog) time.Duration {
	if a.config.Load().Gossip.Alone() {
		return pace.UntilTick(idleBroadcastInterval)
	}
	nodes, datagrams := a.gossip.Audience()
	a.farmStore.SetAudience(farmstore.Audience{Agents: nodes, Copies: datagrams})
	notes, again := a.farmStore.Notes(now)
	var err error
	for _, n := range notes {
		err = cmp.Or(err, a.gossip.SendNote(n))
	}
	if notes != nil {
		errLog.Record(a.log, "cannot send farm and physical updates to the other agents; retrying", err)
	}
	if again >= idleBroadcastInterval {
		return pace.UntilTick(idleBroadcastInterval)
	}
	return max(again, minBroadcastInterval)
}
