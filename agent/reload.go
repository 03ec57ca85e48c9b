package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/component"
	"backhand/gossip"
)

// Reload reads the file again and takes it over: all of it, or on an error nothing. Requests under way keep the routes
// they came in by, the node keeps its id, its boot and its counters.
//
// It refuses keys by which this agent and others would not hear one another any more: a mistake with the keys of one host shall
// not take the site down. ReloadAnyway is for who has read whom it concerns.
func (a *Agent) Reload() error { return a.reload(false) }

// ReloadAnyway is Reload, whoever does not hear this agent any more by the keys of the file, or it them.
func (a *Agent) ReloadAnyway() error { return a.reload(true) }

func (a *Agent) reload(anyway bool) error {
	if a.opt.Load == nil {
		return errNoReload
	}
	a.reloadMu.Lock() // before the file is read: of two reloads the later one wins
	defer a.reloadMu.Unlock()
	cfg, err := a.opt.Load()
	if err != nil {
		a.reportReloadFailure(err)
		return err
	}
	switch {
	case a.runCtx == nil:
		return ErrStarting
	case !a.running:
		return errStopping
	}
	if err := a.keys.checkConfigKeys(cfg); err != nil && !anyway {
		a.reportReloadFailure(err)
		return err
	}
	a.notify(notifyReloading())
	defer a.notify(notifyReady) // as it was, if not as the file says
	if err := a.applyConfig(cfg); err != nil {
		a.reportReloadFailure(err)
		return err
	}
	a.problems.Resolve(findingReload, "")
	for _, w := range cfg.Warnings {
		a.log.Warn(w)
	}
	a.log.Info("reloaded", "file", cfg.Path)
	return nil
}

// reportReloadFailure says on the map that the file as it stands is not the one in use, until one can be taken over.
func (a *Agent) reportReloadFailure(err error) {
	a.problems.Report(findingReload, "", "reload failed, so the previous configuration stays in use: "+
		summarizeError(err), "correct the configuration file and reload", time.Now())
}

// applyConfig opens what is new, and once nothing can fail any more, swaps.
func (a *Agent) applyConfig(cfg *config.Config) error {
	old := a.config.Load()
	if err := checkReloadable(old, cfg); err != nil {
		return err
	}
	if err := a.checkMissingResources(old, cfg); err != nil {
		return err
	}
	retainOldCertificates(old, cfg)
	commit, err := a.components.Prepare(old, cfg)
	if err != nil {
		return redactError(cfg, err)
	}
	a.handler.KeepFarms()
	commit()
	a.applyLogLevel(cfg)
	a.announceChange()
	a.waitForSnapshot() // who reloaded may rely on the farms that the file lists
	return nil
}

// checkReloadable names what a reload cannot change.
func checkReloadable(old, cfg *config.Config) error {
	var settings []string
	if old.Cluster != cfg.Cluster {
		settings = append(settings, "cluster")
	}
	if old.Node.StateDir != cfg.Node.StateDir {
		settings = append(settings, "node.state_dir")
	}
	if settings == nil {
		return nil
	}
	return fmt.Errorf("changing %s requires a restart; nothing was reloaded",
		strings.Join(settings, " and "))
}

// ErrStarting is what a reload returns before Run was called.
var ErrStarting = errors.New("the agent is starting")

var errNoReload = errors.New("nothing to reload: this agent was started without a configuration file")

// addressPollInterval is how often the file is asked for another address, while beats do not leave from the one that it had.
const addressPollInterval = 2 * time.Second

// watchHostAddress takes the file over anew when the host was readdressed, until the context ends: a template such as
// {{ GetInterfaceIP "eth0" }} gives another address then. It also does when something has come that the host did not have. A file that
// has been edited waits for its reload as ever.
func (a *Agent) watchHostAddress(ctx context.Context) {
	if a.opt.Load == nil {
		return
	}
	var applyErrLog, loadErrLog component.ErrorLog
	for {
		component.Sleep(ctx, addressPollInterval)
		if ctx.Err() != nil {
			return
		}
		a.configDrift.observe(a.snapshot.Load(), time.Now())
		old := a.config.Load()
		if len(old.Absent) == 0 && !a.hasGossipOutage() {
			continue
		}
		cfg, err := a.opt.Load()
		if len(old.Absent) > 0 {
			loadErrLog.Record(a.log, "the configuration file now has an error, "+
				"so addresses and files that were missing cannot be picked up; retrying", err)
		}
		if err != nil || cfg.Hash != old.Hash || sameGossipSource(old, cfg) && !missingResourceAppeared(old, cfg) {
			continue
		}
		if slices.ContainsFunc(cfg.Absent, func(x config.Absent) bool { return !isAbsent(old, x) }) {
			continue // it has lost its address, and has no other yet
		}
		a.log.Info("this host's addresses or files changed; reloading the configuration",
			"address", cfg.Node.Address.String())
		applyErrLog.Record(a.log, "cannot apply the new address; retrying", a.Reload())
	}
}

// missingResourceAppeared reports whether the host has something that it did not have. Ports open by themselves.
func missingResourceAppeared(old, cfg *config.Config) bool {
	return slices.ContainsFunc(old.Absent, func(x config.Absent) bool { return (x.Certificate || x.Listen == "") && !isAbsent(cfg, x) })
}

// hasGossipOutage reports whether beats do not leave.
func (a *Agent) hasGossipOutage() bool {
	for _, f := range a.gossip.Findings(time.Now()) {
		if f.Kind == gossip.FindingOutage {
			return true
		}
	}
	return false
}

// sameGossipSource reports whether beats leave from the same address by both.
func sameGossipSource(a, b *config.Config) bool {
	return a.Node.Address == b.Node.Address && a.Gossip.Source == b.Gossip.Source && a.Gossip.Listen == b.Gossip.Listen
}
