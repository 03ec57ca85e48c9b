package demo

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"backhand/agent"
	"backhand/agent/config"
	"backhand/agent/internal/process/hostnet"
	"backhand/candidacy"
)

// host is a simulated machine with a real agent.
type host struct {
	name, ip string
	isFront  bool              // its agent accepts clients
	isServer bool              // it serves the farm
	network  *crashableNetwork // nil unless the story crashes the host

	// The remaining fields are set when the host starts.
	origin    *fakeOrigin // on a host that is no web server, it only supplies the metrics
	agent     *agent.Agent
	stopAgent context.CancelFunc
	err       error // why the agent failed
}

func hostIP(i int) string { return "127.0.0." + strconv.Itoa(i+1) }

// startedHosts returns the hosts whose agents have been started.
func (c *cluster) startedHosts() []*host {
	return slices.DeleteFunc(slices.Clone(c.hosts), func(h *host) bool { return h.agent == nil })
}

// startHost runs h until the cluster stops. An error ends the demo.
func (c *cluster) startHost(h *host) {
	h.agent, h.err = c.newAgent(h)
	if h.err != nil {
		c.abort()
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	h.stopAgent = stop
	c.running.Go(func() {
		h.err = h.agent.Run(ctx)
		if h.err != nil {
			c.abort()
		}
	})
}

// newAgent creates h's simulated origin, configuration file and agent.
func (c *cluster) newAgent(h *host) (_ *agent.Agent, err error) {
	// Pages are quicker at high rates, so that visitors alone need only one host's slots.
	h.origin, err = startOrigin(h.name, h.ip, originSlots*time.Second/time.Duration(max(c.opt.Rate, 50)))
	if err != nil {
		return nil, fmt.Errorf("simulated origin of %s: %w", h.name, err)
	}
	if err := c.writeConfig(h); err != nil {
		return nil, err
	}
	registry := candidacy.Builtin()
	opt := agent.Options{
		Load:     func() (*config.Config, error) { return loadConfig(c.configPath(h), registry) },
		Registry: registry,
		Log:      c.opt.Log.With("node", h.name), Version: c.opt.Version,
		Note: "Single-machine demo: each node reports a simulated load, not the load of this machine.",
	}
	network := snoopingNetwork{hostnet.System, netip.MustParseAddr(h.ip), &c.dropsMulticast}
	if h.network != nil {
		network.Network = h.network
		opt.Log = slog.New(crashableLog{opt.Log.Handler(), h.network})
	}
	opt.Sampler, opt.Network = h.origin, network
	cfg, err := opt.Load()
	if err != nil {
		return nil, err
	}
	return agent.New(cfg, opt)
}
