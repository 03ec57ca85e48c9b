package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/hostnet"
	"backhand/agent/internal/process/statedir"
	"backhand/gossip/node"
	"backhand/status"
)

const (
	// File is the name of the file in state_dir that holds the [Saved] state.
	File = "notify.json"
	// maxPlannedAbsence is how long a drained host may be off before its effects are reported.
	maxPlannedAbsence = 30 * time.Minute
)

// Options holds what a [Component] needs from its agent.
type Options struct {
	Dir      *statedir.Dir
	Network  hostnet.Network
	Log      *slog.Logger
	Config   func() *config.Config
	Snapshot func() *node.Snapshot
	View     func() status.View
	// SendNote sends a gossip note to the other agents.
	SendNote func([]byte) error
}

// Component runs the notifier while [config.Notify] has a destination.
type Component struct {
	component.Base
	opt      Options
	notifier *Notifier
	stop     func()
	runMu    component.Mutex // held while the notifier runs

	mu      sync.Mutex
	drained map[node.ID]drainedNode
}

type drainedNode struct {
	name    string
	heardAt time.Time
}

// NewComponent returns a component that sends nothing until it is configured.
func NewComponent(opt Options) *Component {
	c := &Component{opt: opt, stop: func() {}, drained: map[node.ID]drainedNode{}}
	c.notifier = New(Config{
		Self: opt.Dir.ID(), Log: opt.Log, View: opt.View, Away: c.listAwayNodes, SendNote: opt.SendNote,
		Load: func() Saved { return statedir.ReadJSON[Saved](opt.Dir, File) },
		Save: func(s Saved) { statedir.SaveJSON(opt.Dir, File, s) },
	})
	return c
}

// HasReportedOutage reports whether the saved state has an open outage of the farm.
func HasReportedOutage(dir *statedir.Dir, farm string) bool {
	return slices.Contains(statedir.ReadJSON[Saved](dir, File).Last.Reported, subjectKey(status.AlertOutage, farm))
}

// Receive handles a gossip note for which [IsNote] is true.
func (c *Component) Receive(from node.ID, note []byte, now time.Time) error {
	return c.notifier.Receive(from, note, now)
}

// Prepare implements [component.Component].
func (c *Component) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old != nil && reflect.DeepEqual(old.Notify, cfg.Notify) {
		return component.Change{}, nil
	}
	return component.Change{Commit: func(g *component.Group) {
		c.stop()
		if deliver := NewDeliverFunc(cfg.Notify, c.opt.Network); deliver != nil {
			c.stop = g.Go(func(ctx context.Context) {
				c.runMu.Lock()
				defer c.runMu.Unlock()
				c.notifier.Run(ctx, deliver)
			})
		}
	}}, nil
}

// Leave stops the notifier, because an agent that shuts down no longer sees the cluster as it is.
func (c *Component) Leave(context.Context) time.Duration {
	c.stop()
	return 0
}

// RecordDrains must see every snapshot, because the last beats of a drained node that shuts down
// say only that it is leaving.
func (c *Component) RecordDrains(s *node.Snapshot) {
	if !c.isOn() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range s.Nodes {
		if n.State == node.Draining {
			c.drained[n.ID] = drainedNode{n.Name, n.Heard}
		} else if n.State != node.Leaving {
			delete(c.drained, n.ID)
		}
	}
}

// listAwayNodes returns the nodes that were drained when they stopped.
func (c *Component) listAwayNodes() (names []string) {
	s, now := c.opt.Snapshot(), time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.drained, func(_ node.ID, d drainedNode) bool { return now.Sub(d.heardAt) > maxPlannedAbsence })
	for id, d := range c.drained {
		if n := s.Node(id); n == nil || !cluster.IsLive(n, now) {
			names = append(names, d.name)
		}
	}
	return names
}

func (c *Component) isOn() bool {
	n := &c.opt.Config().Notify
	return n.URL != nil || n.Program != ""
}

// AddStatus implements [component.Component].
func (c *Component) AddStatus(info *status.Info, now time.Time) {
	if c.isOn() {
		info.Findings = slices.Concat(info.Findings, c.notifier.Findings(now))
	}
}

// SendTest sends a test message to the configured destination.
func (c *Component) SendTest(ctx context.Context, _ struct{}) (none struct{}, _ error) {
	deliver := NewDeliverFunc(c.opt.Config().Notify, c.opt.Network)
	if deliver == nil {
		return none, errors.New("the running agent has no usable [notify] table: add one, and reload")
	}
	if err := c.notifier.SendTest(ctx, deliver); err != nil {
		return none, fmt.Errorf("%s: %s", err.Cause, err.Remedy)
	}
	return none, nil
}
