package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/cluster"
	"backhand/agent/internal/component"
	"backhand/agent/internal/notify"
	"backhand/agent/internal/statedir"
	"backhand/gossip/node"
	"backhand/status"
)

const (
	notifyFile = "notify.json"
	// maxPlannedAbsence is how long a drained host may be off before its effects are reported.
	maxPlannedAbsence = 30 * time.Minute
)

// notifyComponent runs the notifier while [config.Notify] has a destination.
type notifyComponent struct {
	component.Base
	agent    *Agent
	notifier *notify.Notifier
	stop     func()
	runMu    component.Mutex // held while the notifier runs

	mu      sync.Mutex
	drained map[node.ID]drainedNode
}

type drainedNode struct {
	name    string
	heardAt time.Time
}

func (a *Agent) newNotifier() *notifyComponent {
	c := &notifyComponent{agent: a, stop: func() {}, drained: map[node.ID]drainedNode{}}
	c.notifier = notify.New(notify.Config{
		Self: a.state.ID(), Log: a.log, View: a.View, Away: c.listAwayNodes, Tell: a.gossip.Tell,
		Load: func() notify.Saved { return statedir.ReadJSON[notify.Saved](a.state, notifyFile) },
		Save: func(s notify.Saved) { statedir.SaveJSON(a.state, notifyFile, s) },
	})
	return c
}

func (c *notifyComponent) Prepare(old, cfg *config.Config) (component.Change, error) {
	if old != nil && reflect.DeepEqual(old.Notify, cfg.Notify) {
		return component.Change{}, nil
	}
	return component.Change{Commit: func(g *component.Group) {
		c.stop()
		if deliver := notify.NewDeliverFunc(cfg.Notify, c.agent.network); deliver != nil {
			c.stop = g.Go(func(ctx context.Context) {
				c.runMu.Lock()
				defer c.runMu.Unlock()
				c.notifier.Run(ctx, deliver)
			})
		}
	}}, nil
}

// Leave stops the notifier, because an agent that shuts down no longer sees the cluster as it is.
func (c *notifyComponent) Leave(context.Context) time.Duration {
	c.stop()
	return 0
}

// recordDrains must see every snapshot, because the last beats of a drained node that shuts down
// say only that it is leaving.
func (c *notifyComponent) recordDrains(s *node.Snapshot) {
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
func (c *notifyComponent) listAwayNodes() (names []string) {
	s, now := c.agent.snapshot.Load(), time.Now()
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

func (c *notifyComponent) isOn() bool {
	n := &c.agent.config.Load().Notify
	return n.URL != nil || n.Program != ""
}

func (c *notifyComponent) AddStatus(info *status.Info, now time.Time) {
	if c.isOn() {
		info.Findings = slices.Concat(info.Findings, c.notifier.Findings(now))
	}
}

func (c *notifyComponent) sendTest(ctx context.Context, _ struct{}) (none struct{}, _ error) {
	deliver := notify.NewDeliverFunc(c.agent.config.Load().Notify, c.agent.network)
	if deliver == nil {
		return none, errors.New("the running agent has no usable [notify] table: add one, and reload")
	}
	if err := c.notifier.SendTest(ctx, deliver); err != nil {
		return none, fmt.Errorf("%s: %s", err.Cause, err.Remedy)
	}
	return none, nil
}

// SendTestNotification makes the agent send a test message to the destination in [config.Notify].
func (c *Client) SendTestNotification(ctx context.Context) error {
	return c.call(ctx, http.MethodPost, "/notify/test", struct{}{}, nil)
}
