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

// farms is the part by which another file is the one in use, together with the farms and physicals that it lists, and that keeps
// what is said of them.
type farms struct {
	component.Plain
	config *atomic.Pointer[config.Config]
	store  *farm.Store
	layout sync.Mutex // held while config and what store has of it are read, or replaced, together
}

func (f *farms) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old == nil {
		return component.Change{}, nil // both were made with it
	}
	return component.Change{Commit: func(*component.Group) {
		f.layout.Lock()
		defer f.layout.Unlock()
		f.store.SetLayout(layoutOf(cfg), time.Now())
		f.config.Store(cfg)
	}}, nil
}

func (f *farms) HandOver(e *upgrade.Estate) (resume func()) {
	text, resume, err := f.store.HandOver(time.Now())
	e.PutText("farms", text, err)
	return resume
}

func (f *farms) TakeOver(e *upgrade.Estate) {
	var checked []string
	for _, c := range f.config.Load().Farm {
		if c.Check.On() {
			checked = append(checked, c.Name)
		}
	}
	f.take(e, checked)
}

func (f *farms) take(e *upgrade.Estate, checked []string) {
	e.GetText("farms", func(text []byte) error { return f.store.TakeOver(text, checked, time.Now()) })
}

func (f *farms) Run(ctx context.Context) { f.store.Run(ctx) }

// now returns the configuration, and what it lists as it stands now. Both are of the same file, also while a reload
// replaces it.
func (f *farms) now(now time.Time) (*config.Config, []node.Physical, []node.FarmInfo) {
	f.layout.Lock()
	defer f.layout.Unlock()
	cfg := f.config.Load()
	listed := physicals(cfg)
	f.store.Fill(listed, now)
	return cfg, listed, f.store.Farms(now)
}

// layoutOf returns of which farms and physicals something may be said: those that the file names.
func layoutOf(cfg *config.Config) (l farm.Layout) {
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

// physicals returns the servers without an agent that the file lists, without what is said of them.
func physicals(cfg *config.Config) []node.Physical {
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
	// tellLeast is the least time between two looks at what the other agents are to hear.
	tellLeast = 5 * time.Millisecond
	// tellAlone is how often an agent looks whether there is somebody to tell.
	tellAlone = time.Second
)

// tellLoop tells the other agents what was said of farms and physicals, and ourselves that something was, until the context
// ends.
func (a *Agent) tellLoop(ctx context.Context) {
	var said component.Trouble
	look := time.NewTimer(0)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.store.Changed():
			a.mergeSoon()
		case <-look.C:
		}
		look.Reset(a.tell(time.Now(), &said))
	}
}

// tell sends what is due, and returns in which time to look again at the latest.
func (a *Agent) tell(now time.Time, said *component.Trouble) time.Duration {
	if a.config.Load().Gossip.Alone() {
		return tellAlone
	}
	nodes, datagrams := a.gossip.Audience()
	a.store.SetAudience(farm.Audience{Agents: nodes, Copies: datagrams})
	notes, again := a.store.Notes(now)
	var err error
	for _, n := range notes {
		err = cmp.Or(err, a.gossip.Tell(n))
	}
	if notes != nil {
		said.Note(a.log, "cannot send farm and physical updates to the other agents; retrying", err)
	}
	return max(again, tellLeast)
}
