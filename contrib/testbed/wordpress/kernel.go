package main

import (
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"backhand/contrib/internal/proc"
)

// kernel holds what the kernel of a real host would measure. The host's agent reads it from files
// that replace those of the machine.
type kernel struct {
	loadAverage float64

	busy, stolen, idle float64 // seconds, in the host's own CPUs
	usage              float64 // real CPU seconds at countedAt
	countedAt          time.Time
	recentIdle         float64      // share of the CPUs over about idleMemory
	idlePercent        atomic.Int32 // the same, for serveIdleCPU
}

const idleMemory = 3 * time.Second

// mountKernelScript mounts the files in the directory $0, and executes its arguments. The hosts
// have no disk and do not swap, so they report no pressure.
const mountKernelScript = `mount --bind "$0/loadavg" /proc/loadavg
	mount --bind "$0/stat" /proc/stat
	[ ! -d /proc/pressure ] || mount -t tmpfs tmpfs /proc/pressure
	mount --bind "$0/cgroup" /sys/fs/cgroup
	exec "$@"`

func (h *host) kernelDir() string { return h.Name + ".kernel" }

// writeKernelFile overwrites a file in place, because it is mounted. Its length must not shrink.
func (h *host) writeKernelFile(name, text string) error {
	f, err := os.OpenFile(filepath.Join(h.kernelDir(), name), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// createKernelFiles writes the first files. The cgroup tells the agent the number of CPUs.
func (h *host) createKernelFiles() error {
	return errors.Join(
		os.RemoveAll(h.kernelDir()),
		os.MkdirAll(filepath.Join(h.kernelDir(), "cgroup"), 0o755),
		h.writeKernelFile("cgroup/cgroup.controllers", "cpu\n"),
		h.writeKernelFile("cgroup/cpu.max", fmt.Sprintln(100000*h.CPUs, 100000)),
		h.updateLoadAverage(0),
		h.updateCPUTimes(time.Now()),
	)
}

// updateLoadAverage applies the kernel's formula to the runnable workers and jobs.
func (h *host) updateLoadAverage(elapsed time.Duration) error {
	runnable := 0.0
	for _, pid := range slices.Concat(h.workerPIDs, h.jobPIDs) {
		s, err := proc.ReadStat(pid)
		if err != nil {
			return fmt.Errorf("%s has lost a worker or job: %w", h.Name, err)
		}
		if s.State == 'R' || s.State == 'D' {
			runnable++
		}
	}
	k := &h.kernel
	k.loadAverage += (runnable - k.loadAverage) * (1 - math.Exp(-elapsed.Minutes()))
	return h.writeKernelFile("loadavg", fmt.Sprintf("%06.2f 0.00 0.00 1/100 1\n", k.loadAverage))
}

// updateCPUTimes converts the cgroup's usage to the host's own CPUs. A neighbour takes its share of
// the time that the host wants, as a hypervisor does.
func (h *host) updateCPUTimes(now time.Time) error {
	usage, err := h.group.readUsage()
	if err != nil {
		return err
	}
	k := &h.kernel
	if k.countedAt.IsZero() {
		k.idle = 100 // a host has always been running for a while
	} else if elapsed := now.Sub(k.countedAt).Seconds(); elapsed > 0 && h.coresPerCPU > 0 {
		wanted, all := (usage-k.usage)/h.coresPerCPU, elapsed*float64(h.CPUs)
		k.busy += wanted * (1 - h.stolen)
		k.stolen += wanted * h.stolen
		k.idle += all - wanted
		k.recentIdle += (1 - wanted/all - k.recentIdle) * (1 - math.Exp(-elapsed/idleMemory.Seconds()))
		k.idlePercent.Store(int32(math.Round(100 * k.recentIdle)))
	}
	k.usage, k.countedAt = usage, now
	const ticks = 100 // per second
	return errors.Join(
		h.writeKernelFile("stat", fmt.Sprintf("cpu %12.0f 0 0 %12.0f 0 0 0 %12.0f 0 0\n", ticks*k.busy, ticks*k.idle, ticks*k.stolen)),
		h.writeKernelFile("cgroup/cpu.stat", fmt.Sprintf("usage_usec %.0f\n", 1e6*k.busy)),
	)
}

// IdleCPUPort is the port of serveIdleCPU.
func (h *host) IdleCPUPort() int { return 8082 }

// serveIdleCPU answers HAProxy's agent-check with the host's idle CPU as its weight, until the
// listener is closed. It never answers 0%, which would drain the host.
func (h *host) serveIdleCPU() (net.Listener, error) {
	l, err := net.Listen("tcp", fmt.Sprint(h.IP, ":", h.IdleCPUPort()))
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			fmt.Fprintf(c, "%d%%\n", max(h.kernel.idlePercent.Load(), minIdlePercent))
			c.Close()
		}
	}()
	return l, nil
}

// minIdlePercent keeps the weight of the smallest host above 0.
const minIdlePercent = 4
