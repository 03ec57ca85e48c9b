package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"
)

// workDir is a tmpfs that exists only in the benchmark's mount namespace. It also hides the sockets
// of the machine's own servers. The files in conf name it too.
const workDir = "/run"

const (
	quotaInterval       = 1250 * time.Millisecond
	cpuTimeInterval     = 50 * time.Millisecond
	loadAverageInterval = 5 * time.Second
)

type benchmark struct {
	options
	cgroups      cgroupTree
	processes    processStack
	site         site
	farm         farm        // of the current scenario
	entries      entryPoints // of the current trial
	hostsStarted int
	costLog      io.Reader
	costs        *costModel
}

// runBenchmark runs all scenarios. The process must have the namespaces of runInNamespaces.
func runBenchmark(opt options, cgroups cgroupTree, out io.Writer) error {
	if _, err := runScript(`mount -t proc proc /proc
		mount -t tmpfs -o mode=755 tmpfs ` + workDir + `
		ip link set lo up`); err != nil {
		return err
	}
	if err := os.Chdir(workDir); err != nil {
		return err
	}
	costLog, err := os.Create("costs")
	if err != nil {
		return err
	}
	defer costLog.Close()
	b := &benchmark{options: opt, cgroups: cgroups, costLog: costLog}
	if err := b.installSite(); err != nil {
		return fmt.Errorf("install WordPress: %w", err)
	}
	for _, s := range opt.scenarios {
		if err := b.runScenario(s, out); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

func (b *benchmark) runScenario(s scenario, out io.Writer) error {
	defer b.processes.stopAfter(len(b.processes))
	if err := b.startFarm(s.hosts); err != nil {
		return err
	}
	for _, h := range b.farm {
		l, err := h.serveIdleCPU()
		if err != nil {
			return err
		}
		defer l.Close()
	}
	if b.costs == nil {
		if err := b.calibrate(); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "\n%s: %.1f ms of CPU per page, capacity %g pages/s\n%s\n",
		s.name, 1000*b.costs.average, b.capacity, trialHeader)
	var all []result
	order := slices.Clone(b.balancers)
	for _, seed := range b.seeds {
		for _, balancer := range order {
			results, err := b.runTrial(s.phases, balancer, seed)
			if err != nil {
				return fmt.Errorf("%s, seed %d: %w", balancer, seed, err)
			}
			for _, r := range results {
				r.write(out, b.farm)
			}
			all = append(all, results...)
		}
		slices.Reverse(order)
	}
	writeMeans(out, all, s.phases[1:], b.balancers)
	return nil
}

// startFarm starts the hosts, fills PHP's opcode cache and makes every worker join its cgroup.
func (b *benchmark) startFarm(hosts []hardware) error {
	b.farm = nil
	for i, hw := range hosts {
		h, err := b.startHost(i+1, hw)
		if err != nil {
			return err
		}
		b.farm = append(b.farm, h)
		for _, k := range b.site.pageKinds() {
			if err := fetchAll(h.Origin(), k.paths[0]); err != nil {
				return err
			}
		}
	}
	if err := b.farm.setQuota(.8 * b.cores); err != nil {
		return err
	}
	if err := b.farm.runClients((*host).Workers, func(h *host) error {
		return fetchAll(h.Origin(), b.site.Posts[0], b.site.Posts[0])
	}); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, b.costLog) // these first pages cost more than usual
	return err
}

// runTrial returns a result for each phase after the warm-up.
func (b *benchmark) runTrial(phases []phase, balancer string, seed uint64) ([]result, error) {
	defer b.processes.stopAfter(len(b.processes))
	for _, h := range b.farm {
		h.jobPIDs, h.kernel.loadAverage = nil, 0
		if err := errors.Join(b.processes.waitFor(h.ping), h.updateLoadAverage(0)); err != nil {
			return nil, err
		}
		h.kernel.loadAverage = float64(h.CPUs) * phases[0].load // it would take minutes to settle
	}
	if err := b.startBalancer(balancer); err != nil {
		return nil, err
	}

	// All requests are scheduled first, so that nothing below can delay them.
	var clients sync.WaitGroup
	entries := b.entries
	random := rand.New(rand.NewPCG(seed, 0))
	results, starts := make([]result, len(phases)), []time.Time{time.Now()}
	for i, p := range phases {
		start, end := starts[i], starts[i].Add(p.duration)
		starts = append(starts, end)
		visits := p.planVisits(b.site, b.capacity, random)
		results[i] = result{balancer: balancer, phase: p.name, seed: seed, visits: visits}
		for i := range visits {
			clients.Go(func() { visits[i].send(entries, start) })
		}
		for _, v := range p.planCrawl(b.site, b.capacity, random) {
			clients.Go(func() {
				time.Sleep(time.Until(start.Add(v.at)))
				_, _ = fetchFrom(v.source, entries.forClient(v.source), v.path, navigationHeaders, crawlerTimeout)
			})
		}
		for i := range uint64(p.searches) {
			clients.Go(func() {
				time.Sleep(time.Until(start))
				crawlUntil(end, entries[0], b.site.Searches, i)
			})
		}
	}
	for i, p := range phases {
		if err := b.runPhase(p, starts[i+1], &results[i]); err != nil {
			return nil, err
		}
	}
	done := make(chan time.Time)
	go func() { clients.Wait(); close(done) }()
	_, err := b.regulateUntil(done)
	return results[1:], err
}

// runPhase operates the hosts until end, and records their state in r.
func (b *benchmark) runPhase(p phase, end time.Time, r *result) error {
	if err := b.startJobs(b.farm[0], p.jobs); err != nil {
		return err
	}
	b.farm[0].stolen = p.stolen
	if p.lacksDatabase { // PHP connects for each page, and then fails as if the server had stopped
		if err := os.Rename("db.sock", "db.hidden"); err != nil {
			return err
		}
		defer os.Rename("db.hidden", "db.sock") // otherwise the next trial shows only failures
	}
	total, agents, err := b.farm.measureCPU(func() (err error) {
		r.cores, err = b.regulateUntil(time.After(time.Until(end)))
		return err
	})
	if err != nil {
		return err
	}
	quota := r.cores * p.duration.Seconds()
	r.cpuShare = total / quota
	r.agentShare = agents / quota
	r.lacksCores = r.cores > .99*b.cores
	r.memory, err = b.processes.measureBalancers()
	if err == nil && isBackhand(r.balancer) {
		r.capacities, err = b.farm.fetchCapacities(b.entries[0])
	}
	return err
}

// regulateUntil keeps the quotas and the hosts' metrics current, and returns the mean quota in
// cores.
func (b *benchmark) regulateUntil(done <-chan time.Time) (float64, error) {
	var quotas []float64
	for tick, ticks := time.Tick(cpuTimeInterval), time.Duration(0); ; ticks++ {
		var err error
		for _, h := range b.farm {
			err = errors.Join(err, h.updateCPUTimes(time.Now()))
			if (ticks+1)%(loadAverageInterval/cpuTimeInterval) == 0 {
				err = errors.Join(err, h.updateLoadAverage(loadAverageInterval))
			}
		}
		if ticks%(quotaInterval/cpuTimeInterval) == 0 {
			cores, quotaErr := b.adjustQuota()
			quotas = append(quotas, cores)
			err = errors.Join(err, quotaErr, b.processes.checkRunning())
		}
		if err != nil {
			return 0, err
		}
		select {
		case <-done:
			return mean(quotas), nil
		case <-tick:
		}
	}
}
