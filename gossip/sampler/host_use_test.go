package sampler

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"backhand/gossip/node"
)

// cpuTicks is how one CPU spends the 100 ticks of a second. The rest is idle.
type cpuTicks struct{ user, nice, steal, system int }

func (c cpuTicks) plus(o cpuTicks) cpuTicks {
	return cpuTicks{c.user + o.user, c.nice + o.nice, c.steal + o.steal, c.system + o.system}
}

// machine describes what a host with two CPUs does in each second.
type machine struct {
	cpus          [2]cpuTicks
	disk, memory  float64 // shares of the time in which a task waits
	diskBusy      float64
	agent         float64 // CPUs that this process uses
	quota, inside float64 // CPUs that its container may use, and does use
	allowed       []int
}

// machineLab runs a Host on files that it writes once per second.
type machineLab struct {
	*testing.T
	host    *Host
	dir     string
	cgroups fstest.MapFS
	now     time.Time
	seconds int
	sum     machine
	stats   node.Stats
}

func newMachineLab(t *testing.T) *machineLab {
	l := &machineLab{T: t, host: newHost(t, "container", "absent", 2), dir: copyProc(t, "container"), now: start}
	l.cgroups = fstest.MapFS{"cgroup.controllers": {}}
	l.host.cgroups = l.cgroups
	l.host.syscalls.ownCPUTime = func() time.Duration { return time.Duration(l.sum.agent * float64(time.Second)) }
	setProcRoot(t, l.host, l.dir)
	return l
}

func (l *machineLab) write(name, format string, args ...any) {
	path := filepath.Join(l.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		l.Fatal(err)
	}
	if err := os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o644); err != nil {
		l.Fatal(err)
	}
}

func (l *machineLab) run(m machine, seconds int) *machineLab {
	if m.allowed != nil {
		l.host.syscalls.allowedCPUs = func() []int { return m.allowed }
	}
	for range seconds {
		l.seconds++
		s := &l.sum
		s.disk, s.memory, s.diskBusy = s.disk+m.disk, s.memory+m.memory, s.diskBusy+m.diskBusy
		s.agent, s.inside = s.agent+m.agent, s.inside+m.inside
		line := func(c cpuTicks, cpus int) string {
			return fmt.Sprintf("%d %d %d %d 0 0 0 %d 0 0", c.user, c.nice, c.system, 100*cpus*l.seconds-c.user-c.nice-c.system-c.steal, c.steal)
		}
		var total cpuTicks
		for i, c := range m.cpus {
			s.cpus[i] = s.cpus[i].plus(c)
			total = total.plus(s.cpus[i])
		}
		l.write("stat", "cpu %s\ncpu0 %s\ncpu1 %s\n", line(total, 2), line(s.cpus[0], 1), line(s.cpus[1], 1))
		l.write("pressure/io", "some avg10=80.00 avg60=80.00 avg300=80.00 total=%.0f\n", 1e6*s.disk)
		l.write("pressure/memory", "some avg10=80.00 avg60=80.00 avg300=80.00 total=%.0f\n", 1e6*s.memory)
		l.write("diskstats", "254 0 vda 0 0 0 0 0 0 0 0 0 %.0f 0\n254 16 vdb 0 0 0 0 0 0 0 0 0 7 0\n", 1e3*s.diskBusy)
		if m.quota > 0 {
			l.cgroups["cpu.max"] = &fstest.MapFile{Data: fmt.Appendf(nil, "%.0f 100000", 1e5*m.quota)}
			l.cgroups["cpu.stat"] = &fstest.MapFile{Data: fmt.Appendf(nil, "usage_usec %.0f\n", 1e6*s.inside)}
		}
		l.sample()
	}
	return l
}

func (l *machineLab) sample() {
	l.now = l.now.Add(time.Second)
	l.stats, _ = l.host.Sample(l.now) // some tests remove files
}

func TestHostUse(t *testing.T) {
	full := [2]cpuTicks{{user: 100}, {user: 100}}
	for _, c := range []struct {
		name string
		machine
		idle float64
		want node.HostUse
	}{
		{"a job", machine{cpus: full}, 0, node.HostUse{Cores: 2, CPU: 1}},
		{"a niced job", machine{cpus: [2]cpuTicks{{nice: 100}, {user: 20, nice: 80}}}, 0, node.HostUse{Cores: 2, CPU: .1}},
		{"a busy agent", machine{cpus: full, agent: 1.5}, 0, node.HostUse{Cores: 2, CPU: .25}},
		{"a neighbour", machine{cpus: [2]cpuTicks{{user: 20, steal: 40}}}, .7, node.HostUse{Cores: 2, CPU: .125, Stolen: .61}},
		{"waiting tasks", machine{disk: .8, diskBusy: 1, memory: .3}, 1, node.HostUse{Cores: 2, DiskWait: .8, MemoryWait: .3}},
		{"a task that sleeps in io_uring", machine{disk: 1, diskBusy: .05}, 1, node.HostUse{Cores: 2, DiskWait: .05}},
		{"a copy", machine{cpus: [2]cpuTicks{{user: 10, system: 90}}}, .5, node.HostUse{Cores: 2, CPU: .5}},
		{"a niced copy", machine{cpus: [2]cpuTicks{{nice: 9, system: 90}, {user: 1}}}, .5, node.HostUse{Cores: 2, CPU: .05}},
		{"a full CPU in the affinity mask", machine{cpus: [2]cpuTicks{1: {user: 100}}, allowed: []int{1}}, 0, node.HostUse{Cores: 1, CPU: 1}},
		{"a full CPU outside it", machine{cpus: [2]cpuTicks{1: {user: 100}}, allowed: []int{0}}, 1, node.HostUse{Cores: 1}},
		{"a container's own numbers for its CPUs", machine{cpus: full, allowed: []int{6, 7}}, 0, node.HostUse{Cores: 2, CPU: 1}},
		{"a full container", machine{cpus: [2]cpuTicks{{user: 50}}, quota: .5, inside: .5}, 0, node.HostUse{Cores: .5, CPU: 1}},
		{"an idle container on a full machine", machine{cpus: full, quota: .5}, 0, node.HostUse{Cores: .5, CPU: 1}},
		{"an idle container on a machine with room", machine{cpus: [2]cpuTicks{{user: 100}}, quota: .5}, 1, node.HostUse{Cores: .5}},
	} {
		got := newMachineLab(t).run(c.machine, 8).stats
		if diff := cmp.Diff(c.want, got.Use, cmpopts.EquateApprox(0, .02)); diff != "" || math.Abs(got.CPUIdle-c.idle) > 1e-9 {
			t.Errorf("%s: idle %v, want %v\n%s", c.name, got.CPUIdle, c.idle, diff)
		}
	}
}

func TestMissingOrFrozenFilesShowNoUse(t *testing.T) {
	for _, removed := range [][]string{nil, {"stat", "pressure", "diskstats"}} {
		l := newMachineLab(t).run(machine{cpus: [2]cpuTicks{{user: 50, steal: 50}}, disk: 1, diskBusy: 1, memory: 1}, 8)
		for _, name := range removed {
			if err := os.RemoveAll(filepath.Join(l.dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		l.sample()
		if l.stats.Use != (node.HostUse{Cores: 2}) {
			t.Errorf("without %v, the use is %+v", removed, l.stats.Use)
		}
	}
}

func TestStealTimeOfAnIdleHost(t *testing.T) {
	l := newMachineLab(t).run(machine{cpus: [2]cpuTicks{{user: 30, steal: 60}}}, 5)
	if got := l.run(machine{}, 20).stats.Use.Stolen; got < .4 {
		t.Errorf("20 idle seconds leave %v of the steal time, want most", got)
	}
	if got := l.run(machine{}, 60).stats.Use.Stolen; got > .2 {
		t.Errorf("80 idle seconds leave %v of the steal time, want little", got)
	}
	wakeups := machine{cpus: [2]cpuTicks{{user: 1, steal: 4}, {user: 1, steal: 4}}}
	if got := newMachineLab(t).run(wakeups, 200).stats.Use.Stolen; got > .01 {
		t.Errorf("the late wakeups of an idle host add up to %v", got)
	}
}
