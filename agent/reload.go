package agent

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"backhand/agent/config"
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
