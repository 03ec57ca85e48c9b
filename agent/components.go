package agent

import (
	"backhand/agent/config"
	"backhand/agent/farm"
	"backhand/agent/internal/accesslog"
	"backhand/agent/internal/athenaapi"
	"backhand/agent/internal/component"
	"backhand/agent/internal/interop"
	"backhand/agent/internal/listeners"
	"backhand/agent/internal/mirror"
	"backhand/gossip"
	"backhand/proxy"
	"backhand/status"
)

// newParts makes the parts, and returns the one list of them. A start and a reload go down it, and the end goes up: so a part may
// rely on all above it. See [component.Part] for what is asked of each.
func (a *Agent) newParts(cfg *config.Config) (*component.List, error) {
	if err := a.newShared(cfg); err != nil {
		return nil, err
	}
	a.access = accesslog.New(a.log)
	a.origins = &origins{names: a.names, changed: a.changed}
	a.farms = &farms{config: &a.config, store: a.store}
	a.keys = &keys{agent: a}
	a.certs = a.newCertificates()
	a.transports = &transports{gossip: a.gossip, config: a.config.Load, log: a.log}
	a.checks = &farmChecks{store: a.store, names: a.names, snapshot: a.snapshot.Load}
	a.ports = &listeners.Ports{Log: a.log, Notices: &a.notices, Announce: a.opt.Announce, Passed: a.opt.Inherited}
	a.mirrors = &mirror.Set{Store: a.store, Names: a.names, TLS: newClientTLS, Log: a.log}
	a.engine = athenaapi.New(&athenaapi.Agent{
		ID: a.state.id, Version: a.opt.Version, Started: a.started, Store: a.store, Config: a.config.Load,
		Snapshot: a.snapshot.Load, Farms: a.farms.now, Merged: a.waitForMerge, Mirrors: a.mirrors.Sentences,
	})
	self := &interop.Agent{Config: a.config.Load, State: a.State, Origin: a.origins.forNeighbours, Announce: a.opt.Announce, Log: a.log}
	a.check = interop.NewAgentCheck(self, a.ports, interop.Memory{
		Done: func(name string) bool { return a.state.done(name, a.log) }, Keep: a.state.keep,
	})
	heartbeats, err := interop.NewHeartbeat(self, &a.notices, a.accepts, a.mergeSoon)
	if err != nil {
		return nil, err
	}
	a.heartbeat = heartbeats.Monitor
	newServer := func(c proxy.ServerConfig) *proxy.Server { return a.handler.NewServer(c) }

	return component.NewList(
		// What a request needs.
		a.access, // ends last, so that requests which were cut off have their lines
		hostNames{book: a.names},
		a.origins,
		a.farms, // from here on the new file is the one in use
		component.Loop(a.mergeLoop),
		&routes{agent: a},
		a.ports, // up to here all stays after an upgrade, for the requests under way

		// What hears of others, and tells them.
		remembering{state: a.state, store: a.store, certs: a.certs, notices: &a.notices},
		a.keys,
		a.transports,
		component.Loop(a.tellLoop),
		component.Loop(a.keepLoop),
		heartbeats,
		a.checks,
		a.mirrors,
		a.sharing,
		&control{agent: a},
		a.newRoom(),

		// What answers, once the cluster is known.
		settling{agent: a},
		a.certs,
		&listeners.Servers{Ports: a.ports, New: newServer, Met: a.check.Met, Auto: a.certs.manager.Certificate, Log: a.log},
		a.check,
		&athenaapi.Servers{Engine: a.engine, Ports: a.ports, Log: a.log},
		component.Loop(a.followAddress),
		component.Loop(a.followCertificates),
		a.newProber(),
		component.Loop(a.logFindings),
		&mapPart{history: a.metrics.History(), config: a.config.Load},
	), nil
}

// newShared makes what several parts use. It opens nothing.
func (a *Agent) newShared(cfg *config.Config) (err error) {
	if err := a.openSampler(); err != nil {
		return err
	}
	a.channel = a.newChannel()
	a.openCommands()
	a.metrics = status.NewMetrics(a.source)
	a.store, err = farm.New(farm.Config{Self: a.state.id, Layout: layoutOf(cfg), Dir: a.state.dir, Log: a.log, Start: a.started, Said: a.noteSaid})
	if err != nil {
		return err
	}
	a.sharing = &sharing{agent: a}
	a.gossip, err = gossip.New(gossip.Config{
		Cluster: cfg.Cluster, ID: a.state.id, Boot: a.state.bootNumber(), Raise: a.raise, Interval: cfg.Gossip.Interval,
		Describe: a.describe, Told: a.sharing.hearing(a.store.Hear), Log: a.log,
	})
	return err
}
