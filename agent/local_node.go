package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/gossip/node"
	"backhand/gossip/sampler"
	"backhand/status"
)

// describe says how this node is now. Gossip calls it for every beat; what it returned last is also what we ourselves
// take this node for.
func (a *Agent) describe(now time.Time) node.Node {
	a.describing.Lock() // a reload may change who calls
	defer a.describing.Unlock()
	cfg, ring := a.config.Load(), a.keys.ring.Load()
	stats := a.sample(cfg, now)
	stats.Speed = cmp.Or(cfg.Node.Speed, a.speed)
	stats.Dispatched = a.dispatch.rate(now)
	a.described++ // as a sequence, which ends what was predicted of this node, as that of its beats does for others
	n := node.Node{
		ID: a.state.id, Boot: a.state.bootNumber(), Sequence: a.described, Name: cfg.Node.Name, Zone: cfg.Node.Zone,
		Labels: cfg.Node.Labels, Addr: cfg.Node.Address, TLS: cfg.Node.TLS, Direct: a.opt.Announce, State: a.State(),
		ConfigHash: cfg.Hash, Interval: cfg.Gossip.Interval, Stats: stats, Heard: now,
		Key: ring.Sealing(), Keys: ring.Held(), ACME: a.orders(cfg), Release: cmp.Or(a.opt.Version, "(devel)"),
	}
	if last := a.commands.said.Load(); n.State != node.Leaving {
		n.By, n.Why = last.By, last.Why
	}
	n.Counts, n.Traffic = true, a.metrics.Traffic(now)
	if !a.opt.Announce {
		n.Access = accessDigests(cfg)
	}
	pushed := a.engine.Pushed(now)
	for _, s := range a.origins.list() {
		svc := s.service(now, a.snapshot.Load(), a.log)
		svc.Pushed = pushed
		n.Services = append(n.Services, svc)
	}
	a.check.Note(&n, now)
	a.self.Store(&n)
	a.mergeSoon()
	return n
}

func (a *Agent) mergeSoon() {
	select {
	case a.kick <- struct{}{}:
	default: // it is due anyway
	}
}

// openSampler sets the sampler that was not given.
func (a *Agent) openSampler() error {
	if a.opt.Sampler != nil {
		return nil
	}
	host, err := sampler.NewHost(sampler.ProcRoot, sampler.CgroupRoot)
	if host == nil {
		return err
	}
	a.opt.Sampler = host // what it cannot read, the first beat says
	return nil
}

// speedTime is how long the first start takes to measure the speed of a CPU: mod_backhand's took seconds, and blocked the start.
const speedTime = 50 * time.Millisecond

// speedByCPU is the file of the state directory that says that the speed was measured by the CPU's time. Before, it was measured by
// the clock, and of a host that was busy then it may be a hundredth.
const speedByCPU = "speed_by_cpu"

// hostSpeed is measured once for all agents of a process.
var hostSpeed = sync.OnceValue(func() float64 { return sampler.Speed(speedTime) })

// measureSpeed takes the speed from the state directory or, at the first start, measures it.
func (a *Agent) measureSpeed() {
	before, ok := a.state.speed(a.log)
	if ok && a.state.done(speedByCPU, a.log) {
		a.speed = before
		return
	}
	a.speed = hostSpeed()
	if ok && a.speed < 2*before {
		a.speed = before // it was right
	}
	a.state.keepSpeed(a.speed)
	a.state.keep(speedByCPU, "yes")
}

// dispatchRate counts the requests for which this node chose a member.
type dispatchRate struct {
	count atomic.Uint64

	// Only describe uses these.
	last uint64
	at   time.Time
}

// rate returns the requests a second since the call before; 0 at the first.
func (d *dispatchRate) rate(now time.Time) float64 {
	count, since := d.count.Load(), now.Sub(d.at).Seconds()
	if d.at.IsZero() || since <= 0 {
		d.last, d.at = count, now
		return 0
	}
	r := float64(count-d.last) / since
	d.last, d.at = count, now
	return r
}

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
