//go:build long

package workloads

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"backhand/gossip/node"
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

// TestWorkloadGeneratedOtherWork checks that no site is far worse than with least connections because
// the agents know of other work. Many sites have two hosts, a light load or weights, where avoiding
// a host matters most.
//
//ci:slow
func TestWorkloadGeneratedOtherWork(t *testing.T) {
	first, last := selectSites(t, 100)
	var (
		mu            sync.Mutex
		worse, better int
	)
	for n := first; n <= last; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			w, description := generateOtherWork(n)
			isWorse, isBetter := w.compareWithLeastConn(t, w.simulate(t, *workloadSeed), *workloadSeed, 1).judgeResults()
			if isWorse {
				var c policyComparison
				c, isWorse = w.confirmLoss(t)
				if isWorse && c.isFarWorse() {
					w.checkHarmOfOtherWork(t, description)
				}
			}
			mu.Lock()
			defer mu.Unlock()
			if isWorse {
				worse++
			} else if isBetter {
				better++
			}
		})
	}
	t.Cleanup(func() { t.Logf("%d sites: %d worse, %d better", last-first+1, worse, better) })
}

// checkHarmOfOtherWork uses many seeds, because one session decides the mean of a quiet site.
func (w workload) checkHarmOfOtherWork(t *testing.T, description string) {
	first, n := *workloadSeed+1, 20
	c := w.compareWithLeastConn(t, w.simulateSeeds(t, first, n), first, n)
	w.hidesUse = true
	blind := w.simulateSeeds(t, first, n)
	if c.isFarWorse() && (c.got.mean > 1.2*blind.mean || c.got.failed > 1.2*blind.failed+2) {
		t.Errorf("%v\nunaware of other work: mean %.0f ms, failed %.1f%%\n%s", c, blind.mean, blind.failed, description)
	}
}

func generateOtherWork(n uint64) (workload, string) {
	g := &siteGenerator{workload: workload{from: 5, to: 40}, rng: rand.New(rand.NewPCG(n, 0x07e4))}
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
