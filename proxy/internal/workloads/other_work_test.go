//go:build long

package workloads

import (
	"cmp"
	"math/rand/v2"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy/internal/proxytest"
)

// otherWork is what a host does besides serving. Beats show all of it, but only some delays pages.
type otherWork struct {
	jobs         float64 // processes that compete with the workers for the CPUs
	yieldingJobs float64 // processes that get only the CPU time that is left
	stolen       float64 // the share of the CPU time that the hypervisor withholds
	diskWait     float64 // the share of the time in which tasks wait for the disk
	diskSlowdown float64 // the share of their speed that pages lose by that
}

// cpuShare returns the part of a running job's time that needs a CPU.
func (p *workerPool) cpuShare() float64 {
	return min(float64(p.cpus)/float64(cmp.Or(p.cores, p.workers)), 1)
}

// wantedCPUs returns how many CPUs the running jobs could use.
func (p *workerPool) wantedCPUs() float64 {
	if p.paused {
		return 0
	}
	return float64(min(len(p.running), cmp.Or(p.cores, p.workers))) * p.cpuShare()
}

// speedBesideOtherWork returns the factor by which other work changes the speed of the jobs.
func (p *workerPool) speedBesideOtherWork() float64 {
	if p.other == (otherWork{}) {
		return 1
	}
	own := float64(len(p.running)) * p.cpuShare()
	if p.cores < p.cpus { // one process has all of them
		own = p.wantedCPUs()
	}
	cpuSpeed := (1 - p.other.stolen) * max(own, float64(p.cpus)) / max(own+p.other.jobs, float64(p.cpus))
	return (1 - p.other.diskSlowdown) / (1 - p.cpuShare() + p.cpuShare()/cpuSpeed)
}

// busyCPUs returns the number of CPUs that are in use.
func (p *workerPool) busyCPUs() float64 {
	return min(p.wantedCPUs()+p.other.jobs+p.other.yieldingJobs, float64(p.cpus))
}

// readUse returns the host's use in the seconds since the last call.
func (p *workerPool) readUse(period float64) (use node.HostUse) {
	p.change(func() {
		use = node.HostUse{Cores: float64(p.cpus), Stolen: p.other.stolen, DiskWait: p.other.diskWait}
		if period > 0 {
			use.CPU = min(p.cpuSeconds/period/use.Cores, 1)
		}
		p.cpuSeconds = 0
	})
	return use
}

func setOtherWork(work otherWork) func(*modelServer) {
	return func(s *modelServer) { s.change(func() { s.other = work }) }
}

// drawOtherWork gives other work to one host or to several, from the start or for a while.
func (g *siteGenerator) drawOtherWork() {
	from, length := drawOne(g.rng, 0, g.to*g.drawUniform(.1, .5)), g.to*drawOne(g.rng, .3, 1, 1)
	for _, i := range g.rng.Perm(len(g.servers))[:drawOne(g.rng, 1, 1, 1+g.rng.IntN(len(g.servers)))] {
		cpus := float64(g.servers[i].cpus)
		work := drawOne(g.rng,
			otherWork{jobs: cpus / 2}, otherWork{jobs: cpus * drawOne(g.rng, 1., 3)},
			otherWork{stolen: g.drawUniform(.2, .7)}, otherWork{diskWait: .9, diskSlowdown: g.drawUniform(.3, .7)},
			otherWork{yieldingJobs: cpus * drawOne(g.rng, .5, 1, 1)}, otherWork{diskWait: g.drawUniform(.4, 1)})
		g.schedule = append(g.schedule, serverEvent{from, i, setOtherWork(work)}, serverEvent{from + length, i, setOtherWork(otherWork{})})
		g.addNote("%+.2v on member %d at %.0f s for %.0f s", work, i, from, length)
	}
}

// TestWorkloadGeneratedOtherWork checks that no generated site is far worse than with least
// connections because the agents know of other work. Many sites have two hosts, a light load or
// weights, where avoiding a host matters most.
//
// Losses from other causes are only logged. In so small a farm, one fault often overloads the rest,
// and least connections then gains by shedding load into the broken member.
//
//ci:slow
func TestWorkloadGeneratedOtherWork(t *testing.T) {
	first, last := selectSites(t, 100)
	compareSites(t, first, last, noLossLimits, generateOtherWork, siteChecks{gross: checkHarmOfOtherWork})
}

// checkHarmOfOtherWork fails if the agents do clearly better at a gross loss when they know of no
// other work. The seeds that confirmed the loss suffice for that. One session can decide the mean of
// a quiet site and hide the harm, so it also tries many seeds.
func checkHarmOfOtherWork(t *testing.T, w workload, confirmed policyComparison) {
	const manySeeds = 20
	first, unaware := *workloadSeed+1, w
	unaware.hidesUse = true
	check := func(c policyComparison, seeds int) {
		blind, report := unaware.simulateSeeds(t, first, seeds), t.Logf
		if c.isFarWorse() && (c.got.mean > 1.2*blind.mean || c.got.failed > 1.2*blind.failed+2) {
			report = t.Errorf
		}
		report("%d seeds: %v; unaware of other work: mean %.0f ms, failed %.1f%%", seeds, c, blind.mean, blind.failed)
	}
	check(confirmed, confirmingSeeds)
	check(w.compareWithLeastConn(t, w.simulateSeeds(t, first, manySeeds), first, manySeeds), manySeeds)
}

// A job that delays no page fills one host, while a burst of sessions begins on the other, which has
// cold caches. The pages are spread over many classes, so few have been served by both hosts.
//
//ci:slow
func TestWorkloadColdStartBesideAYieldingJob(t *testing.T) {
	if !proxytest.IsLongSuite() {
		t.Skip("slow test: set BACKHAND_TEST=all, without -race")
	}
	t.Parallel()
	visits := flow{kind: "page", paths: "/*/*", rate: 0.8, work: 0.035, more: 4, think: 1}
	burst := visits.during(8, 11)
	burst.rate *= 2
	for _, weight := range []float64{1, 2} {
		w := workload{
			servers: equalServers(2, serverSpec{cpus: 4, workers: 1}), flows: []flow{visits, burst, staticFiles(25)},
			fronts: 2, sticky: true, from: 5, to: 25,
			events: scheduleEvents(serverEvent{6.05, 0, (*modelServer).stopServer}, serverEvent{7.55, 0, startCold},
				serverEvent{7.05, 1, setOtherWork(otherWork{yieldingJobs: 4})}),
		}
		w.servers[0].weight = weight
		got := w.simulateSeeds(t, 1, 40)
		w.hidesUse = true
		blind := w.simulateSeeds(t, 1, 40)
		t.Logf("weight %g: mean %.0f ms, and %.0f ms unaware of other work", weight, got.mean, blind.mean)
		if got.mean > 1.2*blind.mean {
			t.Errorf("weight %g: knowing of the job makes pages %.2f times as slow", weight, got.mean/blind.mean)
		}
	}
}

func generateOtherWork(n uint64) (workload, string) {
	g := &siteGenerator{from: 5, to: 40, rng: rand.New(rand.NewPCG(n, 0x07e4))}
	s := g.drawServer()
	g.servers, g.fronts = equalServers(drawOne(g.rng, 2, 2, 2, 3, 4), s), drawOne(g.rng, 1, 2)
	layout := drawOne(g.rng, "proxied", "proxied", "also fronts", "announcing")
	g.memberFronts, g.announce, g.maxLoad = layout == "also fronts", layout == "announcing", drawOne(g.rng, 0.15, 0.85)
	if g.rng.IntN(4) == 0 {
		g.servers[0].weight = drawOne(g.rng, 0.25, 2)
	}
	g.addNote("%d fronts; %d members (%s), CPUs/workers %d/%d, thrash %g, first weight %g",
		g.fronts, len(g.servers), layout, s.cpus, s.workers, s.thrash, g.servers[0].weight)
	g.drawOtherWork()
	return g.drawTraffic()
}
