package main

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"

	"backhand/contrib/internal/proc"
)

const fpmPattern = "/usr/sbin/php-fpm*"

// hardware describes a host. Exported fields and methods, here and in host, are for the templates.
type hardware struct {
	CPUs  int
	speed float64 // of each CPU, relative to the farm's average
}

func (h hardware) power() float64 { return float64(h.CPUs) * h.speed }
func (h hardware) Workers() int   { return 5 * h.CPUs }
func (h hardware) MaxConn() int   { return h.CPUs + 1 }
func (h hardware) Weight() int    { return int(math.Round(30 * h.power())) }

// host runs nginx and php-fpm. The host may use all its CPUs, but each PHP worker only one.
type host struct {
	hardware
	Name, IP string

	group, agent        cgroup
	workers             []cgroup
	workerPIDs, jobPIDs []int
	kernel              kernel
	coresPerCPU         float64 // the real cores that each CPU gets now
	stolen              float64 // see phase.stolen
}

func (h *host) Origin() string { return h.IP + ":8080" }

// address returns the address of the host's agent or HAProxy.
func (h *host) address() string { return h.IP + ":80" }

// ping waits for a free PHP worker, and therefore for any backlog.
func (h *host) ping() error {
	_, err := fetch(h.Origin(), "/ping")
	return err
}

func (b *benchmark) startHost(number int, hw hardware) (h *host, err error) {
	h = &host{hardware: hw, Name: fmt.Sprint("h", number), IP: fmt.Sprint("127.0.0.", number)}
	b.hostsStarted++ // an earlier scenario's cgroups still have their quotas
	h.group, err = b.cgroups.createHost(fmt.Sprint("host", b.hostsStarted), b.cores/2)
	if err != nil {
		return nil, err
	}
	h.agent, err = h.group.createChild("agent")
	if err != nil {
		return nil, err
	}
	servers, err := h.group.createChild("servers")
	if err != nil {
		return nil, err
	}
	base := filepath.Join(workDir, h.Name)
	fpm, _ := filepath.Glob(fpmPattern) // checkPackages has found one
	if err := errors.Join(
		os.RemoveAll(base+".sock"),
		writeConfig(base+".nginx", "nginx.conf", h),
		writeConfig(base+".fpm", "php-fpm.conf", h),
		b.processes.start(h.Name+"-nginx", servers, "nginx", "-e", "stderr", "-c", base+".nginx"),
		b.processes.start(h.Name+"-fpm", servers, fpm[0], "-F", "-R", "-y", base+".fpm",
			"-d", "opcache.validate_timestamps=0"),
	); err != nil {
		return nil, err
	}
	if err := b.processes.waitFor(func() error {
		return errors.Join(h.ping(), h.findWorkers(b.processes.lastPID()))
	}); err != nil {
		return nil, err
	}
	for _, pid := range h.workerPIDs {
		g, err := h.group.createChild(fmt.Sprint("worker", pid))
		if err != nil {
			return nil, err
		}
		h.workers = append(h.workers, g)
		files := strings.Join(g.joinFiles(), "\n") // for conf/plugin.php
		if err := os.WriteFile(fmt.Sprint("join.", pid), []byte(files), 0o644); err != nil {
			return nil, err
		}
	}
	return h, h.createKernelFiles()
}

func (h *host) findWorkers(master int) error {
	all, err := proc.ReadAllStats()
	h.workerPIDs = nil
	for pid, s := range all {
		if s.Parent == master {
			h.workerPIDs = append(h.workerPIDs, pid)
		}
	}
	if err == nil && len(h.workerPIDs) != h.Workers() {
		return fmt.Errorf("%s has %d PHP workers, want %d", h.Name, len(h.workerPIDs), h.Workers())
	}
	return err
}

func (b *benchmark) startJobs(h *host, count int) error {
	for i := range count {
		g, err := h.group.createChild(fmt.Sprint("job", i))
		if err != nil {
			return err
		}
		if err := b.processes.start("job", g, "sha256sum", "/dev/zero"); err != nil {
			return err
		}
		h.jobPIDs = append(h.jobPIDs, b.processes.lastPID())
	}
	return nil
}

type farm []*host

// setQuota divides real cores among the hosts.
func (f farm) setQuota(cores float64) (err error) {
	power := 0.0
	for _, h := range f {
		power += h.power()
	}
	for _, h := range f {
		perCPU := cores * h.speed * (1 - h.stolen) / power
		h.coresPerCPU = perCPU
		err = errors.Join(err, h.group.clearQuota()) // cgroup v1 rejects a quota above the parent's
		for _, w := range h.workers {
			err = errors.Join(err, w.setQuota(perCPU))
		}
		err = errors.Join(err, h.group.setQuota(perCPU*float64(h.CPUs)))
	}
	return err
}

// measureCPU returns the CPU seconds that the hosts use during run, and their agents' part of them.
func (f farm) measureCPU(run func() error) (total, agents float64, err error) {
	totalBefore, agentsBefore, err := f.readUsage()
	if err := errors.Join(err, run()); err != nil {
		return 0, 0, err
	}
	total, agents, err = f.readUsage()
	return total - totalBefore, agents - agentsBefore, err
}

func (f farm) readUsage() (total, agents float64, err error) {
	for _, h := range f {
		t, totalErr := h.group.readUsage()
		a, agentErr := h.agent.readUsage()
		total = total + t
		agents = agents + a
		err = errors.Join(err, totalErr, agentErr)
	}
	return total, agents, err
}
