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
	a.reloading.Lock() // before the file is read: of two reloads the later one wins
	defer a.reloading.Unlock()
	cfg, err := a.opt.Load()
	if err != nil {
		a.notReloaded(err)
		return err
	}
	switch {
	case a.asked == nil:
		return ErrStarting
	case !a.running:
		return errStopping
	}
	if err := a.keys.cutOff(cfg); err != nil && !anyway {
		a.notReloaded(err)
		return err
	}
	a.notify(nowReloading())
	defer a.notify(nowReady) // as it was, if not as the file says
	if err := a.replace(cfg); err != nil {
		a.notReloaded(err)
		return err
	}
	a.notices.Over(noticeReload, "")
	for _, w := range cfg.Warnings {
		a.log.Warn(w)
	}
	a.log.Info("reloaded", "file", cfg.Path)
	return nil
}

// notReloaded says on the map that the file as it stands is not the one in use, until one can be taken over.
func (a *Agent) notReloaded(err error) {
	a.notices.Say(noticeReload, "", "reload failed, so the previous configuration stays in use: "+
		inShort(err), "correct the configuration file and reload", time.Now())
}

// replace opens what is new, and once nothing can fail any more, swaps.
func (a *Agent) replace(cfg *config.Config) error {
	old := a.config.Load()
	if err := needsRestart(old, cfg); err != nil {
		return err
	}
	if err := a.loses(old, cfg); err != nil {
		return err
	}
	keepCertificates(old, cfg)
	commit, err := a.parts.Prepare(old, cfg)
	if err != nil {
		return hiddenError(cfg, err)
	}
	a.handler.KeepFarms()
	commit()
	a.applyLogLevel(cfg)
	a.changed()
	a.waitForMerge() // who reloaded may rely on the farms that the file lists
	return nil
}

// needsRestart names what a reload cannot change.
func needsRestart(old, cfg *config.Config) error {
	var what []string
	if old.Cluster != cfg.Cluster {
		what = append(what, "cluster")
	}
	if old.Node.StateDir != cfg.Node.StateDir {
		what = append(what, "node.state_dir")
	}
	if what == nil {
		return nil
	}
	return fmt.Errorf("changing %s requires a restart; nothing was reloaded",
		strings.Join(what, " and "))
}

// ErrStarting is what a reload returns before Run was called.
var ErrStarting = errors.New("the agent is starting")

var errNoReload = errors.New("nothing to reload: this agent was started without a configuration file")

// addressEvery is how often the file is asked for another address, while beats do not leave from the one that it had.
const addressEvery = 2 * time.Second

// followAddress takes the file over anew when the host was readdressed, until the context ends: a template such as
// {{ GetInterfaceIP "eth0" }} gives another address then. It also does when something has come that the host did not have. A file that
// has been edited waits for its reload as ever.
func (a *Agent) followAddress(ctx context.Context) {
	if a.opt.Load == nil {
		return
	}
	var said, reading component.Trouble
	for {
		component.Sleep(ctx, addressEvery)
		if ctx.Err() != nil {
			return
		}
		a.files.look(a.snapshot.Load(), time.Now())
		old := a.config.Load()
		if len(old.Absent) == 0 && !a.outage() {
			continue
		}
		cfg, err := a.opt.Load()
		if len(old.Absent) > 0 {
			reading.Note(a.log, "the configuration file now has an error, "+
				"so addresses and files that were missing cannot be picked up; retrying", err)
		}
		if err != nil || cfg.Hash != old.Hash || sameSource(old, cfg) && !hasCome(old, cfg) {
			continue
		}
		if slices.ContainsFunc(cfg.Absent, func(x config.Absent) bool { return !isAbsent(old, x) }) {
			continue // it has lost its address, and has no other yet
		}
		a.log.Info("this host's addresses or files changed; reloading the configuration",
			"address", cfg.Node.Address.String())
		said.Note(a.log, "cannot apply the new address; retrying", a.Reload())
	}
}

// hasCome reports whether the host has something that it did not have. Ports open by themselves.
func hasCome(old, cfg *config.Config) bool {
	return slices.ContainsFunc(old.Absent, func(x config.Absent) bool { return (x.Certificate || x.Listen == "") && !isAbsent(cfg, x) })
}

// outage reports whether beats do not leave.
func (a *Agent) outage() bool {
	for _, f := range a.gossip.Findings(time.Now()) {
		if f.Kind == gossip.FindingOutage {
			return true
		}
	}
	return false
}

// sameSource reports whether beats leave from the same address by both.
func sameSource(a, b *config.Config) bool {
	return a.Node.Address == b.Node.Address && a.Gossip.Source == b.Gossip.Source && a.Gossip.Listen == b.Gossip.Listen
}
