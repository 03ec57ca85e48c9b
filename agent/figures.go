package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
	"backhand/status"
)

// noticeFigures is the kind of finding that figures of a host cannot be read, or do not say what its web server can do.
const noticeFigures = "figures"

// muchStolen is the share of the CPUs' time from which on it is said that other guests get it; it is over at half of that.
const muchStolen = 0.2

// sample measures this host, and says what is wrong with the figures for as long as it holds. Only describe calls it.
func (a *Agent) sample(cfg *config.Config, now time.Time) node.Stats {
	stats, err := a.opt.Sampler.Sample(now)
	a.noteFigures(err, now)
	if err == nil {
		a.sampled = now
	} else if !a.sampled.IsZero() {
		stats.Stale = now.Sub(a.sampled)
	}
	var d sampler.Distortion
	if host, ok := a.opt.Sampler.(interface{ Distortion() sampler.Distortion }); ok && len(cfg.Serve) > 0 {
		d = host.Distortion()
	}
	a.noteDistortion(d, now)
	return stats
}

func (a *Agent) noteFigures(err error, now time.Time) {
	const what = "cannot read some of this host's load metrics, so chains use the last values or the load average"
	a.trouble.Note(a.log, what, err)
	if err == nil {
		a.notices.Over(noticeFigures, "")
		return
	}
	remedy := "check that /proc and the cgroup files are readable"
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		remedy = "give the agent access to all of /proc (ProcSubset=all in its systemd unit)"
	}
	a.notices.Say(noticeFigures, "", what+": "+err.Error(), remedy, now)
}

func (a *Agent) noteDistortion(d sampler.Distortion, now time.Time) {
	note := func(about string, holds bool, remedy, format string, args ...any) {
		if holds {
			a.notices.Say(noticeFigures, about, fmt.Sprintf(format, args...), remedy, now)
		} else {
			a.notices.Over(noticeFigures, about)
		}
	}
	const own = "which is the cgroup limit of the agent's own unit %s, not of the web server"
	note("cpus", d.CPUs > 0, "remove CPUQuota from the unit, or set serve.capacity",
		"this host announces %.3g CPUs, "+own, d.CPUs, d.Unit)
	note("memory", d.Memory > 0, "remove MemoryMax from the unit if a chain uses memory",
		"this host announces %d MiB of memory, "+own, d.Memory>>20, d.Unit)
	note("steal", d.Stolen >= muchStolen || d.Stolen >= muchStolen/2 && a.notices.Has(noticeFigures, "steal"),
		"move the virtual machine, or lower serve.capacity",
		"the hypervisor steals %.0f%% of this host's CPU time, so the host is slower than it announces", 100*d.Stolen)
}

// staleFigures tells of peers that announce old figures of their hosts.
func staleFigures(s *node.Snapshot, now time.Time) []status.Finding {
	var names []string
	for _, n := range s.Nodes {
		if n.ID != s.Self && isThere(s, n, now) && n.Stats.Stale > n.Beats(node.SilentBeats) {
			names = append(names, fmt.Sprintf("%s for %v", n.Name, n.Stats.Stale.Round(time.Second)))
		}
	}
	if names == nil {
		return nil
	}
	problem := fmt.Sprintf("some hosts announce stale load metrics (%s)", shortList(names))
	return []status.Finding{newFinding(noticeFigures, problem, "run backhand status on them to see why")}
}
