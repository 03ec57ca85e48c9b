package agent

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/farm"
	"backhand/agent/internal/component"
	"backhand/agent/internal/upgrade"
	"backhand/gossip/node"
)

// farmRegistry is the part by which another file is the one in use, together with the farmRegistry and physicals that it lists, and that keeps
// what is said of them.
type farmRegistry struct {
	component.Base
	config   *atomic.Pointer[config.Config]
	store    *farm.Store
	layoutMu sync.Mutex // held while config and what store has of it are read, or replaced, together
}

func (f *farmRegistry) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old == nil {
		return component.Change{}, nil // both were made with it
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

// current returns the configuration, and what it lists as it stands current. Both are of the same file, also while a reload
// replaces it.
func (f *farmRegistry) current(now time.Time) (*config.Config, []node.Physical, []node.FarmInfo) {
	f.layoutMu.Lock()
	defer f.layoutMu.Unlock()
	cfg := f.config.Load()
	listed := configuredPhysicals(cfg)
	f.store.Fill(listed, now)
	return cfg, listed, f.store.Farms(now)
}

// farmLayout returns of which farms and physicals something may be said: those that the file names.
func farmLayout(cfg *config.Config) (l farm.Layout) {
	for _, f := range cfg.Farm {
		e := farm.FarmEntry{Name: f.Name, Forwards: f.Forwards}
		for _, m := range f.Member {
			// A member may be one of whom nothing is expected in a farm of which something is, so the farm itself expects nothing.
			e.Members = append(e.Members, farm.MemberEntry{Name: m.Name, ExpectUpdate: m.ExpectUpdate, Forwards: m.Forwards})
		}
		l.Farms = append(l.Farms, e)
	}
	add := func(name string) {
		if !slices.ContainsFunc(l.Farms, func(e farm.FarmEntry) bool { return e.Name == name }) {
			l.Farms = append(l.Farms, farm.FarmEntry{Name: name})
		}
	}
	for _, s := range cfg.Serve {
		add(s.Farm)
	}
	for r := range farmRoutes(cfg) {
		add(r.Farm)
	}
	return l
}

// configuredPhysicals returns the servers without an agent that the file lists, without what is said of them.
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
	// minBroadcastInterval is the least time between two looks at what the other agents are to hear.
	minBroadcastInterval = 5 * time.Millisecond
	// standalonePollInterval is how often an agent looks whether there is somebody to tell.
	standalonePollInterval = time.Second
)

// broadcastFarmUpdates tells the other agents what was said of farms and physicals, and ourselves that something was, until the context
// ends.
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

// sendFarmUpdates sends what is due, and returns in which time to look again at the latest.
func (a *Agent) sendFarmUpdates(now time.Time, errLog *component.ErrorLog) time.Duration {
	if a.config.Load().Gossip.Alone() {
		return standalonePollInterval
	}
	nodes, datagrams := a.gossip.Audience()
	a.farmStore.SetAudience(farm.Audience{Agents: nodes, Copies: datagrams})
	notes, again := a.farmStore.Notes(now)
	var err error
	for _, n := range notes {
		err = cmp.Or(err, a.gossip.Tell(n))
	}
	if notes != nil {
		errLog.Record(a.log, "cannot send farm and physical updates to the other agents; retrying", err)
	}
	return max(again, minBroadcastInterval)
}
