package agent

import (
	"context"
	"slices"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/part"
	"backhand/gossip"
)

// addressEvery is how often the file is asked for another address, while beats do not leave from the one that it had.
const addressEvery = 2 * time.Second

// followAddress takes the file over anew when the host was readdressed, until the context ends: a template such as
// {{ GetInterfaceIP "eth0" }} gives another address then. It also does when something has come that the host did not have. A file that
// has been edited waits for its reload as ever.
func (a *Agent) followAddress(ctx context.Context) {
	if a.opt.Load == nil {
		return
	}
	var said, reading part.Trouble
	for {
		part.Sleep(ctx, addressEvery)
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
