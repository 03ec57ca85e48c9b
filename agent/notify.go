package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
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

	drained map[node.ID]drainedNode // guarded by runMu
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

// listAwayNodes returns the nodes that were drained when they stopped. A node's last beats say only
// that it is leaving, so this remembers the earlier ones.
func (c *notifyComponent) listAwayNodes() (names []string) {
	now, live := time.Now(), map[node.ID]bool{}
	for _, n := range c.agent.snapshot.Load().Nodes {
		live[n.ID] = cluster.IsLive(n, now)
		if n.State == node.Draining {
			c.drained[n.ID] = drainedNode{n.Name, n.Heard}
		} else if n.State != node.Leaving {
			delete(c.drained, n.ID)
		}
	}
	maps.DeleteFunc(c.drained, func(_ node.ID, d drainedNode) bool { return now.Sub(d.heardAt) > maxPlannedAbsence })
	for id, d := range c.drained {
		if !live[id] {
			names = append(names, d.name)
		}
	}
	return names
}

func (c *notifyComponent) AddStatus(info *status.Info, now time.Time) {
	if n := c.agent.config.Load().Notify; n.URL != nil || n.Program != "" {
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
