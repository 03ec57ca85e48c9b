package agent

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/sampler"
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
