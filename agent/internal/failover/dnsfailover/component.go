package dnsfailover

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/failover/dnszone"
	"backhand/agent/internal/failover/outside"
	"backhand/agent/internal/process/component"
	"backhand/status"
)

// Component runs DNS failover in an agent. Without [config.DNSFailover.Names], it does nothing.
type Component struct {
	component.Base
	Condition func(name string) Condition
	Watch     func(context.Context) // keeps Condition up to date while the feature is on
	// SendsBeats reports whether a live node has the name or one of the addresses, and whether
	// that node has joined only to be seen.
	SendsBeats func(name string, addrs []netip.Addr) (sends, isWatchOnly bool)
	FindNode   func(netip.Addr) string // returns the name of a live node, or ""
	NewSolver  func(config.ACMEDNS) *dnszone.Solver
	Dial       outside.DialFunc
	LocalAddrs func() []netip.Addr
	AddEvent   func(status.Event)
	Load       func() Saved
	Save       func(Saved)

	memory  *memory // nil until the feature is on
	names   *hostNames
	host    string
	keepers atomic.Pointer[[]*keeper]
	stops   []func()
}

// Prepare restarts the keepers only if their settings change, so that other reloads neither delay
// a removal nor reset the limits on writes.
func (c *Component) Prepare(old, cfg *config.Config) (component.Change, error) {
	return component.Change{Commit: func(g *component.Group) {
		f, host := cfg.DNSFailover, ""
		if len(f.Names) > 0 {
			if c.memory == nil {
				c.memory = &memory{save: c.Save, state: c.Load()}
				c.names = &hostNames{findNode: c.FindNode, known: map[string]string{}}
			}
			host = c.memory.identify(f, cfg.Node.Name, c.LocalAddrs())
		}
		if old == nil || host != c.host || !reflect.DeepEqual(old.DNSFailover, f) {
			c.host = host
			c.restartKeepers(g, f)
		}
	}}, nil
}

func (c *Component) restartKeepers(g *component.Group, f config.DNSFailover) {
	for _, stop := range c.stops {
		stop()
	}
	c.stops = nil
	keepers := newKeepers(f, c.host, c.NewSolver(f.DNS))
	if len(keepers) > 0 {
		c.stops = append(c.stops, g.Go(c.Watch))
		c.memory.forget(func(addr netip.Addr) bool { return !keepers[0].history.isOurs(addr) })
	}
	sendsBeats := func(host string) (sends, isWatchOnly bool) { return c.SendsBeats(host, allAddresses(f, host)) }
	for _, k := range keepers {
		p := prober{outside.NewProber(k.name, c.Dial), f.Port, f.TLS, sendsBeats}
		k.probeAll = p.probeAll
		k.condition = c.Condition
		k.addEvent = c.AddEvent
		k.localAddrs = c.LocalAddrs
		k.memory = c.memory
		k.names = c.names
		c.stops = append(c.stops, g.Go(func(ctx context.Context) {
			defer p.Close()
			k.run(ctx)
		}))
	}
	c.keepers.Store(&keepers)
}

// Forget stops reporting the missing hosts that match by name or address, and describes them.
func (c *Component) Forget(matches func(name string, addr netip.Addr) bool) (forgotten []string) {
	for _, k := range c.listKeepers() {
		k.mu.Lock()
		for _, p := range k.history.peers {
			addrs, name := allAddresses(k.settings, p.name), k.names.of(p.name)
			isNamed := slices.ContainsFunc(addrs, func(a netip.Addr) bool { return matches(name, a) })
			if isNamed && !p.responds() && k.memory.forget(func(a netip.Addr) bool { return a == p.addr }) {
				forgotten = append(forgotten, fmt.Sprintf("%s (%v in DNS)", name, p.addr))
			}
		}
		k.mu.Unlock()
	}
	return forgotten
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
