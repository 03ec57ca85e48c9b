package dnsfailover

import (
	"context"
	"reflect"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/agent/internal/dns01"
	"backhand/status"
)

// Component runs DNS failover in an agent. Without [config.DNSFailover.Names], it does nothing.
type Component struct {
	component.Base
	Condition  func(name string) Condition
	Watch      func(context.Context) // keeps Condition up to date while the feature is on
	SendsBeats func(node string) bool
	NewSolver  func(config.ACMEDNS) *dns01.Solver
	AddEvent   func(status.Event)

	keepers atomic.Pointer[[]*keeper]
	stops   []func()
}

// Prepare restarts the keepers only if their settings change, so that other reloads neither delay
// a removal nor reset the limits on writes.
func (c *Component) Prepare(old, cfg *config.Config) (component.Change, error) {
	f := cfg.DNSFailover
	if old != nil && old.Node.Name == cfg.Node.Name && reflect.DeepEqual(old.DNSFailover, f) {
		return component.Change{}, nil
	}
	return component.Change{Commit: func(g *component.Group) {
		for _, stop := range c.stops {
			stop()
		}
		c.stops = nil
		keepers := newKeepers(f, cfg.Node.Name, c.NewSolver(f.DNS))
		if len(keepers) > 0 {
			c.stops = append(c.stops, g.Go(c.Watch))
		}
		for _, k := range keepers {
			p := newProber(k.name, f.Port, f.TLS, c.SendsBeats)
			k.probeAll, k.condition, k.addEvent = p.probeAll, c.Condition, c.AddEvent
			c.stops = append(c.stops, g.Go(func(ctx context.Context) {
				defer p.transport.CloseIdleConnections()
				k.run(ctx)
			}))
		}
		c.keepers.Store(&keepers)
	}}, nil
}

func (c *Component) listKeepers() []*keeper {
	if all := c.keepers.Load(); all != nil {
		return *all
	}
	return nil
}

// AddStatus implements [component.Component].
func (c *Component) AddStatus(info *status.Info, now time.Time) {
	for _, k := range c.listKeepers() {
		k.addStatus(info, now)
	}
}

// Progress reports how far DNS has followed this host's drain or return.
func (c *Component) Progress() Progress { return describeProgress(c.listKeepers(), time.Now()) }
